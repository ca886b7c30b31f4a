//! A member shows a write only after all writes that its writer had seen, and reports only what happened.
//!
//! For example, n0 sets a key, and n1 reads that value and sets the key again. Then no member may apply n1's
//! write first, report either write as a delete, or report a conflict between the two. The other checkers
//! would accept all of that, because the members end with the right value.
//!
//! The *past* of a write is the set of writes that its writer had applied when it made the write (Lamport,
//! "Time, Clocks, and the Ordering of Events in a Distributed System", 1978). The checker learns it from the
//! writer's own events, and never from the `after` list of a push, because that list is what is being tested.
//! There are three rules:
//!
//! - `order`: a member has applied the past of each write that it applies.
//! - `operations`: each reported operation was made by a client or by an expiry, with that kind and value.
//! - `conflicts`: a reported conflict is between writes of which neither is in the other's past.
//!
//! An exemption never covers a whole member, only its *holes*: the particular writes that it lacks
//! because of a state transfer, for example. So a member is judged in full again once its holes are filled.
//! `pasts` tracks the pasts and the holes.

mod conflicts;
mod operations;
mod order;
mod pasts;

#[cfg(test)]
mod tests;

use super::Checker;
use crate::observation::{Answer, Delivery, Fact, Observation, Source};
use operations::Requests;
use pasts::Pasts;
use std::collections::BTreeMap;

/// Checks each write that a member applies, and each event about a key.
#[derive(Debug, Default)]
pub struct Causality {
    pasts: Pasts,
    requests: Requests,
    counts: BTreeMap<&'static str, u64>,
}

/// A reason for which a member may break a rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Exemption {
    /// The member has begun a state transfer, and lacks writes that the sender had.
    Transfer,
    /// The member's disk has lost writes, and has kept later ones.
    Damage,
    /// A peer with a hole has passed the write on. This includes the writes that are lost for good, because
    /// only a damaged disk can have a write without its past.
    PassedOn,
    /// A hostile member has made or served the write, or has lied about the write's past.
    Hostile,
    /// The log of a real daemon lacks the events that would decide.
    Unlogged,
}

/// The result of one rule for one event.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Verdict {
    Correct,
    /// The event breaks the rule, or can't be judged, for a reason that the promise allows.
    Exempt(Exemption),
    Violation(String),
}

/// The name under which [`Checker::coverage`] counts the received writes that were applied after their past.
pub const WRITES_IN_ORDER: &str = "writes in causal order";
/// The names under which it counts the exempt writes, in the order of the variants of `Exemption`.
pub const WRITES_EXEMPT: [&str; 5] = [
    "writes exempt for a transfer",
    "writes exempt for damage",
    "writes exempt for a peer's transfer or damage",
    "writes exempt for a hostile member",
    "writes exempt for an incomplete log",
];
const OPERATIONS_CONFIRMED: &str = "reported operations confirmed";
const OPERATIONS_EXEMPT: &str = "reported operations exempt";
const CONFLICTS_CONFIRMED: &str = "reported conflicts confirmed";
const CONFLICTS_EXEMPT: &str = "reported conflicts exempt";

impl Checker for Causality {
    fn name(&self) -> &'static str {
        "causality"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        match &observation.fact {
            Fact::WriteRequested { request, host, ops } | Fact::ImportRequested { request, host, ops } => {
                self.requests.insert(*request, *host, ops);
            }
            Fact::WriteAnswered { request, answer: Answer::Refused } => self.requests.remove(*request),
            Fact::Delivered(delivery) => self.on_delivery(delivery, violations),
            Fact::WriteSent { host, key, write } => self.pasts.on_write_sent(*host, key, *write),
            Fact::ClockStored { host, clock } => self.pasts.on_clock_stored(*host, clock),
            Fact::CellsReceived { host, from, clock } => self.pasts.on_cells_received(*host, *from, clock),
            Fact::Damaged { host, how: Some(how), .. } => self.pasts.on_damage(*host, *how),
            Fact::LogInterrupted { host } => self.pasts.on_log_interrupted(*host),
            Fact::HostileStarted { host } => self.pasts.mark_hostile(*host),
            Fact::PastForged { write } => self.pasts.mark_forged(*write),
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        let others =
            [WRITES_IN_ORDER, OPERATIONS_CONFIRMED, OPERATIONS_EXEMPT, CONFLICTS_CONFIRMED, CONFLICTS_EXEMPT];
        let names = others.into_iter().chain(WRITES_EXEMPT);
        names.map(|name| (name, self.counts.get(name).copied().unwrap_or(0))).collect()
    }
}

impl Causality {
    fn on_delivery(&mut self, delivery: &Delivery, violations: &mut Vec<String>) {
        let order = self.apply(delivery);
        if self.pasts.is_hostile(delivery.host) {
            return;
        }
        let operation = operations::judge(&self.pasts, &mut self.requests, delivery);
        let conflict = conflicts::judge(&self.pasts, delivery);
        self.record(order, WRITES_IN_ORDER, |why| WRITES_EXEMPT[why as usize], violations);
        self.record(operation, OPERATIONS_CONFIRMED, |_| OPERATIONS_EXEMPT, violations);
        self.record(conflict, CONFLICTS_CONFIRMED, |_| CONFLICTS_EXEMPT, violations);
    }

    /// Adds the delivery to the member's history. For a received write, returns the verdict on its order.
    fn apply(&mut self, delivery: &Delivery) -> Option<Verdict> {
        match delivery.source {
            Source::Local => {
                self.pasts.on_write_made(delivery, delivery.write?);
                None
            }
            Source::Transfer(from) => {
                self.pasts.on_cells_received(delivery.host, Some(from), &Default::default());
                delivery.write.map(|_| Verdict::Exempt(Exemption::Transfer))
            }
            Source::Push | Source::Fetch(_) | Source::Mail(_) => {
                let dot = delivery.write?;
                let verdict = order::judge(&self.pasts, delivery, dot);
                self.pasts.on_write_received(delivery, dot, &verdict);
                Some(verdict)
            }
        }
    }

    fn record(
        &mut self,
        verdict: Option<Verdict>,
        correct: &'static str,
        exempt: impl Fn(Exemption) -> &'static str,
        violations: &mut Vec<String>,
    ) {
        match verdict {
            Some(Verdict::Correct) => *self.counts.entry(correct).or_default() += 1,
            Some(Verdict::Exempt(why)) => *self.counts.entry(exempt(why)).or_default() += 1,
            Some(Verdict::Violation(what)) => violations.push(what),
            None => {}
        }
    }
}
