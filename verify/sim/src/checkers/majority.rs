//! A write that a majority has acknowledged outlives the loss and eviction of any minority of the members.
//!
//! The other checkers demand that a write reaches all members unless a fault has destroyed its last copy.
//! This one limits that exemption: the last copy of such a write may be destroyed only after half as many
//! disks were lost as the wait counted members. A run with a hostile member is exempt, because that member
//! may confirm what it hasn't stored, or delete it.

use super::Checker;
use crate::observation::{Fact, Host, Observation, Request};
use crate::plan::WaitFor;
use std::collections::{BTreeMap, BTreeSet};

/// Compares the writes that a lost disk takes with it with the waits for a majority that were met.
#[derive(Debug, Default)]
pub struct Majority {
    /// For each met wait, the number of members that it had to count.
    members: BTreeMap<Request, usize>,
    lost_disks: BTreeSet<Host>,
    has_hostile_member: bool,
    checked: u64,
}

impl Checker for Majority {
    fn name(&self) -> &'static str {
        "majority"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        match &observation.fact {
            Fact::WaitMet { request, wait: WaitFor::Majority, members, .. } => {
                self.members.insert(*request, *members);
            }
            Fact::HostileFrame { .. } => self.has_hostile_member = true,
            Fact::Damaged { host, lost, .. } if !self.has_hostile_member => {
                self.lost_disks.insert(*host);
                let disks = self.lost_disks.len();
                for (request, members) in self.members.iter().filter(|(_, members)| 2 * disks < **members) {
                    self.checked += 1;
                    if lost.iter().any(|write| write.request == Some(*request)) {
                        violations.push(format!(
                            "request {} was on a majority of {members} members, and is lost with {disks} disks",
                            request.0
                        ));
                    }
                }
            }
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![("majority writes after the loss of a minority", self.checked)]
    }
}
