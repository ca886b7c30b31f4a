//! Logs what the network's background tasks report.

use super::{EventSink, LogEvent, LogLine};
use chinwag_api::event::Level;
use chinwag_net::{Notification, Notifier};
use std::sync::Arc;

pub(crate) fn notifier(events: &EventSink) -> Notifier {
    let events = events.clone();
    Arc::new(move |notification| {
        if let Notification::GatewayRefused { reason, .. } = &notification {
            events.count_refusal(&reason.to_string());
        }
        events.emit(describe(notification));
    })
}

fn describe(notification: Notification) -> LogLine {
    let event = match notification {
        Notification::GatewayOpened { peer, addresses } => {
            LogEvent::GatewayOpened { peer, addresses: addresses.join(" ") }
        }
        Notification::GatewayRefused { client, reason } => {
            LogEvent::GatewayRefused { peer: client, reason: reason.name(), why: reason.to_string() }
        }
        Notification::LanOpened { ip, service } => LogEvent::LanOpened { ip, service },
        // An interface may not support multicast, or be going down.
        Notification::LanUnusable { ip, why } => LogEvent::LanUnusable { ip, why },
        Notification::HostResolved { host, sockets } => {
            LogEvent::HostResolved { addresses: sockets.join(","), host: host.to_string() }
        }
        Notification::HostUnresolved { host, why } => {
            LogEvent::HostUnresolved { why, host: host.to_string() }
        }
        Notification::PortMapped { address, protocol, is_repeated } => {
            let level = if is_repeated { Level::Debug } else { Level::Info };
            return LogLine::at(level, LogEvent::PortMapped { address: address.to_string(), by: protocol });
        }
        // The request is repeated while a member lacks a direct connection.
        Notification::PortRefused { why, is_offered, is_repeated } => {
            let level = if is_repeated || !is_offered { Level::Debug } else { Level::Info };
            return LogLine::at(level, LogEvent::PortRefused { why });
        }
    };
    event.into()
}
