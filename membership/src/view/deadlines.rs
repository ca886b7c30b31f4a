//! The time for which requests wait for a member that may be gone: one that is connecting, or suspect.

use crate::context::Context;
use crate::detector::links::Links;
use crate::timers::Timer;
use crate::view::View;
use chinwag_base::limits::MEMBER_WAIT_MS;
use chinwag_base::{MemberState, NodeId};
use std::time::Duration;

const MEMBER_WAIT: Duration = Duration::from_millis(MEMBER_WAIT_MS);
/// Minimum time from a suspicion until the suspect counts as silent. A live member that this node seldom
/// pings may be unheard for long, and needs time to refute.
const REFUTATION_TIME: Duration = Duration::from_millis(800);

/// Marks all other members as connecting, after a start or a sleep.
pub(crate) fn begin_connecting(cx: &mut Context, view: &mut View) {
    for id in view.iter().map(|(id, _)| *id).filter(|id| *id != cx.me()).collect::<Vec<_>>() {
        view.set_flag(&id, |entry| entry.set_connecting(true));
        cx.set_timer(Timer::Connecting, cx.now() + MEMBER_WAIT);
    }
}

pub(crate) fn end_connecting(view: &mut View, id: &NodeId) {
    view.set_flag(id, |entry| entry.set_connecting(false));
}

pub(crate) fn end_all_connecting(view: &mut View) {
    let members: Vec<NodeId> = view.iter().map(|(id, _)| *id).collect();
    members.iter().for_each(|id| end_connecting(view, id));
}

/// Lets requests wait for a member that has just become suspect, or that is suspect and has just been heard.
pub(super) fn restart_silence(cx: &mut Context, view: &mut View, id: NodeId) {
    view.set_flag(&id, |entry| entry.set_silent(false));
    cx.set_timer(Timer::Silent(id), cx.now() + REFUTATION_TIME);
}

/// Marks a suspect as silent, now or when its last frame is old enough.
pub(crate) fn check_silence(cx: &mut Context, view: &mut View, links: &Links, id: NodeId) {
    if view.get(&id).is_none_or(|entry| entry.last_state() != MemberState::Suspect) {
        return;
    }
    match links.last_heard(&id).map(|heard| heard + MEMBER_WAIT).filter(|due| *due > cx.now()) {
        Some(due) => cx.set_timer(Timer::Silent(id), due),
        None => view.set_flag(&id, |entry| entry.set_silent(true)),
    }
}
