//! Replication: eager push and anti-entropy between replicas, as a pure state machine.
//!
//! A [`Gossip`] owns this node's [`Replica`](chinwag_crdt::Replica) and decides when a write is durable and
//! how it spreads. It is a [`Core`](chinwag_base::Core) without I/O.
//!
//! # Terms
//!
//! Suppose that a client of the member ada runs `chinwag set color red`.
//!
//! - ada's copy of all keys is her *replica*, and the content of the key `color` is a *cell*.
//! - Each run of her daemon is a new *generation*, and counts as a new *writer*. A `ReplicaId` names it.
//! - The write gets an id, its *dot*, which consists of the writer and a counter, such as (ada, 7).
//! - The write is stored as an *entry* in her *log*. Consecutive entries are signed and sent as a *bundle*.
//! - The entry is *staged* while the disk writes it: it has its dot, but no reader sees it yet.
//! - Her *clock* is the set of all dots that she has applied. It now *covers* (ada, 7).
//! - A *digest* is a short hash of a clock or of all cells, and a *summary* contains both digests.
//! - bob is a *member* whether he runs or not, and ada's *peer* while the two are connected. He is *in sync*
//!   if his summary equals hers.
//! - Their connection has several streams, called *lanes*. The gossip lane drops messages if bob is too slow,
//!   and the bulk lane refuses them, so that the sender knows.
//! - The *driver* is the code around this state machine, which has the sockets and the disk.
//!
//! # Writes: from a client to the disk
//!
//! Client writes and received entries share a bounded queue. Whenever the disk is free, the whole queue
//! becomes one batch (group commit), which is staged in the replica, invisible to readers, and emitted as
//! [`Output::Persist`]. Once durable, the batch is committed in one step: made visible and acknowledged.
//! If the disk write fails, the state is unchanged and the batch's clients receive an error.
//! An invalid operation fails only its own request. After several clients were answered together, the next
//! batch waits a moment, so that their next writes share a batch again.
//!
//! *Only durable writes are claimed* in acknowledgements, clocks and digests. That makes an acknowledgement
//! from a peer worth waiting for ([`Wait`]).
//!
//! A write that waits for a peer needs two fsyncs, one here and one there. They run side by side, because the
//! write is sent as soon as the local disk can no longer refuse it ([`Input::Written`]). It must not be sent
//! earlier, because a refused batch leaves its dots to the next one. A batch with a condition is sent only
//! once it is durable. Entries of other writers are forwarded at once.
//!
//! # Dissemination: from one node to all
//!
//! Demers et al., *Epidemic algorithms for replicated database maintenance* (PODC 1987), distinguish *rumor
//! mongering*, which is fast and may fail, from *anti-entropy*, which is slow and reliable. Here:
//!
//! - **Push.** A write is sent at once to all peers on the gossip lane, which may drop it. They
//!   acknowledge it when it is durable there. If not all members are one hop away, or there are many, it
//!   is forwarded along three rings (`broadcast`).
//! - **Summaries.** Shortly after a write or a fetch, a node sends its peers the digests of its clock and its
//!   state. A peer whose clock differs for longer than entries need to arrive gets an additional exchange. A
//!   difference that makes no progress is reported ([`Event::Stuck`]).
//! - **The echo.** The receivers of a push tell only its sender, which answers them once all have
//!   answered (`agreement/echo`). So each node knows which members hold the same state: all
//!   ([`Event::Converged`]), or all that are online ([`Event::Partial`]). A client's wait needs each member's
//!   own acknowledgement, so in a partial mesh it asks for the connections that it lacks
//!   ([`Output::Connect`]).
//! - **Anti-entropy.** In every round, and at first contact, two replicas run an exchange of up to three
//!   steps, as few as needed. *Step 1* compares the digests, which costs 30 bytes and ends most exchanges.
//!   *Step 2*: each side sends the changes of its clock since its last report, and
//!   fetches exactly the missing entries from the other's log. *Step 3*: entries that are in no log any more
//!   arrive by a state transfer of the cells (`transfer`).
//!
//! The clock is the duplicate filter: an entry that it covers is a duplicate, and no other record of received
//! entries is needed. (Scuttlebutt reconciliation, van Renesse et al., LADIS 2008, does the same with version
//! vectors.)
//!
//! # Order
//!
//! The CRDTs accept entries in any order, but people watch them arrive. So a node applies a write only after
//! all writes that its writer had seen, on any key (causal delivery). Three rules provide that:
//!
//! - A push names the writes that it follows (`after`), and waits until the receiver has them (`held`).
//! - A fetch follows the sender's log, which has that order already (`pull`).
//! - Received bundles are committed in the order in which they were queued. If one is dropped, because the
//!   queue is full or the commit fails, so is all that follows it.
//!
//! None of them blocks a node for good, because a held bundle is soon fetched, and a fetched one never waits.
//! So a write that is lost is skipped, and so is one that the replica refuses.
//!
//! # Flow control
//!
//! The side that *lacks* entries requests them, one chunk at a time ([`Message::Want`]), as long as its queue
//! for the disk is short. It states the size, which follows the speed of the link (`pacing`). The sender
//! keeps no state. A node that is far behind, or whose disk is full, pauses the pushes to it (`push_pauses`).
//!
//! # Retention
//!
//! Entries that every member is known to hold durably are dropped from the log; a single node keeps none.
//! Beyond a size limit the oldest are dropped in any case, so an absent member can't make the log grow
//! without bound: it gets a state transfer when it returns. On disk, a checkpoint ([`Output::Checkpoint`])
//! regularly replaces the log rows before it ([`MemoryStore`]).
//!
//! # Knowledge about peers
//!
//! A peer's *known clock* never covers more than the peer has stored durably. This clock decides when a
//! `--wait` is satisfied and which peers are behind. It is dropped with the connection, since the peer may
//! return with another disk. A clock that covers writes that this node never made is refused, and a peer that
//! doesn't deliver the entries that its clock covers gets no requests for a while.
//! If a clock exceeds the size limits, the excess is processed after the accepted part has been fetched.
//!
//! All else about a member is in its *row*, which outlives the connection. Three views say what may be concluded:
//! only [`Live`] ends a wait, [`Kept`] counts the writes that are on this machine alone, and [`Shown`] includes what
//! other members have reported.
//!
//! Entries travel in bundles, which their authors have signed ([`chinwag_crdt::bundle`]). `node` checks the
//! signatures before a message arrives here. It passes on the messages of members only, and every member may
//! write. So a peer's entries are accepted whatever their author: an unknown author is mostly a former
//! member, whose entries stay valid, or a new member, whose record hasn't arrived.
//!
//! # Components
//!
//! [`Gossip`] owns the components. They never call each other: `Gossip::handle` changes one, then
//! `Gossip::run_follow_up_work` lets all of them continue. Each changes its own fields, and adds outputs to
//! the `Context` (time, settings, random numbers, the speed of each link). One `match` in
//! `gossip/dispatch.rs` passes each [`Message`] to its component.
//!
//! The components form six groups, each with a folder. Begin with the file that has the folder's name.
//! The intervals are in `config.rs`, and the contract of the disk is in `store.rs`.
//!
//! **The shared state** (`state/`), which all components read.
//!
//! | component | owns | file |
//! |---|---|---|
//! | `State` | the replica, the versions of its clock, and the components below | `state.rs` |
//! | · `Members` | the member list | `state/members.rs` |
//! | · `Peer` | the known clock and the summary of a connected member | `state/peer.rs` |
//! | · `Rings` | the order of the connected members on three rings | `state/rings.rs` |
//! | · `Holdings` | one `Row` for each member: its own word, what others report, its last sighting | `state/holdings.rs` |
//!
//! **Commits** (`commit/`): from a client or a peer to the disk.
//!
//! | component | owns | may also change | file |
//! |---|---|---|---|
//! | `Commits` | the queue for the disk | `State`: stages entries, records wrong clocks | `commit.rs` |
//! | · `Waits` | the clients that wait for other members | | `commit/waits.rs` |
//! | · `DiskRetry` | the received bundles that the disk has refused | | `commit/disk_retry.rs` |
//! | `Checkpoints` | when to write a checkpoint | the replica: marks its cells as written | `commit/checkpoints.rs` |
//! | `LeaseReports` | when to report the next ended leases | the replica: marks them as reported | `commit/lease_reports.rs` |
//! | `DeferredMessages` | messages that name an own write whose fsync is running | | `commit/deferred.rs` |
//!
//! **Broadcast** (`broadcast/`): sends new writes to all members at once, and keeps their order.
//!
//! | component | owns | file |
//! |---|---|---|
//! | `Broadcast` | the bundles that it has forwarded, and the paused peers | `broadcast.rs` |
//! | `Frontier` | the writes that the next own write follows | `broadcast/after.rs` |
//! | `HeldBundles` | pushed bundles that wait for a write that they follow | `broadcast/held.rs` |
//! | `PushPauses` | the peers that were asked not to push for now | `broadcast/push_pauses.rs` |
//!
//! **Anti-entropy** (`anti_entropy/`): finds and fetches the writes that the broadcast has missed. Entries
//! that `Pull` has requested go to `Commits`, like any received entry.
//!
//! | component | owns | may also change | file |
//! |---|---|---|---|
//! | `AntiEntropy` | the four components below | `State`: peers' reports and back-offs | `anti_entropy.rs` |
//! | · `Summaries` | when to send summaries | | `anti_entropy/summaries.rs` |
//! | · `Exchanges` | when to compare clocks, and with which peer | | `anti_entropy/exchange.rs` |
//! | · `Pull` | requests for missing entries, and which peer has the turn | `State`: asks for a full report | `anti_entropy/pull.rs` |
//! | · `Transfer` | incoming state transfers | the replica: applies durable cells | `anti_entropy/transfer.rs` |
//! | `CellServer` | outgoing state transfers | | `anti_entropy/transfer/server.rs` |
//!
//! **Agreement** (`agreement/`): which members have the local state.
//!
//! | component | owns | may also change | file |
//! |---|---|---|---|
//! | `Agreement` | which members are in sync, and since when one lacks a write | | `agreement.rs` |
//! | `Echo` | the parent, and the peers' bitmaps of members in sync | `State`: records their bits | `agreement/echo.rs` |
//! | `RollCall` | which members have answered since the last return | | `agreement/roll_call.rs` |
//! | `MatrixExchange` | the requests for the peers' rows | `State`: merges the rows | `agreement/matrix_exchange.rs` |
//! | `Stability` | the writes that were reported to be on all members | | `agreement/stability.rs` |
//! | `Completion` | how far an incomplete replica has caught up | | `agreement/completion.rs` |
//! | `Barriers` | the clients that wait for missed writes before they decide | | `agreement/barrier.rs` |
//!
//! **Diagnosis** (`diagnosis/`): reports for people, on which replication doesn't depend.
//!
//! | component | owns | file |
//! |---|---|---|
//! | `CatchUp` | how many writes go each way when members meet again | `diagnosis/catch_up.rs` |
//! | `StuckSyncDetector` | whether each difference makes progress | `diagnosis/stuck.rs` |
//! | `Traces` | how the latest writes arrived | `diagnosis/trace.rs` |

mod agreement;
mod anti_entropy;
mod backlog;
mod broadcast;
mod commit;
mod config;
mod context;
mod diagnosis;
mod event;
mod frames;
mod gossip;
mod io;
mod message;
mod spans;
mod state;
mod store;

pub use agreement::Convergence;
pub use agreement::bitmap::AgreementBitmap;
pub use anti_entropy::transfer::TransferProgress;
pub use broadcast::after::{After, ShortDot};
pub use config::{Config, Recovered};
pub use diagnosis::diff::Diff;
pub use diagnosis::trace::{Arrival, Delivery, TracedWrite};
pub use event::{AbandonReason, Event, Path, Refusal};
pub use gossip::Gossip;
pub use io::{
    BarrierError, BarrierPurpose, BatchId, Input, Member, Output, Reply, RequestId, Undo, UnreadMail, Wait,
    WriteError, Written,
};
pub use message::{LogAnswer, MatrixAnswer, Message, Report, Summary, Want, WireRow};
pub use state::holdings::StoredMatrix;
pub use state::knowledge::{Kept, Live, Shown};
pub use state::peer::PeerView;
pub use store::MemoryStore;

#[cfg(test)]
mod tests;
