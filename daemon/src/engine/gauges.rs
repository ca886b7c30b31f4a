//! Counters and current conditions that the driver records for the API.

use super::problem::Problem;
use chinwag_base::{DiskError, DiskErrorKind, Moment, NodeId};
use chinwag_net::transport::{DialFailure, Path};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Traffic counters, connections and storage faults. The driver updates them, and readers take a copy.
#[derive(Debug, Clone, Default)]
pub(crate) struct Gauges {
    pub(crate) rounds: u64,
    pub(crate) in_bytes: u64,
    pub(crate) out_bytes: u64,
    /// Once this node has left: the removed versions of files that no remaining member can restore.
    pub(crate) sole_versions_at_leave: Vec<chinwag_node::files::FileVersion>,
    /// The error of the last write to the replicated state's store, until one succeeds.
    pub(crate) storage_fault: Option<DiskError>,
    /// The time and error of the last state transfer that was refused because the replaced values couldn't be
    /// saved.
    pub(crate) transfer_fault: Option<(Moment, DiskError)>,
    /// The error of the last write of DHT records, until one succeeds.
    pub(crate) records_fault: Option<DiskError>,
    /// When `storage_fault` or `records_fault` was last set.
    write_failed_at: Moment,
    /// Why the disk of the blobs takes none.
    pub(crate) blobs_fault: Option<DiskError>,
    /// The wait of a new member for the overlay's keys.
    pub(crate) joining: Option<chinwag_api::Problem>,
    /// The problem of a node that has lost writes.
    pub(crate) loss: Option<Problem>,
    /// The time since which the member list has been incomplete.
    pub(crate) members_partial_since: Option<Moment>,
    /// See [`Membership::has_exchanged_views`](chinwag_membership::Membership::has_exchanged_views).
    pub(crate) has_exchanged_views: bool,
    /// The error of the last write of the member list, until one succeeds.
    pub(crate) members_fault: Option<DiskError>,
    /// When the driver's last turn began, if the node was [steady](chinwag_gossip::Gossip::is_steady) after it.
    pub(crate) steady_at: Option<Moment>,
    /// `None` before the second sample.
    pub(crate) rates: Option<Rates>,
    /// The route and address of each peer's connection.
    pub(crate) connections: BTreeMap<NodeId, Path>,
    /// For each relay server in use, its connection or the failure of its last dial.
    pub(crate) relays: BTreeMap<NodeId, Result<Path, DialFailure>>,
    /// Anti-entropy exchanges that timed out on the present connection since the last complete one, by peer.
    /// Bounded by the number of members.
    pub(crate) stuck_exchanges: BTreeMap<NodeId, u32>,
    /// The connected members with which sync makes no progress: each member's name,
    /// and the time since the last progress.
    pub(crate) stuck_peers: Vec<(String, Duration)>,
    /// The oldest and newest protocol version of each member that admission has refused for them, until an
    /// exchange with it succeeds.
    pub(crate) refused_versions: BTreeMap<NodeId, (u16, u16)>,
    /// Members that have signed two versions of one write.
    pub(crate) forked: BTreeSet<NodeId>,
    /// The bytes of the chunks that other members have sent since they were last taken, by their file's pin.
    pub(crate) received_chunks: BTreeMap<chinwag_crdt::Dot, u64>,
    samples: Vec<Sample>,
}

/// Averages over the last few seconds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rates {
    pub(crate) rounds_per_s: f64,
    pub(crate) in_bytes_per_s: f64,
    pub(crate) out_bytes_per_s: f64,
}

#[derive(Debug, Clone, Copy)]
struct Sample {
    at: Moment,
    rounds: u64,
    in_bytes: u64,
    out_bytes: u64,
}

/// The number of samples over which rates are computed.
const RATE_SAMPLES: usize = 6;

fn is_disk_full(why: &DiskError) -> bool {
    why.kind() == DiskErrorKind::Full
}

impl Gauges {
    pub(crate) fn on_storage_fault(&mut self, why: DiskError, now: Moment) {
        self.storage_fault = Some(why);
        self.write_failed_at = now;
    }

    pub(crate) fn on_records_fault(&mut self, why: DiskError, now: Moment) {
        self.records_fault = Some(why);
        self.write_failed_at = now;
    }

    /// When the last write failed, if a store's fault is a full disk.
    pub(crate) fn disk_full_at(&self) -> Option<Moment> {
        let is_full = self.storage_fault.iter().chain(&self.records_fault).any(is_disk_full);
        is_full.then_some(self.write_failed_at)
    }

    /// Forgets that the disk was full at the time `at`, unless a later write has failed.
    pub(crate) fn end_disk_full(&mut self, at: Moment) {
        if self.write_failed_at == at {
            self.storage_fault.take_if(|why| is_disk_full(why));
            self.records_fault.take_if(|why| is_disk_full(why));
        }
    }

    /// Takes a sample for the rates; call it about once a second.
    pub(crate) fn sample(&mut self, now: Moment) {
        let new = Sample { at: now, rounds: self.rounds, in_bytes: self.in_bytes, out_bytes: self.out_bytes };
        if self.samples.len() == RATE_SAMPLES {
            self.samples.remove(0);
        }
        if let Some(old) = self.samples.first() {
            let seconds = now.since(old.at).as_secs_f64().max(0.001);
            self.rates = Some(Rates {
                rounds_per_s: (new.rounds - old.rounds) as f64 / seconds,
                in_bytes_per_s: (new.in_bytes - old.in_bytes) as f64 / seconds,
                out_bytes_per_s: (new.out_bytes - old.out_bytes) as f64 / seconds,
            });
        }
        self.samples.push(new);
    }
}
