//! Logs the end of the states that the node only warns of.

use crate::events::LogEvent;
use crate::events::names::Names;
use chinwag_api::event::Level;
use chinwag_base::limits::CLOCK_AHEAD_MS_MAX;
use chinwag_base::{NodeId, WallTime};
use chinwag_gossip::{Event as Gossip, Path};
use chinwag_membership::Event as Membership;
use chinwag_node::{Event, Node};
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(super) struct OpenWarnings {
    clocks_ahead: BTreeSet<NodeId>,
    stuck_syncs: BTreeSet<NodeId>,
    equal_names: BTreeSet<[NodeId; 2]>,
}

impl OpenWarnings {
    /// Records a warning. Returns a line if the event ends one.
    pub(super) fn on_event(&mut self, at: WallTime, event: &Event, names: &Names) -> Option<LogEvent> {
        match event {
            Event::Gossip(Gossip::ClockAhead { peer, .. }) => _ = self.clocks_ahead.insert(*peer),
            Event::Gossip(Gossip::Stuck { peer, .. }) => _ = self.stuck_syncs.insert(*peer),
            Event::Membership(Membership::NameConflict { first, second, .. }) => {
                _ = self.equal_names.insert([*first, *second])
            }
            // Only a pushed write is new enough to show its writer's clock.
            Event::Gossip(Gossip::Applied { change, path: Path::Pushed { by }, .. }) => {
                let is_right = change.hlc?.millis().abs_diff(at.unix_ms()) < CLOCK_AHEAD_MS_MAX / 2;
                if is_right && self.clocks_ahead.remove(by) {
                    return Some(LogEvent::new(Level::Info, "clock.corrected").with("peer", names.label(by)));
                }
            }
            _ => {}
        }
        None
    }

    /// Returns a line for each state that has ended without an event.
    pub(super) fn take_ended(&mut self, node: &Node, names: &Names) -> Vec<LogEvent> {
        let mut lines = Vec::new();
        for peer in std::mem::take(&mut self.stuck_syncs) {
            if node.membership().is_connected(&peer) && node.gossip().stuck().all(|(id, _)| id != peer) {
                lines.push(LogEvent::new(Level::Info, "sync.resumed").with("peer", names.label(&peer)));
            } else if node.membership().is_member(&peer) {
                self.stuck_syncs.insert(peer);
            }
        }
        for pair in std::mem::take(&mut self.equal_names) {
            match pair.map(|id| node.membership().record_of(&id).map(|record| &record.statement().name)) {
                [Some(first), Some(second)] if first == second => _ = self.equal_names.insert(pair),
                _ => {
                    lines.push(LogEvent::new(Level::Info, "names.distinct").with_names("peer", &pair, names))
                }
            }
        }
        lines
    }
}
