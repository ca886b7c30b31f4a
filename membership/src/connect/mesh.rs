//! Connections on demand, in an overlay that is too large for a full mesh.
//!
//! The view's topology says which members this node always dials. Members that another protocol needs are
//! dialled too, and their connections are closed when they are no longer in use.
//!
//! For example, in an overlay of 500 members each has about two dozen connections: a *partial mesh*. The DHT
//! needs a record from bob, who isn't among them. [`Mesh::keep_connected`] dials him, and a minute after the
//! last use [`Mesh::close_unused`] closes that connection.

use crate::connect::connections::Connection;
use crate::context::{Context, Effect};
use crate::io::Output;
use crate::view::View;
use chinwag_base::limits::CONNECTIONS_MAX;
use chinwag_base::{Moment, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Time for which an unused connection stays open before the end that dialled it closes it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Minimum age of a connection before it may be closed as unused, so that the view exchange can finish.
const CONNECTION_AGE_MIN: Duration = Duration::from_secs(5);
/// Above this number of connections, unused ones are closed at once, to make room for newcomers that know
/// only our address.
const CONNECTIONS_HIGH_WATERMARK: usize = CONNECTIONS_MAX / 2;
/// The minimum age of a connection before it is closed above [`CONNECTIONS_HIGH_WATERMARK`]: enough to send
/// our view of all members.
const CONNECTION_AGE_MIN_ABOVE_WATERMARK: Duration = Duration::from_millis(400);
/// Replaces [`IDLE_TIMEOUT`] above [`CONNECTIONS_HIGH_WATERMARK`], so that a wait for thousands of members
/// can connect to each in turn.
const IDLE_TIMEOUT_ABOVE_WATERMARK: Duration = Duration::from_millis(800);
/// Maximum number of connections closed per housekeeping run.
const CLOSES_PER_RUN_MAX: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct Mesh {
    /// Time at which a connection to each member was last needed.
    last_needed: BTreeMap<NodeId, Moment>,
}

impl Mesh {
    /// In a partial mesh, dials a member and keeps the connection for a while.
    /// In a full mesh, the dialer has a plan for each member.
    pub(crate) fn keep_connected(&mut self, cx: &mut Context, view: &View, peer: NodeId) {
        if view.has_partial_mesh() && view.is_online(&peer) && peer != cx.me() {
            self.last_needed.insert(peer, cx.now());
            cx.effect(Effect::Dial(peer));
        }
    }

    /// Closes unused connections that we dialled. The other end closes those that it dialled.
    pub(crate) fn close_unused(&mut self, cx: &mut Context, view: &View, is_used: impl Fn(&NodeId) -> bool) {
        self.last_needed.retain(|_, needed| cx.now().since(*needed) < IDLE_TIMEOUT);
        if view.has_partial_mesh() {
            let unused = self.unused_connections(cx, view, CONNECTION_AGE_MIN, IDLE_TIMEOUT, is_used);
            let outbound = unused.into_iter().filter(|(_, connection)| connection.is_outbound);
            for (peer, _) in outbound.take(CLOSES_PER_RUN_MAX) {
                cx.output(Output::Close { peer });
            }
        }
    }

    /// Above [`CONNECTIONS_HIGH_WATERMARK`], closes the oldest unused connection.
    pub(crate) fn close_excess(&self, cx: &mut Context, view: &View, is_used: impl Fn(&NodeId) -> bool) {
        if view.has_partial_mesh() && cx.connections().len() > CONNECTIONS_HIGH_WATERMARK {
            let unused = self.unused_connections(
                cx,
                view,
                CONNECTION_AGE_MIN_ABOVE_WATERMARK,
                IDLE_TIMEOUT_ABOVE_WATERMARK,
                is_used,
            );
            let oldest = unused.into_iter().min_by_key(|(peer, connection)| (connection.opened, *peer));
            if let Some((peer, _)) = oldest {
                cx.output(Output::Close { peer });
            }
        }
    }

    /// Connections of at least this age that neither the topology, nor another protocol, nor `is_used` needs.
    fn unused_connections(
        &self,
        cx: &Context,
        view: &View,
        age: Duration,
        idle_timeout: Duration,
        is_used: impl Fn(&NodeId) -> bool,
    ) -> Vec<(NodeId, Connection)> {
        let mut unused = Vec::new();
        for (peer, connection) in cx.connections().iter() {
            let is_young = cx.now() < connection.opened + age;
            let was_needed = self.last_needed.get(&peer).is_some_and(|at| cx.now().since(*at) < idle_timeout);
            if is_young || was_needed || view.should_dial(&peer) || is_used(&peer) {
                continue;
            }
            unused.push((peer, connection));
        }
        unused
    }
}
