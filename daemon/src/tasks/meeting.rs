//! The meeting place: members that have all moved exchange their addresses through the BitTorrent DHT. Off without `--meet`.
//!
//! For each member that is missing, this node leaves a [`note`](crate::net::nat::rendezvous) and looks for that member's note, at growing intervals. No
//! member can forward a knock then, so both dial when Unix time is a multiple of [`DIAL_EVERY_MS`].

use crate::config::Meet;
use crate::engine::{Command, Engine, State};
use crate::events::{EventSink, LogEvent};
use crate::net::nat::rendezvous::{DAY_MS, Keys};
use chinwag_api::event::Level;
use chinwag_base::address::Transport;
use chinwag_base::{Address, Moment, NodeId};
use chinwag_membership::Input;
use chinwag_os::clock;
use futures::future::join_all;
use mainline::Dht;
use mainline::async_dht::AsyncDht;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Interval of the common dials. A NAT stays open for about 30 s after one, so clocks may differ.
const DIAL_EVERY_MS: u64 = 10_000;
/// Seconds before each visit for one member; the last interval repeats. The second is short, because two members that begin
/// together both look before the other's note is there.
const VISIT_INTERVALS_S: [u64; 6] = [15, 15, 60, 120, 300, 600];
/// Members that one visit is for.
const MEMBERS_PER_VISIT_MAX: usize = 8;
/// Time limit of a visit.
const VISIT_WITHIN: Duration = Duration::from_secs(45);
/// The DHT keeps an item for two hours.
const PUT_EVERY: Duration = Duration::from_secs(3_600);

/// The search for one member.
#[derive(Default)]
struct Search {
    name: String,
    visits: usize,
    /// The last visit, or the begin of the search.
    visited: Moment,
    /// The addresses in our note, and when it was put.
    put: Option<(Vec<Address>, Moment)>,
    /// The addresses in its note.
    found: Option<Vec<Address>>,
}

impl Search {
    fn due(&self) -> Moment {
        self.visited + Duration::from_secs(VISIT_INTERVALS_S[self.visits.min(VISIT_INTERVALS_S.len() - 1)])
    }
}

/// Runs the search on each engine of the daemon in turn.
pub(super) async fn run(state: Arc<State>, place: Meet) {
    while let Ok(engine) = state.engine().await {
        tokio::select! {
            _ = engine.stopped() => {}
            () = Meeting { place: place.clone(), engine, events: state.events().clone() }.run() => {}
        }
        sleep(Duration::from_secs(1)).await;
    }
}

struct Meeting {
    place: Meet,
    engine: Arc<Engine>,
    events: EventSink,
}

impl Meeting {
    async fn run(self) {
        let mut searches: BTreeMap<NodeId, Search> = BTreeMap::new();
        let mut listening = Vec::new();
        let mut has_warned = false;
        while let Some(missing) = self.missing().await {
            let now = clock::now();
            let before = std::mem::replace(&mut listening, self.engine.exposure().listening().to_vec());
            has_warned &= !missing.is_empty() && before == listening;
            // After a move all searches begin anew.
            searches.retain(|peer, _| missing.contains_key(peer) && before == listening);
            for (peer, name) in missing {
                let search =
                    searches.entry(peer).or_insert(Search { name, visited: now, ..Search::default() });
                if let Some(addresses) = search.found.clone() {
                    let _ = self.engine.send(Command::Input(Input::Meet { peer, addresses }.into()));
                }
            }
            let mut due: Vec<_> = searches.iter_mut().filter(|(_, search)| search.due() <= now).collect();
            due.sort_by_key(|(_, search)| search.due());
            due.truncate(MEMBERS_PER_VISIT_MAX);
            due.iter_mut().for_each(|(_, search)| (search.visits, search.visited) = (search.visits + 1, now));
            if !due.is_empty() {
                let visited = timeout(VISIT_WITHIN, self.visit(due)).await;
                if let Err(why) =
                    visited.unwrap_or_else(|_| Err("the BitTorrent DHT answers too slowly".into()))
                    // A member may be missing for a year, with a visit every few minutes.
                    && !std::mem::replace(&mut has_warned, true)
                {
                    self.events.emit(LogEvent::new(Level::Warn, "meeting.failed").with("why", why));
                }
            }
            sleep(Duration::from_millis(DIAL_EVERY_MS - clock::wall().unix_ms() % DIAL_EVERY_MS)).await;
        }
    }

    /// The members that are down or stopped, with their names. A stopped daemon may start elsewhere.
    /// `None` if the driver has ended.
    async fn missing(&self) -> Option<BTreeMap<NodeId, String>> {
        let missing = self.engine.query(|node, reporter, _| {
            let membership = node.membership();
            let here: BTreeSet<NodeId> = membership.alive_peers().chain([membership.me()]).collect();
            let missing = membership
                .records()
                .filter(|record| !here.contains(&record.id()) && membership.admits(record));
            missing.map(|record| (record.id(), reporter.name(&record.id()))).collect()
        });
        missing.await.ok()
    }

    /// Joins the DHT for one visit. A client that stayed would become a server for strangers after 15 minutes.
    async fn visit(&self, searches: Vec<(&NodeId, &mut Search)>) -> Result<(), String> {
        let place = self.place.clone();
        // It resolves host names.
        let dht = tokio::task::spawn_blocking(move || match place {
            Meet::Mainline => Dht::builder().port(0).build(),
            Meet::At(nodes) => Dht::builder().port(0).bootstrap(&nodes).build(),
        });
        let dht = dht.await.map_err(|e| e.to_string())?.map_err(|e| e.to_string())?.as_async();
        if !dht.bootstrapped().await {
            return Err(
                "no node of the BitTorrent DHT answers: this machine is offline, or UDP is blocked".into()
            );
        }
        let public = dht.info().await.public_address();
        let exposure = self.engine.exposure();
        let guess = public.zip(exposure.quic_port(true));
        let guess =
            guess.map(|(public, port)| Address::new(Transport::Quic, SocketAddr::from((*public.ip(), port))));
        let own: Vec<Address> =
            guess.into_iter().chain(exposure.addresses()).filter(|at| !at.is_loopback()).collect();
        let exchanges = searches.into_iter().map(|(peer, search)| self.exchange(&dht, &own, peer, search));
        join_all(exchanges.collect::<Vec<_>>()).await.into_iter().collect()
    }

    /// Leaves our note for `peer` unless it is there, and looks for the peer's.
    async fn exchange(
        &self,
        dht: &AsyncDht,
        own: &[Address],
        peer: &NodeId,
        search: &mut Search,
    ) -> Result<(), String> {
        let (now, wall) = (clock::now(), clock::wall());
        let today = wall.unix_ms() / DAY_MS;
        let mut put = Ok(());
        if search.put.as_ref().is_none_or(|(addresses, at)| addresses != own || now.since(*at) >= PUT_EVERY)
            && let Some(keys) = Keys::new(self.engine.keypair(), peer, &self.engine.id(), today)
        {
            put = dht.put_mutable(keys.seal(own, wall), None).await.map(drop).map_err(|e| e.to_string());
            search.put = put.is_ok().then(|| (own.to_vec(), now));
        }
        let (newer, older) =
            tokio::join!(self.read(dht, peer, today), self.read(dht, peer, today.saturating_sub(1)));
        let before = std::mem::replace(&mut search.found, newer.or(older));
        if search.found.is_some() && search.found != before {
            self.events.emit(LogEvent::new(Level::Info, "meeting.found").with("peer", search.name.as_str()));
        }
        put
    }

    async fn read(&self, dht: &AsyncDht, peer: &NodeId, day: u64) -> Option<Vec<Address>> {
        let keys = Keys::new(self.engine.keypair(), peer, peer, day)?;
        keys.open(dht.get_mutable_most_recent(&keys.public(), None).await?.value())
    }
}
