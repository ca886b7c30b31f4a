//! The table of open connections, and the route of each.
//!
//! The table only mirrors what the transport reports, with one entry for each connected peer. For example,
//! bob is behind a NAT, and cleo forwards his frames: his route is `Route::Relay(cleo)`. When that connection
//! closes, [`Connections::route`] returns `None`. But [`Connections::last_route`] still names cleo, so the
//! next dial looks for a relay at once.

use chinwag_base::{Generation, Moment, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// The time after a pause in which this node reads the frames that have waited for it.
pub const BACKLOG_TIME: Duration = Duration::from_secs(1);

/// The path that the frames to a peer take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Route {
    /// Direct, within one machine, LAN or VPN.
    Local,
    /// Direct, to a public address.
    Internet,
    /// Through this member or relay server.
    Relay(NodeId),
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Connection {
    pub(crate) opened: Moment,
    /// Whether this node opened the connection.
    pub(crate) is_outbound: bool,
    /// The peer's process, once its hello has arrived.
    generation: Option<Generation>,
    /// Whether this machine has slept since the connection opened.
    is_stale: bool,
    /// See [`quiet`](crate::quiet).
    is_quiet: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Connections {
    open: BTreeMap<NodeId, Connection>,
    /// All routes except [`Route::Local`], so the map is usually empty on one LAN.
    /// A route outlives its connection, because the next connection is likely to take the same route.
    routes: BTreeMap<NodeId, Route>,
    /// The connected [relay servers](crate::relay). They are no peers, so they receive no message of members.
    servers: BTreeMap<NodeId, Route>,
    /// Whether the links to those servers are quiet, because this node is metered.
    are_servers_quiet: bool,
    /// The end of the last pause of this process in which a member may have gone down.
    resumed_at: Option<Moment>,
}

impl Connections {
    pub(crate) fn insert(&mut self, peer: NodeId, opened: Moment, is_outbound: bool) {
        let connection =
            Connection { opened, is_outbound, generation: None, is_stale: false, is_quiet: false };
        self.open.insert(peer, connection);
    }

    pub(crate) fn set_generation(&mut self, peer: NodeId, generation: Generation) {
        if let Some(connection) = self.open.get_mut(&peer) {
            connection.generation = Some(generation);
        }
    }

    /// Marks the open connection to `peer` as one from before a sleep, or as a new one in its place.
    pub(crate) fn set_stale(&mut self, peer: NodeId, is_stale: bool) {
        if let Some(connection) = self.open.get_mut(&peer) {
            connection.is_stale = is_stale;
        }
    }

    /// Whether the frames of `peer` may have waited in their connection while this machine slept.
    pub(crate) fn is_stale(&self, peer: &NodeId) -> bool {
        self.open.get(peer).is_some_and(|connection| connection.is_stale)
    }

    pub(crate) fn on_long_pause(&mut self, now: Moment) {
        self.resumed_at = Some(now);
    }

    /// Whether a frame of `peer` that arrives `now` may have waited in its connection during a long pause. Suppose
    /// that ada pings bob while he is paused, and then closes her lid. Her ping is no sign of life when he reads it.
    pub(crate) fn may_have_waited(&self, peer: &NodeId, now: Moment) -> bool {
        let Some(resumed_at) = self.resumed_at.filter(|at| now < *at + BACKLOG_TIME) else { return false };
        self.open.get(peer).is_some_and(|connection| connection.opened < resumed_at)
    }

    pub(crate) fn set_quiet(&mut self, peer: NodeId, is_quiet: bool) {
        if let Some(connection) = self.open.get_mut(&peer) {
            connection.is_quiet = is_quiet;
        }
    }

    /// Whether `peer` is connected across a [`quiet`](crate::quiet) link.
    pub(crate) fn is_quiet(&self, peer: &NodeId) -> bool {
        match self.open.get(peer) {
            Some(connection) => connection.is_quiet,
            None => self.are_servers_quiet && self.is_server(peer),
        }
    }

    pub(crate) fn quiet_peers(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.open.iter().filter(|(_, connection)| connection.is_quiet).map(|(peer, _)| *peer)
    }

    /// Whether the open connection to `peer` leads to a process of this generation.
    pub(crate) fn leads_to(&self, peer: &NodeId, generation: Generation) -> bool {
        self.open.get(peer).is_some_and(|connection| connection.generation == Some(generation))
    }

    /// Removes the connection to `peer`. Returns whether a connection was open.
    pub(crate) fn remove(&mut self, peer: &NodeId) -> bool {
        self.open.remove(peer).is_some()
    }

    pub(super) fn set_route(&mut self, peer: NodeId, route: Route) {
        match route {
            Route::Local => self.routes.remove(&peer),
            Route::Internet | Route::Relay(_) => self.routes.insert(peer, route),
        };
    }

    /// Forgets the routes to nodes that are neither connected nor members.
    pub(super) fn prune_routes(&mut self, is_member: impl Fn(&NodeId) -> bool) {
        self.routes.retain(|peer, _| self.open.contains_key(peer) || is_member(peer));
    }

    pub(crate) fn contains(&self, peer: &NodeId) -> bool {
        self.open.contains_key(peer)
    }

    pub(super) fn len(&self) -> usize {
        self.open.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// The connected peers, in id order.
    pub(crate) fn peers(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.open.keys().copied()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (NodeId, Connection)> + '_ {
        self.open.iter().map(|(peer, connection)| (*peer, *connection))
    }

    /// The time since which a peer has been connected without an interruption.
    pub(crate) fn opened(&self, peer: &NodeId) -> Option<Moment> {
        self.open.get(peer).map(|connection| connection.opened)
    }

    /// Whether a peer is connected without a relay.
    pub(crate) fn is_direct(&self, peer: &NodeId) -> bool {
        self.contains(peer) && self.last_relay(peer).is_none()
    }

    pub(crate) fn route(&self, peer: &NodeId) -> Option<Route> {
        self.contains(peer).then(|| self.last_route(peer))
    }

    /// The route of the open or the last connection to a peer.
    pub(crate) fn last_route(&self, peer: &NodeId) -> Route {
        self.routes.get(peer).copied().unwrap_or(Route::Local)
    }

    /// The relay of the open or the last connection to a peer.
    pub(crate) fn last_relay(&self, peer: &NodeId) -> Option<NodeId> {
        match self.last_route(peer) {
            Route::Relay(relay) => Some(relay),
            Route::Local | Route::Internet => None,
        }
    }

    /// The peers whose open or last connection is relayed, each with its relay.
    pub(crate) fn relayed(&self) -> impl Iterator<Item = (NodeId, NodeId)> + '_ {
        self.routes.keys().filter_map(|peer| Some((*peer, self.last_relay(peer)?)))
    }

    /// Whether an online member was connected through `relay`, and has found no other route.
    pub(crate) fn is_needed_as_relay(&self, relay: &NodeId, is_online: impl Fn(&NodeId) -> bool) -> bool {
        self.relayed().any(|(peer, through)| through == *relay && is_online(&peer) && !self.contains(&peer))
    }

    /// Whether no member has been connected across the internet, and no relay server is connected.
    pub(super) fn are_all_local(&self) -> bool {
        self.servers.is_empty() && !self.routes.values().any(|route| *route == Route::Internet)
    }
}

/// Relay servers.
impl Connections {
    pub(crate) fn set_server(&mut self, server: NodeId, route: Route) {
        self.servers.insert(server, route);
    }

    pub(crate) fn remove_server(&mut self, server: &NodeId) {
        self.servers.remove(server);
    }

    pub(crate) fn set_servers_quiet(&mut self, are_quiet: bool) {
        self.are_servers_quiet = are_quiet;
    }

    /// Whether `id` is a connected relay server.
    pub(crate) fn is_server(&self, id: &NodeId) -> bool {
        self.servers.contains_key(id)
    }

    pub(crate) fn servers(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.servers.keys().copied()
    }

    pub(crate) fn server_route(&self, server: &NodeId) -> Option<Route> {
        self.servers.get(server).copied()
    }

    /// Whether a member or a server is connected so that it can carry circuits.
    pub(crate) fn can_relay(&self, id: &NodeId) -> bool {
        self.is_direct(id) || self.is_server(id)
    }
}
