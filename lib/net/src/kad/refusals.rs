//! The requests and connections that the Kademlia gateway refuses: counted by reason for the status,
//! and logged.

use crate::{GatewayRefusal, Notification, Notifier};
use chinwag_os::lock;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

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
        (self.notify)(Notification::GatewayRefused { client: client.to_string(), reason });
    }

    /// The number of refusals since the start, by the name of their reason.
    pub(super) fn counts(&self) -> BTreeMap<String, u64> {
        lock(&self.counts).iter().map(|(reason, count)| (reason.name().to_owned(), *count)).collect()
    }
}
