//! The requests and connections that the Kademlia gateway refuses: counted by reason for the status,
//! and logged.

use crate::{Notification, Notifier};
use chinwag_os::lock;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// Why a request or a connection was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum GatewayRefusal {
    #[error("the gateway is read-only: it stores no records and no providers")]
    ReadOnly,
    #[error("too many gets, or too many bytes sent, within a minute")]
    GetRate,
    #[error("too many connections to the gateway")]
    Connections,
    #[error("too many connections are still in their handshake")]
    Pending,
    #[error("too many connections from one peer")]
    PeerConnections,
    #[error("too many connections from one IP address")]
    IpConnections,
}

impl GatewayRefusal {
    /// The reason's stable name, as used in events and in the status.
    pub fn name(self) -> &'static str {
        match self {
            GatewayRefusal::ReadOnly => "read_only",
            GatewayRefusal::GetRate => "get_rate",
            GatewayRefusal::Connections => "connections",
            GatewayRefusal::Pending => "pending",
            GatewayRefusal::PeerConnections => "peer_connections",
            GatewayRefusal::IpConnections => "ip_connections",
        }
    }
}

/// Counts and logs the gateway's refusals. Clones share the counters.
#[derive(Clone)]
pub(super) struct Refusals {
    notify: Notifier,
    counts: Arc<Mutex<BTreeMap<GatewayRefusal, u64>>>,
}

impl Refusals {
    pub(super) fn new(notify: Notifier) -> Self {
        Refusals { notify, counts: Arc::default() }
    }

    /// Counts and logs a refusal. `client` is a peer id, or an address if the handshake hasn't finished.
    pub(super) fn report(&self, client: impl ToString, reason: GatewayRefusal) {
        *lock(&self.counts).entry(reason).or_default() += 1;
        // The sink limits the rate of warnings, so a client can't flood the log.
        (self.notify)(Notification::GatewayRefused { client: client.to_string(), reason });
    }

    /// The number of refusals since the start, by the name of their reason.
    pub(super) fn counts(&self) -> BTreeMap<String, u64> {
        lock(&self.counts).iter().map(|(reason, count)| (reason.name().to_owned(), *count)).collect()
    }
}
