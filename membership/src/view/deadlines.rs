//! The time for which requests wait for a member that may be gone: one that is connecting, or suspect.
//!
//! A client's request, such as a write that waits for all online members, reads two flags of each member.
//! This file sets and clears them:
//!
//! - *Connecting*: this node has just started or woken up, and doesn't know yet whether the member is there.
//!   Requests wait until it connects or a dial fails [conclusively](crate::connect::search::is_conclusive), and
//!   for three seconds at most.
//! - *Silent*: the member is suspect, and its last frame is three seconds old. Requests no longer wait for
//!   it, although the verdict may take several seconds more.

use crate::context::Context;
use crate::detector::links::Links;
use crate::timers::Timer;
use crate::view::View;
use chinwag_base::NodeId;
use chinwag_base::limits::MEMBER_WAIT_MS;
use std::time::Duration;

const MEMBER_WAIT: Duration = Duration::from_millis(MEMBER_WAIT_MS);
/// Minimum time from a suspicion until the suspect counts as silent. A live member that this node seldom
/// pings may be unheard for long, and needs time to refute.
const REFUTATION_TIME: Duration = Duration::from_millis(800);

/// Marks all other members as connecting, after a start or a sleep.
pub(crate) fn begin_connecting(cx: &mut Context, view: &mut View) {
    let others: Vec<NodeId> = view.ids().filter(|id| *id != cx.me()).collect();
    for id in others {
        view.set_flag(&id, |entry| entry.set_connecting(true));
        cx.set_timer(Timer::Connecting, cx.now() + MEMBER_WAIT);
    }
}

pub(crate) fn end_connecting(view: &mut View, id: &NodeId) {
    view.set_flag(id, |entry| entry.set_connecting(false));
}

pub(crate) fn end_all_connecting(view: &mut View) {
    let members: Vec<NodeId> = view.ids().collect();
    for id in members {
        end_connecting(view, &id);
    }
}

/// Lets requests wait for a member that has just become suspect, or that is suspect and has just been heard.
pub(super) fn restart_silence(cx: &mut Context, view: &mut View, id: NodeId) {
    view.set_flag(&id, |entry| entry.set_silent(false));
    cx.set_timer(Timer::Silent(id), cx.now() + REFUTATION_TIME);
}

/// Marks a suspect as silent, now or when its last frame is old enough.
pub(crate) fn check_silence(cx: &mut Context, view: &mut View, links: &Links, id: NodeId) {
    if !view.is_suspect(&id) {
        return;
    }
    if let Some(heard) = links.last_heard(&id)
        && cx.now() < heard + MEMBER_WAIT
    {
        cx.set_timer(Timer::Silent(id), heard + MEMBER_WAIT);
    } else {
        view.set_flag(&id, |entry| entry.set_silent(true));
    }
}
