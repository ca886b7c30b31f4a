//! Resolves members' DNS names with the system's resolver. Nothing is cached here, so each dial gets the
//! current address.
//!
//! The system's call blocks, and can't be cancelled. So it runs on a thread of its own: on tokio's blocking
//! pool, a resolver that hangs would delay the end of the runtime. Concurrent lookups of one name share a
//! thread, and a lookup counts against [`DNS_LOOKUPS_MAX`] until the call returns,
//! even after its caller's timeout.

use chinwag_base::address::Transport;
use chinwag_base::limits::DNS_LOOKUPS_MAX;
use chinwag_base::relay::RelayAddress;
use chinwag_base::{Address, HostAddress, HostName};
use chinwag_os::lock;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, ToSocketAddrs as _};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// The usual timeout of a lookup. A resolver tries its second server after five seconds.
pub const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a name has no address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LookupError {
    #[error("{0}")]
    Failed(String),
    #[error("the resolver has not answered in time")]
    TimedOut,
    #[error("{DNS_LOOKUPS_MAX} other names are waiting for the resolver")]
    Busy,
    #[error("none of its addresses can be dialled")]
    Unusable,
}

/// Resolves `host` to at least one address, within `limit`.
pub async fn resolve(host: &HostAddress, limit: Duration) -> Result<Vec<Address>, LookupError> {
    static LOOKUPS: LazyLock<Lookups> = LazyLock::new(Lookups::default);
    let system =
        |name: &HostName| Ok((name.as_str(), 0).to_socket_addrs()?.map(|socket| socket.ip()).collect());
    LOOKUPS.resolve(host, limit, system).await
}

/// The addresses of a relay server: TCP and QUIC at its IP address, or at those of its name.
pub(crate) async fn resolve_relay(
    relay: &RelayAddress,
    limit: Duration,
) -> Result<Vec<Address>, LookupError> {
    match relay {
        RelayAddress::Ip(socket) => {
            Ok([Transport::Tcp, Transport::Quic].map(|it| Address::new(it, *socket)).into())
        }
        RelayAddress::Host(host) => resolve(host, limit).await,
    }
}

/// The answer to a lookup; `None` while it is running.
type Answer = watch::Receiver<Option<Result<Vec<IpAddr>, LookupError>>>;

/// The running lookups.
#[derive(Default)]
struct Lookups(Arc<Mutex<BTreeMap<HostName, Answer>>>);

impl Lookups {
    async fn resolve(
        &self,
        host: &HostAddress,
        limit: Duration,
        resolver: impl FnOnce(&HostName) -> io::Result<Vec<IpAddr>> + Send + 'static,
    ) -> Result<Vec<Address>, LookupError> {
        let mut answer = self.start(&host.name, resolver)?;
        let _ = timeout(limit, answer.wait_for(Option::is_some)).await;
        let ips = answer.borrow().clone().ok_or(LookupError::TimedOut)??;
        Some(host.addresses(&ips)).filter(|addresses| !addresses.is_empty()).ok_or(LookupError::Unusable)
    }

    /// Starts a lookup, unless one of this name is running.
    fn start(
        &self,
        name: &HostName,
        resolver: impl FnOnce(&HostName) -> io::Result<Vec<IpAddr>> + Send + 'static,
    ) -> Result<Answer, LookupError> {
        let mut running = lock(&self.0);
        if let Some(answer) = running.get(name) {
            return Ok(answer.clone());
        }
        if running.len() >= DNS_LOOKUPS_MAX {
            return Err(LookupError::Busy);
        }

        let (sender, answer) = watch::channel(None);
        let lookups = self.0.clone();
        let key = name.clone();
        let look_up = move || {
            let ips = resolver(&key).map_err(|error| {
                LookupError::Failed(error.to_string().replace("failed to lookup address information: ", ""))
            });
            lock(&lookups).remove(&key);
            sender.send_replace(Some(ips));
        };
        let thread = std::thread::Builder::new().name("dns".into()).spawn(look_up);
        thread.map_err(|error| LookupError::Failed(error.to_string()))?;

        running.insert(name.clone(), answer.clone());
        Ok(answer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Barrier;

    const FOREVER: Duration = Duration::from_secs(3_600);

    fn host(name: &str) -> HostAddress {
        HostAddress { name: name.parse().unwrap(), port: 7171 }
    }

    #[tokio::test]
    async fn each_lookup_asks_the_resolver_again() {
        let lookups = Lookups::default();
        let home = host("home");
        let failed = lookups.resolve(&home, FOREVER, |_| Err(io::Error::other("no such name"))).await;
        assert_eq!(failed, Err(LookupError::Failed("no such name".into())));
        let blocked = lookups.resolve(&home, FOREVER, |_| Ok(vec![[0; 4].into()])).await;
        assert_eq!(blocked, Err(LookupError::Unusable));
        for ip in [IpAddr::from([203, 0, 113, 1]), IpAddr::from([203, 0, 113, 2])] {
            let addresses = lookups.resolve(&home, FOREVER, move |_| Ok(vec![ip])).await.unwrap();
            assert_eq!(addresses[0].socket, (ip, 7171).into());
        }
    }

    #[tokio::test]
    async fn a_hanging_resolver_holds_one_thread_for_each_name_up_to_the_limit() {
        let lookups = Lookups::default();
        let release = Arc::new(Barrier::new(DNS_LOOKUPS_MAX + 1));
        let resolve = async |name: &str| {
            let release = release.clone();
            let hang = move |_: &HostName| {
                release.wait();
                Ok(Vec::new())
            };
            lookups.resolve(&host(name), Duration::ZERO, hang).await
        };
        for n in (0..DNS_LOOKUPS_MAX).chain([0]) {
            assert_eq!(resolve(&format!("host{n}")).await, Err(LookupError::TimedOut));
        }
        assert_eq!(resolve("another").await, Err(LookupError::Busy));
        release.wait();
    }
}
