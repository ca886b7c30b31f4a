//! The library's interface: [`Daemon::start`], and the [`Handle`] of a running daemon.

use crate::config::Config;
use crate::engine::{State, StopMode, StopReason, Supervisor};
use crate::events::bus::{EventBus, Subscription};
use crate::events::{EventSink, LogEvent};
use crate::http;
use crate::ops;
use crate::store::data_dir::{Credentials, DataDir};
use crate::store::state::Offer;
use crate::tasks::{self, unattended};
use chinwag_api::event::Level;
use chinwag_api::runtime::Runtime;
use chinwag_api::{
    BlobHash, Counts, DhtBlob, DhtBlobQuery, DhtCell, DhtCellQuery, DhtTimeQuery, DhtWrite, DhtWritten,
    Failure, Health, Kind,
};
use chinwag_base::{Address, Invite, Key, Name, NodeId, Tags};
use chinwag_crdt::{KeyContent, Op};
use chinwag_gossip::{Wait, Written};
use std::sync::Arc;
use std::time::Duration;

/// The timeout for handing data over before leaving on TERM. Together with the leave's confirmation, it stays within the ten
/// seconds after which Docker kills a container.
const TERM_HANDOFF_TIMEOUT: Duration = Duration::from_secs(5);

/// The entry point: see [`Daemon::start`].
#[derive(Debug)]
pub struct Daemon;

/// A running daemon. Dropping it stops the daemon as [`Handle::stop`] does, but without waiting for it.
pub struct Handle {
    state: Arc<State>,
    tasks: Supervisor,
}

impl Daemon {
    /// Starts a daemon: locks its data directory, claims a name, founds or joins the configured overlay, opens the stores,
    /// binds the sockets and serves the API.
    ///
    /// # Errors
    /// The first step that fails. Nothing is left running.
    pub async fn start(config: Config) -> Result<Handle, Failure> {
        if config.rendezvous.is_some() && !cfg!(feature = "rendezvous") {
            return Err(Failure::missing_feature("rendezvous"));
        }
        let data_dir = DataDir::open(&config.data)?;
        data_dir.check_not_superseded()?;
        unattended::check_not_left(&data_dir, &config)?;
        let claim =
            config.runtime_dir.as_ref().map(|dir| Runtime::at(dir).claim(&config.name)).transpose()?;
        let events = EventSink::open(EventBus::new(rand::random()), data_dir.events_path());
        // Subscribed before the engine starts, so that the hook misses no event.
        let hook = config.on_member.clone().map(|command| (command, events.bus().events(Level::Info)));
        if let Some(path) = &config.invite_to {
            unattended::clear_invite_file(path)?;
        }
        if let Some(overlay) = &config.init {
            unattended::init_overlay(&data_dir, overlay)?;
        }
        let seed = match &config.join {
            Some(join) => ops::join::join_at_startup(&data_dir, join, &events).await?,
            None => None,
        };
        let socket = claim.as_ref().map(|claim| claim.socket().to_owned());
        let state = State::start(config, data_dir, claim, events, seed).await?;
        let mut listener = match socket.as_deref().map(http::bind).transpose() {
            Ok(listener) => listener,
            Err(failure) => {
                state.engine().await?.stop(StopMode::Stop).await;
                return Err(failure);
            }
        };
        let tasks = tasks::spawn_all(&state, hook);
        if listener.is_some() {
            // The API task restarts after a panic, because clients could not learn of the panic otherwise.
            let state = state.clone();
            tasks.spawn_restarting("api", move || http::serve(state.clone(), listener.take()));
        }
        Ok(Handle { state, tasks })
    }
}

impl Handle {
    /// The member's name. It has a suffix if another daemon on this machine has the configured name.
    pub fn name(&self) -> &Name {
        self.state.name()
    }

    /// The sink for the events of the process.
    pub(crate) fn event_sink(&self) -> &EventSink {
        self.state.events()
    }

    /// The node's id.
    ///
    /// # Errors
    /// Only if the daemon is stopping.
    pub async fn id(&self) -> Result<NodeId, Failure> {
        Ok(self.state.engine().await?.id())
    }

    /// The node's credentials; `None` if it belongs to no overlay.
    ///
    /// # Errors
    /// Only if the daemon is stopping.
    pub async fn overlay(&self) -> Result<Option<Credentials>, Failure> {
        Ok(self.state.engine().await?.credentials().cloned())
    }

    /// The transport, through which a benchmark sends the frames of a hostile member. Not a stable interface.
    #[doc(hidden)]
    pub async fn network(&self) -> Option<crate::net::transport::Network> {
        self.state.engine().await.ok()?.network().cloned()
    }

    /// The listen addresses, with concrete ports.
    pub fn addresses(&self) -> Vec<Address> {
        self.state.addresses()
    }

    /// Waits until the sockets for peers are open, and the daemon is listed in the runtime directory.
    ///
    /// # Errors
    /// Only if the daemon is stopping.
    pub(crate) async fn opened(&self) -> Result<(), Failure> {
        if self.state.engine().await?.credentials().is_some() {
            self.state.wait_for_listen_addresses().await;
        }
        self.state.publish().await;
        Ok(())
    }

    /// Applies `ops` atomically. They are durable on this node when the call returns.
    ///
    /// The call also waits until the members in `wait` have the write, or until `timeout`; see [`Written::met`]. Without a
    /// timeout, it waits for up to ten seconds, and only as long as enough members are online.
    ///
    /// # Errors
    /// If the write is refused, for example on a node with the role `reader` or a former member. Nothing is written then.
    pub async fn write(
        &self,
        ops: Vec<Op>,
        wait: Wait,
        timeout: impl Into<Option<Duration>>,
    ) -> Result<Written, Failure> {
        ops::write::commit(&self.state, ops, wait, timeout.into()).await
    }

    /// Reads a key from the local replica.
    ///
    /// # Errors
    /// If the node is no longer a member, or the daemon is stopping or overloaded.
    pub async fn get(&self, key: &Key) -> Result<Option<KeyContent>, Failure> {
        ops::read::get(&self.state, key.clone()).await
    }

    /// Changes a cell of the DHT, like `POST /v1/dht/write`.
    ///
    /// # Errors
    /// If the change is refused, or no quorum of owners stores it in time. After a timeout, some owners may have it.
    pub async fn dht_write(&self, request: DhtWrite) -> Result<DhtWritten, Failure> {
        ops::dht::write(&self.state, request).await
    }

    /// Reads a cell of the DHT from a quorum of its owners.
    ///
    /// # Errors
    /// `no_such_key` if the cell doesn't exist, or `inconclusive` if a member that may hold it is offline.
    pub async fn dht_get(&self, key: &str, query: DhtCellQuery) -> Result<DhtCell, Failure> {
        ops::dht::cell(&self.state, key, query).await
    }

    /// Stores a blob in the DHT, under its hash.
    ///
    /// # Errors
    /// As for [`dht_write`](Self::dht_write).
    pub async fn put_blob(&self, bytes: &[u8], query: DhtBlobQuery) -> Result<DhtBlob, Failure> {
        ops::dht::put_blob(&self.state, bytes, query).await
    }

    /// Fetches a blob from the DHT.
    ///
    /// # Errors
    /// As for [`dht_get`](Self::dht_get).
    pub async fn get_blob(&self, hash: BlobHash, query: DhtTimeQuery) -> Result<Vec<u8>, Failure> {
        ops::dht::blob(&self.state, hash, query).await
    }

    /// Counts the members by state, including this node.
    ///
    /// # Errors
    /// If the node is no longer a member, or the daemon is stopping or overloaded.
    pub async fn members(&self) -> Result<Counts, Failure> {
        ops::members::counts(&self.state).await
    }

    /// Returns the daemon's problems, like `GET /healthz`. It returns even while the node or the disk hangs.
    pub async fn health(&self) -> Health {
        ops::status::health(&self.state).await
    }

    /// Returns the member counts and the problems, for the service manager's status line and watchdog.
    ///
    /// This call also succeeds on a former member, because a watchdog restart wouldn't help there. It doesn't probe the disk, so
    /// that an idle disk can sleep.
    pub(crate) async fn service_status(&self) -> Result<(Counts, Vec<String>), Failure> {
        let stats = ops::status::NodeStats::query(&*self.state.engine().await?).await?;
        Ok((
            stats.members,
            self.state.problems().await.iter().map(|problem| problem.message().to_owned()).collect(),
        ))
    }

    /// Reads the configuration file again, like `POST /v1/config/reload`. The result is logged.
    pub(crate) async fn reload_config(&self) {
        let _ = ops::config::reload(&self.state).await;
    }

    /// Replaces the member's tags.
    ///
    /// # Errors
    /// If the tags are invalid, or the daemon is stopping.
    pub async fn set_tags(&self, tags: Tags) -> Result<(), Failure> {
        chinwag_base::tag::check(&tags).map_err(|e| Failure::new(Kind::BadRequest, e.to_string()))?;
        self.state.set_tags(tags).await
    }

    /// Subscribes to the events of all levels, like `GET /v1/events`.
    pub fn events(&self) -> Subscription {
        self.state.bus().events(Level::Trace)
    }

    /// Subscribes to the changes of all keys, like `GET /v1/watch`.
    ///
    /// # Errors
    /// If the node is no longer a member, or the daemon is stopping.
    pub async fn changes(&self) -> Result<Subscription, Failure> {
        ops::read::changes(&self.state).await
    }

    /// Creates an invite that admits `uses` nodes as members, and expires after `ttl`.
    ///
    /// # Errors
    /// If the node has no overlay or is not an admin, or the invite can't be stored.
    pub async fn invite(&self, uses: u32, ttl: Duration) -> Result<Invite, Failure> {
        ops::invite::create(&self.state, uses, ttl, Offer::MEMBER).await
    }

    /// Waits until a client requests a stop, restart or leave. Call [`stop`](Self::stop) afterwards.
    ///
    /// # Errors
    /// The failure that has stopped the node, such as a disk error.
    pub async fn stopped(&self) -> Result<StopMode, Failure> {
        match self.state.stopped().await {
            StopReason::Failed(why) => {
                Err(Failure::new(Kind::Storage, "the daemon has stopped because of a failure")
                    .because(why)
                    .hint("read its log")
                    .hint("chinwag doctor    examines its store"))
            }
            StopReason::Superseded | StopReason::Outdated(_) => {
                let failure = self.state.data_dir().superseded_failure();
                Err(match self.state.data_dir().check_not_superseded() {
                    Ok(()) => failure
                        .because("that could not be recorded on the disk: a start here stops the other copy"),
                    Err(_) => failure,
                })
            }
            StopReason::Requested(ending) => Ok(ending),
        }
    }

    /// Stops the daemon: notifies the other members, and closes the store. The node stays a member.
    pub async fn stop(self) {
        // If archiving fails after a client's leave request, the next start reports that the node has left.
        let _ = self.shut_down(StopMode::Stop).await;
    }

    /// Hands over the data that only this node has, leaves the overlay permanently, erases the key, and stops.
    ///
    /// # Errors
    /// If the handoff fails or doesn't finish within `timeout`. The node is stopped then, and still a member.
    pub async fn leave(self, timeout: Duration) -> Result<(), Failure> {
        let left = ops::leave::leave(&self.state, false, Some(timeout)).await.map(drop);
        let ended = self.shut_down(StopMode::Stop).await;
        left.and(ended)
    }

    /// Leaves the overlay if `--leave-on-terminate` is set. A failure is logged, and the node stays a member.
    pub(crate) async fn leave_on_terminate(&self) {
        if self.state.config().leave_on_terminate
            && let Ok(engine) = self.state.engine().await
            && engine.credentials().is_some()
            && let Err(why) = ops::leave::leave(&self.state, false, Some(TERM_HANDOFF_TIMEOUT)).await
        {
            let why = format!("{}: {}", why.message, why.because.join("; "));
            self.state.events().emit(LogEvent::new(Level::Warn, "leave.failed").with("why", why));
        }
    }

    /// Stops the tasks and the engine. It fails only if the daemon has left its overlay and its data can't be archived.
    pub(crate) async fn shut_down(self, ending: StopMode) -> Result<(), Failure> {
        self.tasks.shutdown().await;
        // Remove the runtime directory entry first: its API has already stopped, and closing the engine takes a moment.
        self.state.registration().withdraw();
        let engine = self.state.take_engine().await;
        let mut left = None;
        if let Some(engine) = engine
            && engine.stop(ending).await == StopReason::Requested(StopMode::Leave)
        {
            left = Some(engine.id());
        }
        self.state.history().save();
        self.state.events().emit(LogEvent::new(Level::Info, "daemon.stopped"));
        self.state.events().save();
        let archived = left.map_or(Ok(()), |id| self.state.data_dir().archive(id));
        // An open API connection may keep `state` alive, so the name and the data directory are released explicitly.
        self.state.registration().release();
        self.state.data_dir().release();
        archived
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.tasks.abort();
    }
}

#[cfg(test)]
mod tests;
