//! Checked claims: a claim that a connected member is down is verified before it is accepted.
//!
//! A `Down` claim carries no proof. A node with a connection to the accused keeps the claim *pending* and
//! investigates: it needs a failed probe of its own and as many NACKs as any verdict. Only the waiting time
//! is skipped, because the claimant has already waited. To avoid a delay, a node connected to a suspect
//! starts probing shortly before the verdict is due. Any other node starts once the verdict is late: the
//! suspect's observers may all be gone, or too few to confirm it. One lying member can still:
//!
//! - cause a suspicion that lasts until the refutation arrives, one or two round trips;
//! - make unconnected nodes show a member as down, also until the refutation arrives;
//! - cause a member that is stalled, and so unreachable for us and our indirect probers, to be shown as down
//!   before its stall is over, or at once if its connection breaks meanwhile. It refutes when it runs again.

use crate::context::Context;
use crate::detector::links::Links;
use crate::timers::Timer;
use crate::view::View;
use chinwag_base::NodeId;

/// The check of a suspect starts this many initial RTOs before the expected verdict: enough for a dial, an
/// indirect probe and its reply.
const CHECK_RTOS_BEFORE_VERDICT: u32 = 2;

/// Periods after which a verdict is late, and between two checks of a member that stays suspect.
pub(super) const LATE_VERDICT_PERIODS: u32 = 2;

/// A claim that a member is down, kept until our own evidence confirms or contradicts the claim.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PendingClaim {
    pub(crate) by: NodeId,
    pub(crate) phi: f64,
}

/// Whether this node can probe a member itself before it accepts a claim that the member is down.
pub(crate) fn can_check_claim(cx: &Context, view: &View, subject: &NodeId) -> bool {
    cx.is_connected(subject) && view.is_online(subject) && !view.has_stopped()
}

/// Schedules the check of a suspect. The observers' verdict is due when the silence has grown from the
/// suspicion threshold to the verdict threshold. Most stalls end earlier, so probing sooner would only add
/// traffic from all peers at once.
pub(super) fn schedule_check(cx: &mut Context, view: &View, links: &Links, subject: NodeId) {
    let config = cx.config();
    let curve = links.silences().curve(cx, view, &subject);
    let verdict = curve.silence_at(config.phi_down).saturating_sub(curve.silence_at(config.phi_suspect));
    let delay = if can_check_claim(cx, view, &subject) {
        verdict.saturating_sub(config.profile.rto_initial() * CHECK_RTOS_BEFORE_VERDICT)
    } else {
        verdict + cx.period() * LATE_VERDICT_PERIODS
    };
    cx.set_timer(Timer::CheckSuspect(subject), cx.now() + delay);
}
