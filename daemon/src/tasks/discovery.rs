//! Runs mDNS discovery, and passes the members that it finds to the membership protocol.
//!
//! Discovery runs only with `--mdns` on, in an overlay, and with a listener beyond loopback.
//! Otherwise it has no socket.

use crate::engine::{Command, Engine, State};
use crate::events::notifier;
use chinwag_base::{Address, NodeId};
use chinwag_membership::Input;
use chinwag_net::mdns::{self, Discovery, PeerStatus};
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
            announced = discovery.next_announcement() => {
                if let Some(status) = peer_status(engine, announced.peer).await
                    && let Some(addresses) = discovery.addresses_to_dial(&announced, status)
                {
                    engine.seed(announced.peer, addresses);
                    dial_if_offline(engine, announced.peer).await;
                }
            }
        }
    }
}

/// Dials an offline member outside the budget of absent members, even if its addresses aren't new. Two
/// members behind firewalls connect only if both dial at about the same time, and their turns in that budget
/// may never coincide. Their announcements do, because both answer the same query.
async fn dial_if_offline(engine: &Engine, peer: NodeId) {
    let state = engine.query(move |node, _, _| node.membership().state(&peer)).await;
    if state.is_ok_and(|state| state.is_some_and(|state| !state.is_online())) {
        // If the queue is full, the member announces itself again.
        let _full = engine.send(Command::Input(Input::Wanted(vec![peer]).into()));
    }
}

/// Returns whether `peer` is connected, a member or unknown. `None` if the driver is busy; the peer will
/// announce itself again.
async fn peer_status(engine: &Engine, peer: NodeId) -> Option<PeerStatus> {
    let status = engine.query(move |node, _, now| match node.membership().member(now, &peer) {
        _ if node.membership().is_connected(&peer) => PeerStatus::Connected,
        Some(_) => PeerStatus::Member,
        None => PeerStatus::Unknown,
    });
    status.await.ok()
}
