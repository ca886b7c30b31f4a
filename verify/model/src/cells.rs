//! State transfer: three replicas, with sessions and entries in any order, and restarts in between.
//!
//! A replica that is too far behind for the log receives cells without their history, and a value that is
//! absent but covered counts as removed (Almeida, Shoker, Baquero 2018, section 7). In
//! [`chinwag_crdt::Replica`], a session receives slice after slice, from senders that keep changing, while
//! entries beyond its clock still arrive. It may be abandoned, or continued by the next process.
//! The checker tries every order, on real replicas.
//!
//! # State
//!
//! Three replicas with their disks, one key or two, and the set of all writes. Each write's entry stays
//! deliverable to every replica. An entry that no log has any more is one that is never delivered, and every
//! write has executions in which it isn't. Likewise, a transfer context or a slice that was delayed is one
//! from a replica that hasn't changed since.
//!
//! # Actions
//!
//! A replica writes; receives an entry; starts a session with another one, replacing any open session;
//! receives the next slice, with one part or with everything, from any replica that covers the transfer
//! context, whether or not that one has a session itself; ends the session after all slices; abandons it;
//! drops the reset baselines of counters; writes a checkpoint; restarts with a new generation, from the
//! checkpoint and the rows after it. Everything is durable at once: staging is covered by
//! [`deltas`](crate::deltas), and nothing is staged when a slice is merged.
//!
//! # Properties
//!
//! See [`Replicas::properties`]; they use the definition in [`writes`]. During a session, and after an
//! abandoned one, cells may contain more than the clock covers. So *exact* content is required only of
//! replicas that cover all writes. All others must, at every moment, show the live values that they cover,
//! and show no value whose removal they cover.
//!
//! # Bounds
//!
//! All orders of all actions are tried, without a depth limit. The number of actions per execution, and the
//! replicas that perform them, are bounded ([`Bounds`]). Not modelled: damaged cells, disks that lose rows,
//! and sessions by key instead of by range.

pub mod cache;
pub mod mutants;
pub mod process;
pub mod rules;
pub mod writes;

use crate::deltas::writes::ClientOp;
use cache::{Snapshot, SnapshotId, SpecComparison, StateCache};
use process::Step;
use rules::Rules;
use stateright::{Model, Property};
use std::collections::BTreeSet;
use std::sync::Arc;
use writes::WriteId;

/// A replica that covers all writes equals a new one that has read all entries: reads, digest, clock,
/// pending removals.
pub const CELLS_EQUAL_ENTRIES: &str = "cells have the effect of their entries";
/// Property: a replica whose clock covers all writes shows exactly the values and totals of the reference
/// definition.
pub const COMPLETE_REPLICA_MATCHES_SPEC: &str = "a replica that covers all writes is exact";
/// A value removed by a covered write isn't shown.
pub const NO_RESURRECTION: &str = "removed values stay removed";
/// A covered value that no write has removed is shown.
pub const NO_LOST_VALUE: &str = "covered live values are shown";
/// Recovery from a disk gives the replica that wrote it, except for dropped counter reset baselines.
pub const RECOVERY_GIVES_SAME_REPLICA: &str = "recovery gives the same replica";
/// Entries, transfer contexts and slices of correct replicas are accepted.
pub const NOTHING_REFUSED: &str = "no correct message is refused";

/// The limits of the model: the number of actions per execution, and the replicas that perform them.
#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    /// The keys that clients write.
    pub keys: &'static [&'static str],
    /// The operations that clients may perform.
    pub ops: &'static [ClientOp],
    pub writers: &'static [usize],
    /// The replicas that start sessions.
    pub receivers: &'static [usize],
    pub writes: u8,
    pub sessions: u8,
    /// Number of abandoned sessions.
    pub breaks: u8,
    /// Number of times that counter reset baselines are dropped.
    pub drops: u8,
    pub checkpoints: u8,
    pub restarts: u8,
}

/// Numbers of actions so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct ActionCounts {
    /// Sessions started.
    pub sessions: u8,
    /// Sessions abandoned.
    pub breaks: u8,
    /// Number of times that counter reset baselines were dropped.
    pub drops: u8,
    /// Checkpoints written.
    pub checkpoints: u8,
    /// Process restarts.
    pub restarts: u8,
}

/// The model: three replicas under some [`Rules`].
#[derive(Debug)]
pub struct Replicas<R> {
    bounds: Bounds,
    cache: Arc<StateCache<R>>,
}

impl<R> Clone for Replicas<R> {
    fn clone(&self) -> Self {
        Replicas { bounds: self.bounds, cache: self.cache.clone() }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ModelState {
    /// The replicas, by the ids of their states in the cache.
    pub replicas: [SnapshotId; 3],
    /// All writes made so far in this execution.
    pub made: BTreeSet<WriteId>,
    /// The actions so far.
    pub count: ActionCounts,
}

/// One step of one replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Action {
    /// The index of the replica that takes the step.
    pub at: usize,
    /// The sender of a transfer context or a slice.
    pub from: Option<usize>,
    /// What the replica does.
    pub step: Step,
}

impl<R: Rules> Replicas<R> {
    /// The model under `rules`, within `bounds`.
    pub fn new(rules: R, bounds: Bounds) -> Self {
        Replicas { bounds, cache: Arc::new(StateCache::new(rules, bounds.keys)) }
    }

    fn snapshots(&self, run: &ModelState) -> [Arc<Snapshot>; 3] {
        run.replicas.map(|id| self.cache.snapshot(id))
    }

    fn holds_on_every_replica(&self, run: &ModelState, holds: impl Fn(SpecComparison) -> bool) -> bool {
        run.replicas.iter().all(|id| holds(self.cache.compare_with_spec(*id, &run.made)))
    }

    fn entries(&self, run: &ModelState, snapshot: &Snapshot) -> Vec<Step> {
        let new = run.made.iter().copied().filter(|id| !self.cache.covers(snapshot, *id));
        new.map(Step::Entry).collect()
    }

    fn session(
        &self,
        run: &ModelState,
        snapshots: &[Arc<Snapshot>; 3],
        at: usize,
        actions: &mut Vec<Action>,
    ) {
        let bounds = &self.bounds;
        let count = &run.count;

        let others = [0, 1, 2].into_iter().filter(|from| *from != at);
        let mut sent = BTreeSet::new();
        for from in others {
            let mut push = |step| actions.push(Action { at, from: Some(from), step });
            if count.sessions < bounds.sessions && bounds.receivers.contains(&at) {
                push(Step::Context(self.cache.transfer_context(&snapshots[from])));
            }
            for bytes in [1, usize::MAX] {
                let slice = self.cache.slice(&snapshots[from], &snapshots[at], bytes);
                slice
                    .filter(|slice| sent.insert(*slice))
                    .into_iter()
                    .for_each(|slice| push(Step::Join(slice)));
            }
        }

        let mut push = |step| actions.push(Action { at, from: None, step });
        if snapshots[at].process.has_all_slices {
            push(Step::Cover);
        }
        if snapshots[at].replica().session().is_some() && count.breaks < bounds.breaks {
            push(Step::Break);
        }
    }
}

impl<R: Rules> Model for Replicas<R> {
    type State = ModelState;
    type Action = Action;

    fn init_states(&self) -> Vec<ModelState> {
        let replicas = [0, 1, 2].map(|at| self.cache.initial(at));
        vec![ModelState { replicas, made: BTreeSet::new(), count: ActionCounts::default() }]
    }

    fn actions(&self, run: &ModelState, actions: &mut Vec<Action>) {
        let snapshots = self.snapshots(run);
        let bounds = &self.bounds;
        let count = &run.count;
        for (at, snapshot) in snapshots.iter().enumerate() {
            let mut push = |step| actions.push(Action { at, from: None, step });

            if run.made.len() < usize::from(bounds.writes) && bounds.writers.contains(&at) {
                for key in 0..bounds.keys.len() {
                    let local = |op: &ClientOp| Step::Local { op: *op, key, count: run.made.len() };
                    bounds.ops.iter().map(local).for_each(&mut push);
                }
            }
            self.entries(run, snapshot).into_iter().for_each(&mut push);

            if count.drops < bounds.drops {
                push(Step::DropResetBaselines(
                    self.cache.droppable_reset_baselines(snapshot, &snapshots, &run.made),
                ));
            }
            if count.checkpoints < bounds.checkpoints {
                push(Step::Checkpoint);
            }
            if count.restarts < bounds.restarts {
                push(Step::Restart);
            }

            self.session(run, &snapshots, at, actions);
        }
    }

    fn next_state(&self, before: &ModelState, Action { at, step, .. }: Action) -> Option<ModelState> {
        let mut run = before.clone();
        let (after, write) = self.cache.step(run.replicas[at], &step)?;
        run.replicas[at] = after;
        run.made.extend(write);
        if run == *before {
            return None;
        }
        match step {
            Step::Context(_) => run.count.sessions += 1,
            Step::Break => run.count.breaks += 1,
            Step::DropResetBaselines(_) => run.count.drops += 1,
            Step::Checkpoint => run.count.checkpoints += 1,
            Step::Restart => run.count.restarts += 1,
            Step::Local { .. } | Step::Entry(_) | Step::Join(_) | Step::Cover => {}
        }
        Some(run)
    }

    fn format_action(&self, Action { at, from, step }: &Action) -> String {
        let from = from.map(|from| format!(" from replica {from}")).unwrap_or_default();
        match step {
            Step::Local { op, key, .. } => {
                format!("replica {at} writes {op:?} to `{}`", self.bounds.keys[*key])
            }
            Step::Entry(id) => format!("replica {at} receives {}", self.cache.describe(*id)),
            other => format!("replica {at}{from}: {}", self.cache.describe_message(other)),
        }
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(CELLS_EQUAL_ENTRIES, |model, run: &ModelState| {
                model.holds_on_every_replica(run, |comparison| comparison.equals_replay)
            }),
            Property::always(COMPLETE_REPLICA_MATCHES_SPEC, |model, run: &ModelState| {
                model.holds_on_every_replica(run, |comparison| comparison.is_exact || !comparison.covers_all)
            }),
            Property::always(NO_RESURRECTION, |model, run: &ModelState| {
                model.holds_on_every_replica(run, |comparison| !comparison.shows_dead)
            }),
            Property::always(NO_LOST_VALUE, |model, run: &ModelState| {
                model.holds_on_every_replica(run, |comparison| !comparison.hides_live)
            }),
            Property::always(RECOVERY_GIVES_SAME_REPLICA, |model, run: &ModelState| {
                model.snapshots(run).iter().all(|snapshot| snapshot.is_on_disk)
            }),
            Property::always(NOTHING_REFUSED, |model, run: &ModelState| {
                model.snapshots(run).iter().all(|snapshot| !snapshot.process.has_refused)
            }),
            Property::sometimes(
                "every replica covers every write, and all sessions are over",
                |model, run: &ModelState| {
                    run.made.len() == usize::from(model.bounds.writes)
                        && run.count.sessions == model.bounds.sessions
                        && model.snapshots(run).iter().all(|snapshot| snapshot.replica().session().is_none())
                        && model.holds_on_every_replica(run, |comparison| comparison.covers_all)
                },
            ),
        ]
    }
}
