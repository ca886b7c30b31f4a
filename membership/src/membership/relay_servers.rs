//! Passes the connections and the frames of [relay servers](crate::relay) to the components.

use super::Membership;
use crate::connect::connections::Route;
use crate::context::Effect;
use crate::io::Output;
use crate::relay::FromRelay;
use chinwag_base::limits::ACCESS_CHANGES_PER_FRAME_MAX;
use chinwag_base::{AccessChange, NodeId};
use std::sync::Arc;

impl Membership {
    pub(super) fn on_server_connected(&mut self, server: NodeId) {
        let Membership { cx, view, .. } = self;
        let is_metered = view.is_metered(&cx.me());
        cx.connections_mut().set_servers_quiet(is_metered);
        cx.connections_mut().set_server(server, Route::Local);
        self.detector.on_server_connected(cx, server);

        if self.relays.on_connected(cx, view, server) {
            // Otherwise a server that closes each connection at once would postpone all verdicts for ever.
            let is_needed = cx.connections().is_needed_as_relay(&server, |id| view.is_online(id));
            if is_needed && !self.relays.is_flapping(&server) {
                cx.effect(Effect::RelayRestored);
            }
            let missing = self.dialer.missing_peers(cx, view);
            self.nat.dial_through_servers(cx, &missing);
        } else {
            cx.output(Output::Close { peer: server });
        }
    }

    pub(super) fn on_server_disconnected(&mut self, server: NodeId) {
        let Membership { cx, view, .. } = self;
        cx.connections_mut().remove_server(&server);
        self.detector.on_server_disconnected(cx, server);
        self.relays.on_disconnected(cx, view, server);
    }

    pub(super) fn on_server_message(&mut self, server: NodeId, message: Option<FromRelay>) {
        if !self.cx.connections().is_server(&server) {
            return;
        }
        match message {
            Some(FromRelay::Pong { sequence }) => {
                self.detector.on_pong(&mut self.cx, server, sequence);
                self.relays.on_frame(&mut self.cx, server);
            }
            Some(FromRelay::AccessChanges(changes)) if changes.len() <= ACCESS_CHANGES_PER_FRAME_MAX => {
                self.merge_unless_void(server, changes);
            }
            // The node takes these.
            Some(FromRelay::Mail { .. } | FromRelay::MailChanged | FromRelay::Progress) => {}
            Some(FromRelay::AccessChanges(_)) | None => {
                self.cx.refuse_frame(server, "a relay may not send this frame");
                self.cx.output(Output::Close { peer: server });
            }
        }
    }

    /// Merges access changes that no admitted connection has brought. An evicted admin can still reach a server or
    /// a folder. Its changes would give it no rights, but they could cause false warnings, and fill the list.
    pub(super) fn merge_unless_void(&mut self, from: NodeId, mut changes: Vec<Arc<AccessChange>>) {
        // One change may restore the admin that has signed another.
        loop {
            let valid = Vec::from_iter(changes.extract_if(.., |change| !self.access_list().is_void(change)));
            if valid.is_empty() {
                return;
            }
            self.access_sync.merge(&mut self.cx, &mut self.view, from, valid);
        }
    }
}
