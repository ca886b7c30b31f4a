//! Keeps the addresses of this member's own DNS name in its member record.
//!
//! Relays are chosen, and NATs are classified, by the IP addresses in the records. So a member with a name
//! publishes what the name resolves to, as if `--announce` had named those addresses.
//! Peers need the name only when that record is out of date.

use super::ExternalAddresses;
use crate::dns::{self, LOOKUP_TIMEOUT};
use crate::{Notification, Notifier};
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
pub async fn track_announced_host(
    host: HostAddress,
    external: Arc<Mutex<ExternalAddresses>>,
    notify: Notifier,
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
                let event = Notification::HostResolved { host: host.clone(), sockets: sockets.clone() };
                (sockets, event, INTERVAL)
            }
            Err(why) => {
                let delay = retry;
                retry = (2 * retry).min(INTERVAL);
                (Vec::new(), Notification::HostUnresolved { host: host.clone(), why: why.to_string() }, delay)
            }
        };

        if logged.as_ref() != Some(&sockets) {
            notify(event);
            logged = Some(sockets);
        }
        tokio::time::sleep(delay).await;
    }
}
