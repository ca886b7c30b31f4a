//! The library's interface: [`Daemon::start`], and the [`Handle`] of a running daemon.

use crate::config::Config;
use crate::engine::health::{Problem, ProblemKind};
use crate::engine::{State, StopMode, StopReason};
use crate::events::bus::{EventBus, Subscription};
use crate::events::{EventSink, LogEvent};
use crate::http;
use crate::ops::join::enter;
use crate::store::data_dir::{Credentials, DataDir};
use crate::store::state::Offer;
use crate::tasks::{self, hook, unattended};
use chinwag_api::event::Level;
use chinwag_api::runtime::Runtime;
use chinwag_api::{Failure, Kind};
use chinwag_base::{Address, Invite, Key, Name, NodeId, Tags};
use chinwag_crdt::{Op, Read};
use chinwag_dht::Ask;
use chinwag_gossip::{Wait, Written};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;

/// How long the owners of a record have to answer a program that embeds the daemon.
const DHT_WITHIN: Duration = Duration::from_secs(10);
/// Time for the hand-over on TERM. With the confirmation it stays within the ten seconds after which Docker kills a container.
const TERM_HAND_OVER_TIMEOUT: Duration = Duration::from_secs(5);

/// A daemon to be started.
#[derive(Debug)]
pub struct Daemon;

/// A running daemon. Dropping it stops the daemon as [`Handle::stop`] does, but without waiting for it.
pub struct Handle {
    state: Arc<State>,
    tasks: Vec<JoinHandle<()>>,
}

impl Daemon {
    /// Starts a daemon: takes its home's lock and a name, joins the overlay that it was told to join, opens the
    /// store, binds the listeners and serves the API.
    ///
    /// # Errors
    /// Whatever stands in the way, told for people. Nothing is left running.
    pub async fn start(config: Config) -> Result<Handle, Failure> {
        let data_dir = DataDir::open(&config.data)?;
        data_dir.check_not_superseded()?;
        unattended::check_not_left(&data_dir, &config)?;
        let claim =
            config.runtime_dir.as_ref().map(|dir| Runtime::at(dir).claim(&config.name)).transpose()?;
        let events = EventSink::open(EventBus::new(rand::random()), data_dir.events_path());
        // Subscribed before the engine starts, so that the hook misses no event.
        let hook = config.on_member.clone().map(|command| (command, events.bus().events(Level::Info)));
        if let Some(path) = &config.invite_to {
            unattended::clear(path)?;
        }
        if let Some(overlay) = &config.init {
            unattended::found(&data_dir, overlay)?;
        }
        let seed = match &config.join {
            Some(join) => enter(&data_dir, join, &events).await?,
            None => None,
        };
        let socket = claim.as_ref().map(|claim| claim.socket().to_owned());
        let state = State::start(config, data_dir, claim, events.clone(), seed).await?;
        let listener = match socket.as_deref().map(http::bind).transpose() {
            Ok(listener) => listener,
            Err(failure) => {
                state.engine().await?.stop(StopMode::Stop).await;
                return Err(failure);
            }
        };
        let mut tasks = tasks::spawn_all(&state);
        if let Some(listener) = listener {
            tasks.push(tokio::spawn(http::serve(state.clone(), listener)));
        }
        if let Some((command, subscription)) = hook {
            tasks.push(tokio::spawn(hook::run(command, state.name().to_string(), subscription, events)));
        }
        Ok(Handle { state, tasks })
    }
}

impl Handle {
    /// The member's name; it has a suffix if another daemon of this machine had the one that was asked for.
    pub fn name(&self) -> &Name {
        self.state.name()
    }

    /// The path for events of the process.
    pub(crate) fn log(&self) -> &EventSink {
        self.state.events()
    }

    /// Stores the name for starts without a flag.
    pub(crate) fn save_name(&self, name: &Name) {
        self.state.data_dir().save_name(name);
    }

    /// The node.
    pub async fn id(&self) -> Result<NodeId, Failure> {
        Ok(self.state.engine().await?.id())
    }

    /// The overlay that it belongs to, if it does.
    ///
    /// # Errors
    /// Only if the daemon is stopping.
    pub async fn overlay(&self) -> Result<Option<Credentials>, Failure> {
        Ok(self.state.engine().await?.credentials().cloned())
    }

    /// Its connections, on which a benchmark sends the frames of a hostile member. Not stable.
    #[doc(hidden)]
    pub async fn network(&self) -> Option<crate::net::transport::Network> {
        self.state.engine().await.ok()?.network().cloned()
    }

    /// Where it listens, with concrete ports.
    pub fn addresses(&self) -> Vec<Address> {
        self.state.addresses()
    }

    /// Waits until it can be reached: its API already can, and in an overlay its sockets take a moment to open.
    ///
    /// # Errors
    /// Only if the daemon is stopping.
    pub(crate) async fn opened(&self) -> Result<(), Failure> {
        if self.state.engine().await?.credentials().is_some() {
            self.state.addresses_opened().await;
        }
        // Others on this machine find it by its entry.
        self.state.publish().await;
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
        let engine = self.state.member_engine().await?;
        http::commit(&engine, ops, wait, timeout).await?.map_err(http::write_failure)
    }

    /// What a key holds, as of now, on this node.
    ///
    /// # Errors
    /// If the daemon is no longer a member, or is stopping or overloaded.
    pub async fn get(&self, key: &Key) -> Result<Option<Read>, Failure> {
        let key = key.clone();
        Ok(self
            .state
            .member_engine()
            .await?
            .query(move |node, _, _| node.gossip().replica().get(&key))
            .await?)
    }

    /// Asks the owners of a record of the DHT, and returns what came of it.
    ///
    /// # Errors
    /// If the daemon is no longer a member, or is stopping or overloaded.
    pub async fn dht(&self, ask: Ask) -> Result<chinwag_dht::Reply, Failure> {
        let engine = self.state.member_engine().await?;
        Ok(http::ask_owners(&engine, ask, DHT_WITHIN).await?)
    }

    /// How many members are alive, suspected, down and gone, as this one sees it; it counts itself.
    ///
    /// # Errors
    /// If the daemon is no longer a member, or is stopping or overloaded.
    pub async fn members(&self) -> Result<chinwag_api::Counts, Failure> {
        self.state.member_engine().await?;
        http::members(&self.state).await
    }

    /// What keeps the daemon from its work, for people; nothing if all is well. It answers also while the node hangs.
    pub async fn problems(&self) -> Vec<String> {
        self.state.problems().await.iter().map(|problem| problem.message().to_owned()).collect()
    }

    /// The settings were read again: `refused` says why the daemon goes on with the earlier ones.
    pub(crate) fn settings_read(&self, refused: Option<&Failure>) {
        match refused {
            None => self.state.reported().clear(ProblemKind::Config),
            Some(why) => self.state.reported().report(Problem::new(
                ProblemKind::Config,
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
        self.state.set_tags(tags).await
    }

    /// The events of the node from now on, as `GET /v1/events` has them.
    pub fn events(&self) -> Subscription {
        self.state.bus().events(Level::Trace)
    }

    /// The changes that become visible from now on, as `GET /v1/watch` has them.
    pub fn changes(&self) -> Subscription {
        self.state.bus().changes()
    }

    /// Makes an invite for `uses` nodes that ends after `life`.
    ///
    /// # Errors
    /// If this node has no overlay, may not invite, or its disk refuses.
    pub async fn invite(&self, uses: u32, life: Duration) -> Result<Invite, Failure> {
        http::make_invite(&self.state, uses, life, Offer::MEMBER).await
    }

    /// Waits until a client asks the daemon to end, and returns how; then call [`stop`](Self::stop).
    ///
    /// # Errors
    /// Why the daemon cannot go on.
    pub async fn stopped(&self) -> Result<StopMode, Failure> {
        match self.state.stopped().await {
            StopReason::Failed(why) => {
                Err(Failure::new(Kind::Storage, "the daemon has stopped because of a failure")
                    .because(why)
                    .hint("read its log")
                    .hint("chinwag doctor    examines its store"))
            }
            StopReason::Superseded | StopReason::Outdated(_) => {
                let failure = self.state.data_dir().superseded();
                Err(match self.state.data_dir().check_not_superseded() {
                    Ok(()) => failure
                        .because("that could not be recorded on the disk: a start here stops the other copy"),
                    Err(_) => failure,
                })
            }
            StopReason::Requested(ending) => Ok(ending),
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
        let left = crate::ops::leave::leave(&self.state, false, Some(timeout)).await.map(drop);
        let ended = self.end(StopMode::Stop).await;
        left.and(ended)
    }

    /// Leaves the overlay if the settings ask for that on TERM. A failure is logged, and the node stays a member.
    pub(crate) async fn leave_on_terminate(&self) {
        if self.state.config().leave_on_terminate
            && let Ok(engine) = self.state.engine().await
            && engine.credentials().is_some()
            && let Err(why) = crate::ops::leave::leave(&self.state, false, Some(TERM_HAND_OVER_TIMEOUT)).await
        {
            let why = format!("{}: {}", why.message, why.because.join("; "));
            self.state.events().emit(LogEvent::new(Level::Warn, "leave.failed").with("why", why));
        }
    }

    /// Ends the daemon. It fails only if the daemon has left its overlay and its data can't be archived.
    pub(crate) async fn end(mut self, ending: StopMode) -> Result<(), Failure> {
        for task in std::mem::take(&mut self.tasks) {
            task.abort();
        }
        // The API has ended, and closing the engine takes a moment.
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
        // An API connection that is still open keeps `state`, but neither the name nor the home.
        self.state.registration().release();
        self.state.data_dir().release();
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
