//! Orders to forget a member that will not return.
//!
//! A member that is down is shown for three days, dialled indefinitely, and keeps the write log from being pruned. An
//! admin of a machine that won't return signs an [`Order`] naming the member's incarnation. It spreads as news and
//! is sent on every new connection, so a peer that was away can't reintroduce the member.
//!
//! A node applies an order if it considers the member down or left at that incarnation, or if it has no connection to
//! the member and knows it as alive at that or an earlier incarnation of the same process life (peers that could
//! confirm the death may have removed the member already). A node that is connected to the member only forwards the
//! order to it. So an order can't remove a live member, nor a process life that no node has seen. It overrides every
//! belief about that incarnation and is overridden by any later one ([`crate::rumour`]): the member moves to `away`,
//! without its address. A member that is alive after all receives the order, refutes it like any accusation, and stays
//! a member.

use crate::Event;
use crate::membership::Membership;
use crate::message::{Message, Update};
use crate::rumour::Known;
use crate::version::{State, Version};
use chinwag_base::limits::{FORGOTTEN_MAX, INCARNATION_STEP_MAX, UPDATES_PER_FRAME_MAX};
use chinwag_base::{
    Generation, Grant, Incarnation, Keypair, Lane, Moment, NodeId, OverlayId, Role, Signature,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// An admin's signed order to forget a member at one incarnation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// The member to forget.
    pub id: NodeId,
    /// Its generation.
    pub generation: Generation,
    /// Its incarnation; a later one is not affected.
    pub incarnation: Incarnation,
    /// The admin.
    pub by: NodeId,
    grant: Grant,
    signature: Signature,
}

/// Why an order to forget a member is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ForgetError {
    /// No member has this id.
    #[error("no such member is known")]
    Unknown,
    /// The id is this node's own.
    #[error("a member cannot forget itself; it can leave")]
    Ourselves,
    /// The member is present.
    #[error("it is {0}: only a member that is down or has left can be forgotten")]
    Present(State),
    /// The role in our grant is not admin.
    #[error("only an admin can order that, and this node's role is {0}")]
    NotAdmin(Role),
    /// The limit of remembered orders is reached.
    #[error("{FORGOTTEN_MAX} members have been forgotten within three days; no more are remembered at once")]
    TooMany,
}

impl Order {
    /// Signs an order. Peers accept it only with an admin's grant.
    pub fn sign(keypair: &Keypair, grant: Grant, id: NodeId, belief: Version) -> Self {
        let Version { generation, incarnation, .. } = belief;
        let by = keypair.id();
        let signature = keypair.sign(&signed_bytes(grant.overlay(), id, generation, incarnation, by));
        Order { id, generation, incarnation, by, grant, signature }
    }

    /// The belief that this order establishes.
    pub fn version(&self) -> Version {
        Version { generation: self.generation, incarnation: self.incarnation, state: State::Down }
    }

    /// Whether an admin of this overlay has signed it.
    fn is_valid(&self, overlay: OverlayId) -> bool {
        let bytes = signed_bytes(overlay, self.id, self.generation, self.incarnation, self.by);
        self.grant.role() == Role::Admin
            && self.grant.verify(overlay, self.by).is_ok()
            && self.by.verify(&bytes, &self.signature)
    }

    /// Upper bound of its encoded size in bytes.
    pub(crate) fn weight(&self) -> usize {
        32 + 9 + 9 + 32 + self.grant.weight() + 64
    }
}

/// Encodes the signed fields. Each has a fixed length, so no two orders have the same bytes.
fn signed_bytes(
    overlay: OverlayId,
    id: NodeId,
    generation: Generation,
    incarnation: Incarnation,
    by: NodeId,
) -> Vec<u8> {
    let mut bytes = b"chinwag forget 1\0".to_vec();
    bytes.extend_from_slice(overlay.as_bytes());
    bytes.extend_from_slice(id.as_bytes());
    bytes.extend_from_slice(&generation.get().to_be_bytes());
    bytes.extend_from_slice(&incarnation.get().to_be_bytes());
    bytes.extend_from_slice(by.as_bytes());
    bytes
}

/// Remembered orders by member. They are kept for the retention time, so that returning peers receive them.
#[derive(Debug, Default)]
pub(crate) struct Orders(BTreeMap<NodeId, (Arc<Order>, Moment)>);

impl Orders {
    pub(crate) fn get(&self, id: &NodeId) -> Option<&Arc<Order>> {
        self.0.get(id).map(|(order, _)| order)
    }

    fn has_room_for(&self, id: &NodeId) -> bool {
        self.0.len() < FORGOTTEN_MAX || self.0.contains_key(id)
    }
}

impl Membership {
    /// Handles a client's request to forget a member.
    pub(crate) fn on_forget(&mut self, now: Moment, id: NodeId) -> Result<(), ForgetError> {
        if id == self.me.id() {
            return Err(ForgetError::Ourselves);
        }
        let me = self.me.identity();
        let role = me.grant.role();
        if role != Role::Admin {
            return Err(ForgetError::NotAdmin(role));
        }
        let belief = match self.view.known(&id) {
            Known::Here(version) if !self.is_gone(&id) => return Err(ForgetError::Present(version.state)),
            Known::Here(version) => version,
            Known::Away(version) if self.is_expected(&id) => version,
            // A member that left long ago or was forgotten has no state left to remove.
            Known::Away(_) | Known::Never => return Err(ForgetError::Unknown),
        };
        if !self.orders.has_room_for(&id) {
            return Err(ForgetError::TooMany);
        }
        let order = Order::sign(&me.keypair, me.grant.clone(), id, belief);
        self.take_order(now, Arc::new(order));
        Ok(())
    }

    /// Handles an order received from a peer.
    pub(crate) fn learn_order(&mut self, now: Moment, from: NodeId, order: Arc<Order>) {
        let (id, version) = (order.id, order.version());
        if self.orders.get(&id).is_some_and(|known| known.version().life() >= version.life()) {
            return self.news.heard(id);
        }
        // An order without any effect here isn't stored: nodes drop orders at different times, so they would keep
        // sending them to each other for ever.
        let is_of_use = match self.view.known(&id) {
            Known::Here(known) => known.life() <= version.life(),
            Known::Away(known) => known.life() == version.life() && self.is_expected(&id),
            Known::Never => false,
        };
        if !is_of_use || !self.orders.has_room_for(&id) {
            return;
        }
        if !self.enrolment.admits(&order.grant) {
            return; // Of an admin that is evicted.
        }
        if !order.is_valid(self.config.overlay) {
            let why = "an order to forget a member that no admin has signed";
            return self.event(Event::FrameRefused { from, why });
        }
        if id == self.me.id() {
            // Treated like any accusation of this node, even if an admin signed it.
            self.learn_of_ourselves(now, from, version);
            return;
        }
        self.take_order(now, order);
    }

    fn take_order(&mut self, now: Moment, order: Arc<Order>) {
        let id = order.id;
        self.orders.0.insert(id, (order, now));
        self.news.mark(id);
        self.follow_order(now, id);
    }

    /// Whether a member is in the view and considered down or left.
    fn is_gone(&self, id: &NodeId) -> bool {
        self.view.get(id).is_some_and(|entry| entry.is_lost() || entry.version.state == State::Stopped)
    }

    /// Whether a member is outside the view and still dialled.
    fn is_expected(&self, id: &NodeId) -> bool {
        self.view.away().record(id).is_some()
    }

    /// Removes the member that an order refers to, unless a later incarnation or another generation is known. An order
    /// can therefore not name a future process life.
    fn follow_order(&mut self, now: Moment, id: NodeId) {
        let Some(order) = self.orders.get(&id).cloned() else { return };
        let known = self.view.known(&id);
        // We may know an earlier incarnation than the order names, if no peer has kept the goodbye.
        let is_meant = |known: &Version| {
            let ahead = order.incarnation.get().checked_sub(known.incarnation.get());
            known.generation == order.generation && ahead.is_some_and(|ahead| ahead <= INCARNATION_STEP_MAX)
        };
        let Some(version) = known.version().filter(is_meant) else { return };
        if matches!(known, Known::Here(_)) && !self.is_gone(&id) {
            if self.is_connected(&id) {
                // If the member is alive it refutes the order, and the refutation spreads.
                return self.send(id, Lane::Gossip, Message::News(vec![Update::Forget(order)]));
            }
            // Peers that could confirm the death may have removed the member. The order itself is such a confirmation:
            // the admin considered the member gone at this incarnation. A live member refutes it.
            self.accuse(now, id, State::Down, order.by, 0.0);
            if !self.is_gone(&id) {
                return;
            }
        }
        let version = Version { state: State::Down, ..version };
        let name = self.view.forget(&id, version, now);
        self.drop_member(id);
        if let Some(name) = name {
            self.event(Event::Reaped { id, name, by: Some(order.by) });
        }
    }

    /// Drops what is known of a member that has left the view, and closes its connections.
    pub(crate) fn drop_member(&mut self, id: NodeId) {
        self.detector.close_investigation(&mut self.agenda, &id);
        self.detector.forget(&id, self.mesh.is_connected(&id));
        self.dialer.drop_plan(&id);
        self.strike_page(id);
        if self.is_connected(&id) {
            self.emit(crate::Output::Close { peer: id });
        }
    }

    /// Drops orders that have expired or whose member has returned, and applies orders that had to wait for a verdict.
    pub(crate) fn look_at_orders(&mut self, now: Moment) {
        let retention = self.config.retention;
        let view = &self.view;
        let has_come_back = |order: &Order| matches!(view.known(&order.id), Known::Here(known) if known.life() > order.version().life());
        self.orders.0.retain(|_, (order, since)| now.since(*since) < retention && !has_come_back(order));
        let can_be = |id: &NodeId| self.is_gone(id) || self.view.get(id).is_some() && !self.is_connected(id);
        let late: Vec<NodeId> = self.orders.0.keys().copied().filter(can_be).collect();
        for id in late {
            self.follow_order(now, id);
        }
    }

    /// Sends the remembered orders to a newly connected peer.
    pub(crate) fn tell_orders(&mut self, to: NodeId) {
        let orders: Vec<Update> =
            self.orders.0.values().map(|(order, _)| Update::Forget(order.clone())).collect();
        for orders in orders.chunks(UPDATES_PER_FRAME_MAX.min(ORDERS_PER_FRAME_MAX)) {
            self.send(to, Lane::Bulk, Message::News(orders.to_vec()));
        }
    }
}

/// About 30 KB per frame: a slow link still answers pings in between.
const ORDERS_PER_FRAME_MAX: usize = 64;
