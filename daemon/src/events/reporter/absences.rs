//! Adds context to membership events: whether a member is new, and for how long it was missing.

use super::describe::millis;
use crate::events::LogEvent;
use crate::events::names::Names;
use chinwag_api::event::Level;
use chinwag_base::{Moment, NodeId};
use chinwag_membership::{Event, Membership, State};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A stored member that is offline for less than this at the start was online when the node stopped.
const REMEMBERED_MIN: Duration = Duration::from_secs(1);

/// The members that the log has seen, and those that are missing.
#[derive(Debug, Default)]
pub(super) struct Absences {
    known: BTreeSet<NodeId>,
    /// Whether this node has just joined, so that the members it finds aren't new.
    is_newcomer: bool,
    /// For each missing member: when that was noticed, and for how long it had been silent by then.
    since: BTreeMap<NodeId, (Moment, Duration)>,
    /// Missing members without a verdict, and when they were logged.
    unreachable: BTreeMap<NodeId, Moment>,
}

impl Absences {
    pub(super) fn new(now: Moment, membership: &Membership) -> Self {
        let known: BTreeSet<NodeId> = membership.records().map(|record| record.id()).collect();
        let is_founder = membership.record().grant().is_by_root();
        let is_newcomer = !is_founder && known.iter().all(|id| *id == membership.me());
        let offline =
            membership.members(now).filter_map(|member| Some((member.id, (now, member.offline_for?))));
        let since = offline.filter(|(_, (_, offline))| *offline >= REMEMBERED_MIN).collect();
        Absences { known, is_newcomer, since, unreachable: BTreeMap::new() }
    }

    /// Call it when this node has converged with the online members, and so has their member list.
    pub(super) fn on_members_known(&mut self, membership: &Membership) {
        if std::mem::take(&mut self.is_newcomer) {
            self.known.extend(membership.records().map(|record| record.id()));
        }
    }

    /// Adds the context to the line of an event.
    pub(super) fn describe(
        &mut self,
        now: Moment,
        event: &Event,
        line: LogEvent,
        membership: &Membership,
        names: &Names,
    ) -> LogEvent {
        match event {
            Event::Alive { id, .. } if self.known.insert(*id) && !self.is_newcomer => {
                let Some(record) = membership.records().find(|record| record.id() == *id) else {
                    return line;
                };
                let grant = record.grant();
                let inviter =
                    if grant.is_by_root() { "root".to_owned() } else { names.label(&grant.signer()) };
                line.renamed("member.joined")
                    .with("role", grant.role().to_string())
                    .with("invited_by", inviter)
            }
            Event::Alive { id, .. } => self.end(now, id, line),
            Event::Suspect { id, .. } | Event::Stopped { id, .. } => {
                self.begin(now, id, membership);
                line
            }
            Event::Down { id, .. } => {
                line.with_after("phi", "silent_ms", millis(&self.begin(now, id, membership)))
            }
            Event::Left { id, .. } | Event::Evicted { id, .. } | Event::Expired { id, .. } => {
                self.since.remove(id);
                self.unreachable.remove(id);
                line
            }
            _ => line,
        }
    }

    /// Marks a member as missing, and returns for how long it has been silent.
    fn begin(&mut self, now: Moment, id: &NodeId, membership: &Membership) -> Duration {
        self.known.insert(*id);
        self.unreachable.remove(id);
        // In a large overlay a live member that this node doesn't observe may be silent for long.
        let heard =
            membership.member(now, id).filter(|member| member.observed).and_then(|member| member.heard);
        let (at, silent) = *self.since.entry(*id).or_insert((now, heard.unwrap_or_default()));
        silent + now.since(at)
    }

    fn end(&mut self, now: Moment, id: &NodeId, line: LogEvent) -> LogEvent {
        self.unreachable.remove(id);
        line.with_some("away_ms", self.since.remove(id).map(|(at, silent)| millis(&(silent + now.since(at)))))
    }

    /// Returns a line for each member whose silence has become long enough for a verdict. An isolated node has no peers
    /// for indirect probes and suspects no member, so without these lines its log would not show a partition of half a
    /// minute.
    pub(super) fn newly_unreachable(
        &mut self,
        now: Moment,
        membership: &Membership,
        names: &Names,
    ) -> Vec<LogEvent> {
        let mut lines = Vec::new();
        // Phi rises slowly for a member that has stalled before, but a partition that hides one member probably hides it
        // too.
        let silence_max =
            self.unreachable.keys().filter_map(|id| self.since.get(id)).map(|(_, silent)| *silent).min();
        for member in membership.liveness(now) {
            if member.state == State::Alive
                && !self.since.contains_key(&member.id)
                && let Some(heard) = member.heard
                && (member.phi >= membership.phi_down()
                    || member.observed && silence_max.is_some_and(|long| heard >= long))
            {
                self.since.insert(member.id, (now, heard));
                self.unreachable.insert(member.id, now);
                let line = LogEvent::about(Level::Warn, "member.unreachable", &member.id, names);
                lines.push(line.with("silent_ms", millis(&heard)));
            }
        }
        lines
    }

    /// Returns a line for each unreachable member that has answered since. Its state hasn't changed, so the core has no
    /// event.
    pub(super) fn reachable_again(
        &mut self,
        now: Moment,
        membership: &Membership,
        names: &Names,
    ) -> Vec<LogEvent> {
        let has_answered = |(id, logged): &(&NodeId, &Moment)| {
            let heard = membership.member(now, id).and_then(|member| member.heard);
            heard.is_some_and(|heard| heard < now.since(**logged))
        };
        let ids: Vec<NodeId> = self.unreachable.iter().filter(has_answered).map(|(id, _)| *id).collect();
        ids.iter()
            .map(|id| self.end(now, id, LogEvent::about(Level::Info, "member.alive", id, names)))
            .collect()
    }
}
