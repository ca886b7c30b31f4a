//! The latest changes, each with the members that are known to have it.

use crate::observe::Observer;
use chinwag_api::{Change, LatestWrite, What, Writes};
use chinwag_base::limits::{LATEST_VALUE_BYTES_MAX, LATEST_WRITES_MAX};
use chinwag_base::{NodeId, WallTime};
use chinwag_crdt::Dot;
use chinwag_gossip::Gossip;
use chinwag_membership::State;
use chinwag_node::Node;
use std::collections::VecDeque;

/// Names of members without a change that are listed. The counts show how many there are.
const LACKING_MAX: usize = 8;

/// The changes, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Latest {
    changes: VecDeque<Traced>,
    /// Number of the oldest ones that have reached all live peers.
    settled: usize,
}

#[derive(Debug)]
struct Traced {
    dot: Dot,
    /// `on`, `of` and `lacked_by` are filled in on request.
    shown: LatestWrite,
    way: Way,
}

/// How far a change has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Way {
    /// This live peer is not known to have it. Peers before it, in id order, are.
    LackedFrom(NodeId),
    /// All live peers had it, and so many members with this one.
    Everywhere { on: u64 },
}

impl Latest {
    /// Adds a change that became visible.
    pub(crate) fn push(&mut self, dot: Dot, change: &Change) {
        let (what, cut) = shortened(&change.what);
        let shown = LatestWrite {
            at_unix_ms: change.at_unix_ms,
            key: change.key.clone(),
            field: change.field.clone(),
            what,
            cut,
            origin: change.origin.clone(),
            on: 0,
            of: 0,
            after_ms: None,
            lacked_by: Vec::new(),
        };
        self.changes.push_back(Traced { dot, shown, way: Way::LackedFrom(NodeId::from_bytes([0; 32])) });
        if self.changes.len() > LATEST_WRITES_MAX {
            self.changes.pop_front();
            self.settled = self.settled.saturating_sub(1);
        }
    }

    /// Notes which changes have reached all live peers. Call it when their clocks may have changed.
    pub(crate) fn follow(&mut self, now: impl FnOnce() -> WallTime, gossip: &Gossip) {
        let is_settled = |change: &&Traced| matches!(change.way, Way::Everywhere { .. });
        self.settled += self.changes.range(self.settled..).take_while(is_settled).count();
        if self.settled == self.changes.len() {
            return;
        }
        let now = now();
        // A peer that lacks one change usually lacks the later ones too.
        let mut behind = None;
        for change in self.changes.range_mut(self.settled..) {
            let Way::LackedFrom(first) = change.way else { continue };
            if behind == Some(first) {
                continue;
            }
            if let Some((peer, _)) = gossip.holders(change.dot, first).find(|(_, has)| !has) {
                change.way = Way::LackedFrom(peer);
                behind = Some(peer);
                continue;
            }
            let all = gossip.holders(change.dot, NodeId::from_bytes([0; 32]));
            change.way = Way::Everywhere { on: 1 + all.count() as u64 };
            change.shown.after_ms = Some(now.unix_ms().saturating_sub(change.shown.at_unix_ms));
        }
    }

    /// The newest changes, at most `limit`.
    pub(crate) fn list(
        &self,
        limit: usize,
        node: &Node,
        observer: &Observer,
        now: chinwag_base::Moment,
    ) -> Writes {
        let of =
            node.membership().liveness(now).filter(|member| member.state != State::Stopped).count() as u64;
        let shown = self.changes.iter().rev().take(limit).map(|change| {
            let holders = node.gossip().holders(change.dot, NodeId::from_bytes([0; 32]));
            let (with, without): (Vec<_>, Vec<_>) = holders.partition(|(_, has)| *has);
            let with = 1 + with.len() as u64;
            let mut shown = LatestWrite { on: with, ..change.shown.clone() };
            match change.way {
                // Members that were down or cut off may have received it since. Then the time says nothing about them.
                Way::Everywhere { on } if with > on => shown.after_ms = None,
                Way::Everywhere { on } => shown.on = on,
                Way::LackedFrom(_) => {
                    let names = without.iter().take(LACKING_MAX).map(|(id, _)| observer.name(id));
                    shown.lacked_by = names.collect();
                }
            }
            shown.of = of.max(shown.on);
            shown
        });
        Writes { writes: shown.collect() }
    }
}

/// A change with at most [`LATEST_VALUE_BYTES_MAX`] of its value, and whether it was cut.
fn shortened(what: &What) -> (What, bool) {
    let mut what = what.clone();
    let (What::Set { value } | What::Merge { value } | What::Add { value } | What::Rm { value }) = &mut what
    else {
        return (what, false);
    };
    let is_cut = value.as_bytes().len() > LATEST_VALUE_BYTES_MAX;
    if is_cut {
        *value = match value.as_text() {
            Some(text) => {
                let end = (0..=LATEST_VALUE_BYTES_MAX).rev().find(|end| text.is_char_boundary(*end));
                text[..end.unwrap_or(0)].into()
            }
            None => value.as_bytes()[..LATEST_VALUE_BYTES_MAX].to_vec().into(),
        };
    }
    (what, is_cut)
}
