//! Limits of records, files, Kademlia lookups and the gateway.

use super::{BULK_FRAME_BYTES_MAX, BULK_QUEUE_BYTES_MAX, STATE_BYTES_MAX};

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
/// Chunks that one get, or one slow put, holds in memory: 6 MiB, enough to keep a fast link busy.
pub const FILE_TRANSFER_CHUNKS_MAX: usize = 12;
/// Chunks that these transfers of one daemon store or fetch at once. They must fit the bulk queue of one
/// peer, which drops frames when it is full.
pub const FILE_CHUNKS_MAX: usize = 14;
/// Bytes that all puts and handoffs together may have waiting for one owner's disk. A batch takes three
/// flushes, so with flushes of 20 ms this keeps a gigabit link busy.
pub const DISK_WINDOW_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Chunks of puts on their way to one peer. They fit its bulk queue together with those of a handoff, and
/// with the other fields of their frames.
pub const SENT_CHUNKS_MAX: usize = BULK_QUEUE_BYTES_MAX / BLOB_BYTES_MAX - HANDOFF_RECORDS_MAX - 1;
/// Chunks that one quick put holds in memory, and that all quick puts of a daemon store at once: enough to
/// fill an owner's window.
pub const QUICK_PUT_CHUNKS_MAX: usize = DISK_WINDOW_BYTES_MAX / BLOB_BYTES_MAX;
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

/// Blobs of files that an owner remembers although it doesn't store them. They take about 30 bytes each, and
/// any member can put manifests that list more. Those of named files displace those of removed ones.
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
/// Concurrent removals in one DHT cell: one for each of a thousand members that write at the same time.
pub const CELL_REMOVALS_MAX: usize = 1_024;
/// Size of a DHT cell after owners have merged it, with its signatures; a quarter of the frame stays in
/// reserve. It exceeds the limit of a single put, because owners must be able to merge concurrent puts that
/// were both acknowledged.
pub const JOINED_CELL_BYTES_MAX: usize = BULK_FRAME_BYTES_MAX / 4 * 3;
/// Dot counters that a DHT coordinator (the node that runs a client's operation) keeps, selected by a key's
/// id. If two keys share a counter, the first put of the second one carries a removal that it doesn't need.
pub const DHT_WRITE_COUNTERS_MAX: usize = 65_536;
/// Open DHT operations of clients. Each keeps a record in memory and queries several owners.
pub const DHT_OPERATIONS_MAX: usize = 4_096;
/// Total size in bytes of the open DHT operations.
pub const DHT_OPERATION_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Recently seen cells cached by a coordinator, so that the next put needs no read.
pub const DHT_CACHED_CELLS_MAX: usize = 1_024;
/// Records waiting for an owner's disk; further puts are refused.
pub const STAGED_RECORDS_MAX: usize = 4_096;
/// Bytes of records waiting for an owner's disk: its window, and what two more peers have on the way.
pub const STAGED_RECORD_BYTES_MAX: usize = DISK_WINDOW_BYTES_MAX + 2 * BULK_QUEUE_BYTES_MAX;
/// Concurrent blob reads from disk; further requests are answered "busy".
pub const BLOB_READS_MAX: usize = 256;
/// Open blob reads beyond which checks of the disk wait, so that they don't delay a get.
pub const BACKGROUND_READS_MAX: usize = 16;
/// Lost blobs that an owner fetches at once. They must fit a holder's bulk queue.
pub const BLOB_REPAIRS_MAX: usize = 8;
/// Records scanned per `handle` call when comparing owners: some microseconds each.
pub const SCAN_RECORDS_MAX: usize = 256;
/// Records in one offer: a message that lists local records,
/// so that another owner can ask for those that it lacks.
pub const OFFER_RECORDS_MAX: usize = 1_024;
/// Blobs in one census, which asks for their holders. Choosing the members to ask then takes a few
/// milliseconds, and the message to one of them has 36 kB at most.
pub const CENSUS_BLOBS_MAX: usize = 4_096;
/// Open censuses. Each client that counts the copies of files has one.
pub const CENSUSES_MAX: usize = 64;
/// Blobs that the Kademlia interface requests from the overlay at the same time.
pub const KAD_FETCHES_MAX: usize = 16;
/// Fetched blobs that the Kademlia interface caches in memory for further requests: 8 MiB.
pub const KAD_FETCHED_BLOBS_MAX: usize = 16;
/// Records on their way to one owner that lacks them (a handoff), so that they don't fill its bulk lane.
/// Those that the owner has reported as staged don't count.
pub const HANDOFF_RECORDS_MAX: usize = 4;
/// Pins on their way to one owner in a handoff. They are small, but each one takes a blob's share of
/// [`STAGED_RECORD_BYTES_MAX`] there.
pub const HANDOFF_PINS_MAX: usize = 8;
/// Chunks that an owner fetches at once from the holders that pins name. They must fit a holder's bulk queue.
pub const PIN_FETCHES_MAX: usize = FILE_CHUNKS_MAX;

/// Concurrent Kademlia lookups of one node. Each has at most one request per connection,
/// which takes a substream.
pub const KAD_LOOKUPS_MAX: usize = 4;
/// Members that one lookup asks before it gives up. An honest overlay of the largest size needs about twenty;
/// a member that keeps naming strangers can't cause more dials than this.
pub const KAD_LOOKUP_STEPS_MAX: usize = 64;
/// Size of one Kademlia message: a blob of maximum size plus twenty peers with all their addresses.
pub const KAD_MESSAGE_BYTES_MAX: usize = BLOB_BYTES_MAX + 64 * 1024;
/// Connections at the gateway. Each may wait for a blob on each of its `GATEWAY_STREAMS_MAX` streams, so
/// clients that read no answers can occupy about 256 MiB of a daemon's memory.
pub const GATEWAY_CONNECTIONS_MAX: usize = 32;
/// Connections at the gateway that are still in their handshake: half of the total, so that slow ones don't
/// occupy all slots, and twice what one IP address may hold.
pub const GATEWAY_PENDING_MAX: usize = 16;
/// Gateway connections per client: one in use, and one that replaces it.
pub const GATEWAY_CONNECTIONS_PER_PEER_MAX: usize = 2;
/// Gateway connections per IP address. A client can create keys for free but not addresses, and the programs
/// on one laptop share an address.
pub const GATEWAY_CONNECTIONS_PER_IP_MAX: usize = 8;
/// Substreams per connection at the gateway: identify and ping in both directions, and a dozen requests.
pub const GATEWAY_STREAMS_MAX: usize = 16;
/// Bytes that a gateway connection may receive in its life, which is a few thousand requests. Then it is
/// closed, and the client connects again.
pub const GATEWAY_RECEIVED_BYTES_MAX: u64 = 512 * 1024;
/// QUIC connections at the gateway from which on a new one must prove its address. So forged addresses get
/// only half of the slots for handshakes.
pub const GATEWAY_RETRY_THRESHOLD: usize = GATEWAY_PENDING_MAX / 2;
/// Idle timeout of a gateway connection, whose slot other clients may need.
pub const GATEWAY_IDLE_MS_MAX: u64 = 60_000;
/// Gets per client and minute that the daemon forwards to the overlay:
/// each costs requests to a quorum of members.
pub const GATEWAY_PEER_FETCHES_PER_MINUTE_MAX: u32 = 60;
/// Gets of all clients per minute that are forwarded: enough for five busy clients.
pub const GATEWAY_FETCHES_PER_MINUTE_MAX: u32 = 300;
/// Clients whose requests are counted in one minute; further ones wait for the next.
pub const GATEWAY_RATE_LIMITED_PEERS_MAX: usize = 1_024;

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
