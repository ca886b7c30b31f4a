//! Logs what the network's background tasks report.

use super::{EventSink, LogEvent};
use crate::net::{Notification, Notifier};
use chinwag_api::event::Level::{Debug, Info, Warn};
use std::sync::Arc;

pub(crate) fn notifier(events: &EventSink) -> Notifier {
    let events = events.clone();
    Arc::new(move |notification| events.emit(describe(notification)))
}

fn describe(notification: Notification) -> LogEvent {
    match notification {
        Notification::GatewayOpened { peer, addresses } => {
            LogEvent::new(Info, "gateway.opened").with("peer", peer).with("addresses", addresses.join(" "))
        }
        Notification::GatewayRefused { client, reason } => LogEvent::new(Warn, "gateway.refused")
            .with("peer", client)
            .with("reason", reason.name())
            .with("why", reason.to_string()),
        Notification::LanOpened { ip, service } => {
            LogEvent::new(Debug, "lan.opened").with("ip", ip.to_string()).with("service", service)
        }
        // An interface may not support multicast, or be going down.
        Notification::LanUnusable { ip, why } => {
            LogEvent::new(Debug, "lan.unusable").with("ip", ip.to_string()).with("why", why)
        }
        Notification::LanFound { peer, address, is_member } => LogEvent::new(Debug, "lan.found")
            .with("peer", peer.to_string())
            .with("address", address.to_string())
            .with("known", is_member),
        Notification::HostResolved { host, sockets } => LogEvent::new(Info, "host.resolved")
            .with("addresses", sockets.join(","))
            .with("host", host.to_string()),
        Notification::HostUnresolved { host, why } => {
            LogEvent::new(Warn, "host.unresolved").with("why", why).with("host", host.to_string())
        }
        Notification::PortMapped { address, protocol } => {
            LogEvent::new(Info, "port.mapped").with("address", address.to_string()).with("by", protocol)
        }
        // The request is repeated while a member lacks a direct connection.
        Notification::PortRefused { why, is_repeated } => {
            LogEvent::new(if is_repeated { Debug } else { Info }, "port.refused").with("why", why)
        }
    }
}
