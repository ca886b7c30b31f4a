//! Convergence of delta CRDTs: three replicas, with log entries that arrive in any order and any number of
//! times.
//!
//! Almeida, Shoker and Baquero (*Delta state replicated data types*, 2018, section 7) prove that causal CRDTs
//! converge when deltas are joined in causal order. [`chinwag_crdt::Replica`] applies entries in *any* order,
//! which departs from that proof (see the documentation of that crate).
//! The checker tries every order, on real replicas.
//!
//! # State
//!
//! Three replicas, one key, and the set of all entries ever sent. It only grows, and each entry stays
//! deliverable to every replica. This models delay, duplication and reordering; a loss is a delivery that
//! never happens. An entry is sent once its commit can no longer be refused. The first replica's clock is an
//! hour ahead.
//!
//! # Actions
//!
//! A replica writes; receives an entry, even one that it has or wrote itself; commits or aborts its staged
//! entries; restarts from its log, possibly with a disk that was rolled back by one entry. Before a commit,
//! the disk may report the staged entries as *written*. They are sent then, and only the commit or a restart
//! can follow. That restart is a power cut, which loses entries that other replicas may have.
//! With [`Bounds::is_atomic`], writes and received entries are durable at once.
//!
//! # Properties
//!
//! See [`Replicas::properties`]. [`writes`] defines what a reader must see, in three lines and without the
//! replica's data structures: the written values that no write that had seen them has replaced.
//!
//! # Bounds
//!
//! All orders of all actions are tried, without a depth limit. The number of writes, crashes and aborted
//! commits per execution, and the kinds of operations, are bounded ([`Bounds`]).

pub mod cache;
pub mod mutants;
pub mod rules;
pub mod writes;

use cache::{Snapshot, SnapshotId, StateCache, Step};
use rules::Rules;
use stateright::{Model, Property};
use std::collections::BTreeSet;
use std::sync::Arc;
use writes::{ClientOp, WriteId};

/// Replicas that received the same entries have equal digests, clocks and reads.
pub const SAME_ENTRIES_GIVE_SAME_STATE: &str = "the same entries make the same state";
/// The clock covers a dot if and only if its entry was received and is durable.
pub const CLOCK_COVERS_APPLIED_ENTRIES: &str = "the clock covers what was applied, and nothing else";
/// No read shows a value that an applied write has replaced or removed.
pub const NO_RESURRECTION: &str = "removed values stay removed";
/// Every read shows the values that no applied write has replaced or removed.
pub const NO_LOST_VALUE: &str = "values that no remove has seen survive";
/// Once all entries are delivered, a counter equals the sum of all increments that no reset has seen.
pub const COUNTER_TOTAL_IS_CORRECT: &str = "a counter is exact once all is delivered";
/// The value that a register shows as its winner hasn't been replaced by a later write.
pub const REGISTER_WINNER_IS_LIVE: &str = "a write that has seen another replaces it";
/// No two sent writes have the same dot.
pub const DOTS_ARE_UNIQUE: &str = "a dot names one write";
/// Entries of correct replicas are accepted.
pub const NOTHING_REFUSED: &str = "no correct entry is refused";

/// The limits of the model: the number of actions of each kind per execution.
#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    /// The operations that clients may perform.
    pub ops: &'static [ClientOp],
    /// Number of writes, including aborted ones.
    pub writes: u8,
    /// Number of restarts.
    pub crashes: u8,
    /// Number of failed commits.
    pub aborts: u8,
    /// Whether writes are durable at once.
    pub is_atomic: bool,
}

/// The model: three replicas under some [`Rules`].
#[derive(Debug)]
pub struct Replicas<R> {
    rules: R,
    bounds: Bounds,
    cache: Arc<StateCache<R>>,
}

impl<R: Rules> Clone for Replicas<R> {
    fn clone(&self) -> Self {
        Replicas { rules: self.rules.clone(), bounds: self.bounds, cache: self.cache.clone() }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ModelState {
    /// The replicas, by the ids of their states in the cache.
    pub replicas: [SnapshotId; 3],
    /// All entries sent.
    pub network: BTreeSet<WriteId>,
    /// For each replica, whether the fsync of its staged entries is running.
    pub is_written: [bool; 3],
    /// Writes so far.
    pub writes: u8,
    /// Crashes so far.
    pub crashes: u8,
    /// Aborted commits so far.
    pub aborts: u8,
}

/// One step of one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Action {
    /// The index of the replica that takes the step.
    pub at: usize,
    /// What the replica does.
    pub step: Step,
}

impl<R: Rules> Replicas<R> {
    /// The model under `rules`, within `bounds`.
    pub fn new(rules: R, bounds: Bounds) -> Self {
        Replicas { rules: rules.clone(), bounds, cache: Arc::new(StateCache::new(rules)) }
    }

    fn snapshots(&self, run: &ModelState) -> [Arc<Snapshot>; 3] {
        run.replicas.map(|id| self.cache.snapshot(id))
    }

    fn holds_on_every_replica(&self, run: &ModelState, holds: impl Fn(&Snapshot) -> bool) -> bool {
        self.snapshots(run).iter().all(|snapshot| holds(snapshot))
    }

    /// Whether a replica's clock covers exactly the entries that it received.
    fn clock_matches_delivered(&self, run: &ModelState, snapshot: &Snapshot) -> bool {
        let exists = run.network.iter().chain(&snapshot.staged);
        exists.into_iter().all(|id| self.cache.covers(snapshot, *id) == snapshot.delivered.contains(id))
    }
}

impl<R: Rules> Model for Replicas<R> {
    type State = ModelState;
    type Action = Action;

    fn init_states(&self) -> Vec<ModelState> {
        let replicas = [0, 1, 2].map(|at| self.cache.initial(at));
        vec![ModelState {
            replicas,
            network: BTreeSet::new(),
            is_written: [false; 3],
            writes: 0,
            crashes: 0,
            aborts: 0,
        }]
    }

    fn actions(&self, run: &ModelState, actions: &mut Vec<Action>) {
        for at in 0..3 {
            let mut push = |step| actions.push(Action { at, step });
            if run.crashes < self.bounds.crashes {
                [false, true].into_iter().for_each(|is_disk_old| push(Step::Crash { is_disk_old }));
            }
            if !self.bounds.is_atomic {
                push(Step::Commit);
            }

            // Writes and received entries wait for the next batch, and the disk can't refuse this one.
            if run.is_written[at] {
                continue;
            }

            if run.writes < self.bounds.writes {
                self.bounds.ops.iter().for_each(|op| push(Step::Local(*op)));
            }
            run.network.iter().for_each(|id| push(Step::Remote(*id)));
            // The step changes nothing unless an entry is new to the network.
            if self.cache.snapshot(run.replicas[at]).staged.iter().any(|id| !run.network.contains(id)) {
                push(Step::Written);
            }
            if run.aborts < self.bounds.aborts {
                push(Step::Abort);
            }
        }
    }

    fn next_state(&self, before: &ModelState, Action { at, step }: Action) -> Option<ModelState> {
        let mut run = before.clone();
        let mut after = self.cache.step(run.replicas[at], step)?;
        match step {
            Step::Local(_) => run.writes += 1,
            Step::Crash { .. } => run.crashes += 1,
            Step::Abort => run.aborts += 1,
            Step::Recover(_) | Step::Remote(_) | Step::Written | Step::Commit => {}
        }
        run.is_written[at] = step == Step::Written;
        if run.is_written[at] || self.rules.sends_staged_entries() {
            run.network.extend(&self.cache.snapshot(after).staged);
        }
        if self.bounds.is_atomic && matches!(step, Step::Local(_) | Step::Remote(_)) {
            after = self.cache.step(after, Step::Commit)?;
        }
        run.replicas[at] = after;
        run.network.extend(&self.cache.snapshot(after).delivered);
        (run != *before).then_some(run)
    }

    fn format_action(&self, Action { at, step }: &Action) -> String {
        match step {
            Step::Recover(id) => format!("replica {at} recovers {}", self.cache.describe(*id)),
            Step::Remote(id) => format!("replica {at} receives {}", self.cache.describe(*id)),
            Step::Local(op) => format!("replica {at} writes {op:?}"),
            Step::Written | Step::Commit | Step::Abort | Step::Crash { .. } => {
                format!("replica {at}: {step:?}")
            }
        }
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(SAME_ENTRIES_GIVE_SAME_STATE, |model, run: &ModelState| {
                model.holds_on_every_replica(run, |snapshot| !snapshot.differs)
            }),
            Property::always(CLOCK_COVERS_APPLIED_ENTRIES, |model, run: &ModelState| {
                model.holds_on_every_replica(run, |snapshot| model.clock_matches_delivered(run, snapshot))
            }),
            Property::always(NO_RESURRECTION, |model, run: &ModelState| {
                model.holds_on_every_replica(run, |snapshot| !snapshot.comparison.shows_dead)
            }),
            Property::always(NO_LOST_VALUE, |model, run: &ModelState| {
                model.holds_on_every_replica(run, |snapshot| !snapshot.comparison.hides_live)
            }),
            Property::always(COUNTER_TOTAL_IS_CORRECT, |model, run: &ModelState| {
                model.holds_on_every_replica(run, |snapshot| {
                    snapshot.comparison.is_exact || snapshot.delivered != run.network
                })
            }),
            Property::always(REGISTER_WINNER_IS_LIVE, |model, run: &ModelState| {
                model.holds_on_every_replica(run, |snapshot| snapshot.comparison.winner_is_live)
            }),
            Property::always(DOTS_ARE_UNIQUE, |model, run: &ModelState| {
                let dots: BTreeSet<_> = run.network.iter().map(|id| model.cache.dot(*id)).collect();
                dots.len() == run.network.len()
            }),
            Property::always(NOTHING_REFUSED, |model, run: &ModelState| {
                model.holds_on_every_replica(run, |snapshot| !snapshot.has_refused)
            }),
            Property::sometimes("every replica has every entry", |model, run: &ModelState| {
                run.writes == model.bounds.writes
                    && model.holds_on_every_replica(run, |snapshot| snapshot.delivered == run.network)
            }),
        ]
    }
}
