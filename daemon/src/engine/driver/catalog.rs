//! Decides when the cached catalog of services is outdated.
//!
//! The catalog is derived from the services' keys, the members, and the connections to them. The driver shows
//! the [`CatalogNotifier`] each input and output of the node, and needn't know which of them matter.
//!
//! An invalidation may come before the node has finished its change, because the next derivation is a query
//! that waits for the driver. One too many costs only a derivation, but a missing one leaves a wrong catalog.

use crate::engine::services::Services;
use chinwag_base::{Key, ReservedPrefix};
use chinwag_membership::Record;
use chinwag_node::{Event, Input, Node, Output};
use std::sync::Arc;

/// The part of [`Services`] that a change outdates.
enum Outdated {
    Catalog,
    /// The catalog, and also the comparison of this member's keys with its registrations.
    Keys,
}

pub(super) struct CatalogNotifier {
    services: Arc<Services>,
    /// The state at the last call of [`CatalogNotifier::on_turn`].
    own_record: Arc<Record>,
    is_recovered: bool,
    is_joining: bool,
}

impl CatalogNotifier {
    pub(super) fn new(services: Arc<Services>, node: &Node) -> Self {
        let own_record = node.membership().record().clone();
        CatalogNotifier { services, own_record, is_recovered: node.is_recovered(), is_joining: false }
    }

    /// Call it before the node handles `input`.
    pub(super) fn on_input(&self, input: &Input, node: &Node) {
        self.notify(outdated_by_input(input, node));
    }

    /// Call it before `output` is performed, so that the reply to a write follows the invalidation.
    pub(super) fn on_output(&self, output: &Output) {
        self.notify(outdated_by_output(output));
    }

    /// Finds the changes that no input or output shows: the keys have been loaded, a new member's wait has
    /// ended, or this member has other addresses or tags.
    pub(super) fn on_turn(&mut self, node: &Node, is_joining: bool) {
        if self.is_recovered != node.is_recovered() || self.is_joining && !is_joining {
            self.notify(Some(Outdated::Keys));
        }
        self.is_recovered = node.is_recovered();
        self.is_joining = is_joining;

        let own_record = node.membership().record();
        if !Arc::ptr_eq(&self.own_record, own_record) {
            self.own_record = own_record.clone();
            self.notify(Some(Outdated::Catalog));
        }
    }

    /// Wakes the clients that wait for a change, because the next driver may have another overlay.
    pub(super) fn close(self) {
        self.notify(Some(Outdated::Catalog));
    }

    fn notify(&self, outdated: Option<Outdated>) {
        match outdated {
            Some(Outdated::Catalog) => self.services.invalidate_catalog(),
            Some(Outdated::Keys) => self.services.invalidate_keys(),
            None => {}
        }
    }
}

fn outdated_by_input(input: &Input, node: &Node) -> Option<Outdated> {
    use chinwag_membership::Input as Membership;
    match input {
        // A member's address in the catalog depends on the connection, and its health on the first dial.
        Input::Connected { .. }
        | Input::Disconnected { .. }
        | Input::Membership(
            Membership::Route { .. }
            | Membership::DialFailed { .. }
            | Membership::LookupDial { .. }
            | Membership::NetworkChanged
            | Membership::InterfacesChanged,
        ) => Some(Outdated::Catalog),
        // No event reports that the first dials have had their time.
        Input::Tick if node.membership().is_connecting() => Some(Outdated::Catalog),
        _ => None,
    }
}

fn outdated_by_output(output: &Output) -> Option<Outdated> {
    match output {
        // No event reports that a member has other addresses.
        Output::Store { .. } => Some(Outdated::Catalog),
        // This member's right to write may have changed.
        Output::AccessChanged => Some(Outdated::Keys),
        Output::Event(event) => outdated_by_event(event),
        _ => None,
    }
}

fn outdated_by_event(event: &Event) -> Option<Outdated> {
    use chinwag_gossip::Event as Gossip;
    use chinwag_membership::Event as Membership;
    let is_service = |key: &Key| ReservedPrefix::of(key.as_str()) == Some(ReservedPrefix::Services);
    match event {
        Event::Gossip(Gossip::Applied { change, .. }) if is_service(&change.key) => Some(Outdated::Keys),
        Event::Gossip(Gossip::VisibilityChanged { key, .. }) if is_service(key) => Some(Outdated::Keys),
        Event::Gossip(Gossip::Complete { .. }) => Some(Outdated::Keys),
        Event::Membership(Membership::Granted { .. }) => Some(Outdated::Keys),
        // A TTL may have ended during a suspend, which stops the timer of the services' task.
        Event::Membership(Membership::SelfStalled { .. }) => Some(Outdated::Keys),
        Event::Membership(_) => Some(Outdated::Catalog),
        _ => None,
    }
}
