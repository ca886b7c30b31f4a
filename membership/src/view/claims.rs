//! Claims: what this node does when a peer says that a member is suspect or down.
//!
//! A claim carries no proof. So when ada claims that bob is down, this node uses what it knows itself:
//!
//! - If it has just received a frame from bob, it rejects the claim.
//! - If it has no connection to him, it accepts the claim.
//! - Otherwise it shows him as suspect, keeps the claim *pending*, and probes him
//!   ([`swim`](crate::detector::swim)). It accepts the claim once its own probe and its indirect probes have
//!   failed. It doesn't wait for a long silence, because ada has waited already.
//!
//! To lose no time, a node that is connected to a suspect starts probing shortly before the verdict is due.
//! Any other node starts once the verdict is late, because the members that ping the suspect regularly (its
//! *observers*) may all be gone, or too few to confirm it.
//!
//! One lying member can still:
//!
//! - cause a suspicion that lasts until the refutation arrives, one or two round trips;
//! - make unconnected nodes show a member as down, also until the refutation arrives;
//! - get a member whose process is paused shown as down before its time is over, or at once if its connection
//!   breaks meanwhile. That member refutes when it runs again.

use crate::accusation::{Accusation, Basis};
use crate::context::{Context, Effect};
use crate::detector::links::Links;
use crate::detector::phi::PhiCurve;
use crate::message::{Claim, Verdict};
use crate::timers::Timer;
use crate::view::rumour::{self, ClaimDecision};
use crate::view::version::State;
use crate::view::{View, verdict};
use chinwag_base::NodeId;

/// The check of a suspect starts this many ping timeouts (RTOs) before the expected verdict: enough for a
/// dial, an indirect probe and its reply.
const CHECK_RTOS_BEFORE_VERDICT: u32 = 2;

/// Periods after which a verdict is late, and between two checks of a member that stays suspect.
pub(crate) const LATE_VERDICT_PERIODS: u32 = 2;

/// Handles a peer's claim. Returns whether the record that the claim refers to should be requested.
pub(super) fn receive(cx: &mut Context, view: &mut View, links: &Links, from: NodeId, claim: Claim) -> bool {
    match rumour::on_claim(view.version(&claim.id), claim.version()) {
        ClaimDecision::Ignore => false,
        ClaimDecision::RequestRecord => true,
        ClaimDecision::Accept => {
            on_new_claim(cx, view, links, from, claim);
            false
        }
    }
}

/// Rejects, checks or accepts a claim that would change the view.
fn on_new_claim(cx: &mut Context, view: &mut View, links: &Links, from: NodeId, claim: Claim) {
    let id = claim.id;
    if reject_if_heard(cx, links, from, id, claim.verdict.state()) {
        return;
    }

    let phi = f64::from(claim.phi_tenths) / 10.0;
    let accusation = Accusation { id, verdict: claim.verdict, by: claim.by, phi, basis: Basis::Verified };
    if claim.verdict == Verdict::Suspect {
        verdict::apply(cx, view, accusation);
        cx.effect(Effect::Suspected(id));
        return;
    }

    // The claim may have been queued while we stalled, and refuted since. If it still stands, the next
    // digest exchange delivers it again, or the housekeeping investigates the member.
    if links.may_have_queued_frames(cx, &from) {
        return;
    }
    if !can_check_claim(cx, view, &id) {
        verdict::apply(cx, view, accusation);
        return;
    }

    // The member is suspect until our own check ends.
    if view.state(&id) == Some(State::Alive) {
        verdict::apply(cx, view, Accusation { verdict: Verdict::Suspect, ..accusation });
    }
    cx.effect(Effect::DownClaimed(accusation));
}

/// Rejects an accusation of a member that we currently receive frames from, and forwards the accusation so
/// that the member can refute it. Returns whether the accusation is rejected.
pub(super) fn reject_if_heard(
    cx: &mut Context,
    links: &Links,
    from: NodeId,
    id: NodeId,
    state: State,
) -> bool {
    // Neither a shutdown nor a member's statement about itself is an accusation.
    if state == State::Stopped || from == id {
        return false;
    }
    let recent = (links.rto(cx, &id) * 2).max(cx.config().profile.stall_floor());
    let is_heard = links.last_heard(&id).is_some_and(|heard| cx.now().since(heard) < recent);
    if !is_heard || !cx.is_connected(&id) {
        return false;
    }
    cx.effect(Effect::SendBelief(id, Some(state)));
    true
}

/// Whether this node can probe a member itself before it accepts a claim that the member is down.
fn can_check_claim(cx: &Context, view: &View, subject: &NodeId) -> bool {
    cx.is_connected(subject) && view.is_online(subject) && !view.has_stopped()
}

/// Schedules the check of a suspect. The observers' verdict is due when the silence has grown from the
/// suspicion threshold to the verdict threshold. Most stalls end earlier, so probing sooner would only add
/// traffic from all peers at once.
pub(crate) fn schedule_check(cx: &mut Context, view: &View, curve: PhiCurve, subject: NodeId) {
    let config = cx.config();
    let until_verdict =
        curve.silence_at(config.phi_down).saturating_sub(curve.silence_at(config.phi_suspect));
    let delay = if can_check_claim(cx, view, &subject) {
        until_verdict.saturating_sub(config.profile.rto_initial() * CHECK_RTOS_BEFORE_VERDICT)
    } else {
        until_verdict + cx.period() * LATE_VERDICT_PERIODS
    };
    cx.set_timer(Timer::CheckSuspect(subject), cx.now() + delay);
}
