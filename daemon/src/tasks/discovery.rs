//! Runs mDNS discovery, and passes the members that it finds to the membership protocol.
//!
//! Discovery runs only with `--mdns` on, in an overlay, and with a listener beyond loopback.
//! Otherwise it has no socket.

use crate::engine::{Command, Engine, State};
use crate::events::notifier;
use chinwag_base::Address;
use chinwag_membership::Input;
use chinwag_net::mdns::packet::Announcement;
use chinwag_net::mdns::{self, Discovery};
use std::sync::Arc;
use tokio::sync::watch;

/// Runs mDNS discovery for the daemon's lifetime, and restarts it for each new engine.
pub(crate) async fn run(state: Arc<State>) {
    if !state.config().mdns {
        return;
    }
    let mut addresses = state.watch_addresses();
    loop {
        let engine = state.engine().await.ok().filter(|engine| !engine.has_stopped());
        let overlay = engine.as_ref().and_then(|engine| Some(engine.credentials()?.overlay()));
        if let Some((engine, overlay)) = engine.zip(overlay)
            && mdns::has_links(&addresses.borrow_and_update())
        {
            let discovery =
                Discovery::new(overlay, engine.id(), state.mdns_status(), notifier(state.events()));
            tokio::select! {
                () = discover(discovery, &engine, &mut addresses) => {}
                _ = engine.stopped() => {}
            }
        } else if addresses.changed().await.is_err() {
            return;
        }
    }
}

/// Passes discovered members to the engine. Returns when no listen address is usable for mDNS any more.
async fn discover(
    mut discovery: Discovery<'_>,
    engine: &Engine,
    addresses: &mut watch::Receiver<Vec<Address>>,
) {
    addresses.mark_changed();
    loop {
        tokio::select! {
            changed = addresses.changed() => {
                let own = addresses.borrow_and_update().clone();
                if changed.is_err() || !mdns::has_links(&own) {
                    return;
                }
                discovery.set_addresses(&own);
            }
            (sender, Announcement { peer, addresses }) = discovery.next_announcement() => {
                // If the queue is full, the peer announces itself again.
                let _full = engine.send(Command::input(Input::Discovered { sender, peer, addresses }));
            }
        }
    }
}
