//! The budget of dials that absent members share.
//!
//! An unanswered dial costs about 10 kB for each address, mostly in QUIC's padded packets. So after a minute
//! of failures only the most recently seen member keeps its own back-off. The others take turns, which costs
//! the same for any number of them. That delays few reunions: a returning member dials by itself, and one
//! success dials all.
//!
//! The budget is for idle time. A client that waits for a member dials it at once: see
//! [`Input::Wanted`](crate::Input::Wanted).

use crate::context::Context;
use crate::view::View;
use crate::view::version::State;
use chinwag_base::{Moment, NodeId};
use std::time::Duration;

/// The failed dials of the first minute, after which an offline member waits for its turn.
pub(super) const OWN_DIALS: u32 = 6;
const TURN_MS: u64 = 72_000;
/// The turns of a cycle among ten members, which takes just under ten minutes. No cycle is shorter after a
/// [long absence](crate::Config::long_absence).
const LONG_ABSENCE_TURNS_MIN: u64 = 8;
/// A publicly reachable member counts as seen this much later than it was. The members behind a relay vanish
/// with it, and only the relay accepts dials.
const PUBLIC_MEMBER_LEAD: Duration = Duration::from_secs(60);

/// The time of the next dial of `peer`; `None` if it is online, or the offline member that keeps its
/// back-off.
pub(super) fn next_turn(cx: &Context, view: &View, peer: &NodeId) -> Option<Moment> {
    let is_long = |offline: Duration| offline >= cx.config().long_absence;
    let mut absent: Vec<(NodeId, Duration)> =
        view.iter().filter_map(|(id, entry)| Some((*id, entry.offline_for(cx.now())?))).collect();
    absent.sort_by_cached_key(|(id, offline)| {
        if view.is_publicly_reachable(id) {
            return (false, *offline);
        }
        // A member that has stopped dials at its own start, so it comes after those that may only be cut off.
        let has_stopped = view.state(id) == Some(State::Stopped);
        (has_stopped, offline.saturating_add(PUBLIC_MEMBER_LEAD))
    });
    let waiting = if is_long(absent.first()?.1) { &absent[..] } else { &absent[1..] };
    let turn = waiting.iter().position(|(id, _)| id == peer)?;
    let turns_min = if is_long(waiting[turn].1) { LONG_ABSENCE_TURNS_MIN } else { 1 };
    let cycle_ms = TURN_MS * turns_min.max(waiting.len() as u64);
    let since_turn_ms = (cx.now().as_millis() + TURN_MS * turn as u64) % cycle_ms;
    Some(cx.now() + Duration::from_millis(cycle_ms - since_turn_ms))
}
