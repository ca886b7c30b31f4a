//! Logs what the network's background tasks report.

use super::{EventSink, LogEvent};
use chinwag_api::event::Level;
use chinwag_net::{Notification, Notifier};
use std::sync::Arc;

pub(crate) fn notifier(events: &EventSink) -> Notifier {
    let events = events.clone();
    Arc::new(move |notification| events.emit(describe(notification)))
}

fn describe(notification: Notification) -> LogEvent {
    match notification {
        Notification::GatewayOpened { peer, addresses } => LogEvent::new(Level::Info, "gateway.opened")
            .with("peer", peer)
            .with("addresses", addresses.join(" ")),
        Notification::GatewayRefused { client, reason } => LogEvent::new(Level::Warn, "gateway.refused")
            .with("peer", client)
            .with("reason", reason.name())
            .with("why", reason.to_string()),
        Notification::LanOpened { ip, service } => {
            LogEvent::new(Level::Debug, "lan.opened").with("ip", ip.to_string()).with("service", service)
        }
        // An interface may not support multicast, or be going down.
        Notification::LanUnusable { ip, why } => {
            LogEvent::new(Level::Debug, "lan.unusable").with("ip", ip.to_string()).with("why", why)
        }
        Notification::LanFound { peer, address, is_member } => LogEvent::new(Level::Debug, "lan.found")
            .with("peer", peer.to_string())
            .with("address", address.to_string())
            .with("known", is_member),
        Notification::HostResolved { host, sockets } => LogEvent::new(Level::Info, "host.resolved")
            .with("addresses", sockets.join(","))
            .with("host", host.to_string()),
        Notification::HostUnresolved { host, why } => {
            LogEvent::new(Level::Warn, "host.unresolved").with("why", why).with("host", host.to_string())
        }
        Notification::PortMapped { address, protocol } => LogEvent::new(Level::Info, "port.mapped")
            .with("address", address.to_string())
            .with("by", protocol),
        // The request is repeated while a member lacks a direct connection.
        Notification::PortRefused { why, is_repeated } => {
            let level = if is_repeated { Level::Debug } else { Level::Info };
            LogEvent::new(level, "port.refused").with("why", why)
        }
    }
}
