//! Limits of the API, the log and the health checks of a daemon.

use super::{COMMIT_BYTES_MAX, STAGED_BYTES_MAX, VALUE_BYTES_MAX};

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
/// Parameters in the query of one request to Consul's API. A blocking query keeps them for minutes, often
/// without a token, and a short one takes twenty times its length in memory. Consul's clients send about ten.
pub const HTTP_PARAMETERS_MAX: usize = 64;
/// Bytes of the writes and waiting reads that all clients of `--http` have in the node. It is half of the
/// queue for the disk, so that the other half remains for the socket's clients and for peers.
pub const HTTP_PENDING_BYTES_MAX: usize = STAGED_BYTES_MAX / 2;
/// Reads of keys that the clients of `--http` run at once; further ones wait. An answer can have 40 MB, and
/// counts against [`API_ANSWERS_BYTES_MAX`] only once it is encoded.
pub const HTTP_READS_MAX: usize = 4;
/// The interval at which a watch or a waiting request on `--http` checks its token again. The book promises
/// five seconds, which leaves one for the check itself.
pub const HTTP_TOKEN_CHECK_INTERVAL_MS: u64 = 4_000;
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
/// Bytes of text in a member's answer about a key: a row of a terminal, in any script.
pub const ANSWER_TEXT_BYTES_MAX: usize = 512;
/// Time between two such pages or answers, for all peers together. A page takes about a millisecond.
pub const PEER_QUERY_SPACING_MS: u64 = 20;
/// Open queries from one member to another: one for each client. The asking member refuses further ones, and
/// the asked member drops them.
pub const QUERIES_PER_PEER_MAX: usize = 16;
/// Earlier values that a daemon keeps of one key, for `chinwag history`: the edits of a few days.
pub const PAST_VALUES_MAX: usize = 10;
/// Changes that a daemon keeps of one set, flag or counter. One command often adds or removes many elements.
pub const PAST_EDITS_MAX: usize = 100;
/// How long an earlier value is kept after it was replaced or deleted: longer than a holiday.
pub const PAST_TTL_MS: u64 = 30 * 24 * 3_600 * 1_000;
/// Ranges of late writes whose time of arrival a daemon keeps. A catch-up takes about one for each writer, so
/// this is a month of daily returns to 100 members.
pub const LATE_ARRIVALS_MAX: usize = 4_096;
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
/// Samples of one member's phi: one for each second of a minute, and as many for changes of its state.
pub const PHI_SAMPLES_MAX: usize = 128;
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
