//! Model checks: the rules of the membership protocol and of replication,
//! in every order of events with three nodes.
//!
//! A simulation draws random runs; a model checker ([stateright](https://docs.rs/stateright)) visits *all* of
//! them, within the bounds of each model. All but the last run the daemon's own code:
//!
//! - [`rumours`]: accepting and refuting rumours about members ([`chinwag_membership::rumour`]).
//! - [`deltas`]: applying log entries in any order ([`chinwag_crdt::Replica`]).
//! - [`cells`]: merging transferred cells between entries, in sessions that may be interrupted.
//! - [`repairs`]: damaged disks, and the waits for their repair ([`chinwag_crdt::Integrity`]).
//! - [`access_list`]: evicting members by signed changes ([`chinwag_base::auth::access_list`]).
//! - [`delivery`]: delivering writes in causal order, by pushes and from logs.
//!
//! `cargo test -p chinwag-model` checks one small configuration and one mutant of each model.
//! `.ci/long models` checks all of them. `--nocapture` prints the numbers of states and the counterexamples.
//!
//! Each model takes its rules as a parameter. For each important rule there is a *mutant* with an error in
//! that rule, for which the checker must find a violation of a named property.
//! The correct rules pass in the same run.

pub mod access_list;
pub mod cells;
pub mod check;
pub mod delivery;
pub mod deltas;
pub mod repairs;
pub mod rumours;
pub mod signatures;
