//! Limits of keys and values, of their storage, and of waits for them.

use super::{BULK_FRAME_BYTES_MAX, GOSSIP_FRAME_BYTES_MAX};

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
/// Open views, each of which shows one moment to a read of several pages. Each write checks all of them.
pub const VIEWS_MAX: usize = 256;
/// The old values that all views together keep, of keys that have changed before their page was read.
pub const VIEWS_BYTES_MAX: usize = 128 << 20;
/// The time for which a view waits for the request of its next page. A person may be reading in a pager.
pub const VIEW_IDLE_MS_MAX: u64 = 600_000;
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
/// Signatures that are checked as one batch. A larger batch saves little more, and a frame with a forged
/// signature costs the driver one failed batch.
pub const SIGNATURE_BATCH_MAX: usize = 512;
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
/// Estimated size of one commit in the journal, which a full batch of deletes with short keys stays below. A
/// larger one goes to the database directly: writing it twice would cost more than the second fsync.
pub const JOURNAL_BLOCK_BYTES_MAX: usize = 192 * 1024;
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
/// The latest undo files of each kind, which stay even if the history has their values. Their commands may
/// still be on the screen, and `chinwag data snapshots` lists them.
pub const UNDO_FILES_RECENT: usize = 10;
/// Size of an imported file, which the daemon copies to its disk in order to verify it first: that of the
/// largest snapshot.
pub const IMPORT_BYTES_MAX: u64 = SNAPSHOTS_BYTES_MAX;
/// JSON values in one line of an imported file, or in a whole export of Consul. The parser takes about 100
/// bytes for each, however short it is. A map with a hundred full sets fits.
pub const IMPORT_JSON_VALUES_MAX: usize = 1024 * 1024;
/// Size of one line of an imported file, or of a whole export of Consul. An import takes about three times
/// that in memory, so a wrong file doesn't end a small daemon. A map of 1,024 full values fits.
pub const IMPORT_LINE_BYTES_MAX: usize = 128 * 1024 * 1024;
/// Size of one JSON string in an imported file, far above that of any value. The parser makes several copies
/// of a string before its length can be checked.
pub const IMPORT_STRING_BYTES_MAX: usize = 8 * 1024 * 1024;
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
/// Writes whose arrival a daemon records for `GET /v1/trace`: about a megabyte.
pub const TRACED_WRITES_MAX: usize = 4_096;
/// Longest wait of a request for a member that is connecting or suspect, if other members can answer.
/// It covers a dial across the internet and a change of the Wi-Fi access point.
pub const MEMBER_WAIT_MS: u64 = 3_000;
/// After a search has reached no member, conditions decide alone for this long without another one. So a script
/// on a lone laptop waits for less than a quarter of its time.
pub const FAILED_SEARCH_MS: u64 = 10_000;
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
