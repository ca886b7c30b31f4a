//! Limits of pushes, anti-entropy and state transfers.

use super::{BULK_QUEUE_BYTES_MAX, STAGED_BYTES_MAX, STAGED_ENTRIES_MAX};

/// Peers up to which a writer pushes its entries to all of them directly: those of the largest full mesh,
/// which has 72 members. In a larger overlay entries are forwarded along the rings.
pub const PUSH_PEERS_MAX: usize = 71;
/// Members up to which they pass on what they know of absent members, and confirm an agreement by a roll
/// call: those of the largest full mesh. The matrix clock grows with the square of the members.
pub const MATRIX_MEMBERS_MAX: usize = PUSH_PEERS_MAX + 1;
/// Runs of consecutive writes that the rows of the matrix clock name as lacking, in one message. That is about
/// 70 kB, and at most 320. A member lacks one run for each start of a writer since it was last seen, and a
/// single row with more isn't passed on.
pub const MATRIX_RUNS_MAX: usize = 4_096;
/// Rings along which a write is forwarded, and so the copies that a member receives. With two, both copies
/// are lost too often, and each repair takes hundreds of milliseconds.
pub const FORWARD_RINGS: usize = 3;
/// Bundles of which a node remembers that it has forwarded them.
pub const FORWARDED_BUNDLES_MAX: usize = 4_096;
/// Copies of a forwarded bundle that count as useful work. Correct peers send about [`FORWARD_RINGS`], and a
/// few more where connections are missing.
pub const FORWARDED_COPIES_MAX: usize = 3 * FORWARD_RINGS;
/// Peers asked at about the same time for a write that is held back.
/// More than one, because a frame was already lost and a request may be lost too.
pub const URGENT_REQUESTS_MAX: usize = 3;
/// Writes that a push names as those that it follows. Each takes about 10 bytes. A writer has more only if
/// as many members write at the same moment, and it then sends the digest of its clock.
pub const AFTER_DOTS_MAX: usize = 128;
/// Memory for the bundles of one member that wait for a write that they follow. Further bundles are dropped
/// without an event, because the fetch that the first one causes brings them too.
pub const HELD_BYTES_MAX: usize = 1024 * 1024;
/// Like [`HELD_BYTES_MAX`], for all bundles that one peer has relayed. No single author can fill it.
pub const HELD_SENDER_BYTES_MAX: usize = 4 * HELD_BYTES_MAX;
/// Messages of one peer that wait for this node's fsync, because the first of them names a write of that
/// fsync. A busy peer sends about a hundred in that time. Further ones are dropped, as if they were lost.
pub const DEFERRED_MESSAGES_MAX: usize = 1_024;
/// Encoded bytes of those messages. Below the limit another one is taken, whatever its size.
pub const DEFERRED_PEER_BYTES_MAX: usize = 1024 * 1024;
/// Like [`DEFERRED_PEER_BYTES_MAX`], for all peers together.
pub const DEFERRED_BYTES_MAX: usize = 16 * DEFERRED_PEER_BYTES_MAX;
/// Log entries in one chunk (one reply) of an anti-entropy exchange: applying them blocks the node for
/// about two milliseconds.
pub const CHUNK_ENTRIES_MAX: usize = 1_024;
/// Bytes of entries in one chunk (a single entry may exceed it), so that a slow link transfers it in seconds.
pub const CHUNK_BYTES_MAX: usize = 256 * 1024;
/// Bytes that a node requests in its first chunk or slice from a peer, and after slow answers: two seconds at
/// 64 kbit/s.
pub const CHUNK_BYTES_MIN: usize = CHUNK_BYTES_MAX / 16;
/// The rate below which a chunk is requested from a second peer: half of a throttled mobile plan's 64 kbit/s.
pub const FETCH_BYTES_PER_SECOND_MIN: usize = 4_000;
/// Entries that wait for the disk, beyond which no further chunk is requested. Half of the queue stays free
/// for the chunks that are on their way.
pub const PULL_ENTRIES_MAX: usize = STAGED_ENTRIES_MAX / 2;
/// Like [`PULL_ENTRIES_MAX`], in bytes.
pub const PULL_BYTES_MAX: usize = STAGED_BYTES_MAX / 2;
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
