//! Current and recent faults, which excuse an accusation.

use super::bits::Bits;
use crate::observation::{Fact, Host, Observation};
use chinwag_base::Moment;
use std::collections::BTreeSet;
use std::time::Duration;

/// The faults injected so far.
#[derive(Debug, Default)]
pub(super) struct Faults {
    /// Hosts with a process, paused or not.
    pub(super) running: Bits,
    /// Hosts with a process that isn't paused.
    pub(super) awake: Bits,
    /// Hosts on which a process has started at least once.
    begun: Bits,
    /// When a host's process last restarted, ended, was paused or resumed.
    changed: Vec<Option<Moment>>,
    /// Hosts that members refuse.
    evicted: BTreeSet<Host>,
    cuts: BTreeSet<(Host, Host)>,
    /// When a cut was last mended.
    mended: Option<Moment>,
}

impl Faults {
    pub(super) fn observe(&mut self, observation: &Observation) {
        let now = observation.at;
        match &observation.fact {
            Fact::Started { host } => {
                self.running.insert(host.index());
                self.awake.insert(host.index());
                // The first process of a host has no predecessor that an accusation could refer to.
                if self.begun.insert(host.index()) {
                    return;
                }
                self.change(*host, now);
            }
            Fact::Stopped { host, .. } => {
                self.running.remove(host.index());
                self.awake.remove(host.index());
                self.change(*host, now);
            }
            Fact::Paused { host } => {
                self.awake.remove(host.index());
                self.change(*host, now);
            }
            Fact::Resumed { host } => {
                if self.runs(*host) {
                    self.awake.insert(host.index());
                }
                self.change(*host, now);
            }
            Fact::Skipped { .. } => {
                let sleepers: Vec<usize> = self.running.iter().collect();
                sleepers.into_iter().for_each(|index| self.change(Host(index as u32), now));
            }
            // To the guest, the other members look cut off.
            Fact::GuestEnded { about, .. } => self.change(*about, now),
            Fact::Evicted { about, .. } if self.runs(*about) => {
                self.evicted.insert(*about);
            }
            Fact::Cut { from, to } => {
                self.cuts.insert((*from, *to));
            }
            Fact::Mended { from, to } if self.cuts.remove(&(*from, *to)) => self.mended = Some(now),
            _ => {}
        }
    }

    fn change(&mut self, host: Host, now: Moment) {
        if self.changed.len() <= host.index() {
            self.changed.resize(host.index() + 1, None);
        }
        self.changed[host.index()] = Some(now);
    }

    pub(super) fn runs(&self, host: Host) -> bool {
        self.running.contains(host.index())
    }

    fn is_paused(&self, host: Host) -> bool {
        self.runs(host) && !self.awake.contains(host.index())
    }

    /// When this host's process last restarted, ended, was paused or resumed.
    fn changed(&self, host: Host) -> Option<Moment> {
        self.changed.get(host.index()).copied().flatten()
    }

    /// Whether a cut is open, or was within `aftermath` before `now`.
    pub(super) fn is_cut(&self, now: Moment, aftermath: Duration) -> bool {
        !self.cuts.is_empty() || self.mended.is_some_and(|mended| now.since(mended) <= aftermath)
    }

    /// Whether this host is paused, was evicted while it ran, or was restarted, stopped or paused within `aftermath` before `now`.
    pub(super) fn is_disturbed(&self, host: Host, now: Moment, aftermath: Duration) -> bool {
        self.is_paused(host)
            || self.evicted.contains(&host)
            || self.changed(host).is_some_and(|changed| now.since(changed) <= aftermath)
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;

    #[test]
    fn a_fault_lasts_until_its_aftermath_is_over() {
        let mut faults = Faults::default();
        let mut feed = |ms, fact| faults.observe(&at(ms, fact));
        feed(0, started(0));
        feed(10, cut(0, 1));
        feed(10, cut(1, 0));
        feed(20, mended(0, 1));
        let (ms, aftermath) = (Moment::from_millis, Duration::from_millis(5));
        assert!(faults.is_cut(ms(99), aftermath), "one way is still cut");
        faults.observe(&at(100, mended(1, 0)));
        assert!(faults.is_cut(ms(105), aftermath) && !faults.is_cut(ms(106), aftermath));
        assert!(!faults.is_disturbed(Host(0), ms(1), aftermath), "its first process");
        assert!(!faults.is_disturbed(Host(9), ms(0), aftermath));
        faults.observe(&at(200, paused(0)));
        assert!(faults.is_disturbed(Host(0), ms(999), aftermath) && faults.runs(Host(0)));
        faults.observe(&at(300, stopped(0)));
        assert!(!faults.is_paused(Host(0)) && !faults.runs(Host(0)));
        faults.observe(&at(301, resumed(0)));
        assert!(faults.awake.is_empty(), "nothing runs there");
    }
}
