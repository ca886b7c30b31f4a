//! A node's reports of what the other members have are true, and none is repeated.
//!
//! - `Known` names only writes that the disk of each member in the node's list has had. A hostile member may
//!   falsify that, so the world reports no lacking member in a run with one.
//! - `Known` appears only while a member isn't alive, or can't be reached.
//! - It names no write that the same process has reported before. In a plan in shifts, that also holds across
//!   a clean restart.
//! - An agreement that follows a member's return includes each write that an online member had at that return.

use super::Checker;
use super::reads::format_hosts;
use crate::observation::{Fact, Host, Observation, Stop};
use chinwag_crdt::Clock;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub struct KnownWrites {
    reported: BTreeMap<Host, Clock>,
    /// The hosts of a plan in shifts. Their disks are never full, so a clean stop stores all.
    in_shifts: BTreeSet<Host>,
    reports: u64,
    returns: u64,
}

impl Checker for KnownWrites {
    fn name(&self) -> &'static str {
        "known"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        match &observation.fact {
            Fact::SyncChanged { host, .. } => _ = self.in_shifts.insert(*host),
            Fact::Stopped { host, how: Stop::Clean } if self.in_shifts.contains(host) => {}
            Fact::Stopped { host, .. } | Fact::Damaged { host, how: Some(_), .. } => {
                _ = self.reported.remove(host)
            }
            Fact::WritesReported { host, writes, is_known: false, .. } => {
                self.reported.insert(*host, writes.clone());
            }
            Fact::WritesReported { host, writes, is_known: true, are_all_alive, lacking } => {
                self.reports += 1;
                if !lacking.is_empty() {
                    let lacking = format_hosts(lacking);
                    violations
                        .push(format!("{host} knows writes on all members, but {lacking} never had them"));
                }
                if *are_all_alive {
                    violations.push(format!("{host} reports known writes, although all members are alive"));
                }
                let reported = self.reported.entry(*host).or_default();
                if !reported.intersection(writes).is_empty() {
                    violations.push(format!("{host} reports a write to be on all members again"));
                }
                reported.merge(writes);
            }
            Fact::ReturnConfirmed { host, ahead } => {
                self.returns += 1;
                if !ahead.is_empty() {
                    let ahead = format_hosts(ahead);
                    violations.push(format!(
                        "{host} reports an agreement after a return, when {ahead} had written"
                    ));
                }
            }
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![("reports of known writes", self.reports), ("agreements after a return", self.returns)]
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;
    use chinwag_base::ReplicaId;
    use chinwag_crdt::Dot;

    const ADA: Host = Host(0);

    fn known(are_all_alive: bool, lacking: Vec<Host>) -> Fact {
        let writes = Clock::up_to(Dot::new(ReplicaId::ZERO, 1));
        Fact::WritesReported { host: ADA, writes, is_known: true, are_all_alive, lacking }
    }

    fn violations<const N: usize>(history: [Fact; N]) -> usize {
        run_checker_untimed(&mut KnownWrites::default(), history).len()
    }

    #[test]
    fn a_false_or_needless_report_is_a_violation() {
        assert_eq!(violations([known(false, vec![])]), 0);
        assert_eq!(violations([known(false, vec![Host(1)])]), 1);
        assert_eq!(violations([known(true, vec![])]), 1);
        assert_eq!(violations([Fact::ReturnConfirmed { host: ADA, ahead: vec![Host(1)] }]), 1);
    }

    #[test]
    fn only_a_crash_excuses_a_repeated_report() {
        let repeated_after = |how| {
            let in_shifts = Fact::SyncChanged { host: ADA, view: Default::default() };
            violations([
                in_shifts,
                known(false, vec![]),
                Fact::Stopped { host: ADA, how },
                known(false, vec![]),
            ])
        };
        assert_eq!([Stop::Clean, Stop::Killed].map(repeated_after), [1, 0]);
    }
}
