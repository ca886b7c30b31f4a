//! The state of a daemon that outlives its engines. Operations and background tasks share it.

use super::RunningDrivers;
use super::problem::{Problem, ProblemKind, Problems};
use super::registration::Registration;
use super::services::{Registry, Services};
use super::slots::Slots;
use super::{
    Command, DeferredAddresses, Engine, KeyReader, Seed, StopMode, StopReason, Supervisor, stopping,
};
use crate::config::Config;
use crate::config::MailFolder;
use crate::data_dir::store_failure;
use crate::events::bus::EventBus;
use crate::events::{EventSink, LogEvent};
use crate::roster::timeline::Timeline;
use chinwag_api::runtime::{Claim, Entry};
use chinwag_api::{Failure, Kind};
use chinwag_base::limits::{FILE_CHUNKS_MAX, FILE_TRANSFERS_MAX, IMPORTS_MAX, QUICK_PUT_CHUNKS_MAX};
use chinwag_base::{Address, Generation, Moment, Name, Tags, tag};
use chinwag_crdt::Clock;
use chinwag_net::mdns::MdnsStatus;
use chinwag_os::task::{spawn_blocking, spawn_detached};
use chinwag_os::{clock, lock};
use chinwag_store::{DataDir, DataFile, Disposal};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use tokio::sync::{RwLock, watch};
use tokio::time::{sleep, timeout};
use tracing::Instrument as _;

/// Time for the sockets of a new engine to open.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay between a failed restart and the daemon's exit, in which the client gets its reply.
const EXIT_DELAY: Duration = Duration::from_millis(250);
/// Time that a health check waits while one engine replaces another.
const RESTART_TIMEOUT: Duration = Duration::from_secs(2);

/// A running daemon: its settings, its data directory, its events, and the current [`Engine`].
pub(crate) struct State {
    config: Config,
    /// `config` with the changes of reloads. It is locked during a reload.
    active_config: tokio::sync::Mutex<Config>,
    data_dir: DataDir,
    name: Name,
    started: Moment,
    events: EventSink,
    timeline: Timeline,
    services: Arc<Services>,
    locks: OperationLocks,
    key_reader: KeyReader,
    drivers: RunningDrivers,
    /// The current engine. It is write-locked during a restart, and `None` after the shutdown.
    engine: RwLock<Option<Arc<Engine>>>,
    registration: Registration,
    /// The listen addresses of the current engine.
    addresses: watch::Sender<Vec<Address>>,
    deferred: DeferredAddresses,
    http_address: OnceLock<SocketAddr>,
    dns_address: OnceLock<SocketAddr>,
    stop: watch::Sender<Option<StopReason>>,
    /// The operator's current tags. `config` keeps the tags from the daemon's start.
    tags: Mutex<Tags>,
    health_tag: Mutex<Option<&'static str>>,
    is_metered: AtomicBool,
    mail_folder: Mutex<Option<MailFolder>>,
    has_unpublished_services: AtomicBool,
    lan: Mutex<MdnsStatus>,
    reported: Arc<Problems>,
}

/// One lock for each operation that must not run concurrently with itself, or only a few times.
#[derive(Default)]
pub(crate) struct OperationLocks {
    /// Held while an overlay is founded or joined.
    pub(crate) join: tokio::sync::Mutex<()>,
    /// Held while the node leaves. A leave that succeeds puts the disposal of the data here, for the shutdown.
    pub(crate) leave: tokio::sync::Mutex<Option<Disposal>>,
    /// Held while the store is checked, which needs as much memory as the replicated state.
    pub(crate) check: Arc<tokio::sync::Mutex<()>>,
    /// Held while the data directory is examined.
    pub(crate) doctor: Arc<tokio::sync::Mutex<()>>,
    /// Held while the files of unsent keys are reduced, or a salvaged store is read or removed.
    pub(crate) unsent: tokio::sync::Mutex<()>,
    /// Held while a relay is added, so that two requests cannot both take the last place.
    pub(crate) relays: tokio::sync::Mutex<()>,
    /// Held while a snapshot is taken.
    pub(crate) snapshot: tokio::sync::Mutex<()>,
    /// One is held for each import or restore.
    pub(crate) imports: Slots<IMPORTS_MAX>,
    /// One is held for each put or get of a file.
    pub(crate) file_transfers: Slots<FILE_TRANSFERS_MAX>,
    /// One is held while a chunk of a file is stored or fetched.
    pub(crate) file_chunks: Slots<FILE_CHUNKS_MAX>,
    /// Replaces `file_chunks` for small blobs, and for a put whose chunks are stored quickly. On a slow link so
    /// many chunks would time out behind each other.
    pub(crate) quick_chunks: Slots<QUICK_PUT_CHUNKS_MAX>,
    /// Held while the reply to a DNS query is built.
    pub(crate) dns_reply: Slots<1>,
}

impl State {
    /// `claim` is the daemon's name in the runtime directory, if it serves the API.
    pub(crate) fn new(
        config: Config,
        data_dir: DataDir,
        claim: Option<Claim>,
        events: EventSink,
        deferred: DeferredAddresses,
        key_reader: KeyReader,
        drivers: RunningDrivers,
    ) -> Result<Self, Failure> {
        let me = data_dir.keypair(DataFile::IdentityKey, clock::entropy).map_err(store_failure)?.id();
        let sink = events.clone();
        Ok(State {
            name: claim.as_ref().map_or(&config.name, Claim::name).clone(),
            timeline: Timeline::open(data_dir.file(DataFile::History), me, clock::wall(), move |event| {
                sink.emit(event)
            }),
            services: Arc::new(Services::open(data_dir.path())?),
            tags: Mutex::new(config.tags.clone()),
            health_tag: Mutex::default(),
            is_metered: config.metered.into(),
            mail_folder: MailFolder::of(&config).into(),
            has_unpublished_services: AtomicBool::new(false),
            active_config: tokio::sync::Mutex::new(config.clone()),
            config,
            data_dir,
            started: clock::now(),
            events,
            locks: OperationLocks::default(),
            key_reader,
            drivers,
            engine: RwLock::default(),
            registration: Registration::new(claim),
            addresses: watch::Sender::default(),
            deferred,
            http_address: OnceLock::new(),
            dns_address: OnceLock::new(),
            stop: watch::Sender::default(),
            lan: Mutex::default(),
            reported: Arc::default(),
        })
    }

    /// Starts the first engine, and returns when its keys are loaded.
    pub(crate) async fn start(mut self, seed: Option<Seed>) -> Result<Arc<Self>, Failure> {
        self.engine = RwLock::new(Some(self.start_engine(seed).await?));
        self.started = clock::now();
        Ok(Arc::new(self))
    }

    pub(super) fn drivers(&self) -> &RunningDrivers {
        &self.drivers
    }

    /// The settings with which the daemon started.
    pub(crate) fn config(&self) -> &Config {
        &self.config
    }

    /// The settings in effect, which a reload changes.
    pub(crate) fn active_config(&self) -> &tokio::sync::Mutex<Config> {
        &self.active_config
    }

    pub(crate) fn data_dir(&self) -> &DataDir {
        &self.data_dir
    }

    /// The member's name. It has a suffix if another daemon on this machine has the configured name.
    pub(crate) fn name(&self) -> &Name {
        &self.name
    }

    pub(crate) fn uptime(&self) -> Duration {
        clock::now().since(self.started)
    }

    pub(crate) fn events(&self) -> &EventSink {
        &self.events
    }

    pub(crate) fn bus(&self) -> &EventBus {
        self.events.bus()
    }

    pub(crate) fn timeline(&self) -> &Timeline {
        &self.timeline
    }

    pub(crate) fn services(&self) -> &Arc<Services> {
        &self.services
    }

    pub(crate) fn locks(&self) -> &OperationLocks {
        &self.locks
    }

    pub(super) fn key_reader(&self) -> KeyReader {
        self.key_reader
    }

    pub(crate) fn registration(&self) -> &Registration {
        &self.registration
    }

    pub(crate) fn deferred(&self) -> &DeferredAddresses {
        &self.deferred
    }

    /// The bound address of `--http`.
    pub(crate) fn http_address(&self) -> &OnceLock<SocketAddr> {
        &self.http_address
    }

    /// The bound address of `--dns`.
    pub(crate) fn dns_address(&self) -> &OnceLock<SocketAddr> {
        &self.dns_address
    }

    /// The status of discovery on the local network.
    pub(crate) fn mdns_status(&self) -> &Mutex<MdnsStatus> {
        &self.lan
    }

    /// The problems that background tasks report.
    pub(crate) fn reported_problems(&self) -> &Problems {
        &self.reported
    }

    /// A new set of tasks, whose panics make this daemon unhealthy.
    pub(crate) fn new_supervisor(&self) -> Supervisor {
        Supervisor::new(self.reported.clone(), self.events.clone())
    }

    /// All current problems; empty if the daemon is healthy.
    /// It returns even while the disk or the node hangs.
    pub(crate) async fn problems(&self) -> Vec<Problem> {
        match timeout(RESTART_TIMEOUT, self.engine()).await {
            Ok(Ok(engine)) => [engine.problems(), self.reported.list()].concat(),
            Ok(Err(stopping)) => {
                vec![Problem::new(ProblemKind::Leaving, stopping.message, "start it again: chinwag up")]
            }
            Err(_) => {
                let message = "the daemon is restarting its node, and that takes longer than usual";
                vec![Problem::new(ProblemKind::Restarting, message, "see the daemon's log")]
            }
        }
    }

    /// The current engine. Waits for a restart in progress.
    ///
    /// # Errors
    /// `leaving` if the daemon is stopping.
    pub(crate) async fn engine(&self) -> Result<Arc<Engine>, Failure> {
        self.engine.read().await.clone().ok_or_else(stopping)
    }

    /// The current engine; `None` during a restart and after the shutdown.
    pub(crate) fn try_engine(&self) -> Option<Arc<Engine>> {
        self.engine.try_read().ok()?.clone()
    }

    /// The engine, for a request that only a member may serve.
    ///
    /// # Errors
    /// `not_member` if this node no longer belongs to its overlay: its state is out of date, and its writes
    /// reach no member.
    pub(crate) async fn member_engine(&self) -> Result<Arc<Engine>, Failure> {
        let engine = self.engine().await?;
        engine.check_member()?;
        Ok(engine)
    }

    /// The engine, for a request that changes replicated data or waits for the members.
    ///
    /// # Errors
    /// As [`State::member_engine`], or `no_overlay` before `init` and `join`.
    pub(crate) async fn overlay_engine(&self) -> Result<Arc<Engine>, Failure> {
        let engine = self.member_engine().await?;
        self.check_overlay(&engine)?;
        Ok(engine)
    }

    /// The engine, for a request that reads keys, files or DHT records.
    ///
    /// # Errors
    /// As [`State::member_engine`] and [`State::check_readable`].
    pub(crate) async fn read_engine(&self) -> Result<Arc<Engine>, Failure> {
        let engine = self.member_engine().await?;
        self.check_readable(&engine).await?;
        Ok(engine)
    }

    /// Checks that the answer to a read would be about an overlay. A client would take the empty store of a
    /// daemon without one for an overlay without keys.
    ///
    /// # Errors
    /// `no_overlay` before `init` and `join`, unless the store has the writes of an earlier membership, as
    /// after the loss of `overlay.toml`. They may be the only copy.
    pub(crate) async fn check_readable(&self, engine: &Engine) -> Result<(), Failure> {
        let Err(no_overlay) = self.check_overlay(engine) else { return Ok(()) };
        let has_writes = engine.query(|node, _, _| {
            *node.gossip().replica().clock() != Clock::default() || node.dht().store().usage().records > 0
        });
        if has_writes.await? { Ok(()) } else { Err(no_overlay) }
    }

    /// Fails with `no_overlay` before `init` and `join`.
    pub(crate) fn check_overlay(&self, engine: &Engine) -> Result<(), Failure> {
        if engine.credentials().is_none() && self.config.join.is_some() {
            return Err(Failure::new(Kind::NoOverlay, "this daemon has not joined its overlay yet")
                .because("it was started with --join, and is still trying to reach the inviter")
                .hint("chinwag status"));
        }
        engine.require_overlay().map(drop)
    }

    /// Removes the engine for the shutdown. Later requests fail with `leaving`.
    pub(crate) async fn take_engine(&self) -> Option<Arc<Engine>> {
        self.engine.write().await.take()
    }

    /// Requests a shutdown, which the owner of the daemon's handle performs. Only the first reason is kept.
    pub(crate) fn stop(&self, reason: StopReason) {
        self.stop.send_if_modified(|stop| {
            let is_first = stop.is_none();
            stop.get_or_insert(reason);
            is_first
        });
    }

    /// Waits for a call of [`State::stop`], and returns its reason.
    pub(crate) async fn stopped(&self) -> StopReason {
        let reason = self.stop.subscribe().wait_for(Option::is_some).await.map(|reason| reason.clone());
        reason.ok().flatten().expect("a reason, because `self` owns the sender")
    }

    /// Stops the engine, applies `change` to the data directory, and starts another engine.
    /// Dropping the future doesn't interrupt the restart.
    ///
    /// # Errors
    /// The error of `change`, after which the daemon keeps running. If the new engine doesn't start, the
    /// daemon stops with that error.
    pub(crate) async fn restart<T: Send + 'static>(
        self: &Arc<Self>,
        seed: Option<Seed>,
        change: impl FnOnce(&DataDir) -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        let replace = self.clone().replace_engine(seed, change).instrument(self.events.span().clone());
        tokio::spawn(replace).await.unwrap_or_else(|panic| {
            self.stop(StopReason::Failed(panic.to_string()));
            Err(Failure::new(Kind::Internal, "the restart of the node panicked").caused_by(panic))
        })
    }

    /// Replaces the engine by a new engine whose generation is higher than `floor`.
    pub(crate) async fn restart_above(self: &Arc<Self>, floor: Generation) -> Result<(), Failure> {
        self.restart(None, move |data_dir| data_dir.raise_generation(floor).map_err(store_failure)).await
    }

    /// Runs `work` on a thread that may block.
    pub(crate) async fn with_data_dir<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&DataDir) -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        let state = self.clone();
        spawn_blocking(move || state.events.span().in_scope(|| work(&state.data_dir))).await.map_err(
            |panic| Failure::new(Kind::Internal, "a change of the data directory panicked").caused_by(panic),
        )?
    }

    async fn replace_engine<T: Send + 'static>(
        self: Arc<Self>,
        seed: Option<Seed>,
        change: impl FnOnce(&DataDir) -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        // No check may save the services while a join sets them aside. Other holders of this lock wait for
        // the engine, so it is taken first.
        let mut registry = self.services.lock().await;
        let mut slot = self.engine.write().await;
        let old = slot.take().ok_or_else(stopping)?;
        old.stop(StopMode::Stop).await;
        // The next membership begins with other keys, and its clients must not read the changes of this one.
        if old.check_member().is_err() {
            self.bus().discard_changes();
        }
        drop(old);
        let listened = self.addresses.send_replace(Vec::new());
        // Otherwise the new engine would find its port taken, and move to another one.
        chinwag_net::transport::wait_until_released(&listened).await;

        let changed = self.with_data_dir(change).await;
        if matches!(self.data_dir.file(DataFile::Services).try_exists(), Ok(false)) {
            *registry = Registry::default();
            self.services.invalidate_catalog();
        }
        drop(registry);

        let failure = match self.start_engine(seed.filter(|_| changed.is_ok())).await {
            Ok(engine) => {
                *slot = Some(engine);
                return changed;
            }
            Err(failure) => failure,
        };

        drop(slot);
        let reason = StopReason::Failed(failure.to_string());
        spawn_detached(async move {
            sleep(EXIT_DELAY).await;
            self.stop(reason);
        });
        Err(failure)
    }

    async fn start_engine(&self, seed: Option<Seed>) -> Result<Arc<Engine>, Failure> {
        let config = Config { tags: self.all_tags(), ..self.config.clone() };
        let mut damage = None;
        loop {
            match Engine::start(self, &config, seed.clone(), self.addresses.clone(), damage.clone()).await {
                // Some damage shows only while the keys are read, when the node already runs. The second
                // start replaces the store.
                Err(failure) if failure.kind == Kind::Damaged && damage.is_none() => {
                    self.addresses.send_replace(Vec::new());
                    damage = Some(failure.because.join("; "));
                }
                started => return started.map(Arc::new),
            }
        }
    }

    /// Updates the daemon's entry in the runtime directory. A member publishes no entry until its addresses
    /// are known or deferred.
    pub(crate) async fn publish(&self) {
        let Ok(engine) = self.engine().await else { return };
        let credentials = engine.credentials();
        let addresses = self.addresses();
        let port = addresses.first().map(|address| address.socket.port());
        let is_deferred = self.config.listen.iter().any(|listen| self.deferred.contains(("listen", *listen)));
        if credentials.is_some() && port.is_none() && !is_deferred {
            return;
        }

        let published = self.registration.publish(|socket| Entry {
            name: self.name.clone(),
            pid: std::process::id(),
            socket,
            data: self.data_dir.path().to_owned(),
            overlay: credentials.map(|credentials| credentials.overlay()),
            overlay_name: credentials.map(|credentials| credentials.name.clone()),
            id: engine.id(),
            addresses,
        });

        match (published, port) {
            // A daemon without a runtime directory writes no entry, but needs its port at the next start too.
            (Ok(is_written), Some(port)) if is_written || self.config.runtime_dir.is_none() => {
                if self.config.listen.is_empty() {
                    self.data_dir.save_chosen_port(port);
                } else {
                    self.data_dir.mark_listened();
                }
            }
            (Ok(_), _) => {}
            (Err(why), _) => self.events.emit(LogEvent::RuntimeUnwritable { why }),
        }
    }

    /// Replaces the operator's tags, and gossips them. They also apply to later engines.
    pub(crate) async fn set_tags(&self, tags: Tags) -> Result<(), Failure> {
        *lock(&self.tags) = tags;
        self.gossip_tags().await
    }

    /// Sets or removes the tag `health`, and gossips it.
    pub(crate) async fn set_health_tag(&self, health: Option<&'static str>) -> Result<(), Failure> {
        *lock(&self.health_tag) = health;
        self.gossip_tags().await
    }

    /// Sets or removes the tag that makes this member and its peers spare its network.
    pub(crate) async fn set_metered(&self, is_metered: bool) -> Result<(), Failure> {
        self.is_metered.store(is_metered, Ordering::Relaxed);
        self.gossip_tags().await
    }

    /// Sets or removes the tag that makes the members distrust the published status of this member's checks.
    pub(crate) async fn set_unpublished_services(&self, has_any: bool) -> Result<(), Failure> {
        if self.has_unpublished_services.swap(has_any, Ordering::Relaxed) == has_any {
            return Ok(());
        }
        self.gossip_tags().await
    }

    pub(crate) fn is_metered(&self) -> bool {
        self.is_metered.load(Ordering::Relaxed)
    }

    pub(crate) fn mail_folder(&self) -> Option<MailFolder> {
        lock(&self.mail_folder).clone()
    }

    /// Also makes the node list the folder at once, if it is the same.
    pub(crate) async fn set_mail_folder(&self, folder: Option<MailFolder>) -> Result<(), Failure> {
        lock(&self.mail_folder).clone_from(&folder);
        Ok(self.engine().await?.send(Command::MailFolder(folder))?)
    }

    async fn gossip_tags(&self) -> Result<(), Failure> {
        let tags = chinwag_membership::Input::Tags(self.all_tags());
        Ok(self.engine().await?.send(Command::input(tags))?)
    }

    /// Returns the operator's tags plus the daemon's.
    /// The health tag overrides an operator's tag of the same name.
    fn all_tags(&self) -> Tags {
        let mut tags = lock(&self.tags).clone();
        if let Some(health) = *lock(&self.health_tag) {
            tags.insert(tag::HEALTH.to_owned(), health.to_owned());
        }
        if self.is_metered() {
            tags.insert(tag::METERED.to_owned(), "on".to_owned());
        }
        if self.has_unpublished_services.load(Ordering::Relaxed) {
            tags.insert(tag::UNPUBLISHED.to_owned(), "on".to_owned());
        }
        tags
    }

    /// The listen addresses, with concrete ports.
    pub(crate) fn addresses(&self) -> Vec<Address> {
        self.addresses.borrow().clone()
    }

    /// Subscribes to changes of the listen addresses.
    pub(crate) fn watch_addresses(&self) -> watch::Receiver<Vec<Address>> {
        self.addresses.subscribe()
    }

    /// Waits until the sockets are open, and returns their addresses. Returns an empty list after
    /// [`LISTEN_TIMEOUT`].
    pub(crate) async fn wait_for_listen_addresses(&self) -> Vec<Address> {
        let mut addresses = self.addresses.subscribe();
        let opened = timeout(LISTEN_TIMEOUT, addresses.wait_for(|known| !known.is_empty())).await;
        opened.ok().and_then(Result::ok).map(|known| known.clone()).unwrap_or_default()
    }
}
