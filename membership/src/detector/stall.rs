//! Local stalls: times in which this process didn't run, or its network delivered nothing.
//!
//! To a stalled process all other members look silent. So it discards the evidence that it was collecting, and advertises
//! how long it tends to stall, so that its observers allow for that.

use crate::context::Context;
use crate::detector::links::Links;
use crate::evidence::Evidence;
use crate::view::View;
use std::time::Duration;

/// Minimum delay of our own timers that counts as a stall.
const TIMER_LAG_MIN: Duration = Duration::from_millis(100);
/// Periods without any answer to our pings after which we assume that our own network has failed.
const OUTAGE_PERIODS: u32 = 3;
/// Minimum number of other members for assuming an outage; a single member may really be silent. With two, the evidence is
/// discarded in any case: if both are silent that only costs time, and otherwise one lost probe of the only indirect
/// prober would confirm the false evidence.
const OUTAGE_PEERS_MIN: usize = 2;
/// Minimum number of other members before the silence of all members is advertised as our own stall.
const OUTAGE_AS_STALL_PEERS_MIN: usize = 3;
/// A stall that the driver reports within this time after the previous stall counts as the same stall.
const DUPLICATE_WINDOW: Duration = Duration::from_secs(1);

/// A stall that has just ended.
#[derive(Debug)]
pub(super) struct Stall {
    /// The entry for the evidence log.
    pub(super) reason: Evidence,
    /// The time for which the process didn't run, unless this stall was already counted.
    pub(super) suspended: Option<Duration>,
    /// The stall duration to advertise to this node's observers, if any.
    pub(super) advertised: Option<Duration>,
}

impl Stall {
    /// Detects a stall by a late timer.
    pub(super) fn from_timer_lag(cx: &Context, links: &Links) -> Option<Self> {
        let lag = cx.now().since(cx.next_deadline()?);
        (lag >= TIMER_LAG_MIN && !links.were_reset_within(cx, lag)).then(|| Stall::of_process(cx, Some(lag)))
    }

    /// Creates a stall from the driver's measurement. Late timers may have revealed the same stall a moment ago.
    pub(super) fn from_measurement(cx: &Context, links: &Links, lasted: Duration) -> Option<Self> {
        let is_new = !links.were_reset_within(cx, DUPLICATE_WINDOW);
        (lasted >= TIMER_LAG_MIN).then(|| Stall::of_process(cx, is_new.then_some(lasted)))
    }

    /// Interprets the simultaneous silence of all members as an outage of our own network.
    pub(super) fn from_total_silence(cx: &Context, view: &View, links: &Links) -> Option<Self> {
        let silence = links.total_silence(cx.now());
        let others = view.online_count().saturating_sub(1);
        (silence >= cx.period() * OUTAGE_PERIODS && others >= OUTAGE_PEERS_MIN).then(|| Stall {
            reason: Evidence::LocalOutage,
            suspended: None,
            advertised: (others >= OUTAGE_AS_STALL_PEERS_MIN).then_some(silence),
        })
    }

    fn of_process(cx: &Context, suspended: Option<Duration>) -> Self {
        let advertised = suspended.filter(|lasted| *lasted >= cx.config().profile.stall_floor());
        Stall { reason: Evidence::LocalStall, suspended, advertised }
    }
}
