//! The task that keeps the listening ports mapped at the router.
//!
//! The task requests a mapping only once a member in another network has had no direct connection for a few
//! seconds, so never in an overlay on one LAN.
//! The mapping then stays until the daemon ends or the machine moves.

use super::external_addresses::{ExternalAddresses, Mapping};
use super::mapped_port::{MappedPort, is_offered};
use crate::transport::source_for;
use crate::{Notification, Notifier};
use chinwag_base::{Address, Keypair, Moment};
use chinwag_membership::{Membership, Route};
use chinwag_os::net::default_gateway;
use chinwag_os::task::spawn_blocking;
use chinwag_os::{clock, lock};
use futures::future::join_all;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

/// Time without a direct connection before a mapping is requested: enough for hole punching.
const REQUEST_DELAY: Duration = Duration::from_secs(3);
/// Longest interval of port mapping requests, after a refusal and between renewals.
/// A router forgets its mappings when it restarts.
const REQUEST_INTERVAL_MAX: Duration = Duration::from_secs(600);
/// Shortest interval of renewals (RFC 6887, section 11.2.1).
const RENEW_INTERVAL_MIN: Duration = Duration::from_secs(4);
/// Timeout for deleting the mappings at shutdown.
const DELETE_TIMEOUT: Duration = Duration::from_secs(1);

/// The driver's handle to the port mapping task.
pub struct Mapper {
    missing_since: Option<Moment>,
    wanted: watch::Sender<bool>,
    moved: Arc<Notify>,
    stop: watch::Sender<()>,
}

impl Mapper {
    /// Returns the handle and the task, which the caller spawns. The task stores its results in
    /// `external_addresses`. `keypair` is the node's key, by which the router recognises its requests.
    pub fn new(
        keypair: Keypair,
        external_addresses: Arc<Mutex<ExternalAddresses>>,
        notify: Notifier,
    ) -> (Self, impl Future<Output = ()>) {
        let (wanted, is_wanted) = watch::channel(false);
        let (stop, mut stopped) = watch::channel(());
        let moved = Arc::new(Notify::new());
        let mut task = Task {
            keypair,
            external_addresses,
            notify,
            is_wanted,
            moved: moved.clone(),
            ports: Vec::new(),
            reported: RecentMappings::default(),
        };
        let task = async move {
            tokio::select! {
                () = task.run() => {}
                _ = stopped.changed() => {}
            }
            join_all(task.ports.into_iter().map(MappedPort::delete)).await;
        };
        (Mapper { missing_since: None, wanted, moved, stop }, task)
    }

    /// Decides whether a mapping is needed. Call this about once a second.
    pub fn update(&mut self, now: Moment, membership: &Membership, external_addresses: &ExternalAddresses) {
        let is_missing = external_addresses.open_address().is_none()
            && remote_member_lacks_direct_connection(membership, external_addresses);
        self.missing_since = is_missing.then(|| self.missing_since.unwrap_or(now));
        let is_wanted = self.missing_since.is_some_and(|since| now.since(since) >= REQUEST_DELAY);
        self.wanted.send_if_modified(|wanted| {
            let has_changed = *wanted != is_wanted;
            *wanted = is_wanted;
            has_changed
        });
    }

    /// Renews or requests the mapping now, because a change of network may have changed the router.
    pub fn on_moved(&self) {
        self.moved.notify_one();
    }

    /// Stops the task, which deletes the port mappings at the router.
    pub async fn stop(self) {
        self.stop.send_replace(());
        let _late = timeout(DELETE_TIMEOUT, self.stop.closed()).await;
    }
}

/// Whether a member in another network has no direct connection to this node. A member that isn't alive
/// counts only if no member is connected across the internet:
/// otherwise it is more likely switched off than unreachable.
fn remote_member_lacks_direct_connection(
    membership: &Membership,
    external_addresses: &ExternalAddresses,
) -> bool {
    let remote = membership.records().filter(|record| {
        external_addresses.is_remote(&record.statement().addresses)
            && record.id() != membership.me()
            && membership.admits(record)
    });
    let is_cut_off = || !membership.connected().any(|peer| membership.route(&peer) == Some(Route::Internet));
    remote.map(|record| record.id()).any(|id| match membership.route(&id) {
        Some(route) => matches!(route, Route::Relay(_)),
        None => membership.should_dial(&id) && (is_cut_off() || membership.is_alive(&id)),
    })
}

/// Why no port is mapped.
#[derive(Clone, PartialEq, Eq)]
struct NoPort {
    why: String,
    /// Whether a router has answered that it maps ports, but not this one.
    is_offered: bool,
}

impl NoPort {
    fn unasked(why: &str) -> Self {
        NoPort { why: why.to_owned(), is_offered: false }
    }
}

struct Task {
    keypair: Keypair,
    external_addresses: Arc<Mutex<ExternalAddresses>>,
    notify: Notifier,
    is_wanted: watch::Receiver<bool>,
    moved: Arc<Notify>,
    ports: Vec<MappedPort>,
    reported: RecentMappings,
}

/// When a mapping of each internal address was last reported as new. A router that refuses each renewal
/// would otherwise write a line of the log every few seconds.
#[derive(Default)]
struct RecentMappings(BTreeMap<Address, Moment>);

impl RecentMappings {
    /// Returns false if `internal` was inserted less than [`REQUEST_INTERVAL_MAX`] ago.
    fn insert(&mut self, now: Moment, internal: Address) -> bool {
        self.0.retain(|_, reported| now.since(*reported) < REQUEST_INTERVAL_MAX);
        let is_new = !self.0.contains_key(&internal);
        self.0.entry(internal).or_insert(now);
        is_new
    }
}

impl Task {
    async fn run(&mut self) {
        let mut last_refusal = None;
        while self.is_wanted.wait_for(|is_wanted| *is_wanted).await.is_ok() {
            let refusal = self.request().await.err();
            let is_repeated = refusal == last_refusal;
            last_refusal = refusal.clone();

            if let Some(NoPort { why, is_offered }) = refusal {
                (self.notify)(Notification::PortRefused { why, is_offered, is_repeated });
                lock(&self.external_addresses).set_mapping(Mapping::Refused);
                let _elapsed = timeout(REQUEST_INTERVAL_MAX, self.moved.notified()).await;
            }

            self.renew_while_mapped().await;
            lock(&self.external_addresses).set_mapping(Mapping::NotRequested);
        }
    }

    /// Publishes the mapped ports and renews them, until none is left.
    async fn renew_while_mapped(&mut self) {
        while let Some(first) = self.ports.first() {
            let mapped = self.ports.iter().map(MappedPort::external).collect();
            lock(&self.external_addresses).set_mapping(Mapping::Granted(first.protocol(), mapped));

            let interval = (first.lifetime() / 2).clamp(RENEW_INTERVAL_MIN, REQUEST_INTERVAL_MAX);
            let _elapsed = timeout(interval, self.moved.notified()).await;

            self.renew().await;
            if !self.ports.is_empty() {
                // The request for one transport may have been lost, or a listener may have opened since.
                let _has_ports = self.request().await;
            }
        }
    }

    fn listening(&self) -> Vec<Address> {
        lock(&self.external_addresses).listening().to_vec()
    }

    /// Maps the listening ports on the router's network that aren't mapped yet. Fails if none is mapped.
    async fn request(&mut self) -> Result<(), NoPort> {
        let router = spawn_blocking(default_gateway)
            .await
            .ok()
            .flatten()
            .ok_or_else(|| NoPort::unasked("this machine has no default route to a router"))?;
        let source = source_for(router.into());
        let mut internal = self.listening();
        internal.retain(|own| Some(own.socket.ip()) == source);
        internal.retain(|own| self.ports.iter().all(|port| port.internal() != *own));

        let mut refusal = NoPort::unasked("the daemon doesn't listen on the router's network");
        let requests = internal.into_iter().map(|own| MappedPort::request(&self.keypair, router, own));
        for result in join_all(requests).await {
            match result {
                Ok(port) => {
                    (self.notify)(Notification::PortMapped {
                        address: port.external(),
                        protocol: port.protocol(),
                        is_repeated: !self.reported.insert(clock::now(), port.internal()),
                    });
                    self.ports.push(port);
                }
                Err(error) => {
                    refusal =
                        NoPort { why: format!("PCP and NAT-PMP: {error}"), is_offered: is_offered(&error) }
                }
            }
        }
        if self.ports.is_empty() { Err(refusal) } else { Ok(()) }
    }

    /// Renews all port mappings. If one fails, drops them all, so that they are requested again.
    async fn renew(&mut self) {
        let listening = self.listening();
        if !self.ports.iter().all(|port| listening.contains(&port.internal())) {
            // This machine has left the router's network, so the mappings can't be deleted there.
            self.ports.clear();
        }
        if join_all(self.ports.iter_mut().map(MappedPort::renew)).await.iter().any(Result::is_err) {
            join_all(self.ports.drain(..).map(MappedPort::delete)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_that_is_mapped_again_and_again_is_new_once_in_ten_minutes() {
        let mut reported = RecentMappings::default();
        let internal = "/ip4/192.168.1.7/tcp/7171".parse().unwrap();
        let new = (0..1_800).filter(|second| reported.insert(Moment::from_millis(second * 1_000), internal));
        assert_eq!(Vec::from_iter(new), [0, 600, 1_200]);
    }
}
