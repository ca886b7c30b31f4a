//! Which connections are kept open.
//!
//! Up to [`Config::mesh_max`](crate::Config::mesh_max) members form a full mesh, where news is one hop from every
//! member. Beyond that, a full mesh would cost each daemon hundreds of connections, growing with the square of the
//! overlay. A member then dials only its K subjects and one more *neighbour* on some of the rings. Its observers and
//! the members that have it as a neighbour dial it, which gives about 2K + 2·[`NEIGHBOURS`] connections. The rings are
//! independent random permutations, and a union of random cycles is an expander: news crosses it in a few hops.
//! (HyParView, Leitão, Pereira, Rodrigues 2007, keeps small active views for the same reason and shuffles them; here
//! they follow from the rings, so members with equal views agree on them.)
//!
//! Peers that other protocols need are dialled too, and kept while in use.

use crate::connect::connections::Routes;
use crate::io::Output;
use crate::membership::Membership;
use chinwag_base::limits::CONNECTIONS_MAX;
use chinwag_base::{Moment, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Neighbours dialled in a large overlay besides the subjects, so that news has paths that don't depend on the failure
/// detector.
pub(crate) const NEIGHBOURS: usize = 4;
/// How long an unused connection stays open before the end that dialled it closes it.
const UNUSED_MAX: Duration = Duration::from_secs(60);
/// Minimum age of a connection before it may be closed as unused, so that the view exchange can finish.
const MEETING: Duration = Duration::from_secs(5);
/// Above this number, unused connections are closed to make room, for example for newcomers that know only our address.
const CROWD: usize = CONNECTIONS_MAX / 2;
/// Minimum age above [`CROWD`] connections: enough to send a view.
const MEETING_IN_CROWD: Duration = Duration::from_millis(400);
/// Connections closed per housekeeping run.
const CLOSED_AT_ONCE: usize = 64;

/// The kind of mesh, our neighbours in it, and the open connections.
#[derive(Debug, Default)]
pub(crate) struct Mesh {
    /// Whether the overlay is too large for a full mesh.
    partial: bool,
    /// Members that we dial besides our subjects.
    neighbours: BTreeSet<NodeId>,
    connections: BTreeMap<NodeId, Connection>,
    routes: Routes,
    /// When another protocol last needed a connection to this member.
    wanted: BTreeMap<NodeId, Moment>,
    /// When the network last proved to work, apart from frames that were heard; see `isolation`.
    contact: Moment,
}

#[derive(Debug)]
struct Connection {
    opened: Moment,
    /// Whether this node opened it.
    dialled: bool,
}

impl Mesh {
    pub(crate) fn contact(&self) -> Moment {
        self.contact
    }

    pub(crate) fn set_contact(&mut self, at: Moment) {
        self.contact = at;
    }

    /// Notes a new connection.
    pub(crate) fn on_connected(&mut self, now: Moment, peer: NodeId, dialled: bool) {
        self.connections.insert(peer, Connection { opened: now, dialled });
    }

    /// Notes the end of a connection. Returns whether there was one.
    pub(crate) fn on_disconnected(&mut self, peer: &NodeId) -> bool {
        self.connections.remove(peer).is_some()
    }

    pub(crate) fn is_connected(&self, peer: &NodeId) -> bool {
        self.connections.contains_key(peer)
    }

    /// Whether a peer is connected without a relay.
    pub(crate) fn is_direct(&self, peer: &NodeId) -> bool {
        self.is_connected(peer) && self.routes.relay_of(peer).is_none()
    }

    pub(crate) fn routes(&self) -> &Routes {
        &self.routes
    }

    pub(crate) fn routes_mut(&mut self) -> &mut Routes {
        &mut self.routes
    }

    /// Peers with an open connection, in id order.
    pub(crate) fn connected(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.connections.keys().copied()
    }

    /// Whether the overlay is too large for a full mesh.
    pub(crate) fn is_partial(&self) -> bool {
        self.partial
    }
}

impl Membership {
    /// Whether we dial this member without a request from another protocol.
    pub fn is_dialled(&self, peer: &NodeId) -> bool {
        !self.mesh.partial
            || self.detector.subjects().contains(peer)
            || self.mesh.neighbours.contains(peer)
            || !self.view.is_present(peer)
    }

    /// Connections of at least this age that no part of this node uses.
    fn unused(&self, now: Moment, age: Duration) -> impl Iterator<Item = (&NodeId, &Connection)> {
        let is_wanted =
            move |peer| self.mesh.wanted.get(peer).is_some_and(|wanted| now.since(*wanted) < UNUSED_MAX);
        self.mesh.connections.iter().filter(move |(peer, connection)| {
            let is_used = self.is_dialled(peer) || self.detector.needs(peer) || is_wanted(*peer);
            connection.opened + age <= now && !is_used
        })
    }

    /// Adapts the mesh to the number of members. The thresholds for leaving and returning to a full mesh differ, so
    /// that a single member that joins and leaves doesn't cause mass dialling.
    pub(crate) fn fit_mesh(&mut self, now: Moment) {
        let (members, max) = (self.view.present_count(), self.config.mesh_max);
        let was = self.mesh.partial;
        self.mesh.partial = members > if was { max } else { max + max / 8 };
        let before = std::mem::take(&mut self.mesh.neighbours);
        if self.mesh.partial {
            self.mesh.neighbours = self.view.rings().neighbours(NEIGHBOURS, self.detector.subjects());
            for new in self.mesh.neighbours.difference(&before).copied().collect::<Vec<_>>() {
                self.plan_first_dial(now, new);
            }
        } else if was {
            for peer in self.alive_peers().collect::<Vec<_>>() {
                self.plan_first_dial(now, peer);
            }
        }
    }

    /// Another protocol has a frame for this member. In a full mesh it is being dialled already.
    pub(crate) fn on_wanted(&mut self, now: Moment, peer: NodeId) {
        if !self.mesh.partial || !self.view.is_present(&peer) || peer == self.me.id() {
            return;
        }
        self.mesh.wanted.insert(peer, now);
        self.dial_now(now, peer);
    }

    /// Closes unused connections that we dialled. The other end closes those that it dialled.
    pub(crate) fn close_unused(&mut self, now: Moment) {
        self.mesh
            .routes
            .retain(|peer| self.mesh.connections.contains_key(peer) || self.view.get(peer).is_some());
        self.mesh.wanted.retain(|_, wanted| now.since(*wanted) < UNUSED_MAX);
        // The reports of a reach call return over any connection.
        if !self.mesh.partial || !self.calls.is_empty() {
            return;
        }
        let ours = self.unused(now, MEETING).filter(|(_, connection)| connection.dialled);
        for peer in ours.map(|(peer, _)| *peer).take(CLOSED_AT_ONCE).collect::<Vec<_>>() {
            self.emit(Output::Close { peer });
        }
    }

    /// After a new connection: above [`CROWD`], closes the connection that has been unused for longest.
    pub(crate) fn make_room(&mut self, now: Moment) {
        if !self.mesh.partial || self.mesh.connections.len() <= CROWD {
            return;
        }
        let oldest = self.unused(now, MEETING_IN_CROWD).min_by_key(|(peer, c)| (c.opened, **peer));
        if let Some(peer) = oldest.map(|(peer, _)| *peer) {
            self.emit(Output::Close { peer });
        }
    }
}
