//! The choice of relays: members and [relay servers](crate::relay) that forward the frames between two members
//! which have no direct path.
//!
//! For example, ada and bob are at home behind their routers, and both are connected to a server. ada doesn't
//! know to whom bob is connected, so she ranks her own peers by how likely they are to reach him. The server
//! accepts dials from the internet (it is *publicly reachable*), so it comes first. [`nat`](super::nat)
//! decides when a relay is needed.

use crate::connect::connections::Route;
use crate::context::{Context, Effect};
use crate::detector::links::Links;
use crate::view::View;
use chinwag_base::NodeId;
use std::collections::BTreeMap;
use std::time::Duration;

/// Number of best-ranked relays that are tried in each group, and of relays that are assigned to a member.
const RELAYS: usize = 2;

/// A group of possible relays. Groups are tried in their sort order, in which `false` comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct RelayGroup {
    /// Whether the relay pays for its traffic.
    is_metered: bool,
    /// Whether our router lies between the relay and the peer.
    is_across_our_router: bool,
}

/// The servers and members to ask to relay a connection to `peer`, best first. Members of this LAN are asked only
/// `with_local`.
pub(super) fn choose_relays(
    cx: &mut Context,
    view: &View,
    links: &Links,
    peer: NodeId,
    with_local: bool,
) -> Vec<NodeId> {
    let assigned = connect_assigned_relays(cx, view, peer);
    let is_peer_outside = has_other_public_address(view, &peer);
    let connections = cx.connections();
    let mut groups = BTreeMap::<RelayGroup, Vec<NodeId>>::new();
    for id in connections.peers() {
        if !connections.is_direct(&id) || links.is_overdue(&id) {
            continue;
        }
        let is_outside = connections.route(&id) == Some(Route::Internet) || view.is_publicly_reachable(&id);
        if is_outside || with_local {
            let group = RelayGroup {
                is_metered: view.is_metered(&id),
                is_across_our_router: is_outside != is_peer_outside,
            };
            groups.entry(group).or_default().push(id);
        }
    }

    // A server is outside, and leads that group, because all members are connected to it.
    let group_of_servers = RelayGroup { is_metered: false, is_across_our_router: !is_peer_outside };
    groups.entry(group_of_servers).or_default();

    let mut relays = Vec::new();
    for (group, mut members) in groups {
        if group == group_of_servers {
            relays.extend(answering_servers(cx, links, &peer));
        }
        // Assigned relays come first, then publicly reachable ones, and among equals the nearest.
        members.sort_by_cached_key(|id| {
            let round_trip = links.round_trip(id).unwrap_or(Duration::MAX);
            (!assigned.contains(id), !view.is_publicly_reachable(id), round_trip)
        });
        let others = members.split_off(RELAYS.min(members.len()));
        relays.extend(members);
        // One more is chosen at random, in case the best ones refuse.
        relays.extend(cx.sample(others, 1));
    }
    relays
}

/// The relay servers that answer their pings, the nearest first. The one that has just carried a connection to
/// `peer` comes last, because it may be the reason for the end of that connection.
fn answering_servers(cx: &Context, links: &Links, peer: &NodeId) -> Vec<NodeId> {
    let last = cx.connections().last_relay(peer);
    let mut servers = Vec::from_iter(cx.connections().servers().filter(|id| !links.is_overdue(id)));
    servers.sort_by_key(|id| (Some(*id) == last, links.round_trip(id).unwrap_or(Duration::MAX)));
    servers
}

/// Whether each member that is online can be expected to have a connection to `relay`.
pub(super) fn is_common_relay(cx: &Context, view: &View, relay: &NodeId) -> bool {
    view.is_publicly_reachable(relay) || cx.connections().is_server(relay)
}

/// Connects to the relays that are assigned to `member`, and returns them.
///
/// In a large overlay, which is only a partial mesh, two members may have no peer in common. So a member
/// behind a NAT stays connected to the publicly reachable members whose ids follow its own.
pub(crate) fn connect_assigned_relays(cx: &mut Context, view: &View, member: NodeId) -> Vec<NodeId> {
    if !view.has_partial_mesh() || cx.connections().are_all_local() || view.is_publicly_reachable(&member) {
        return Vec::new();
    }
    let mut relays: Vec<NodeId> = view.online_peers().filter(|id| view.is_publicly_reachable(id)).collect();
    // The list is in id order. It wraps around, so the lower ids follow the highest one.
    let lower_ids = relays.partition_point(|id| *id < member);
    relays.rotate_left(lower_ids);
    relays.truncate(RELAYS);
    for relay in &relays {
        cx.effect(Effect::KeepConnected(*relay));
    }
    relays
}

/// Whether a member has a public address other than ours, and so isn't behind our router.
fn has_other_public_address(view: &View, id: &NodeId) -> bool {
    let Some(entry) = view.get(id) else { return false };
    entry.addresses().iter().any(|address| address.is_public() && !view.is_own_ip(address))
}
