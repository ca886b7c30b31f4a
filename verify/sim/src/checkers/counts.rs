//! A node's claims about how many members have a write must count all members, running or not.
//!
//! - A wait for all members is met only if every member's disk has stored the write, and a wait for a
//!   majority only if more than half of them have.
//! - A node reports `converged` only if every member's disk has stored all writes of that node's state,
//!   and if the node's last event about each member says that it is alive.
//! - A wait for handoffs ends only if the online owners' disks have the records that online members held at
//!   its start.
//!
//! The members are those that the node has ever shown, and those that its inviter showed when it joined. A
//! member no longer counts once its removal is signed.
//! A hostile member always counts as having stored a write.

use super::Checker;
use super::reads::format_hosts;
use crate::observation::{Fact, Host, Observation, Request};
use crate::plan::WaitFor;
use chinwag_membership::State;
use std::collections::BTreeSet;

/// Checks each successful write wait and each report of convergence against the contents of the members'
/// disks.
#[derive(Debug, Default)]
pub struct HolderCounts {
    /// Each host with the members that its process has last reported as alive.
    alive: BTreeSet<(Host, Host)>,
    waits: u64,
    convergences: u64,
    handoff_waits: u64,
}

impl Checker for HolderCounts {
    fn name(&self) -> &'static str {
        "counts"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        match &observation.fact {
            Fact::WaitMet { request: Request(number), wait, holders, members, lacking } => {
                self.waits += 1;
                let is_true = match wait {
                    WaitFor::Local | WaitFor::Online => true,
                    WaitFor::Majority => 2 * holders > *members,
                    WaitFor::All => lacking.is_empty(),
                };
                if !is_true {
                    let lacking = format_hosts(lacking);
                    violations.push(format!(
                        "request {number} has met its wait ({wait:?}), but of {members} members {lacking} never stored it"
                    ));
                }
            }
            Fact::Started { host } => self.alive.retain(|(observer, _)| observer != host),
            Fact::MemberChanged { host, about, state: State::Alive, .. } => {
                self.alive.insert((*host, *about));
            }
            Fact::MemberChanged { host, about, .. } => {
                self.alive.remove(&(*host, *about));
            }
            Fact::Converged { host, counted, lacking } => {
                self.convergences += 1;
                let mut absent = counted.clone();
                absent.retain(|member| !self.alive.contains(&(*host, *member)));
                if !absent.is_empty() {
                    let absent = format_hosts(&absent);
                    violations
                        .push(format!("{host} reports convergence before it reports {absent} as alive"));
                }
                if !lacking.is_empty() {
                    violations.push(format!(
                        "{host} reports convergence, but {} never had its state",
                        format_hosts(lacking)
                    ));
                }
            }
            Fact::HandoffsFinished { host, lacking } => {
                self.handoff_waits += 1;
                if !lacking.is_empty() {
                    let lacking = format_hosts(lacking);
                    violations.push(format!(
                        "{host} reports finished handoffs, but records are missing on {lacking}"
                    ));
                }
            }
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("waits compared with all members", self.waits),
            ("reports of convergence", self.convergences),
            ("waits for handoffs", self.handoff_waits),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;

    fn is_violation(fact: Fact) -> bool {
        !run_checker_untimed(&mut HolderCounts::default(), [fact]).is_empty()
    }

    fn wait_met_fact(wait: WaitFor, holders: u32, members: u32) -> Fact {
        let lacking = (holders..members).map(Host).collect();
        Fact::WaitMet {
            request: Request(1),
            wait,
            holders: holders as usize,
            members: members as usize,
            lacking,
        }
    }

    #[test]
    fn a_write_wait_that_succeeds_without_counting_offline_members_is_a_violation() {
        assert!(
            !is_violation(wait_met_fact(WaitFor::All, 3, 3))
                && is_violation(wait_met_fact(WaitFor::All, 2, 3))
        );
        assert!(
            !is_violation(wait_met_fact(WaitFor::Majority, 2, 3))
                && is_violation(wait_met_fact(WaitFor::Majority, 2, 4))
        );
        assert!(!is_violation(wait_met_fact(WaitFor::Online, 1, 3)));
    }

    #[test]
    fn reporting_convergence_while_a_member_lacks_writes_is_a_violation() {
        let converged = |lacking| Fact::Converged { host: Host(0), counted: Vec::new(), lacking };
        assert!(!is_violation(converged(Vec::new())));
        assert!(is_violation(converged(vec![Host(2)])));
    }

    #[test]
    fn reporting_convergence_before_a_member_is_reported_as_alive_is_a_violation() {
        let violations = |history: &[Fact]| {
            let converged = Fact::Converged { host: Host(0), counted: vec![Host(1)], lacking: Vec::new() };
            run_checker_untimed(&mut HolderCounts::default(), [history, &[converged]].concat()).len()
        };
        let alive = || member_changed(0, 1, State::Alive);
        assert_eq!(violations(&[alive()]), 0);
        assert_eq!(violations(&[]), 1);
        assert_eq!(violations(&[alive(), member_changed(0, 1, State::Suspect)]), 1);
        assert_eq!(violations(&[alive(), host_started(0)]), 1);
    }

    #[test]
    fn reporting_finished_handoffs_while_an_owner_lacks_a_record_is_a_violation() {
        assert!(!is_violation(Fact::HandoffsFinished { host: Host(0), lacking: Vec::new() }));
        assert!(is_violation(Fact::HandoffsFinished { host: Host(0), lacking: vec![Host(2)] }));
    }
}
