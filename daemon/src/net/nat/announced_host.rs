//! Keeps the addresses of this member's own DNS name in its member record.
//!
//! Relays are chosen, and NATs are classified, by the IP addresses in the records. So a member with a name
//! publishes what the name resolves to, as if `--announce` had named those addresses.
//! Peers need the name only when that record is out of date.

use super::ExternalAddresses;
use crate::events::{EventSink, LogEvent};
use crate::net::dns::{self, LOOKUP_TIMEOUT};
use chinwag_api::event::Level;
use chinwag_base::HostAddress;
use chinwag_os::lock;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The interval between lookups: the usual TTL of dynamic DNS.
const INTERVAL: Duration = Duration::from_secs(60);
/// The first delay after a failed lookup, as when the daemon starts before the network.
/// It doubles up to [`INTERVAL`].
const RETRY_MIN: Duration = Duration::from_secs(1);

/// Resolves `host` again and again, and logs each change. After a failed lookup the last addresses stay.
pub(crate) async fn track_announced_host(
    host: HostAddress,
    external: Arc<Mutex<ExternalAddresses>>,
    events: EventSink,
) {
    let mut logged = None;
    let mut retry = RETRY_MIN;
    loop {
        let (sockets, event, delay) = match dns::resolve(&host, LOOKUP_TIMEOUT).await {
            Ok(addresses) => {
                let mut sockets: Vec<String> = addresses.iter().map(|at| at.socket.to_string()).collect();
                sockets.dedup();
                lock(&external).set_resolved(addresses);
                retry = RETRY_MIN;
                let event = LogEvent::new(Level::Info, "host.resolved").with("addresses", sockets.join(","));
                (sockets, event, INTERVAL)
            }
            Err(why) => {
                let delay = retry;
                retry = (2 * retry).min(INTERVAL);
                (
                    Vec::new(),
                    LogEvent::new(Level::Warn, "host.unresolved").with("why", why.to_string()),
                    delay,
                )
            }
        };
        if logged.as_ref() != Some(&sockets) {
            events.emit(event.with("host", host.to_string()));
            logged = Some(sockets);
        }
        tokio::time::sleep(delay).await;
    }
}
