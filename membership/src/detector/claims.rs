//! Checking: a claim that a connected member is down is verified before it is accepted.
//!
//! A `Down` claim carries no proof. A node with a connection to the accused *holds* the claim and investigates: it
//! needs a failed probe of its own and as many NACKs from its verifiers as any verdict. Only the waiting time is
//! skipped, because the claimant has already waited. To avoid a delay, a node connected to a suspect starts probing
//! shortly before the verdict is due. One lying member can still:
//!
//! - cause a suspicion that lasts until the refutation arrives, one or two round trips;
//! - make unconnected nodes show a member as down, also until the refutation arrives;
//! - cause a member that is stalled, and so unreachable for us and our verifiers, to be shown as down before its stall
//!   is over, or at once if its connection breaks meanwhile. It refutes when it runs again.

use super::{Context, Detector, Effects, Investigation};
use crate::detector::estimate;
use crate::evidence::Evidence;
use crate::message::{Claim, Verdict};
use crate::timers::Task;
use crate::view::View;
use crate::view::version::{State, Version};
use chinwag_base::limits::INVESTIGATIONS_MAX;
use chinwag_base::{Moment, NodeId};

/// How many initial time-outs before the expected verdict a check of a suspect starts: enough for a dial, a verifier's
/// probe and its answer.
const CHECK_BEFORE_RTOS: u32 = 2;

/// A claim that a member is down, held until our own evidence confirms or contradicts it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Held {
    pub(crate) by: NodeId,
    pub(crate) phi: f64,
}

impl Context<'_> {
    /// Whether we can probe this member ourselves before accepting a claim that it is down.
    pub(crate) fn may_check(&self, subject: &NodeId) -> bool {
        self.mesh.is_connected(subject) && self.view.is_present(subject) && !self.me.has_stopped()
    }
}

impl Detector {
    /// Holds a claim that a connected member is down. Returns whether it is the first about this member.
    pub(crate) fn hold(&mut self, now: Moment, subject: NodeId, held: Held) -> bool {
        let is_first = self.held.insert(subject, held).is_none();
        if is_first {
            self.note(now, subject, Evidence::Told { by: held.by, phi: held.phi });
        }
        is_first
    }

    /// Handles a peer's suspicion: a subject is investigated now, any other member checked later.
    pub(crate) fn on_suspicion(&mut self, cx: &Context, fx: &mut Effects, id: NodeId) {
        if self.subjects.contains(&id) {
            self.open(cx, fx, id, Investigation::new(cx.now, 0));
        } else {
            self.plan_check(cx, fx, id);
        }
    }

    /// Schedules a check of a suspect that we are connected to. The observers' verdict is due when the silence has
    /// grown from the suspicion threshold to the verdict threshold. Most stalls end earlier, so probing sooner would
    /// only add traffic from all peers at once.
    fn plan_check(&mut self, cx: &Context, fx: &mut Effects, subject: NodeId) {
        if self.investigations.contains_key(&subject) || !cx.may_check(&subject) {
            return;
        }
        let mean = cx.stall_mean_of(&subject);
        let silence = |phi| estimate::time_to_phi(0.0, 1, phi, mean).unwrap_or(mean);
        let verdict = silence(cx.config.phi_down).saturating_sub(silence(cx.config.phi_suspect));
        let before = cx.config.profile.rto_initial() * CHECK_BEFORE_RTOS;
        fx.agenda.set(Task::Check(subject), cx.now + verdict.saturating_sub(before));
    }

    /// Starts the check, if the member is still suspect.
    pub(crate) fn check_suspect(&mut self, cx: &Context, fx: &mut Effects, subject: NodeId) {
        let is_suspect = cx.view.get(&subject).is_some_and(|entry| entry.version.state == State::Suspect);
        if is_suspect && cx.may_check(&subject) {
            self.open(cx, fx, subject, Investigation::check(cx.now));
        }
    }

    /// The held claim about this member, as we gossip it.
    pub(crate) fn held_claim(&self, view: &View, subject: &NodeId) -> Option<Claim> {
        let Held { by, phi } = *self.held.get(subject)?;
        let Version { generation, incarnation, .. } = view.get(subject)?.version;
        let phi_tenths = (phi * 10.0) as u16;
        Some(Claim { id: *subject, generation, incarnation, verdict: Verdict::Down, by, phi_tenths })
    }

    /// Opens investigations for held claims, up to the limit of concurrent investigations.
    pub(crate) fn check_held(&mut self, cx: &Context, fx: &mut Effects) {
        let waiting = self.held.keys().filter(|id| !self.investigations.contains_key(*id));
        let room = INVESTIGATIONS_MAX.saturating_sub(self.investigations.len());
        for subject in waiting.take(room).copied().collect::<Vec<_>>() {
            self.open(cx, fx, subject, Investigation::check(cx.now));
            if !self.investigations.contains_key(&subject) {
                self.held.remove(&subject); // The member is gone.
            }
        }
    }
}
