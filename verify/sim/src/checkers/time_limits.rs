//! How long the checkers wait for an outcome before they report a violation.
//!
//! The limits follow from the plan of the run. For example, replicas get more time to converge on a network
//! that loses packets.

use super::reunion::idle_budget_time;
use crate::plan::{Action, Plan, StatePlan, Transport};
use chinwag_membership::Profile;
use std::time::Duration;

/// Time limits for a run, derived from its plan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimeLimits {
    /// Time limit from a crash until every host that runs unpaused has detected the crash.
    pub crash_known: Duration,
    /// Time limit from [`Healed`](crate::observation::Fact::Healed) until
    /// [`Meshed`](crate::observation::Fact::Meshed).
    pub meshed: Duration,
    /// Time limit from `Meshed` until all digests are equal:
    /// three anti-entropy rounds plus the transfer time of the data.
    pub converged: Duration,
    /// How long after a cut or a pause that fault may still cause a member to be suspected or declared down.
    pub grace_period: Duration,
    /// Whether the network is a LAN without loss, and the only faults are members that sleep or lose power.
    pub is_clean_lan: bool,
}

impl TimeLimits {
    /// Time limits for a run of this plan.
    ///
    /// The base values are those that the protocols guarantee (`membership` and `gossip` give the reasons).
    /// The plan's network adds to them: a stalled stream waits for its retry, and a slow link for its data.
    pub fn of(plan: &Plan) -> Self {
        let network = &plan.network;
        let round_trip = Duration::from_micros(2 * (network.latency_us.1 + network.distance_us));
        let slow = match plan.profile {
            Profile::Fast | Profile::Lan => 1,
            Profile::Wan => 2,
        };
        // Packets are sometimes lost several times in a row; each time the stream waits twice as long.
        let lossy = match network.loss {
            _ if network.transport == Transport::Datagrams => 2,
            loss if loss > 0.1 => 16,
            loss if loss > 0.0 => 8,
            _ => 2,
        };
        let retries = round_trip.max(Duration::from_millis(30)) * lossy;

        let cuts = plan.has(|action| matches!(action, Action::Cut { .. } | Action::Partition { .. }));
        let has_other_faults = plan.has(|action| {
            let is_vanishing = matches!(action, Action::Pause { .. } | Action::PowerCut { .. });
            let is_return = matches!(action, Action::Resume { .. } | Action::Start { damage: None, .. });
            let is_no_fault =
                matches!(action, Action::Write { .. } | Action::Put { .. } | Action::Meter { .. });
            !(is_vanishing || is_return || is_no_fault)
        });

        let data = network.bytes_per_second.map_or(Duration::ZERO, |rate| {
            let bytes = 600 * plan.steps.len() as u64 * u64::from(plan.hosts);
            Duration::from_millis(bytes * 1_000 / rate)
        });
        let cells = transfer_time(plan, round_trip, retries);

        // In a household a laptop may have been cut off for so long that it dials the server only in turns.
        let turns = if plan.household.is_some() { idle_budget_time(plan.hosts) } else { Duration::ZERO };
        const ROUND: Duration = Duration::from_millis(1_200);
        TimeLimits {
            crash_known: Duration::from_secs(45 * slow),
            // A stream stalled by a cut is retried up to a minute later.
            meshed: Duration::from_secs(if cuts { 140 } else { 75 }) + turns,
            is_clean_lan: plan.is_plain_lan() && !has_other_faults,
            converged: 3 * ROUND
                + 3 * retries
                + 8 * Duration::from_micros(plan.disk.fsync_us.1)
                + data
                + cells,
            grace_period: Duration::from_secs(45 * slow),
        }
    }
}

/// The time that state transfers may add to convergence.
fn transfer_time(plan: &Plan, round_trip: Duration, retries: Duration) -> Duration {
    // With truncated logs, a host needs a state transfer, slice by slice, from a peer that may need one
    // first. Each slice costs a round trip and a commit, and after a failed request the peer isn't asked
    // again for a while.
    if plan.state.log_bytes < StatePlan::default().log_bytes {
        let bytes = 200 * plan.steps.len();
        let slices = 2 + (bytes / plan.state.slice_bytes.max(1)).min(plan.steps.len()) as u32;
        let rest = chinwag_gossip::Config::default().peer_backoff;
        // A host runs one anti-entropy session at a time, so writes that are in no log spread in log2(N)
        // rounds of sessions, as in any pairwise anti-entropy (Demers and others 1987, section 1.3).
        let sessions = plan.hosts.next_power_of_two().ilog2().max(2);
        sessions * slices * (round_trip + 2 * Duration::from_micros(plan.disk.fsync_us.1))
            + 2 * retries
            + rest
    } else if !plan.hostile.is_empty() {
        // A hostile member's false clocks in state transfers can leave replicas with equal clocks but
        // different values; they compare their values only after this back-off.
        chinwag_gossip::Config::default().peer_backoff
    } else {
        Duration::ZERO
    }
}

/// The longest time from a member's last sign of life until an observer declares it down.
pub(super) fn verdict_time_max(plan: &Plan) -> Duration {
    /// Phi 8 is reached after this multiple of the mean stall.
    const MEANS_AT_PHI_8: f64 = 8.0 * std::f64::consts::LN_10;
    /// Repeated stalls or dropouts stretch the allowance by this factor at most.
    const STRETCH_MAX: u32 = 3;
    /// The periods until a probe has failed, if the member's other observers are gone too.
    const FIRST_PROBE_PERIODS: u32 = 4;
    let allowance = plan.profile.stall_floor().mul_f64(MEANS_AT_PHI_8) * STRETCH_MAX;
    allowance + plan.profile.period() * FIRST_PROBE_PERIODS
}
