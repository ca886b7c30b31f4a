//! All limits of chinwag, with their reasons.
//!
//! Everything that a peer can grow (a queue, map, frame or retry) has its limit here, so that the cost of a
//! malicious peer can be added up. The *driver* is the daemon's task that runs the protocol state machines.

/// Size of a probe frame: a ping or an ack with piggybacked updates,
/// which must fit one Ethernet packet after framing.
pub const PROBE_FRAME_BYTES_MAX: usize = 1_200;
/// A gossip frame carries pushed deltas: one value of the largest size with its key and the dots that it
/// removes.
pub const GOSSIP_FRAME_BYTES_MAX: usize = 128 * 1024;
/// A bulk frame carries one chunk of a reconciliation; small enough that a slow link still answers within
/// seconds.
pub const BULK_FRAME_BYTES_MAX: usize = 1024 * 1024;

/// Length of a key. Keys are typed by people and kept in memory; 512 bytes is far above any readable path.
pub const KEY_BYTES_MAX: usize = 512;
/// Size of a value. Every member keeps every value in memory, so larger data belongs in the DHT.
pub const VALUE_BYTES_MAX: usize = 64 * 1024;
/// Size of a set's element. A set keeps all its elements in one cell,
/// so they should be names and ids rather than documents.
pub const ELEMENT_BYTES_MAX: usize = 4 * 1024;
/// Elements in a set. Deleting a set names every removed dot in one log entry, which must fit a bulk frame.
pub const SET_ELEMENTS_MAX: usize = 10_000;
/// Nesting depth of fields beneath a key. Each level adds a name to the key ([`KEY_BYTES_MAX`]) and a
/// recursive call to a read.
pub const MAP_DEPTH_MAX: usize = 8;
/// Maximum ttl of a value in milliseconds: ten years. Values that are needed for longer shouldn't have a ttl.
pub const TTL_MS_MAX: u64 = 10 * 365 * 24 * 3_600 * 1_000;
/// Values that one daemon writes side by side to a register, when it restores a conflict.
/// A real conflict has one value for each writer, and rarely more than three.
pub const RESTORED_VALUES_MAX: usize = 16;
/// Fields of a map, including nested ones. Deleting a map is a batch with one write per field.
pub const MAP_FIELDS_MAX: usize = BATCH_OPS_MAX;
/// Values, elements and fields that the driver reads for a page of a listing before it does other work: about
/// half a millisecond. A single key is never split.
pub const QUERY_STEP_VALUES_MAX: usize = 512;
/// Total length of the keys that a missing key is compared with, for a suggestion. A comparison costs the
/// product of both lengths, and a poller misses all the time. This is about 200 short keys.
pub const SUGGESTION_KEY_BYTES_MAX: usize = 4 * KEY_BYTES_MAX;
/// Encoded size of one log entry. The entry must fit a bulk frame together with the frame's header.
pub const ENTRY_BYTES_MAX: usize = 512 * 1024;
/// Dots of one replica that an encoded removal may name: bounded by the largest set and its concurrent
/// copies.
pub const REMOVED_DOTS_MAX: usize = 4 * SET_ELEMENTS_MAX;
/// Memory for the keys, values and metadata of the replicated state on each daemon. Above it, writes of its
/// own clients are refused, except for deletes. Received entries are accepted up to twice the limit, because
/// they are already durable elsewhere; beyond that, none are accepted and the replica falls behind.
pub const STATE_BYTES_MAX: usize = 1024 * 1024 * 1024;
/// Size of one key's content as JSON, in a reply or an export line. One map can hold the whole state, and
/// base64 adds a third.
pub const CELL_JSON_BYTES_MAX: usize = 2 * STATE_BYTES_MAX;
/// Writes and received entries that may wait for the disk before new writes are refused.
pub const STAGED_ENTRIES_MAX: usize = 8_192;
/// Bytes of entries that may wait for the disk before new writes are refused.
pub const STAGED_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Entries in one group commit: what a disk can write with one fsync without delaying all clients.
pub const COMMIT_ENTRIES_MAX: usize = 4_096;
/// Bytes of entries in one group commit.
pub const COMMIT_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Entries in one bundle: consecutive log entries under one signature. A member that lacks one of them
/// receives them all.
pub const BUNDLE_ENTRIES_MAX: usize = 64;
/// Bytes of entries in one bundle (a single entry may exceed it): half a frame of the gossip lane.
pub const BUNDLE_BYTES_MAX: usize = GOSSIP_FRAME_BYTES_MAX / 2;
/// Valid signatures in the verifier's cache, 32 bytes each. Enough for two minutes at 500 commits a second,
/// or for several of the DHT's largest sets.
pub const VERIFIED_SIGNATURES_MAX: usize = 65_536;
/// Operations in one client request.
pub const BATCH_OPS_MAX: usize = 1_024;
/// Gaps (ranges of missing dots) per replica in a vector clock. An entry that would open another gap is
/// refused until some gaps have closed; received clocks are rounded down (see `crdt::clock`).
pub const CLOCK_GAPS_MAX: usize = 4_096;
/// Replicas (node, generation) in one encoded clock; also the replicas stored of a peer's clock that the
/// local clock lacks: 1.5 MiB. A larger clock is split for sending and storing.
pub const CLOCK_REPLICAS_MAX: usize = 65_536;
/// Gaps stored of one peer's clock, in addition to the gaps of the local clock.
pub const PEER_CLOCK_GAPS_MAX: usize = 16_384;
/// Generations in a replica's clock: about 100 MiB. Each generation that wrote stays in every clock forever
/// (`crdt::clock` explains why). Beyond the limit a generation is added only if it is that of a current
/// member's signed record.
pub const GENERATIONS_MAX: usize = 1024 * 1024;
/// Generations of one node that may write immediately. Each further generation must run for a minute first,
/// so that a crash loop doesn't fill every member's clock. A daemon that restarts ten times a day takes four
/// years to reach this.
pub const UNTHROTTLED_GENERATIONS_MAX: usize = 16_384;
/// Size of one piece of the causal context that a state transfer sends in several frames.
/// A piece fits a bulk frame together with the largest set-reconciliation sketch.
pub const TRANSFER_CONTEXT_PIECE_BYTES_MAX: usize = BULK_FRAME_BYTES_MAX / 2;
/// Size of the vector clock in a state transfer's causal context, which is kept in memory until all of it has
/// arrived: [`GENERATIONS_MAX`] generations of 64 bytes each, and as much again for gaps.
pub const TRANSFER_CLOCK_BYTES_MAX: usize = 2 * 64 * GENERATIONS_MAX;
/// Size of a row in the store. The largest is a clock of [`CLOCK_REPLICAS_MAX`] replicas: 45 bytes each on
/// disk, while the compact form on the wire fits a bulk frame.
pub const ROW_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Size of the store's journal: some thousand small writes, which move into the database within milliseconds.
pub const JOURNAL_BYTES_MAX: usize = 1024 * 1024;
/// Size of one commit in the journal. A larger one goes to the database directly: writing it twice would cost
/// more than the second fsync.
pub const JOURNAL_BLOCK_BYTES_MAX: usize = 128 * 1024;
/// Pending removals: dots that were removed before their writes arrived. An entry that would exceed the limit
/// waits for those writes; a single entry always fits.
pub const PENDING_REMOVALS_MAX: usize = 65_536;
/// Total size of the backups of values that state transfers deleted or overwrote: twice the size of the
/// replicated state.
pub const REPLACED_BYTES_MAX: u64 = 2 * 1024 * 1024 * 1024;
/// Total size of the undo files of deletes and restores: room for a delete of the whole state.
pub const UNDO_BYTES_MAX: u64 = 2 * 1024 * 1024 * 1024;
/// Undo files of deletes, and as many of restores, so that a script that deletes keys all day doesn't fill
/// the data directory.
pub const UNDO_FILES_MAX: usize = 100;
/// Size of an imported file, which the daemon copies to its disk in order to verify it first: that of the
/// largest snapshot.
pub const IMPORT_BYTES_MAX: u64 = SNAPSHOTS_BYTES_MAX;
/// Concurrent imports and restores. Each has a thread, its file, and a few pages of keys in memory.
pub const IMPORTS_MAX: usize = 4;
/// Keys that the reply to an import names as kept, and for each reason as skipped.
/// Further keys are only counted.
pub const IMPORT_NAMED_KEYS_MAX: usize = 1_000;
/// Size of the changes that the dry run of an import lists: half of what a client accepts as a reply.
pub const IMPORT_CHANGES_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Total size of all snapshots: room for a few snapshots of a state that fills a small machine's memory.
pub const SNAPSHOTS_BYTES_MAX: u64 = 4 * 1024 * 1024 * 1024;
/// Bytes on the disk that a snapshot leaves free, for the store and for everything else.
pub const SNAPSHOT_FREE_BYTES_MIN: u64 = 1024 * 1024 * 1024;
/// How long values that a state transfer deleted or overwrote stay saved on disk: longer than a holiday.
pub const REPLACED_KEPT_MS: u64 = 30 * 24 * 3_600 * 1_000;
/// Maximum lead of a received timestamp over the local wall clock. A timestamp further ahead is kept and
/// flagged, but doesn't advance the local hybrid clock.
pub const CLOCK_AHEAD_MS_MAX: u64 = 500;
/// Dots that one read may wait for: the tokens of a few writes of maximum size,
/// or of thousands of small ones.
pub const AWAITED_DOTS_MAX: usize = 2 * BATCH_OPS_MAX;
/// Writes whose arrival a daemon records for `chinwag trace`: about a megabyte.
pub const TRACED_WRITES_MAX: usize = 4_096;
/// Concurrent traces; each waits up to two seconds for the members' answers.
pub const TRACES_OPEN_MAX: usize = 16;
/// Longest wait of a request for a member that is connecting or suspect, if other members can answer.
/// It covers a dial across the internet and a change of the Wi-Fi access point.
pub const MEMBER_WAIT_MS: u64 = 3_000;
/// Default timeout of a `--wait`. Longer than the detection of a silent member on a local network.
pub const WAIT_DEFAULT_MS: u64 = 10_000;
/// How long a `--wait` still collects confirmations when too few members are online to satisfy it.
/// Covers a round trip and an fsync on a slow link, and still feels immediate.
pub const WAIT_UNREACHABLE_MS: u64 = 1_000;
/// Time without progress after which a difference with a connected peer is a health problem. Several timeouts
/// and retries of an exchange fit into it.
pub const SYNC_STUCK_MS: u64 = 60_000;
/// Time between two disk writes of the members' acknowledged clocks while they keep changing. After a crash
/// during a stream of writes, those acknowledged within this time may be reported as existing only on this
/// machine.
pub const ACKNOWLEDGED_CLOCKS_SAVE_INTERVAL_MS: u64 = 10_000;
/// Clients with an open `--wait`. Each takes memory, and is checked at every acknowledgement.
pub const WAITS_MAX: usize = 4_096;

/// Members in one overlay. Every member keeps a list of all members.
pub const MEMBERS_MAX: usize = 10_000;
/// Length of the chain of admin grants from the root key to an admin. Limited because each grant carries the
/// grants of all admins in its chain.
pub const RANK_MAX: usize = 8;
/// Maximum distance between a writer's known dot counter and one that another member claims to have seen:
/// 2^31. A returning member is never that far behind, and a writer that has to skip counters survives four
/// billion such claims.
pub const COUNTER_AHEAD_MAX: u64 = 1 << 31;
/// Evictions, grants and pardons in the access list: room for one eviction and one replacement grant per
/// member.
pub const ACCESS_CHANGES_MAX: usize = 2 * MEMBERS_MAX;
/// Leaves in the access list. Invites are refused once half of the limit is used, so the leave of every
/// member still fits.
pub const LEAVES_MAX: usize = 2 * MEMBERS_MAX;
/// Records of former members, which are kept for their names and in case a grant admits them again.
pub const FORMER_MEMBERS_MAX: usize = ACCESS_CHANGES_MAX + LEAVES_MAX;
/// Size of the members file when it has the maximum number of records and access changes,
/// at less than 5 KiB each.
pub const MEMBERS_FILE_BYTES_MAX: usize = (MEMBERS_MAX + 2 * FORMER_MEMBERS_MAX) * 5 * 1024;
/// Changes of the access list in one frame. Each takes up to nine signatures to check,
/// and the driver checks them.
pub const ACCESS_CHANGES_PER_FRAME_MAX: usize = 64;
/// Verified member records cached for all nodes of one process, so that each record is checked and stored
/// once. Allows four per member: the latest, and three older ones that some nodes may still have.
pub const VERIFIED_RECORDS_MAX: usize = 4 * MEMBERS_MAX;
/// Length of a member's name, which is typed after `-n` and shown in a table column.
pub const NAME_BYTES_MAX: usize = 63;
/// Length of an overlay's name, which is part of every invite token.
pub const OVERLAY_NAME_BYTES_MAX: usize = 24;
/// Length of an address as text: enough for a multiaddr with two IPv6 hops and a peer id.
pub const ADDRESS_BYTES_MAX: usize = 160;
/// Addresses that a member advertises: two transports on a handful of interfaces.
pub const ADDRESSES_MAX: usize = 16;
/// Length of the DNS name that a member advertises: the longest that DNS allows (RFC 1035).
pub const HOST_NAME_BYTES_MAX: usize = 253;
/// IP addresses of each family that are dialled for one DNS name. With two transports they take half of
/// [`ADDRESSES_MAX`].
pub const RESOLVED_IPS_PER_FAMILY_MAX: usize = 2;
/// DNS names that one process resolves at a time. Each takes a thread until the system's resolver returns.
pub const DNS_LOOKUPS_MAX: usize = 32;
/// Members whose failure-detection evidence is kept for `explain`: more than are suspected at the same time.
pub const EVIDENCE_MEMBERS_MAX: usize = 256;
/// Pieces of evidence kept per member: the probe rounds before it was declared down,
/// and the events after that.
pub const EVIDENCE_PER_MEMBER_MAX: usize = 48;
/// Connectivity tests (`chinwag doctor --reach`) that a member processes at a time:
/// it pings all its peers for each.
pub const REACH_QUERIES_MAX: usize = 16;
/// Reach queries of one peer that a member processes at a time.
pub const REACH_QUERIES_PER_PEER_MAX: usize = 2;
/// Reach queries remembered for some seconds, to recognise duplicates.
pub const REACH_QUERIES_SEEN_MAX: usize = 256;
/// Unresponsive members listed in one report of `chinwag doctor --reach`. Further ones are only counted.
pub const REACH_SILENT_MAX: usize = 64;
/// Events waiting for the `on-member` command. Excess events are dropped.
pub const HOOK_QUEUE_MAX: usize = 256;
/// Milliseconds between the starts of two `on-member` commands, so that many events don't start many
/// processes at once.
pub const HOOK_SPACING_MS: u64 = 20;
/// Milliseconds after which an `on-member` command is killed, including its child processes.
pub const HOOK_TIMEOUT_MS: u64 = 10_000;
/// Tags that an operator gives a member (name and value are each a short word).
pub const TAGS_MAX: usize = 16;
/// Tags in a member's record: the operator's, `health`, and those that later releases add.
pub const RECORD_TAGS_MAX: usize = TAGS_MAX + 8;
/// Bytes of one tag's name or value.
pub const TAG_BYTES_MAX: usize = 64;
/// Maximum increase of a member's incarnation in one update; larger steps are refused, so that no peer can
/// exhaust the range.
pub const INCARNATION_STEP_MAX: u64 = 1 << 16;
/// Membership updates in one frame of gossip or member list exchange; the frame size limits it further.
pub const UPDATES_PER_FRAME_MAX: usize = 1_024;
/// Unresponsive members that one node checks by direct and indirect probes at the same time.
pub const INVESTIGATIONS_MAX: usize = 64;
/// Concurrent indirect probes that a node runs for other members.
pub const INDIRECT_PROBES_MAX: usize = 256;
/// Concurrent dials of one node.
pub const DIALS_MAX: usize = 8;

/// Bytes read from an unauthenticated peer during admission.
pub const ADMISSION_BYTES_MAX: usize = 64 * 1024;
/// Time limit for admission, the handshake in which a new connection's peer proves that it is a member.
pub const ADMISSION_MS_MAX: u64 = 5_000;
/// Connections in the admission exchange at the same time.
pub const ADMISSIONS_MAX: usize = 32;
/// Time for which a refused connection stays open, so that the peer receives the refusal.
pub const ADMISSION_LINGER_MS: u64 = 1_000;
/// Established connections in total; further members are reached through other members.
pub const CONNECTIONS_MAX: usize = 512;
/// Connections that clients' waits ask for at a time. A wait for more members takes several rounds.
pub const CONNECTIONS_ON_DEMAND_MAX: usize = CONNECTIONS_MAX / 2;
/// Members that a flooded query passes. A partial mesh of a thousand members is four hops wide.
pub const FLOOD_HOPS_MAX: usize = 64;
/// Established connections opened by peers. The rest is reserved for members that this node needs to dial.
pub const CONNECTIONS_INBOUND_MAX: usize = CONNECTIONS_MAX - CONNECTIONS_MAX / 8;
/// Established connections per peer: both ends dial at the same time, directly and through a relay,
/// until one is chosen.
pub const CONNECTIONS_PER_PEER_MAX: usize = 5;
/// Circuits that one member relays: all pairs of 23 members. Each takes 128 KiB of buffers.
pub const CIRCUITS_MAX: usize = 256;
/// Circuits that each end may open on one QUIC connection, so that one member can't take all of a relay.
pub const CIRCUITS_PER_QUIC_MAX: usize = 32;
/// Circuits that each end may open on one TCP connection. Fewer, because each substream that Yamux allows
/// lets an unauthenticated peer fill 256 KiB before admission.
pub const CIRCUITS_PER_TCP_MAX: usize = 8;
/// Gossip frames queued for a slow peer. When the queue is full, its oldest frame is dropped.
pub const GOSSIP_QUEUE_FRAMES_MAX: usize = 256;
/// Bytes of gossip frames queued for a slow peer.
pub const GOSSIP_QUEUE_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Bulk frames queued for a slow peer. A further one is refused: the exchange is abandoned, or another owner
/// is asked. Equals the number of open client operations, because a burst of small puts doesn't mean that the
/// peer is slow.
pub const BULK_QUEUE_FRAMES_MAX: usize = 4_096;
/// Bytes of bulk frames queued for a slow peer: 16 of the largest blobs,
/// which a slow link transfers in seconds.
pub const BULK_QUEUE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Time for which a request waits while bytes cross its lane: a chunk needs it at 70 kbit/s.
pub const SLOW_REQUEST_MS_MAX: u64 = 60_000;
/// Interval at which a receiver reports the progress of a long frame. It is below the shortest silence that
/// makes a member suspect.
pub const PARTIAL_FRAME_INTERVAL_MS: u64 = 250;
/// Received frames waiting for the driver, per peer and lane; at the limit, reading from that lane pauses.
/// The driver handles this many frames in one turn.
pub const INBOX_FRAMES_MAX: usize = 64;
/// Bytes of one peer's frames waiting for the driver, not counting probes.
/// Below the limit another frame is read, whatever its size, so the largest frame always fits.
pub const INBOX_PEER_BYTES_MAX: usize = 1024 * 1024;
/// Bytes of all peers' frames that wait for the driver.
pub const INBOX_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Share of the driver's time spent answering one peer's requests for entries and cells. A new member takes
/// about ten times longer to store an answer than the sender takes to build it,
/// so the limit barely delays it.
pub const ANSWER_TIME_PERCENT_MAX: u32 = 10;
/// Driver time that answers to one peer's requests may take in a single burst:
/// enough for more than 160,000 cells.
pub const ANSWER_BURST_MS_MAX: u64 = 250;
/// Undecodable frames after which a connection is closed.
pub const BAD_FRAMES_MAX: u32 = 8;

/// Invites that one daemon keeps open for redemption.
pub const INVITES_MAX: usize = 1_024;
/// Uses of one invite.
pub const INVITE_USES_MAX: u32 = 1_024;
/// Maximum ttl of an invite, in seconds: 30 days.
/// Any machine that learns the token can join until it expires.
pub const INVITE_TTL_S_MAX: u64 = 30 * 24 * 3_600;

/// Bytes of one HTTP request's body: a batch of operations with its values, in JSON.
pub const API_BODY_BYTES_MAX: usize = 8 * 1024 * 1024;
/// API requests waiting for the driver; further ones are answered "busy".
pub const API_QUEUE_MAX: usize = 1_024;
/// Open connections to the API, and as many to `--http`. Each can hold a buffer and a frame of a stream.
/// Further clients are answered "busy".
pub const API_CONNECTIONS_MAX: usize = 512;
/// Connections above [`API_CONNECTIONS_MAX`] that are answered "busy" at a time.
/// Further ones are closed without an answer.
pub const API_BUSY_REPLIES_MAX: usize = 64;
/// Further connections are closed after a second without a request,
/// so that idle clients can't take the last slots.
pub const API_CONNECTIONS_CROWDED: usize = API_CONNECTIONS_MAX * 3 / 4;
/// Timeout for receiving the header of an API request, or the next part of its body.
pub const API_RECEIVE_MS_MAX: u64 = 30_000;
/// Timeout after which the API closes a connection whose client doesn't read its reply or stream.
pub const API_UNREAD_MS_MAX: u64 = 120_000;
/// Bytes that one connection to the API buffers in each direction: a request's header,
/// and an answer in small parts.
pub const API_BUFFER_BYTES_MAX: usize = 128 * 1024;
/// Bytes of all request bodies that are being received or worked on: eight bodies of the maximum size.
pub const API_REQUESTS_BYTES_MAX: usize = 8 * API_BODY_BYTES_MAX;
/// Bytes of all API answers that clients have not read yet. Fits two of the largest answers: a set of 10,000
/// elements of 4 KiB in base64.
pub const API_ANSWERS_BYTES_MAX: usize = 128 * 1024 * 1024;
/// An answer of at most this size doesn't count against [`API_ANSWERS_BYTES_MAX`], so that a daemon whose
/// large answers stay unread still reports its status.
/// With all connections in use, small answers take at most 32 MiB.
pub const API_SMALL_ANSWER_BYTES: usize = 64 * 1024;
/// Bytes of one answer under `/v1/kv` of Consul's API, which has no pages:
/// about a hundred values of the largest size.
pub const CONSUL_ANSWER_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Lists under `/v1/kv` that are built at a time, each of up to [`CONSUL_ANSWER_BYTES_MAX`].
/// Further requests wait.
pub const CONSUL_LISTS_MAX: usize = 4;
/// How long a blocking query waits unless it has `wait`. Consul's default.
pub const CONSUL_WAIT_MS_DEFAULT: u64 = 300_000;
/// The longest `wait` of a blocking query, as in Consul.
/// It frees the connection of a client that has vanished.
pub const CONSUL_WAIT_MS_MAX: u64 = 600_000;
/// Changes that a daemon keeps for slow or reconnecting watchers: minutes of a busy overlay, hours of a quiet
/// one. A watcher that is further behind is sent all current values instead.
pub const WATCH_KEPT_MAX: usize = 4_096;
/// Encoded bytes of the changes kept for all watchers together: four group commits of the largest size.
pub const WATCH_KEPT_BYTES_MAX: usize = 4 * COMMIT_BYTES_MAX;
/// Bytes of replaced values that one change lists. A deleted set may have had 40 MiB of elements.
pub const CHANGE_OLD_VALUES_BYTES_MAX: usize = 2 * VALUE_BYTES_MAX;
/// Events that a daemon buffers for a client that streams them. A client that falls further behind receives a
/// count of the missed events.
pub const EVENTS_KEPT_MAX: usize = 2_048;
/// Encoded bytes of the events buffered for streaming clients.
pub const EVENTS_KEPT_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Bytes of past events from `info` up that a daemon keeps for `chinwag logs`, encoded: about 10,000 events,
/// which are months of a quiet overlay or an hour under load.
pub const BACKLOG_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Bytes of older warnings and errors that a daemon keeps besides, so that writes don't displace an outage.
pub const BACKLOG_WARNING_BYTES_MAX: usize = 512 * 1024;
/// Bytes of past `debug` events that a daemon keeps, in memory only: about 1,000, enough to look at an
/// incident right after it.
pub const BACKLOG_DEBUG_BYTES_MAX: usize = 256 * 1024;
/// Bytes of events in one page of a log that another member reads: about 200 events, which a slow link
/// carries in a tenth of a second.
pub const LOG_PAGE_BYTES_MAX: usize = 32 * 1024;
/// Time between two such pages, for all peers together. The driver needs about a millisecond for one.
pub const LOG_PAGE_SPACING_MS: u64 = 20;
/// Queries for pages that wait for one peer: one for each of its clients. Further ones are dropped.
pub const LOG_QUERIES_PER_PEER_MAX: usize = 8;
/// Earlier values that a daemon keeps of one key, for `chinwag history`: the edits of a few days.
pub const PAST_VALUES_MAX: usize = 10;
/// How long an earlier value is kept after it was replaced or deleted: longer than a holiday.
pub const PAST_TTL_MS: u64 = 30 * 24 * 3_600 * 1_000;
/// Memory for the earlier values of all keys: 25,000 small values, or 125 of the largest.
/// Their file is at most twice as large.
pub const PAST_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Lines per second about the replicated state in the default log: about what a person can follow.
pub const LOG_LINES_PER_SECOND_MAX: usize = 10;
/// Keys, records or files that a summary in the default log names: what a person changes in a day, in a few
/// lines of a terminal.
pub const LOG_NAMES_MAX: usize = 32;
/// Keys, records and files, each, whose lines wait to be logged. Further conflicts of keys are counted;
/// `keys --conflicts`, `dht ls` and `file ls` list all.
pub const LOG_PENDING_MAX: usize = 1_024;
/// Members with a row of their own in a daemon's history of member states: 600 KiB of memory.
/// All further members share one row.
pub const HISTORY_ROWS_MAX: usize = 256;
/// Changes in the list of latest writes: more than a screen shows.
pub const LATEST_WRITES_MAX: usize = 256;
/// Bytes shown of each value in the list of latest writes: one line on a screen.
pub const LATEST_VALUE_BYTES_MAX: usize = 128;

/// Duration after which a commit counts as stuck. Clients time out after the same duration.
pub const COMMIT_STUCK_MS: u64 = 10_000;
/// Duration after which a compaction counts as stuck. A compaction rewrites the store's file, up to some
/// gigabytes, and blocks commits meanwhile.
pub const COMPACTION_STUCK_MS: u64 = 600_000;
/// Time without progress after which the driver or network task counts as stuck.
/// Both normally run at least twice as often.
pub const TASK_STUCK_MS: u64 = 10_000;
/// Timeout of a query for free disk space.
pub const DISK_QUERY_STUCK_MS: u64 = 10_000;
/// An idle daemon that receives health checks tests its disk with a write at most this often.
pub const DISK_PROBE_MS: u64 = 10_000;
/// Free disk space below which a daemon is unhealthy: enough for the largest value and the database pages
/// that its write touches.
pub const FREE_BYTES_MIN: u64 = 1024 * 1024;

/// Times that one daemon restarts with a higher generation because a peer remembers a later generation of it.
/// A daemon that needs more restarts is competing with a running copy of its data directory.
pub const GENERATION_RAISES_MAX: usize = 3;
/// Times that one daemon replaces a database on which a write has failed, and continues.
/// Each time leaves a damaged file, and a disk that keeps damaging them needs an operator.
pub const DATABASE_REWRITES_MAX: usize = 3;
/// Arrival times of expiring values that are stored on disk; one generation needs a few hundred at most.
/// A value without a stored arrival time counts its ttl from the start of the process.
pub const LEASE_ARRIVALS_MAX: usize = 32_768;

/// Size of the values that clients may put into one DHT cell.
pub const RECORD_BYTES_MAX: usize = 256 * 1024;
/// Size of a blob, and so of a file's chunks: the largest power of two that fits a bulk frame.
/// Each blob costs its owners a file, an fsync and an index entry in memory.
pub const BLOB_BYTES_MAX: usize = BULK_FRAME_BYTES_MAX / 2;
/// Owners of one DHT record: the members that store a copy.
pub const OWNERS_MAX: usize = 20;
/// Lifetime of a record that a non-member stored, unless it is put again: one day as in the Kademlia paper,
/// plus one day in reserve.
pub const RECORD_TTL_MS_MAX: u64 = 48 * 3_600 * 1_000;
/// Uptime for which a tombstone is kept at most, while a member hasn't been in sync since the delete. Two
/// years cover a laptop that is long unused; a member that is off forever must not fill the owners' memory.
pub const TOMBSTONE_TTL_MS_MAX: u64 = 2 * 366 * 24 * 3_600 * 1_000;
/// Uptime for which a tombstone is kept after every member has been in sync.
/// It covers a data directory that is restored from last month's backup.
pub const TOMBSTONE_TTL_MS: u64 = 30 * 24 * 3_600 * 1_000;
/// Overhead of a record on its owner besides its value, rounded up: index row, key and id.
pub const RECORD_OVERHEAD_BYTES: usize = 256;
/// Length of a file's name, as in most file systems.
pub const FILE_NAME_BYTES_MAX: usize = 255;
/// Puts and gets of files that one daemon runs at once. Further ones are answered "busy".
pub const FILE_TRANSFERS_MAX: usize = 32;
/// Chunks that one put or get holds in memory: 6 MiB, enough to keep the disks and a fast link busy.
pub const FILE_TRANSFER_CHUNKS_MAX: usize = 12;
/// Chunks that one daemon stores or fetches at once. They must fit the bulk queue to one peer, which drops
/// frames when it is full.
pub const FILE_CHUNKS_MAX: usize = 14;
/// Time for which the removal of a file can be undone, unless the owners need the space: long enough to
/// notice a mistake.
pub const REMOVED_FILE_TTL_MS: u64 = 7 * 24 * 3_600 * 1_000;
/// How long the chunks of an interrupted put are kept for its repetition, unless their space is needed.
pub const INTERRUPTED_PUT_TTL_MS: u64 = 24 * 3_600 * 1_000;
/// The latest replaced versions of one name that a put keeps, besides the first of each day. Each version
/// costs the owners' index 80 bytes for each of its chunks.
pub const REPLACED_VERSIONS_MAX: usize = 10;
/// Chunks of one file that a client lists in memory: 2 TiB in 160 MiB.
/// A few forged manifests could list any number.
pub const LISTED_CHUNKS_MAX: usize = 4 * 1024 * 1024;
/// Files that share one blob. Each adds a pin of about 50 bytes, which travels in one frame with the blob.
pub const BLOB_PINS_MAX: usize = 1_024;

/// Blobs of named files that an owner remembers although it doesn't store them. They take about 30 bytes
/// each, and any writer can put manifests that list more.
pub const LISTED_BLOBS_MAX: usize = 1_000_000;
/// Records on one owner, whose index is in memory. Blobs may take seven eighths of this and of the next
/// limit, which is enough for more than 300 GiB of files.
pub const RECORDS_MAX: usize = 1_000_000;
/// Memory for cells and index on one owner; a quarter of the limit for the replicated state.
pub const RECORD_MEMORY_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Disk space for blobs on one owner that has no `storage_max` and can't measure its disk.
pub const BLOB_STORE_BYTES_DEFAULT: usize = 64 * 1024 * 1024 * 1024;
/// Free disk space that blobs never take, so that the replicated state and the rest of the machine have room.
/// On a small disk the reserve is a quarter of its size.
pub const DISK_RESERVE_BYTES_MAX: u64 = STATE_BYTES_MAX as u64;
/// Cells of one publisher on one owner: a quarter of all records. Blobs have no such quota: they are
/// unsigned, so their publisher is only a claim, and one member's file may take all the room that an owner
/// offers.
pub const PUBLISHER_RECORDS_MAX: usize = RECORDS_MAX / 4;
/// Live values of one cell: elements of a set, or concurrent values of a register.
/// Each costs a dot on every owner.
pub const CELL_ITEMS_MAX: usize = 4_096;
/// Concurrent removals in one DHT cell: one for each of a thousand members that write at the same time.
pub const CELL_REMOVALS_MAX: usize = 1_024;
/// Size of a DHT cell after owners have merged it, with its signatures; a quarter of the frame stays in
/// reserve. It exceeds the limit of a single put, because owners must be able to merge concurrent puts that
/// were both acknowledged.
pub const JOINED_CELL_BYTES_MAX: usize = BULK_FRAME_BYTES_MAX / 4 * 3;
/// Dot counters that a DHT coordinator (the node that runs a client's operation) keeps, selected by a key's
/// id. Keys that share a counter have gaps in their causal contexts.
pub const DHT_WRITE_COUNTERS_MAX: usize = 65_536;
/// Open DHT operations of clients. Each keeps a record in memory and queries several owners.
pub const DHT_OPERATIONS_MAX: usize = 4_096;
/// Total size in bytes of the open DHT operations.
pub const DHT_OPERATION_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Recently seen cells cached by a coordinator, so that the next put needs no read.
pub const DHT_CACHED_CELLS_MAX: usize = 1_024;
/// Records waiting for an owner's disk; further puts are refused.
pub const STAGED_RECORDS_MAX: usize = 4_096;
/// Bytes of records waiting for an owner's disk.
pub const STAGED_RECORD_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Concurrent blob reads from disk; further requests are answered "busy".
pub const BLOB_READS_MAX: usize = 256;
/// Records scanned per `handle` call when comparing owners: some microseconds each.
pub const SCAN_RECORDS_MAX: usize = 256;
/// Records in one offer: a message that lists local records,
/// so that another owner can ask for those that it lacks.
pub const OFFER_RECORDS_MAX: usize = 1_024;
/// Blobs that the Kademlia interface requests from the overlay at the same time.
pub const KAD_FETCHES_MAX: usize = 16;
/// Fetched blobs that the Kademlia interface caches in memory for further requests: 8 MiB.
pub const KAD_FETCHED_BLOBS_MAX: usize = 16;
/// Records in flight to one owner that lacks them (a handoff), so that they don't fill its bulk lane.
pub const HANDOFF_RECORDS_MAX: usize = 4;
/// Pins in flight to one owner in a handoff. They are small, but each one takes a blob's share of
/// [`STAGED_RECORD_BYTES_MAX`] there.
pub const HANDOFF_PINS_MAX: usize = 8;
/// Chunks that an owner fetches at once from the holders that pins name. They must fit a holder's bulk queue.
pub const PIN_FETCHES_MAX: usize = FILE_CHUNKS_MAX;

/// Peers up to which a writer pushes its entries to all of them directly: those of the largest full mesh,
/// which has 72 members. In a larger overlay entries travel along a broadcast tree.
pub const PUSH_PEERS_MAX: usize = 71;
/// Peers to which a node forwards an entry in the broadcast tree, however many of them send grafts.
pub const EAGER_PEERS_MAX: usize = 32;
/// Peers that start as eager (push) peers in the broadcast tree. Fewer make the tree deep; more cause more
/// duplicates of the first entry.
pub const INITIAL_EAGER_PEERS: usize = 12;
/// Entries whose first sender in the broadcast tree is recorded, to recognise redundant links.
pub const TREE_FIRST_SENDERS_MAX: usize = 4_096;
/// Peers asked at the same time for an announced entry that didn't arrive.
/// More than one, because a frame was already lost and a request may be lost too.
pub const GRAFTS_AT_ONCE_MAX: usize = 3;
/// Log entries in one chunk (one reply) of an anti-entropy exchange: a quarter of a group commit, so that
/// chunks of several peers share an fsync.
pub const CHUNK_ENTRIES_MAX: usize = 1_024;
/// Bytes of entries in one chunk (a single entry may exceed it), so that a slow link transfers it in seconds.
pub const CHUNK_BYTES_MAX: usize = 256 * 1024;
/// Chunks requested from one peer and not yet durable here: one in flight while the other is being written.
pub const CHUNKS_PER_PEER_MAX: usize = 2;
/// Entries requested or waiting for the disk, beyond which no further chunk is requested.
pub const PULL_ENTRIES_MAX: usize = 4_096;
/// Cells in one slice (one reply) of a state transfer; as many as a chunk has entries.
pub const SLICE_CELLS_MAX: usize = CHUNK_ENTRIES_MAX;
/// Coded symbols in the set-reconciliation sketch of all cells, which can decode about 12,000 changed cells.
/// They fit one frame.
pub const CELL_SYMBOLS_MAX: usize = 32_768;
/// Recently changed cells whose previous id is remembered: as many cells as may change during one exchange.
pub const FORMER_CELL_IDS_MAX: usize = 4_096;
/// Cells in one request of a state transfer.
pub const REQUESTED_CELLS_MAX: usize = 512;
/// Size of one part of a vector clock in bytes; a larger clock is sent in several parts.
pub const CLOCK_PART_BYTES_MAX: usize = 256 * 1024;
/// Parts of its vector clock that a node sends to a peer in one exchange: half of the bulk queue for a slow
/// peer, and about 70,000 replicas. A larger clock is sent over several exchanges, one section in each.
pub const REPORT_PARTS_MAX: usize = BULK_QUEUE_BYTES_MAX / CLOCK_PART_BYTES_MAX / 2;
/// Size of the vector clock in one acknowledgement, in bytes.
pub const ACK_BYTES_MAX: usize = 64 * 1024;
/// Ranges of refused dots that are in back-off before they are requested again.
pub const REFUSED_DOT_RANGES_MAX: usize = 4_096;
/// Coded symbols in one set-reconciliation sketch: 1.5 MiB in memory, which can decode a difference of about
/// 48,000. Up to this length the arithmetic of `crdt::sketch` fits 64 bits.
pub const SKETCH_SYMBOLS_MAX: usize = 65_536;

// Services.

/// Services of one member: more than the containers of a home server.
pub const MEMBER_SERVICES_MAX: usize = 64;
/// Instances in the catalog, which each daemon that answers clients keeps in memory.
pub const CATALOG_INSTANCES_MAX: usize = 4_096;
/// Size of a registration as JSON: room for about a hundred of Traefik's tags.
pub const SERVICE_BYTES_MAX: usize = 8 * 1024;
/// Size of a published service: its registration, and the outputs of its checks.
pub const SERVICE_VALUE_BYTES_MAX: usize = 2 * SERVICE_BYTES_MAX;
/// Length of a service's name: one DNS label (RFC 1035, section 2.3.4).
pub const SERVICE_NAME_BYTES_MAX: usize = 63;
/// Length of a service's id: a name and a container's id. With the member's id it fits a key.
pub const SERVICE_ID_BYTES_MAX: usize = 128;
/// Checks of one service. Each may hold a connection open.
pub const SERVICE_CHECKS_MAX: usize = 8;
/// Length of a check's output, which is replicated to all members. A longer one is cut.
pub const CHECK_OUTPUT_BYTES_MAX: usize = 256;
/// Shortest interval of a check. A flapping check writes at each run.
pub const CHECK_INTERVAL_MS_MIN: u64 = 1_000;
/// Shortest `DeregisterCriticalServiceAfter`, as in Consul.
/// Its clients rely on it, and register before they listen.
pub const CONSUL_DEREGISTER_MS_MIN: u64 = 60_000;
/// Default timeout of a check: one lost SYN, which is repeated after a second, doesn't fail it.
pub const CHECK_TIMEOUT_MS: u64 = 3_000;
/// Longest timeout of a check. A hanging service keeps its status for this long.
pub const CHECK_TIMEOUT_MS_MAX: u64 = 60_000;

// The DNS server.

/// Size of a DNS query, and of a reply over UDP with EDNS: the most that IPv6 carries without fragments on
/// every link.
pub const DNS_DATAGRAM_BYTES_MAX: u16 = 1_232;
/// TCP connections of the DNS server; further ones wait.
/// A resolver keeps one, or opens one for a single query.
pub const DNS_CONNECTIONS_MAX: usize = 32;
/// Time for a TCP client of the DNS server to send its next query and read the reply (RFC 7766,
/// section 6.2.3).
pub const DNS_IDLE_MS_MAX: u64 = 10_000;

// Discovery on the local network.

/// Addresses in one announcement on the local network: both transports on a few ports of one interface, so
/// that it fits one Ethernet frame.
pub const LAN_ADDRESSES_MAX: usize = 8;
/// DNS records in one mDNS packet; a packet with more is ignored. chinwag sends two, but other programs may
/// put their records first.
pub const LAN_RECORDS_MAX: usize = 64;
/// Bytes read per packet: the maximum in RFC 6762, section 17.
pub const LAN_PACKET_BYTES_MAX: usize = 9_000;
/// Packets read per second; the system drops the rest. A busy office has about ten.
pub const LAN_PACKETS_PER_SECOND_MAX: u32 = 256;
/// Interfaces used for discovery.
pub const LAN_LINKS_MAX: usize = 16;
/// Discovered, unconnected peers, and the results of dialling them.
pub const LAN_PEERS_MAX: usize = 256;
/// Dials per minute to all newly discovered peers: enough for a room of new members,
/// too few to harm other machines.
pub const LAN_UNKNOWN_DIALS_PER_MINUTE_MAX: usize = 16;

// Kademlia, among members and at the gateway.
/// Concurrent Kademlia lookups of one node. Each has at most one request per connection,
/// which takes a substream.
pub const KAD_LOOKUPS_MAX: usize = 4;
/// Members that one lookup asks before it gives up. An honest overlay of the largest size needs about twenty;
/// a member that keeps naming strangers can't cause more dials than this.
pub const KAD_LOOKUP_STEPS_MAX: usize = 64;
/// Size of one Kademlia message: a blob of maximum size plus twenty peers with all their addresses.
pub const KAD_MESSAGE_BYTES_MAX: usize = BLOB_BYTES_MAX + 64 * 1024;
/// Connections at the gateway. With `GATEWAY_STREAMS_MAX` streams of 832 KiB (a window and a message) each,
/// clients can occupy at most 416 MiB of a daemon's memory.
pub const GATEWAY_CONNECTIONS_MAX: usize = 32;
/// Connections at the gateway that are still in their handshake: a quarter of the total, so that slow ones
/// don't occupy all slots.
pub const GATEWAY_PENDING_MAX: usize = 8;
/// Gateway connections per client: one in use, and one that replaces it.
pub const GATEWAY_CONNECTIONS_PER_PEER_MAX: usize = 2;
/// Gateway connections per IP address. A client can create keys for free but not addresses, and the programs
/// on one laptop share an address.
pub const GATEWAY_CONNECTIONS_PER_IP_MAX: usize = 8;
/// Substreams per connection at the gateway: identify and ping in both directions, and a dozen requests.
pub const GATEWAY_STREAMS_MAX: usize = 16;
/// Idle timeout of a gateway connection, whose slot other clients may need.
pub const GATEWAY_IDLE_MS_MAX: u64 = 60_000;
/// Gets per client and minute that the daemon forwards to the overlay:
/// each costs requests to a quorum of members.
pub const GATEWAY_PEER_FETCHES_PER_MINUTE_MAX: u32 = 60;
/// Gets of all clients per minute that are forwarded: enough for five busy clients.
pub const GATEWAY_FETCHES_PER_MINUTE_MAX: u32 = 300;
/// Clients whose requests are counted in one minute; further ones wait for the next.
pub const GATEWAY_RATE_LIMITED_PEERS_MAX: usize = 1_024;

// Limits for disk reads and uploads of the Kademlia interface.

/// Blobs per second that the Kademlia interface reads from disk while its swarm waits: at 1 ms for a read and
/// a hash of 512 KiB, a sixteenth of its time. Further blobs are read in the background and found by a
/// repeated request.
pub const KAD_READS_PER_SECOND_MAX: u32 = 64;
/// Gets of all clients per minute that the gateway looks up: a hundred per second.
pub const GATEWAY_GETS_PER_MINUTE_MAX: u32 = 6_000;
/// Gets per client and minute: a fifth of the total.
pub const GATEWAY_PEER_GETS_PER_MINUTE_MAX: u32 = GATEWAY_GETS_PER_MINUTE_MAX / 5;
/// Bytes of blobs sent to all clients per minute: about 16 MiB per second,
/// the maximum of a good home connection.
pub const GATEWAY_SENT_BYTES_PER_MINUTE_MAX: u64 = 1024 * 1024 * 1024;
/// Bytes of blobs sent to one client per minute: a quarter of the total.
pub const GATEWAY_PEER_SENT_BYTES_PER_MINUTE_MAX: u64 = GATEWAY_SENT_BYTES_PER_MINUTE_MAX / 4;
