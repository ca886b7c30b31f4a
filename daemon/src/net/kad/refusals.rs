//! What was refused, counted by its reason and told to people.

use crate::events::LogEvent;
use chinwag_api::event::Level;
use chinwag_os::lock;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// Refusals that are told within a second; the rest is counted. A stranger must not choose how busy the driver is.
const TOLD_PER_SECOND: u32 = 5;

/// Hands a row of the log to the driver, which may drop it when it is busy: the counters say the truth.
#[derive(Clone)]
pub(crate) struct Teller(Arc<dyn Fn(LogEvent) + Send + Sync>);

impl Teller {
    pub(crate) fn new(tell: impl Fn(LogEvent) + Send + Sync + 'static) -> Self {
        Teller(Arc::new(tell))
    }

    pub(crate) fn tell(&self, row: LogEvent) {
        (self.0)(row);
    }
}

/// Why a request or a connection was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(super) enum Reason {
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

impl Reason {
    /// The stable name in events and in the status.
    fn name(self) -> &'static str {
        match self {
            Reason::ReadOnly => "read_only",
            Reason::GetRate => "get_rate",
            Reason::Connections => "connections",
            Reason::Pending => "pending",
            Reason::PeerConnections => "peer_connections",
            Reason::IpConnections => "ip_connections",
        }
    }
}

/// Counts and tells. Cheap to clone.
#[derive(Clone)]
pub(super) struct Refusals {
    tell: Teller,
    counts: Arc<Mutex<Counts>>,
}

struct Counts {
    by_reason: BTreeMap<Reason, u64>,
    since: Instant,
    told: u32,
}

impl Refusals {
    pub(super) fn new(tell: Teller) -> Self {
        let counts = Counts { by_reason: BTreeMap::new(), since: Instant::now(), told: 0 };
        Refusals { tell, counts: Arc::new(Mutex::new(counts)) }
    }

    /// Counts and logs a refusal. `client` is a peer id, or an address if the handshake hasn't finished.
    pub(super) fn report(&self, client: impl ToString, reason: Reason) {
        let is_told = {
            let mut counts = lock(&self.counts);
            *counts.by_reason.entry(reason).or_default() += 1;
            if counts.since.elapsed() >= Duration::from_secs(1) {
                counts.since = Instant::now();
                counts.told = 0;
            }
            counts.told += 1;
            counts.told <= TOLD_PER_SECOND
        };
        if is_told {
            let row = LogEvent::new(Level::Warn, "door.refused").with("peer", client.to_string());
            self.tell.tell(row.with("reason", reason.name()).with("why", reason.to_string()));
        }
    }

    /// How often each reason has held, by its name.
    pub(super) fn counts(&self) -> BTreeMap<String, u64> {
        let counts = lock(&self.counts);
        counts.by_reason.iter().map(|(reason, count)| (reason.name().to_owned(), *count)).collect()
    }
}
