//! The arrival times of leases, in a form that is small enough to store regularly.
//!
//! A value may be deleted once this node has run for its ttl since the value arrived ([`crate::lease`]).
//! Without stored arrivals, each restart would begin that time again. For example, if ada's writes 1 to 500
//! arrived at about the same time, one item says "her write 500 had arrived by then", and stands for all of
//! them.
//!
//! A generation numbers its writes in order, so the arrival of one dot proves that all lower ones had been
//! written by then. Arrivals are rounded up, by at most an eighth of their age, and only the highest dot of
//! each rounded time is kept. A million leases of one writer take a few hundred entries, and no lease seems
//! older than it is.

use super::{LeaseExpiry, LeaseIndex};
use crate::Dot;
use chinwag_base::Uptime;
use chinwag_base::limits::LEASE_ARRIVALS_MAX;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The ages of a replica's leases, stored for its next process. An outdated or missing copy only delays the
/// deletion of expired values.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseAges {
    uptime: Uptime,
    /// Maps a dot to an uptime by which that dot, and all lower dots of its generation, had been written.
    written_by: BTreeMap<Dot, Uptime>,
}

impl LeaseAges {
    /// The node's uptime when these ages were recorded.
    pub fn uptime(&self) -> Uptime {
        self.uptime
    }

    /// The uptime by which `dot` had certainly been written: that of its writer's next recorded dot, if any.
    fn arrival(&self, dot: Dot) -> Uptime {
        match self.written_by.range(dot..).next() {
            Some((next, written_by)) if next.replica == dot.replica => *written_by,
            _ => self.uptime,
        }
    }
}

impl LeaseIndex {
    pub(crate) fn ages(&self) -> LeaseAges {
        let mut ages = LeaseAges { uptime: self.uptime, written_by: BTreeMap::new() };
        // The highest dots come first, so a lower one needs an item only if it has arrived earlier than they
        // imply.
        let mut previous = None;
        for (dot, end) in self.ends.iter().rev() {
            // The leases of one commit have arrived together, so the highest stands for all.
            if previous.replace((&dot.replica, end.arrived)) == Some((&dot.replica, end.arrived)) {
                continue;
            }
            let arrived = round_up_arrival(end.arrived, self.uptime);
            if arrived < ages.arrival(*dot) && ages.written_by.len() < LEASE_ARRIVALS_MAX {
                ages.written_by.insert(*dot, arrived);
            }
        }
        ages
    }

    pub(crate) fn recover_ages(&mut self, ages: &LeaseAges) {
        self.uptime = ages.uptime;
        for ((_, dot), key) in std::mem::take(&mut self.due) {
            if let Some(end) = self.ends.get(&dot).copied() {
                self.insert(dot, key, LeaseExpiry { arrived: ages.arrival(dot), ..end });
                if self.has_elapsed(dot) {
                    self.toggles.push_back((dot, true));
                }
            }
        }
        self.version += 1;
    }
}

/// Rounds an arrival time up to a multiple of a power of two, by at most an eighth of its age.
/// Coarser steps are multiples of finer steps, so rounding again at each restart adds no further error.
fn round_up_arrival(arrived: Uptime, now: Uptime) -> Uptime {
    let error_ns_max = (now.since(arrived).as_nanos() / 8).max(1);
    let step_ns = 1_u128 << error_ns_max.ilog2();
    let rounded_ns = arrived.since(Uptime::ZERO).as_nanos().next_multiple_of(step_ns);
    Uptime::ZERO + Duration::from_nanos(rounded_ns as u64)
}
