//! Rendezvous: members that have all moved exchange their addresses through the BitTorrent DHT.
//! Off by default.
//!
//! For each missing member, this node publishes an [item](chinwag_net::nat::rendezvous) and looks up that
//! member's item, at growing intervals. No third member can forward a hole-punch request, so both nodes dial
//! when Unix time is a multiple of [`DIAL_INTERVAL_MS`].

use crate::config::RendezvousDht;
use crate::engine::{Command, Engine, State};
use crate::events::{EventSink, LogEvent};
use chinwag_api::event::Level;
use chinwag_base::address::Transport;
use chinwag_base::{Address, Moment, NodeId};
use chinwag_membership::Input;
use chinwag_net::nat::rendezvous::{DAY_MS, ItemKeys};
use chinwag_os::clock;
use futures::future::join_all;
use mainline::Dht;
use mainline::async_dht::AsyncDht;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Interval of the simultaneous dials. A NAT mapping stays open for about 30 s after a dial, so clocks may
/// differ by that much.
const DIAL_INTERVAL_MS: u64 = 10_000;
/// Seconds before each lookup of one member; the last interval repeats. The second interval is short, because
/// two members that start together both do their first lookup before the other member's item is stored.
const LOOKUP_INTERVALS_S: [u64; 6] = [15, 15, 60, 120, 300, 600];
/// The maximum number of members that are looked up in one round.
const MEMBERS_PER_ROUND_MAX: usize = 8;
/// Timeout of a round, including the bootstrap.
const ROUND_TIMEOUT: Duration = Duration::from_secs(45);
/// The interval at which a rendezvous item is published again.
/// The BitTorrent DHT keeps an item for two hours.
const REPUBLISH_INTERVAL: Duration = Duration::from_secs(3_600);

/// The search for one missing member's addresses in the BitTorrent DHT.
#[derive(Default)]
struct Search {
    name: String,
    lookups: usize,
    /// The time of the last lookup, or the start of the search.
    last_lookup: Moment,
    /// The addresses in this node's item for the member, and when that item was published.
    put: Option<(Vec<Address>, Moment)>,
    /// The addresses in the missing member's item, once a lookup has found it.
    found: Option<Vec<Address>>,
}

impl Search {
    fn next_lookup_at(&self) -> Moment {
        self.last_lookup
            + Duration::from_secs(LOOKUP_INTERVALS_S[self.lookups.min(LOOKUP_INTERVALS_S.len() - 1)])
    }
}

/// Runs the search on each engine of the daemon in turn.
pub(super) async fn run(state: Arc<State>, target: RendezvousDht) {
    while let Ok(engine) = state.engine().await {
        tokio::select! {
            _ = engine.stopped() => {}
            () = Rendezvous { target: target.clone(), engine, events: state.events().clone() }.run() => {}
        }
        sleep(Duration::from_secs(1)).await;
    }
}

struct Rendezvous {
    target: RendezvousDht,
    engine: Arc<Engine>,
    events: EventSink,
}

impl Rendezvous {
    async fn run(self) {
        let mut searches: BTreeMap<NodeId, Search> = BTreeMap::new();
        let mut listening = Vec::new();
        let mut has_warned = false;
        while let Some(missing) = self.missing_members().await {
            let now = clock::now();
            let before =
                std::mem::replace(&mut listening, self.engine.external_addresses().listening().to_vec());
            has_warned &= !missing.is_empty() && before == listening;
            // A change of this node's listen addresses restarts all searches.
            searches.retain(|peer, _| missing.contains_key(peer) && before == listening);
            for (peer, name) in missing {
                let search =
                    searches.entry(peer).or_insert(Search { name, last_lookup: now, ..Search::default() });
                if let Some(addresses) = search.found.clone() {
                    let _ = self.engine.send(Command::Input(Input::Rendezvous { peer, addresses }.into()));
                }
            }
            let mut due: Vec<_> =
                searches.iter_mut().filter(|(_, search)| search.next_lookup_at() <= now).collect();
            due.sort_by_key(|(_, search)| search.next_lookup_at());
            due.truncate(MEMBERS_PER_ROUND_MAX);
            for (_, search) in &mut due {
                search.lookups += 1;
                search.last_lookup = now;
            }
            if !due.is_empty() {
                let result = timeout(ROUND_TIMEOUT, self.run_round(due)).await;
                let result = result.unwrap_or_else(|_| Err("the BitTorrent DHT answers too slowly".into()));
                // Warn only once: a member may be missing for a year, with a lookup every few minutes.
                if let Err(why) = result
                    && !has_warned
                {
                    has_warned = true;
                    self.events.emit(LogEvent::new(Level::Warn, "rendezvous.failed").with("why", why));
                }
            }
            sleep(Duration::from_millis(DIAL_INTERVAL_MS - clock::wall().unix_ms() % DIAL_INTERVAL_MS)).await;
        }
    }

    /// Returns the members that are down or stopped, since a stopped daemon may restart at another address.
    /// `None` if the driver has ended.
    async fn missing_members(&self) -> Option<BTreeMap<NodeId, String>> {
        let missing = self.engine.query(|node, reporter, _| {
            let membership = node.membership();
            let alive: BTreeSet<NodeId> = membership.alive_peers().chain([membership.me()]).collect();
            let missing = membership
                .records()
                .filter(|record| !alive.contains(&record.id()) && membership.admits(record));
            missing.map(|record| (record.id(), reporter.name(&record.id()))).collect()
        });
        missing.await.ok()
    }

    /// Runs one round of lookups with a temporary DHT client. A client that kept running would become a
    /// public DHT server after 15 minutes.
    async fn run_round(&self, searches: Vec<(&NodeId, &mut Search)>) -> Result<(), String> {
        let target = self.target.clone();
        // Building the client blocks, because it resolves host names.
        let dht = tokio::task::spawn_blocking(move || match target {
            RendezvousDht::Mainline => Dht::builder().port(0).build(),
            RendezvousDht::Bootstrap(nodes) => Dht::builder().port(0).bootstrap(&nodes).build(),
        });
        let dht = dht.await.map_err(|e| e.to_string())?.map_err(|e| e.to_string())?.as_async();
        if !dht.bootstrapped().await {
            return Err(
                "no node of the BitTorrent DHT answers: this machine is offline, or UDP is blocked".into()
            );
        }
        let public = dht.info().await.public_address();
        let external_addresses = self.engine.external_addresses();
        let guess = public.zip(external_addresses.quic_port(true));
        let guess =
            guess.map(|(public, port)| Address::new(Transport::Quic, SocketAddr::from((*public.ip(), port))));
        let own: Vec<Address> =
            guess.into_iter().chain(external_addresses.addresses()).filter(|at| !at.is_loopback()).collect();
        let exchanges =
            searches.into_iter().map(|(peer, search)| self.publish_and_look_up(&dht, &own, peer, search));
        join_all(exchanges.collect::<Vec<_>>()).await.into_iter().collect()
    }

    /// Publishes this node's rendezvous item (its encrypted addresses) for `peer` unless that item is
    /// current, and looks up the peer's item.
    async fn publish_and_look_up(
        &self,
        dht: &AsyncDht,
        own: &[Address],
        peer: &NodeId,
        search: &mut Search,
    ) -> Result<(), String> {
        let now = clock::now();
        let wall = clock::wall();
        let today = wall.unix_ms() / DAY_MS;
        let mut put = Ok(());
        if search
            .put
            .as_ref()
            .is_none_or(|(addresses, at)| addresses != own || now.since(*at) >= REPUBLISH_INTERVAL)
            && let Some(keys) = ItemKeys::new(self.engine.keypair(), peer, &self.engine.id(), today)
        {
            put = dht.put_mutable(keys.seal(own, wall), None).await.map(drop).map_err(|e| e.to_string());
            search.put = put.is_ok().then(|| (own.to_vec(), now));
        }
        let (newer, older) =
            tokio::join!(self.read(dht, peer, today), self.read(dht, peer, today.saturating_sub(1)));
        let before = std::mem::replace(&mut search.found, newer.or(older));
        if search.found.is_some() && search.found != before {
            self.events
                .emit(LogEvent::new(Level::Info, "rendezvous.found").with("peer", search.name.as_str()));
        }
        put
    }

    async fn read(&self, dht: &AsyncDht, peer: &NodeId, day: u64) -> Option<Vec<Address>> {
        let keys = ItemKeys::new(self.engine.keypair(), peer, peer, day)?;
        keys.open(dht.get_mutable_most_recent(&keys.public(), None).await?.value())
    }
}
