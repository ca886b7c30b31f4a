//! Which peers can show that a member's silence is its own.
//!
//! A *path* is a direct connection, with all the peers that are relayed over it. A frame from a *witness*
//! proves that everything between this node and the silent member works, except for the member's own link.
//!
//! For example, bob is silent. If cleo's frames keep arriving from another machine, our own Wi-Fi works, so
//! she is a witness. But if bob is connected through a relay, only that relay and the other peers behind it
//! are witnesses, because cleo's frames don't show that the relay works.

use crate::context::Context;
use crate::detector::isolation::is_remote;
use crate::detector::links::Links;
use crate::view::View;
use chinwag_base::{Moment, NodeId};

/// Names the path to a member by the peer at its end: the member's relay, or else the member itself.
pub(super) fn path_to(cx: &Context, id: &NodeId) -> NodeId {
    cx.connections().last_relay(id).unwrap_or(*id)
}

/// Whether the frames of `peer` need this machine's network link if those of `member` do. A peer on this
/// machine keeps answering while the Wi-Fi is out.
pub(super) fn crosses_our_link_like(cx: &Context, view: &View, peer: &NodeId, member: &NodeId) -> bool {
    if is_remote(cx, view, member) { is_remote(cx, view, peer) } else { true }
}

/// Whether a frame from `peer` would show that the silence of `member` is that member's own.
pub(super) fn can_witness(cx: &Context, view: &View, links: &Links, peer: &NodeId, member: &NodeId) -> bool {
    let path = path_to(cx, peer);
    // A closed path carries no frames. It is the last route of a peer that has just connected in another way.
    let Some(opened) = cx.connections().opened(&path) else { return false };
    // A path that has opened during the silence says nothing about its beginning. For example, a relay
    // answers again after its reboot, seconds before the members behind it have found it.
    if links.last_heard(member).is_some_and(|heard| opened > heard) {
        return false;
    }
    match cx.connections().last_relay(member) {
        // Any other path leaves open whether the relay has dropped out.
        Some(relay) => path == relay && peer != member,
        None => path != *member && crosses_our_link_like(cx, view, peer, member),
    }
}

/// The arrival of the last frame from any witness of `member`.
pub(super) fn last_witness_frame(
    cx: &Context,
    view: &View,
    links: &Links,
    member: &NodeId,
) -> Option<Moment> {
    let mut last = None;
    for (peer, heard) in links.last_heard_by_peer() {
        if last.is_none_or(|last| heard > last) && can_witness(cx, view, links, peer, member) {
            last = Some(heard);
        }
    }
    last
}

/// The witnesses of `member` that can be pinged, and are expected to answer.
pub(super) fn connected_witnesses(cx: &Context, view: &View, links: &Links, member: &NodeId) -> Vec<NodeId> {
    let peers = cx.connections().peers();
    peers.filter(|peer| view.is_alive(peer) && can_witness(cx, view, links, peer, member)).collect()
}
