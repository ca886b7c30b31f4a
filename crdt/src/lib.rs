//! The CRDTs of the replicated key-value store (register, counter, set, flag, map), their causal context
//! ([`Clock`]), and the [`Replica`] that holds all keys. Sans-I/O: this crate reads no system time, touches
//! no disk and starts no threads.
//!
//! For example, `colour` is "red" on all members. While they are disconnected, ada sets it to "green" and bob
//! to "blue". Each write says that it replaces "red", and neither names the other. So once they have
//! exchanged their writes, both hold "green" and "blue", and show the later one. The next write replaces
//! both.
//!
//! # Principle
//!
//! Every write gets a [`Dot`]: the replica that made it and a counter that this replica never reuses. A write
//! names the dots that it has seen and replaces. This is enough to merge any two histories without
//! coordination: a write replaces what it has seen; what it hasn't seen is concurrent and survives beside it.
//! (Almeida, Shoker, Baquero: *Delta state replicated data types*, 2018, section 7, "causal CRDTs".)
//!
//! The [`Clock`] of a replica records which entries it has applied: per writer the highest counter without a
//! gap (the *base*) and the ranges of counters above gaps (the *islands*), as in the server-wide clocks of
//! DottedDB (Gonçalves et al. 2017). It filters duplicates,
//! and comparing two clocks shows what each side lacks.
//!
//! # State is a function of the set of entries
//!
//! A [`Replica`] applies log entries ([`Entry`]) in any order, and duplicates have no effect. Its state
//! depends only on *which* entries it has applied. The clock covers a dot if and only if the entry with that
//! dot has been applied.
//!
//! Here we depart from Almeida et al., where a delta that removes a dot also covers it, although the removed
//! write may not have arrived. An entry, however, carries removals of its own. If its dot were covered before
//! it arrives, it would be dropped as a duplicate, and the values that it removes would stay on this replica
//! forever. A removed dot that hasn't arrived is therefore stored as a *pending removal*: when its entry
//! arrives, its value isn't shown, its own removals are applied, and the pending removal is dropped.
//!
//! # The log is truncated
//!
//! Log entries serve replicas that are slightly behind. A replica that has missed more than the log contains
//! receives a *state transfer*: cells without their history, which are merged using the sender's and the
//! receiver's clock: a value that one side lacks but covers has been removed. So deletes need no tombstones.
//!
//! # Cells
//!
//! The value of a key is a cell: one *dot store* per type ([`Kind`]). A cell has the types of its live dots,
//! and without live dots there is no cell. A local operation of another type is an error. Received entries of
//! another type are accepted, since two replicas may have chosen differently at the same time.
//! The result is a conflict, visible to readers until one of the types is deleted.
//!
//! | kind | live while | concurrent writes |
//! |---|---|---|
//! | register | it has a dot | all are kept; readers see the one with the highest [`Hlc`], then replica id |
//! | set | an element has a dot | add wins; a remove affects only the dots that it has seen |
//! | counter | a run exceeds its baseline | all count, exactly once; a reset affects only what it has seen |
//! | flag | it has a dot | enable wins; a disable affects only the dots that it has seen |
//! | map | a field is live | merged field by field |
//!
//! A counter's *run* is the running sum of one replica's increments; its *reset baseline* is the part of that
//! sum that resets have removed. Fields of maps are cells of their own (`types/map.rs`).
//! A written value may have a [`lease`], after which it expires.
//!
//! The timestamp in an entry orders *concurrent* register writes and nothing else: a machine whose clock is
//! an hour ahead can't hide later writes.
//!
//! # Components of a replica
//!
//! | component | owns | file |
//! |---|---|---|
//! | `CellStore` | all cells, and the data derived from them: digest, index, leases, conflicts, sizes | `store.rs`, `cell.rs` |
//! | `Clock` | the dots whose effects are in the cells | `clock.rs` |
//! | `Staging` | entries on their way to the disk, and a preview of their effect | `staging.rs`, `preview.rs` |
//! | `Log` | bundles of entries that peers may still request | `replica/log.rs` |
//! | `Integrity` | how far the replica can be trusted, and what it has lost | `integrity.rs`, `loss.rs` |
//! | `Session` | the clock and the position of a running state transfer | `transfer.rs` |
//!
//! Local and received entries take the same steps: `stage_local` or `stage_remote`, then `commit` when they
//! are durable, or `abort`. Forged entries are refused before that, in the crate `node`.
//!
//! # Reading order
//!
//! [`dot`], [`clock`], [`entry`], [`bundle`], then `compact_dot` (dots in memory) and the five data types in
//! `types/`, then `store` (all cells) and [`replica`]. State without its history: [`transfer`]. Refused
//! entries, and what malicious writers can still do: `replica/admission.rs`. [`sketch`] (finding the
//! difference of two sets) and [`packed`] (wire encoding) are independent of the rest. After a damaged disk:
//! [`loss`].

mod cell;
mod compact_dot;
mod delta;
mod dot_counter_map;
mod durable;
mod index;
mod part;
mod pending_removals;
mod preview;
mod read;
mod register_stamp;
mod sorted_list;
mod staging;
mod store;
mod types;

pub mod audit;
pub mod bundle;
pub mod change;
pub mod clock;
pub mod condition;
pub mod dot;
pub mod dots;
pub mod entry;
pub mod expiry;
pub mod hlc;
pub mod integrity;
pub mod lease;
pub mod loss;
pub mod op;
pub mod packed;
pub mod replica;
pub mod sketch;
pub mod transfer;
pub mod view;

pub use audit::{Audit, Fault};
pub use bundle::{Bundle, Signer, UNSIGNED, Verifier};
pub use cell::Cell;
pub use change::{Change, ChangeKind, LeaseEffects, WriteKind};
pub use clock::Clock;
pub use condition::{ActualContent, Condition};
pub use dot::Dot;
pub use dots::Dots;
pub use durable::{Checkpoint, Row};
pub use entry::{Effect, Entry, IncrementRun, Refusal};
pub use expiry::Expiry;
pub use hlc::{Hlc, HlcClock};
pub use index::CellId;
pub use integrity::{CaughtUp, Integrity};
pub use lease::{Lease, LeaseAges, LeaseDuration, LeasedContent};
pub use loss::{Loss, salvage_log};
pub use op::{Op, OpError, Outcome};
pub use part::{Part, PartId};
pub use read::{KeyContent, KeyRead, Sibling};
pub use register_stamp::RegisterStamp;
pub use replica::{Conflict, Deleted, Replica, Staged};
pub use sketch::{Decoder, Difference, Sketch, SketchError, Symbol};
pub use store::CellStoreBuilder;
pub use transfer::{Cursor, Extent, Replaced, Session, Slice, TransferContext};
pub use types::Kind;
pub use types::counter::base::CounterBase;
pub use view::{View, ViewId};

#[cfg(test)]
mod tests;
