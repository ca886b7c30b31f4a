//! A daemon: an engine on a home, a name in the runtime directory, and the API.

use crate::config::Config;
use crate::engine::{Command, StopMode, StopReason};
use crate::engine::{Engine, EngineError};
use crate::events::EventSink;
use crate::events::LogEvent;
use crate::events::bus::{EventBus, Subscription};
use crate::events::history::History;
use crate::http;
use crate::ops::join::enter;
use crate::ops::snapshots;
use crate::store::home::{Home, Papers};
use crate::store::state::Offer;
use crate::tasks::discovery::{self, Lan};
use crate::tasks::health::{self, Standing, Trouble};
use crate::tasks::hook;
use crate::tasks::unattended;
use chinwag_api::event::Level;
use chinwag_api::runtime::{Claim, Entry, Runtime};
use chinwag_api::{Failure, Kind};
use chinwag_base::limits::{API_ANSWERS_BYTES_MAX, API_REQUESTS_BYTES_MAX, GENERATION_RAISES_MAX, TAGS_MAX};
use chinwag_base::{Address, Generation, Invite, Key, Moment, Name, NodeId, Tags, tag};
use chinwag_crdt::{Op, Read};
use chinwag_dht::Ask;
use chinwag_gossip::{Wait, Written};
use chinwag_os::clock;
use chinwag_os::lock;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::net::UnixListener;
use tokio::sync::{RwLock, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// How long the sockets of an engine that has just started may take to open.
const LISTEN_WITHIN: Duration = Duration::from_secs(2);
/// How long the daemon goes on after a failed restart, to send the reply.
const REPLY_WITHIN: Duration = Duration::from_millis(250);
/// How long the owners of a record have to answer a program that embeds the daemon.
const DHT_WITHIN: Duration = Duration::from_secs(10);
/// Time for the hand-over on TERM. With the confirmation it stays within the ten seconds after which Docker kills a container.
const TERM_HAND_OVER_TIMEOUT: Duration = Duration::from_secs(5);
/// How often the runtime directory is read for daemons of the same overlay.
const DISCOVER_EVERY: Duration = Duration::from_secs(5);

/// A daemon to be started.
#[derive(Debug)]
pub struct Daemon;

/// A running daemon. Dropping it stops the daemon as [`Handle::stop`] does, but without waiting for it.
pub struct Handle {
    shared: Arc<Shared>,
    tasks: Vec<JoinHandle<()>>,
}

/// What the API's handlers and the tasks of a daemon share.
pub(crate) struct Shared {
    pub(crate) config: Config,
    pub(crate) home: Home,
    pub(crate) name: Name,
    pub(crate) started: Moment,
    pub(crate) listeners: EventBus,
    pub(crate) log: EventSink,
    pub(crate) history: History,
    /// Held while an overlay is founded or joined, so that it happens once at a time.
    pub(crate) entering: tokio::sync::Mutex<()>,
    /// Held while the store is checked, which needs as much memory as the state.
    pub(crate) checking: Arc<tokio::sync::Mutex<()>>,
    /// Held while the data directory is examined.
    pub(crate) examining: Arc<tokio::sync::Mutex<()>>,
    /// Held while a snapshot is taken.
    pub(crate) snapshotting: tokio::sync::Mutex<()>,
    /// Empty while one engine makes room for another, and at the end.
    pub(crate) engine: RwLock<Option<Arc<Engine>>>,
    claim: Mutex<Option<Claim>>,
    published: Mutex<Option<Entry>>,
    /// Where the engine listens. It lives on when one engine makes room for another.
    addresses: watch::Sender<Vec<Address>>,
    stop: watch::Sender<Option<StopReason>>,
    /// What the member says of itself now; `config` has what it said at the start.
    tags: Mutex<Tags>,
    /// What the member reports to be wrong with itself.
    health: Mutex<Option<&'static str>>,
    /// What discovery sees of the local network.
    pub(crate) lan: Mutex<Lan>,
    /// Room for the bodies of requests, and for answers that clients have not read.
    pub(crate) requests: http::Room,
    pub(crate) answers: http::Room,
    /// What the daemon's tasks cannot do at present.
    pub(crate) standing: Standing,
}

/// The store of a daemon that enters an overlay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExistingStore {
    /// Its keys become the overlay's.
    Keep,
    /// The next engine starts with an empty store.
    SetAside,
}

impl Daemon {
    /// Starts a daemon: takes its home's lock and a name, joins the overlay that it was told to join, opens the
    /// store, binds the listeners and serves the API.
    ///
    /// # Errors
    /// Whatever stands in the way, told for people. Nothing is left running.
    pub async fn start(config: Config) -> Result<Handle, Failure> {
        let home = Home::open(&config.data)?;
        home.check_not_superseded()?;
        unattended::check_not_left(&home, &config)?;
        let claim =
            config.runtime_dir.as_ref().map(|dir| Runtime::at(dir).claim(&config.name)).transpose()?;
        let name = claim.as_ref().map_or_else(|| config.name.clone(), |c| c.name().clone());
        let listeners = EventBus::new(rand::random());
        let log = EventSink::open(listeners.clone(), home.events_path());
        // Before anything can happen.
        let hook = config.on_member.clone().map(|command| (command, listeners.events(Level::Info)));
        let (stop, _) = watch::channel(None);
        let (addresses, _) = watch::channel(Vec::new());
        if let Some(path) = &config.invite_to {
            unattended::clear(path)?;
        }
        if let Some(overlay) = &config.init {
            unattended::found(&home, overlay)?;
        }
        let seed = match &config.join {
            Some(join) => enter(&home, join, &log).await?,
            None => None,
        };
        let me = home.keypair(clock::entropy)?.id();
        let history = History::open(home.history_path(), me, clock::wall(), log.clone());
        let engine =
            Engine::start(&home, &config, &name, seed, log.clone(), history.clone(), addresses.clone())
                .await?;
        let socket = match claim.as_ref().map(|claim| http::bind(claim.socket())).transpose() {
            Ok(socket) => socket,
            Err(failure) => {
                engine.stop(StopMode::Stop).await;
                return Err(failure);
            }
        };
        let shared = Arc::new(Shared {
            tags: Mutex::new(config.tags.clone()),
            health: Mutex::default(),
            config,
            home,
            name,
            started: clock::now(),
            listeners,
            log,
            history,
            entering: tokio::sync::Mutex::new(()),
            checking: Arc::default(),
            examining: Arc::default(),
            snapshotting: tokio::sync::Mutex::default(),
            engine: RwLock::new(Some(Arc::new(engine))),
            claim: Mutex::new(claim),
            published: Mutex::new(None),
            addresses,
            stop,
            lan: Mutex::default(),
            requests: http::Room::new(API_REQUESTS_BYTES_MAX),
            answers: http::Room::new(API_ANSWERS_BYTES_MAX),
            standing: Standing::default(),
        });
        let mut tasks = tasks(&shared, socket);
        if let Some((command, events)) = hook {
            tasks.push(tokio::spawn(hook::run(command, shared.name.to_string(), events, shared.log.clone())));
        }
        Ok(Handle { tasks, shared })
    }
}

fn tasks(shared: &Arc<Shared>, socket: Option<UnixListener>) -> Vec<JoinHandle<()>> {
    let mut tasks = vec![
        tokio::spawn(supervise(shared.clone())),
        tokio::spawn(discovery::run(shared.clone())),
        tokio::spawn(health::watch(shared.clone())),
        tokio::spawn(health::spread(shared.clone())),
        tokio::spawn(shared.history.clone().keep()),
        tokio::spawn(shared.log.clone().keep()),
    ];
    if let Some(socket) = socket {
        tasks.push(tokio::spawn(http::serve(shared.clone(), socket)));
        tasks.push(tokio::spawn(publish(shared.clone())));
        tasks.push(tokio::spawn(discover(shared.clone())));
    }
    if shared.config.snapshots {
        tasks.push(tokio::spawn(snapshots::keep(shared.clone())));
    }
    if let Some(path) = shared.config.invite_to.clone() {
        tasks.push(tokio::spawn(unattended::keep_invite(shared.clone(), path)));
    }
    if let Some(join) = shared.config.join.clone() {
        tasks.push(tokio::spawn(unattended::follow_invite(shared.clone(), join)));
    }
    tasks
}

impl Handle {
    /// The member's name; it has a suffix if another daemon of this machine had the one that was asked for.
    pub fn name(&self) -> &Name {
        &self.shared.name
    }

    /// The path for events of the process.
    pub(crate) fn log(&self) -> &EventSink {
        &self.shared.log
    }

    /// Stores the name for starts without a flag.
    pub(crate) fn remember_name(&self, name: &Name) {
        self.shared.home.remember_name(name);
    }

    /// The node.
    pub async fn id(&self) -> Result<NodeId, Failure> {
        Ok(self.shared.running().await?.keypair.id())
    }

    /// The overlay that it belongs to, if it does.
    ///
    /// # Errors
    /// Only if the daemon is stopping.
    pub async fn overlay(&self) -> Result<Option<Papers>, Failure> {
        Ok(self.shared.running().await?.papers.clone())
    }

    /// Its connections, on which a benchmark sends the frames of a hostile member. Not stable.
    #[doc(hidden)]
    pub async fn network(&self) -> Option<crate::net::transport::Network> {
        self.shared.running().await.ok()?.network.clone()
    }

    /// Where it listens, with concrete ports.
    pub fn addresses(&self) -> Vec<Address> {
        self.shared.addresses()
    }

    /// Waits until it can be reached: its API already can, and in an overlay its sockets take a moment to open.
    ///
    /// # Errors
    /// Only if the daemon is stopping.
    pub(crate) async fn opened(&self) -> Result<(), Failure> {
        if self.shared.running().await?.papers.is_some() {
            self.shared.addresses_opened().await;
        }
        // Others on this machine find it by its entry.
        self.shared.publish().await;
        Ok(())
    }

    /// Writes: all of `ops` or none, durable here when this returns, and on as many members as `wait` says unless
    /// `timeout` passes first ([`Written::met`] tells). With `None`, the wait ends as soon as the online members can't meet it,
    /// and after ten seconds at the latest.
    ///
    /// # Errors
    /// A refusal; nothing has been written then.
    pub async fn write(
        &self,
        ops: Vec<Op>,
        wait: Wait,
        timeout: impl Into<Option<Duration>>,
    ) -> Result<Written, Failure> {
        let timeout = timeout.into();
        let engine = self.shared.member().await?;
        http::commit(&engine, ops, wait, timeout).await?.map_err(http::write_failure)
    }

    /// What a key holds, as of now, on this node.
    ///
    /// # Errors
    /// If the daemon is no longer a member, or is stopping or overloaded.
    pub async fn get(&self, key: &Key) -> Result<Option<Read>, Failure> {
        let key = key.clone();
        Ok(self.shared.member().await?.query(move |node, _, _| node.gossip().replica().get(&key)).await?)
    }

    /// Asks the owners of a record of the DHT, and returns what came of it.
    ///
    /// # Errors
    /// If the daemon is no longer a member, or is stopping or overloaded.
    pub async fn dht(&self, ask: Ask) -> Result<chinwag_dht::Reply, Failure> {
        let engine = self.shared.member().await?;
        Ok(http::ask_owners(&engine, ask, DHT_WITHIN).await?)
    }

    /// How many members are alive, suspected, down and gone, as this one sees it; it counts itself.
    ///
    /// # Errors
    /// If the daemon is no longer a member, or is stopping or overloaded.
    pub async fn members(&self) -> Result<chinwag_api::Counts, Failure> {
        self.shared.member().await?;
        http::members(&self.shared).await
    }

    /// What keeps the daemon from its work, for people; nothing if all is well. It answers also while the node hangs.
    pub async fn problems(&self) -> Vec<String> {
        let troubles = health::troubles(&self.shared).await.into_iter();
        troubles.map(|trouble| chinwag_api::Problem::from(trouble).message).collect()
    }

    /// The settings were read again: `refused` says why the daemon goes on with the earlier ones.
    pub(crate) fn settings_read(&self, refused: Option<&Failure>) {
        match refused {
            None => self.shared.standing.clear("config"),
            Some(why) => self.shared.standing.report(Trouble::new(
                "config",
                format!("the settings were read again and refused, the earlier ones stay in force: {why}"),
                "correct the settings, then send the daemon SIGHUP",
            )),
        }
    }

    /// Replaces the member's tags.
    ///
    /// # Errors
    /// If these are no tags, or the daemon is stopping.
    pub async fn set_tags(&self, tags: Tags) -> Result<(), Failure> {
        chinwag_base::tag::check(&tags).map_err(|e| Failure::new(Kind::BadRequest, e.to_string()))?;
        // An engine that is being exchanged takes them from here.
        lock(&self.shared.tags).clone_from(&tags);
        self.shared.spread_tags().await
    }

    /// The events of the node from now on, as `GET /v1/events` has them.
    pub fn events(&self) -> Subscription {
        self.shared.listeners.events(Level::Trace)
    }

    /// The changes that become visible from now on, as `GET /v1/watch` has them.
    pub fn changes(&self) -> Subscription {
        self.shared.listeners.changes()
    }

    /// Makes an invite for `uses` nodes that ends after `life`.
    ///
    /// # Errors
    /// If this node has no overlay, may not invite, or its disk refuses.
    pub async fn invite(&self, uses: u32, life: Duration) -> Result<Invite, Failure> {
        http::make_invite(&self.shared, uses, life, Offer::MEMBER).await
    }

    /// Waits until a client asks the daemon to end, and returns how; then call [`stop`](Self::stop).
    ///
    /// # Errors
    /// Why the daemon cannot go on.
    pub async fn stopped(&self) -> Result<StopMode, Failure> {
        let mut stop = self.shared.stop.subscribe();
        let how = stop.wait_for(Option::is_some).await.map(|how| how.clone());
        match how.ok().flatten() {
            Some(StopReason::Failed(why)) => {
                Err(Failure::new(Kind::Storage, "the daemon has stopped because of a failure")
                    .because(why)
                    .hint("read its log")
                    .hint("chinwag doctor    examines its store"))
            }
            Some(StopReason::Superseded | StopReason::Outdated(_)) => {
                let failure = self.shared.home.superseded();
                Err(match self.shared.home.check_not_superseded() {
                    Ok(()) => failure
                        .because("that could not be recorded on the disk: a start here stops the other copy"),
                    Err(_) => failure,
                })
            }
            Some(StopReason::Requested(ending)) => Ok(ending),
            None => Ok(StopMode::Stop),
        }
    }

    /// Says goodbye to the other members, closes the store and returns. The node stays a member.
    pub async fn stop(self) {
        // If a client has made it leave and the archive fails, the next start reports that it has left.
        let _ = self.end(StopMode::Stop).await;
    }

    /// Hands over what only this node has, leaves the overlay for good, erases the key, and stops.
    ///
    /// # Errors
    /// If the hand-over fails or doesn't finish within `timeout`. The node is stopped then, and still a member.
    pub async fn leave(self, timeout: Duration) -> Result<(), Failure> {
        let left = crate::ops::leave::leave(&self.shared, false, Some(timeout)).await.map(drop);
        let ended = self.end(StopMode::Stop).await;
        left.and(ended)
    }

    /// Leaves the overlay if the settings ask for that on TERM. A failure is logged, and the node stays a member.
    pub(crate) async fn leave_on_terminate(&self) {
        if self.shared.config.leave_on_terminate
            && let Ok(engine) = self.shared.running().await
            && engine.papers.is_some()
            && let Err(why) =
                crate::ops::leave::leave(&self.shared, false, Some(TERM_HAND_OVER_TIMEOUT)).await
        {
            let why = format!("{}: {}", why.message, why.because.join("; "));
            let row = crate::events::LogEvent::new(chinwag_api::event::Level::Warn, "leave.failed")
                .with("why", why);
            let _ = engine.send(Command::Tell(row));
        }
    }

    /// Ends the daemon. It fails only if the daemon has left its overlay and its data can't be archived.
    pub(crate) async fn end(mut self, ending: StopMode) -> Result<(), Failure> {
        for task in std::mem::take(&mut self.tasks) {
            task.abort();
        }
        // The API has ended, and closing the engine takes a moment.
        if let Some(claim) = lock(&self.shared.claim).as_ref() {
            claim.withdraw();
        }
        let engine = self.shared.engine.write().await.take();
        let mut left = None;
        if let Some(engine) = engine
            && engine.stop(ending).await == StopReason::Requested(StopMode::Leave)
        {
            left = Some(engine.keypair.id());
        }
        self.shared.history.save();
        self.shared.log.emit(LogEvent::new(Level::Info, "daemon.stopped"));
        self.shared.log.save();
        let archived = left.map_or(Ok(()), |id| self.shared.home.archive(id));
        // An API connection that is still open keeps `shared`, but neither the name nor the home.
        lock(&self.shared.claim).take();
        self.shared.home.release();
        archived
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
    }
}

pub(crate) fn leaving() -> Failure {
    Failure::new(Kind::Leaving, "the daemon is stopping")
}

impl From<EngineError> for Failure {
    fn from(why: EngineError) -> Failure {
        match why {
            EngineError::Busy => Failure::new(Kind::Busy, "too many requests are waiting already")
                .hint("try again in a moment"),
            EngineError::Stopping => leaving(),
        }
    }
}

impl Shared {
    /// Tells the process that it may end.
    pub(crate) fn stop(&self, how: StopReason) {
        self.stop.send_if_modified(|stop| {
            let first = stop.is_none();
            stop.get_or_insert(how);
            first
        });
    }

    /// The engine, while there is one. A restart takes a moment, and this waits for it.
    pub(crate) async fn running(&self) -> Result<Arc<Engine>, Failure> {
        self.engine.read().await.clone().ok_or_else(leaving)
    }

    /// The engine, for a request that only a member can answer.
    ///
    /// # Errors
    /// `not_member` if this node no longer belongs to its overlay: its state is out of date, and its writes reach no member.
    pub(crate) async fn member(&self) -> Result<Arc<Engine>, Failure> {
        let engine = self.running().await?;
        engine.check_member()?;
        Ok(engine)
    }

    /// Writes `papers`, stops the engine and starts another. If writing fails, nothing changes. If the new engine does not
    /// start, the daemon stops with its error, and a store that was set aside is restored. A client that hangs up does not
    /// interrupt it.
    pub(crate) async fn restart(
        self: &Arc<Self>,
        papers: &Papers,
        seed: Option<(NodeId, Vec<Address>)>,
        store: ExistingStore,
    ) -> Result<(), Failure> {
        match store {
            ExistingStore::Keep => self.home.keep(papers)?,
            ExistingStore::SetAside => self.home.keep_without_store(papers)?,
        }
        let shared = self.clone();
        let restarted = tokio::spawn(async move { shared.exchange_engines(seed, store).await }).await;
        restarted.unwrap_or_else(|e| {
            self.stop(StopReason::Failed(e.to_string()));
            Err(Failure::new(Kind::Internal, "the restart of the node panicked").because(e.to_string()))
        })
    }

    /// Replaces the stopped engine by one whose generation is higher than `floor`.
    async fn restart_above(self: &Arc<Self>, floor: Generation) -> Result<(), Failure> {
        // It returns when the store is closed.
        self.running().await?.stop(StopMode::Restart).await;
        crate::store::state::raise_generation(&self.home.store_path(), floor)?;
        self.clone().exchange_engines(None, ExistingStore::Keep).await
    }

    async fn exchange_engines(
        self: Arc<Self>,
        seed: Option<(NodeId, Vec<Address>)>,
        store: ExistingStore,
    ) -> Result<(), Failure> {
        let mut slot = self.engine.write().await;
        if let Some(old) = slot.take() {
            old.stop(StopMode::Stop).await;
        }
        self.addresses.send_replace(Vec::new());
        let (log, history) = (self.log.clone(), self.history.clone());
        let addresses = self.addresses.clone();
        let tags = self.all_tags();
        let config = Config { tags, ..self.config.clone() };
        match Engine::start(&self.home, &config, &self.name, seed, log, history, addresses).await {
            Ok(engine) => {
                *slot = Some(Arc::new(engine));
                Ok(())
            }
            Err(mut failure) => {
                if store == ExistingStore::SetAside
                    && let Err(why) = self.home.restore_store()
                {
                    failure = failure.because(why.to_string());
                }
                let why = failure.to_string();
                drop(slot);
                // The client that has asked for the restart still waits for its reply.
                tokio::spawn(async move {
                    sleep(REPLY_WITHIN).await;
                    self.stop(StopReason::Failed(why));
                });
                Err(failure)
            }
        }
    }

    async fn publish(&self) {
        let engine = self.engine.read().await;
        let claim = lock(&self.claim);
        let (Some(engine), Some(claim)) = (engine.as_ref(), claim.as_ref()) else { return };
        let papers = engine.papers.as_ref();
        let entry = Entry {
            name: self.name.clone(),
            pid: std::process::id(),
            socket: claim.socket().to_owned(),
            data: self.home.dir().to_owned(),
            overlay: papers.map(|papers| papers.overlay()),
            overlay_name: papers.map(|papers| papers.name.clone()),
            id: engine.keypair.id(),
            addresses: self.addresses(),
        };
        if papers.is_some() && entry.addresses.is_empty() {
            // The entry appears once the addresses are known.
            return;
        }
        let mut published = lock(&self.published);
        if published.as_ref() == Some(&entry) {
            return;
        }
        if let Err(error) = claim.publish(&entry) {
            self.log.emit(LogEvent::new(Level::Warn, "runtime.unwritable").with("why", error.to_string()));
            return;
        }
        if let Some(address) = entry.addresses.first() {
            self.home.remember_port(address.socket.port());
        }
        *published = Some(entry);
    }

    /// Waits until the socket of the API is no longer where clients look for it.
    pub(crate) async fn socket_deleted(&self) {
        while self.socket().exists() {
            sleep(DISCOVER_EVERY).await;
        }
    }

    /// Takes a name and a socket again, in the same directory or, if that can't be made, where clients look now.
    pub(crate) async fn claim_again(&self) -> UnixListener {
        // The name in the old directory is our own.
        lock(&self.claim).take();
        loop {
            let dir = self.config.runtime_dir.as_ref().expect("a directory, because there was a socket");
            let claim = Runtime::at(dir).claim(&self.name).or_else(|_| Runtime::of_user().claim(&self.name));
            let bound =
                claim.map_err(Failure::from).and_then(|claim| Ok((http::bind(claim.socket())?, claim)));
            match bound {
                Ok((listener, claim)) => {
                    self.log.emit(
                        LogEvent::new(Level::Info, "runtime.moved")
                            .with("socket", claim.socket().display().to_string()),
                    );
                    *lock(&self.claim) = Some(claim);
                    lock(&self.published).take();
                    self.publish().await;
                    return listener;
                }
                Err(why) => self
                    .log
                    .emit(LogEvent::new(Level::Debug, "runtime.unwritable").with("why", why.to_string())),
            }
            sleep(DISCOVER_EVERY).await;
        }
    }

    async fn republish_if_gone(&self) {
        // Without the socket, the entry would mislead.
        let is_gone = |claim: &Claim| !claim.is_published() && claim.socket().exists();
        let gone = lock(&self.claim).as_ref().is_some_and(is_gone);
        if gone {
            lock(&self.published).take();
            self.publish().await;
        }
    }

    /// Reports to the other members what is wrong with this one, or that nothing is.
    pub(crate) async fn set_health(&self, health: Option<&'static str>) -> Result<(), Failure> {
        *lock(&self.health) = health;
        self.spread_tags().await
    }

    async fn spread_tags(&self) -> Result<(), Failure> {
        let tags = chinwag_membership::Input::Tags(self.all_tags());
        Ok(self.running().await?.send(Command::Input(tags.into()))?)
    }

    /// The operator's tags, and the health if something is wrong. It replaces a tag of that name, and is left out if the member
    /// has as many tags as it may.
    fn all_tags(&self) -> Tags {
        let mut tags = lock(&self.tags).clone();
        if let Some(health) = *lock(&self.health)
            && (tags.len() < TAGS_MAX || tags.contains_key(tag::HEALTH))
        {
            tags.insert(tag::HEALTH.to_owned(), health.to_owned());
        }
        tags
    }

    /// Where it listens, with concrete ports.
    pub(crate) fn addresses(&self) -> Vec<Address> {
        self.addresses.borrow().clone()
    }

    /// The same, and every change of it.
    pub(crate) fn watch_addresses(&self) -> watch::Receiver<Vec<Address>> {
        self.addresses.subscribe()
    }

    /// The same once the sockets are open, which takes a moment after a start; empty if they do not open.
    pub(crate) async fn addresses_opened(&self) -> Vec<Address> {
        let mut addresses = self.addresses.subscribe();
        let opened = timeout(LISTEN_WITHIN, addresses.wait_for(|known| !known.is_empty())).await;
        opened.ok().and_then(Result::ok).map(|known| known.clone()).unwrap_or_default()
    }

    /// The socket of the API.
    pub(crate) fn socket(&self) -> std::path::PathBuf {
        lock(&self.claim).as_ref().map(|c| c.socket().to_owned()).unwrap_or_default()
    }
}

/// Tells the process when the engine has stopped by itself.
async fn supervise(shared: Arc<Shared>) {
    let mut raises = 0;
    loop {
        let stopped = shared.engine.read().await.as_ref().map(|engine| engine.watch_stopped());
        let Some(mut stopped) = stopped else { return };
        let how = stopped.wait_for(Option::is_some).await.map(|how| how.clone());
        if let Ok(Some(StopReason::Outdated(generation))) = how
            && raises < GENERATION_RAISES_MAX
        {
            raises += 1;
            match shared.restart_above(generation).await {
                Ok(()) => continue,
                Err(failure) => return shared.stop(StopReason::Failed(failure.to_string())),
            }
        }
        // A restart takes the engine out before it stops; then there is a new one to look after.
        if shared.engine.read().await.as_ref().is_some_and(|engine| !engine.has_stopped()) {
            continue;
        }
        let how = how.ok().flatten();
        if matches!(how, Some(StopReason::Superseded | StopReason::Outdated(_))) {
            // `Handle::stopped` reports a mark that is missing.
            let _ = shared.home.mark_superseded();
        }
        shared.stop(how.unwrap_or_else(|| StopReason::Failed("the driver task panicked".into())));
        return;
    }
}

/// Keeps our entry in the runtime directory true.
async fn publish(shared: Arc<Shared>) {
    let mut addresses = shared.addresses.subscribe();
    loop {
        shared.publish().await;
        if addresses.changed().await.is_err() {
            return;
        }
    }
}

/// Finds daemons of the same overlay on this machine.
async fn discover(shared: Arc<Shared>) {
    let Some(dir) = shared.config.runtime_dir.clone() else { return };
    loop {
        // Whoever cleans temporary directories takes our entry too.
        shared.republish_if_gone().await;
        let dir = dir.clone();
        // It reads files and tries sockets, which must not hold up anything else.
        let listing = tokio::task::spawn_blocking(move || Runtime::at(dir).list()).await;
        if let (Ok(Ok(listing)), Some(engine)) = (listing, shared.engine.read().await.as_ref())
            && let Some(papers) = &engine.papers
        {
            let overlay = papers.overlay();
            for entry in listing.live {
                if entry.overlay == Some(overlay) && entry.id != engine.keypair.id() {
                    engine.seed(entry.id, entry.addresses);
                }
            }
        }
        sleep(DISCOVER_EVERY).await;
    }
}
