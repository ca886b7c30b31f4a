//! Finds the end of the states that the node only warns of.

use super::records::{conflicting_versions, is_record_resolved};
use super::writes::key_fields;
use crate::events::LogEvent;
use crate::events::open_warnings::Warning;
use crate::roster::Names;
use chinwag_base::limits::CLOCK_AHEAD_MS_MAX;
use chinwag_base::{NodeId, WallTime};
use chinwag_gossip::{Event as Gossip, Path};
use chinwag_node::{Event, Node};
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(super) struct WarningResolver {
    /// The peers that have sent a write with the right time since their last warning.
    right_clocks: BTreeSet<NodeId>,
}

impl WarningResolver {
    pub(super) fn on_event(&mut self, at: WallTime, event: &Event) {
        let is_right = |unix_ms: u64| unix_ms.abs_diff(at.unix_ms()) < CLOCK_AHEAD_MS_MAX / 2;
        match event {
            Event::Gossip(Gossip::ClockAhead { peer, .. }) => _ = self.right_clocks.remove(peer),
            // Only a pushed write is new enough to show its writer's clock.
            Event::Gossip(Gossip::Applied { change, path: Path::Pushed { by }, .. })
                if change.hlc.is_some_and(|hlc| is_right(hlc.millis())) =>
            {
                self.right_clocks.insert(*by);
            }
            _ => {}
        }
    }

    /// The line that ends `warning`, if its state has ended.
    pub(super) fn line(
        &self,
        at: WallTime,
        warning: Warning,
        node: &Node,
        names: &Names,
    ) -> Option<LogEvent> {
        let membership = node.membership();
        // Without all keys and members, a conflict would only seem to have ended.
        if !node.is_recovered()
            || !node.gossip().replica().integrity().may_read_all()
            || !membership.knows_all_members()
        {
            return None;
        }

        match warning {
            Warning::Conflict(key) => {
                let is_resolved = node.gossip().replica().conflict(&key).is_none();
                let (key, field) = key_fields(&key);
                is_resolved.then_some(LogEvent::ConflictResolved { key, field })
            }
            Warning::RecordConflict(key) => {
                let is_resolved = is_record_resolved(&key, at, node);
                let (key, field) = key_fields(&key);
                is_resolved.then_some(LogEvent::RecordResolved { key, field })
            }
            Warning::FileConflict(name) => conflicting_versions(&name, node)
                .is_empty()
                .then(|| LogEvent::FileResolved { name: name.into() }),
            Warning::NameConflict { name } => {
                let members = membership.records().filter(|record| record.statement().name.as_str() == name);
                (members.count() < 2).then_some(LogEvent::NamesDistinct { name })
            }
            Warning::ClockAhead(id) => self
                .right_clocks
                .contains(&id)
                .then(|| LogEvent::ClockCorrected { peer: names.label(&id), id }),
            Warning::StuckSync(id) => {
                node.gossip().agrees_with(id).then(|| LogEvent::SyncResumed { peer: names.label(&id), id })
            }
            Warning::UnsettledEviction(id) => {
                let grant = membership.record_of(&id).map(|record| record.grant());
                let eviction = grant.and_then(|grant| membership.access_list().unsettled_eviction(grant));
                eviction.is_none().then(|| LogEvent::EvictionSettled { name: names.label(&id), id })
            }
            // The health check logs this end.
            Warning::Unhealthy => None,
        }
    }
}
