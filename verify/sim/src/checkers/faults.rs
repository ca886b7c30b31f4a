//! Tracks current and recent faults, which may explain why a running member is suspected or declared down.

use super::bit_set::BitSet;
use crate::observation::{Fact, Host, Observation};
use chinwag_base::Moment;
use std::collections::BTreeSet;
use std::time::Duration;

/// The faults injected so far.
#[derive(Debug, Default)]
pub(super) struct Faults {
    /// Hosts with a process, paused or not.
    pub(super) running: BitSet,
    /// Hosts with a process that isn't paused.
    pub(super) awake: BitSet,
    /// Hosts on which a process has started at least once.
    begun: BitSet,
    /// When a host's process last restarted, ended, was paused or resumed.
    changed: Vec<Option<Moment>>,
    /// Hosts that were evicted while they ran, so that members refuse their connections.
    evicted: BTreeSet<Host>,
    cuts: BTreeSet<(Host, Host)>,
    /// When a cut link was last restored.
    restored: Option<Moment>,
}

impl Faults {
    pub(super) fn observe(&mut self, observation: &Observation) {
        let now = observation.at;
        match &observation.fact {
            Fact::Started { host } => {
                self.running.insert(host.index());
                self.awake.insert(host.index());
                // The first process of a host has no predecessor that a suspect or down update could refer
                // to.
                if self.begun.insert(host.index()) {
                    return;
                }
                self.record_process_change(*host, now);
            }
            Fact::Stopped { host, .. } => {
                self.running.remove(host.index());
                self.awake.remove(host.index());
                self.record_process_change(*host, now);
            }
            Fact::Paused { host } => {
                self.awake.remove(host.index());
                self.record_process_change(*host, now);
            }
            Fact::Resumed { host } => {
                if self.is_running(*host) {
                    self.awake.insert(host.index());
                }
                self.record_process_change(*host, now);
            }
            Fact::TimeSkipped { .. } => {
                let sleepers: Vec<usize> = self.running.iter().collect();
                sleepers.into_iter().for_each(|index| self.record_process_change(Host(index as u32), now));
            }
            Fact::Evicted { about, .. } if self.is_running(*about) => {
                self.evicted.insert(*about);
            }
            Fact::Cut { from, to } => {
                self.cuts.insert((*from, *to));
            }
            Fact::Restored { from, to } if self.cuts.remove(&(*from, *to)) => self.restored = Some(now),
            _ => {}
        }
    }

    fn record_process_change(&mut self, host: Host, now: Moment) {
        if self.changed.len() <= host.index() {
            self.changed.resize(host.index() + 1, None);
        }
        self.changed[host.index()] = Some(now);
    }

    pub(super) fn is_running(&self, host: Host) -> bool {
        self.running.contains(host.index())
    }

    fn is_paused(&self, host: Host) -> bool {
        self.is_running(host) && !self.awake.contains(host.index())
    }

    /// When this host's process last restarted, ended, was paused or resumed.
    fn last_process_change(&self, host: Host) -> Option<Moment> {
        self.changed.get(host.index()).copied().flatten()
    }

    /// Whether a cut is open, or was within `grace_period` before `now`.
    pub(super) fn is_cut(&self, now: Moment, grace_period: Duration) -> bool {
        !self.cuts.is_empty() || self.restored.is_some_and(|restored| now.since(restored) <= grace_period)
    }

    /// Whether this host is paused, was evicted while it ran, or was restarted, stopped or paused within
    /// `grace_period` before `now`.
    pub(super) fn had_recent_fault(&self, host: Host, now: Moment, grace_period: Duration) -> bool {
        self.is_paused(host)
            || self.evicted.contains(&host)
            || self.last_process_change(host).is_some_and(|changed| now.since(changed) <= grace_period)
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;

    #[test]
    fn a_fault_is_considered_recent_until_its_grace_period_ends() {
        let mut faults = Faults::default();
        let mut feed = |ms, fact| faults.observe(&observation_at(ms, fact));
        feed(0, host_started(0));
        feed(10, cut(0, 1));
        feed(10, cut(1, 0));
        feed(20, link_restored(0, 1));
        let ms = Moment::from_millis;
        let grace_period = Duration::from_millis(5);
        assert!(faults.is_cut(ms(99), grace_period), "one way is still cut");
        faults.observe(&observation_at(100, link_restored(1, 0)));
        assert!(faults.is_cut(ms(105), grace_period) && !faults.is_cut(ms(106), grace_period));
        assert!(!faults.had_recent_fault(Host(0), ms(1), grace_period), "its first process");
        assert!(!faults.had_recent_fault(Host(9), ms(0), grace_period));
        faults.observe(&observation_at(200, host_paused(0)));
        assert!(faults.had_recent_fault(Host(0), ms(999), grace_period) && faults.is_running(Host(0)));
        faults.observe(&observation_at(300, host_killed(0)));
        assert!(!faults.is_paused(Host(0)) && !faults.is_running(Host(0)));
        faults.observe(&observation_at(301, host_resumed(0)));
        assert!(faults.awake.is_empty(), "nothing runs there");
    }
}
