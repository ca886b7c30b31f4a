//! Traffic and faults, for the API.

use crate::net::transport::Path;
use chinwag_base::{Moment, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Traffic, connections and storage faults, for the API.
#[derive(Debug, Clone, Default)]
pub(crate) struct Gauges {
    pub(crate) rounds: u64,
    pub(crate) in_bytes: u64,
    pub(crate) out_bytes: u64,
    /// Why the last write failed, until one succeeds.
    pub(crate) storage_fault: Option<String>,
    /// When cells of a peer were last refused because the values that they replace could not be saved, and why.
    pub(crate) transfer_fault: Option<(Moment, String)>,
    /// Why the last batch of records failed, until one succeeds.
    pub(crate) records_fault: Option<String>,
    /// Since when the member list has been incomplete, if it is.
    pub(crate) members_partial_since: Option<Moment>,
    /// Why the members could not be stored, until they are.
    pub(crate) members_fault: Option<String>,
    /// Per second over the last few seconds: rounds, bytes in, bytes out.
    pub(crate) rates: Option<[f64; 3]>,
    /// How each connected peer is connected.
    pub(crate) connections: BTreeMap<NodeId, Path>,
    /// Exchanges of state that timed out since the last complete one, by peer. Only members have exchanges, so it is
    /// bounded as they are.
    pub(crate) stuck_exchanges: BTreeMap<NodeId, u32>,
    /// Names of the connected members whose difference makes no progress, each with the time since the last progress.
    pub(crate) stuck_peers: Vec<(String, Duration)>,
    /// Members that have signed two versions of one write.
    pub(crate) forked: BTreeSet<NodeId>,
    samples: Vec<(Moment, [u64; 3])>,
}

/// Samples that rates are taken over.
const SAMPLES: usize = 6;

impl Gauges {
    /// Takes a sample for the rates; call it about once a second.
    pub(crate) fn sample(&mut self, now: Moment) {
        self.samples.push((now, [self.rounds, self.in_bytes, self.out_bytes]));
        if self.samples.len() > SAMPLES {
            self.samples.remove(0);
        }
        if let [(then, old), .., (_, new)] = self.samples.as_slice() {
            let seconds = now.since(*then).as_secs_f64().max(0.001);
            self.rates = Some(std::array::from_fn(|i| (new[i] - old[i]) as f64 / seconds));
        }
    }
}
