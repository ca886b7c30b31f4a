//! A running node: store, network and driver, for one overlay or for none.
//!
//! An [`Engine`] is the handle of the driver's task, which owns the node. A daemon that joins an overlay
//! stops its engine and starts another on the same data directory.
//! [`State`] holds everything that outlives such a restart.

pub(crate) mod authorizer;
pub(crate) mod awaited;
pub(crate) mod blob_store;
mod command;
mod deferred;
mod driver;
pub(crate) mod file_copies;
pub(crate) mod gauges;
pub(crate) mod health;
mod hidden_files;
mod listen;
pub(crate) mod problem;
mod recovery;
mod registration;
pub(crate) mod requests;
pub(crate) mod services;
mod slots;
mod start;
mod state;
mod supervisor;

pub(crate) use command::{
    Command, EngineError, KeyReader, ReplicaSummary, SaveUndo, StopMode, StopReason, stopping,
};
pub(crate) use deferred::DeferredAddresses;
pub(crate) use hidden_files::HiddenFiles;
pub(crate) use listen::{addresses_to_bind, unusual_port, usual_port_hint};
pub(crate) use recovery::{check_files, check_grant};
pub(crate) use slots::Slots;
pub(crate) use start::RunningDrivers;
pub(crate) use state::State;
pub(crate) use supervisor::Supervisor;

use crate::config::Listen;
use crate::data_dir::disk;
use crate::events::EventSink;
use crate::roster::{Names, Roster};
use authorizer::Authorizer;
use chinwag_api::{Failure, Kind, Writes};
use chinwag_base::DiskError;
use chinwag_base::auth::invite::Secret;
use chinwag_base::{Address, Generation, Keypair, Moment, NodeId, Role, WallTime};
use chinwag_crdt::Dot;
use chinwag_membership::Membership;
use chinwag_net::kad;
use chinwag_net::nat::ExternalAddresses;
use chinwag_net::transport::{Network, PeerClocks};
use chinwag_node::{Input, Node};
use chinwag_os::task::spawn_blocking;
use chinwag_os::{Progress, clock, lock};
use chinwag_store::{Credentials, Past, Storage};
use command::{Query, QueryAnswer};
use file_copies::FileCopies;
pub(crate) use gauges::Gauges;
use problem::{Problem, ProblemKind, RESTART_HINT, check_disk_hint};
use requests::Request;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};

/// The interval at which the node is asked whether its members are durable.
const STORED_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The interval at which peers are asked for a receipt.
const RECEIPT_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A member to dial first, and its addresses.
pub(crate) type Seed = (NodeId, Vec<Address>);

/// The handle of a running node. Dropping it stops the node.
pub(crate) struct Engine {
    keypair: Keypair,
    credentials: Option<Credentials>,
    /// Whether the node was a member, and has started without `overlay.toml`.
    has_lost_credentials: bool,
    authorizer: Authorizer,
    generation: Generation,
    events: EventSink,
    gauges: Arc<Mutex<Gauges>>,
    external_addresses: Arc<Mutex<ExternalAddresses>>,
    driver_progress: Progress,
    network: Option<Network>,
    udp_fault: Option<String>,
    clocks: PeerClocks,
    storage: Storage,
    storage_progress: [Progress; 3],
    past: Past,
    hidden_files: HiddenFiles,
    file_copies: tokio::sync::Mutex<FileCopies>,
    adopted_pins: Option<tokio::sync::Mutex<BTreeSet<Dot>>>,
    commands: mpsc::Sender<Command>,
    stopped: watch::Receiver<Option<StopReason>>,
    /// The tasks of the driver, the past, the port mapper and the gateway.
    tasks: Supervisor,
    /// The storage threads.
    threads: Mutex<Vec<JoinHandle<()>>>,
    kad_gateway: Option<kad::KadGateway>,
    /// Locked during [`Engine::stop`], so that a second call returns only when the first is done.
    shutdown: tokio::sync::Mutex<Shutdown>,
}

/// What [`Engine::stop`] needs to replace damaged databases.
struct Shutdown {
    /// Receives the node when the driver ends, unless its state was never loaded.
    node: oneshot::Receiver<Box<Node>>,
    has_rewritten: bool,
}

impl Engine {
    /// Binds a deferred address of `listen` or `open`.
    pub(crate) fn listen(&self, setting: &str, listen: Listen) -> std::io::Result<()> {
        listen.check_free(setting)?;
        let addresses = listen::addresses_to_bind(listen);
        let is_queued = match setting {
            "open" => self.kad_gateway().is_some_and(|gateway| gateway.listen(addresses)),
            _ => self.network().is_some_and(|network| network.listen(addresses)),
        };
        if is_queued { Ok(()) } else { Err(std::io::ErrorKind::ResourceBusy.into()) }
    }

    /// Why this node listens by TCP alone on an address, if it does.
    pub(crate) fn udp_fault(&self) -> Option<&str> {
        self.udp_fault.as_deref()
    }

    pub(crate) fn id(&self) -> NodeId {
        self.keypair.id()
    }

    pub(crate) fn keypair(&self) -> &Keypair {
        &self.keypair
    }

    /// The overlay's name and this node's grant; `None` outside an overlay.
    pub(crate) fn credentials(&self) -> Option<&Credentials> {
        self.credentials.as_ref()
    }

    /// The credentials, or `no_overlay` with the commands that create them.
    pub(crate) fn require_overlay(&self) -> Result<&Credentials, Failure> {
        self.credentials().ok_or_else(|| {
            Failure::new(Kind::NoOverlay, "this daemon belongs to no overlay yet")
                .hint("chinwag init NAME    creates one")
                .hint("chinwag join TOKEN    joins one; a member's `chinwag invite` prints the TOKEN")
        })
    }

    /// The credentials, unless the node was evicted or has left.
    pub(crate) fn valid_credentials(&self) -> Option<&Credentials> {
        self.credentials().filter(|_| self.check_member().is_ok())
    }

    pub(crate) fn authorizer(&self) -> &Authorizer {
        &self.authorizer
    }

    pub(crate) fn generation(&self) -> Generation {
        self.generation
    }

    /// The transport to the peers; `None` outside an overlay.
    pub(crate) fn network(&self) -> Option<&Network> {
        self.network.as_ref()
    }

    /// The other members' wall clocks, as last measured.
    pub(crate) fn clocks(&self) -> &PeerClocks {
        &self.clocks
    }

    pub(crate) fn storage(&self) -> &Storage {
        &self.storage
    }

    pub(crate) fn past(&self) -> &Past {
        &self.past
    }

    pub(crate) fn file_copies(&self) -> &tokio::sync::Mutex<FileCopies> {
        &self.file_copies
    }

    pub(crate) fn hidden_files(&self) -> HiddenFiles {
        self.hidden_files.clone()
    }

    /// The pins of the files whose chunks are adopted; `None` if the start has found no unindexed blob.
    pub(crate) fn adopted_pins(&self) -> Option<&tokio::sync::Mutex<BTreeSet<Dot>>> {
        self.adopted_pins.as_ref()
    }

    /// The Kademlia gateway; `None` without `--open`.
    pub(crate) fn kad_gateway(&self) -> Option<&kad::KadGateway> {
        self.kad_gateway.as_ref()
    }

    /// Passes a request to the node, and waits for its reply.
    pub(crate) async fn call<T>(&self, request: Request<T>) -> Result<T, EngineError> {
        let reply = self.request(|client| Command::Call(request.build_input, client.into())).await?;
        Ok((request.read_reply)(reply))
    }

    /// Like [`Engine::call`], for a write. Once the driver has it, a missing reply is no refusal.
    pub(crate) async fn call_write<T>(
        &self,
        request: Request<T>,
        save_undo: Option<SaveUndo>,
    ) -> Result<T, Failure> {
        let (client, reply) = oneshot::channel();
        self.send(Command::Call(request.build_input, command::Client { reply: client, save_undo }))?;
        let gone = |_| Failure::new(Kind::Gone, "the daemon stopped before it answered").after_write();
        reply.await.map(request.read_reply).map_err(gone)
    }

    pub(crate) fn events(&self) -> &EventSink {
        &self.events
    }

    /// Sends a command that has a reply channel, and waits for the reply.
    pub(crate) async fn request<T>(
        &self,
        command: impl FnOnce(oneshot::Sender<T>) -> Command,
    ) -> Result<T, EngineError> {
        let (reply, receiver) = oneshot::channel();
        self.send(command(reply))?;
        receiver.await.map_err(|_| EngineError::Stopping)
    }

    /// Reads from the node. `query` runs on the driver's task, so it must be quick.
    pub(crate) async fn query<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Node, &Names, Moment) -> T + Send + 'static,
    ) -> Result<T, EngineError> {
        self.query_roster(move |node, roster, now| query(node, roster.names(), now)).await
    }

    /// Like [`Engine::query`], with all that this daemon remembers about the members.
    pub(crate) async fn query_roster<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Node, &Roster, Moment) -> T + Send + 'static,
    ) -> Result<T, EngineError> {
        let query: Query = Box::new(move |node, roster, now| Box::new(query(node, roster, now)));
        let answer = self.run_query(query).await?;
        Ok(*answer.downcast::<T>().expect("a `T`, because the query has returned one"))
    }

    /// The part of [`Engine::query`] that is not generic, so that it is compiled once for all callers.
    async fn run_query(&self, query: Query) -> Result<QueryAnswer, EngineError> {
        self.request(|reply| Command::Query(query, reply)).await
    }

    /// The `limit` writes that the node has applied most recently.
    pub(crate) async fn latest_writes(&self, limit: usize) -> Result<Writes, EngineError> {
        self.request(|client| Command::LatestWrites(limit, client)).await
    }

    /// Stores an invite durably, after which its secret may be handed out.
    /// Returns false if too many invites are open.
    pub(crate) async fn add_invite(
        &self,
        secret: Secret,
        role: Role,
        uses: u32,
        not_after: WallTime,
    ) -> Result<bool, DiskError> {
        let is_added =
            self.storage.add_invite(secret, role, uses, not_after, self.authorizer.evictions()).await?;
        self.publish_tickets().await;
        Ok(is_added)
    }

    /// Passes the tickets of the stored invites to the node, for the relay servers.
    pub(crate) async fn publish_tickets(&self) {
        if let Some(tickets) = self.storage.tickets().await {
            let input = chinwag_membership::Input::Tickets(tickets);
            let _stopped = self.commands.send(Command::input(input)).await;
        }
    }

    /// Waits until the members and the access list are durable.
    ///
    /// # Errors
    /// A failure with the message `unstored` if the write fails. The daemon keeps retrying the write.
    pub(crate) async fn persist_members(&self, unstored: &str) -> Result<(), Failure> {
        self.send(Command::input(chinwag_membership::Input::Flush))?;
        while !self.query(|node, _, _| node.membership().is_stored()).await? {
            if let Some(why) = lock(&self.gauges).members_fault.clone() {
                return Err(disk::failure(unstored, why).because("repeat the command once the disk works"));
            }
            tokio::time::sleep(STORED_POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Like [`Engine::persist_members`], after a change of the access list. The change applies and spreads
    /// even if this fails, so the error is no refusal.
    pub(crate) async fn persist_access_change(&self, unstored: &str) -> Result<(), Failure> {
        let Err(failure) = self.persist_members(unstored).await else { return Ok(()) };
        if failure.kind != Kind::Storage {
            return Err(failure.after_write());
        }
        let mut unmet = Failure::new(Kind::WaitNotMet, failure.message);
        unmet.because = failure.because;
        unmet.tries = failure.tries;
        Err(unmet)
    }

    /// Waits until `peers` have stored this member and its access list, for `timeout` at most.
    /// Returns how many have, and of how many.
    pub(crate) async fn await_receipts(
        &self,
        peers: impl Fn(&Membership) -> Vec<NodeId> + Copy + Send + 'static,
        timeout: Duration,
    ) -> Result<(usize, usize), EngineError> {
        let count = move |node: &Node, _: &Names, _| {
            let peers = peers(node.membership());
            (peers.iter().filter(|peer| node.membership().has_receipt(peer)).count(), peers.len())
        };
        let deadline = clock::now() + timeout;
        loop {
            let (confirmed, all) = self.query(count).await?;
            if confirmed == all || clock::now() >= deadline {
                return Ok((confirmed, all));
            }
            self.send(Command::input(chinwag_membership::Input::RequestReceipts))?;
            tokio::time::sleep(RECEIPT_POLL_INTERVAL).await;
        }
    }

    /// See [`Gauges::disk_full_at`].
    pub(crate) fn disk_full_at(&self) -> Option<Moment> {
        lock(&self.gauges).disk_full_at()
    }

    /// See [`Gauges::end_disk_full`].
    pub(crate) fn end_disk_full(&self, at: Moment) {
        lock(&self.gauges).end_disk_full(at);
    }

    /// Takes [`Gauges::received_chunks`].
    pub(crate) fn take_received_chunks(&self) -> BTreeMap<chinwag_crdt::Dot, u64> {
        std::mem::take(&mut lock(&self.gauges).received_chunks)
    }

    /// Whether the node is new or has lost state, and has neither caught up nor accepted the loss.
    pub(crate) fn is_incomplete(&self) -> bool {
        let gauges = lock(&self.gauges);
        gauges.loss.is_some() || gauges.joining.is_some()
    }

    /// Whether a removal would pass its barrier at once. The driver isn't asked, so this costs a removal no time.
    /// After a pause, the driver's last answer is too old to count until the driver has noticed that pause.
    pub(crate) fn is_steady(&self) -> bool {
        let pause = Duration::from_millis(chinwag_node::OUTDATING_PAUSE_MS_MIN);
        lock(&self.gauges).steady_at.is_some_and(|at| clock::now() < at + pause)
    }

    /// The wait of a new member for the overlay's keys. It leaves the daemon healthy, because a restart would
    /// not help, and the tag `health` would run the hook of each member.
    pub(crate) fn joining_problem(&self) -> Option<chinwag_api::Problem> {
        lock(&self.gauges).joining.clone()
    }

    /// Whether the member list is complete, and a peer has confirmed it since the start.
    pub(crate) fn has_exchanged_views(&self) -> bool {
        lock(&self.gauges).has_exchanged_views
    }

    /// Simulates a partition from exactly these members.
    pub(crate) fn cut(&self, members: BTreeSet<NodeId>) {
        if let Some(network) = &self.network {
            network.cut(members);
        }
    }

    /// Dials a peer at these addresses.
    pub(crate) fn seed(&self, peer: NodeId, addresses: Vec<Address>) {
        // If the queue is full, the tasks repeat their seeds in a few seconds.
        let _ = self.send(Command::input(chinwag_membership::Input::Seed { peer, addresses }));
    }

    /// Dials a peer for a short time, at an address that a stranger may have chosen, as by a false DNS
    /// answer.
    pub(crate) fn dial_unverified(&self, peer: NodeId, address: Address) {
        let sender = address.socket.ip();
        let input = chinwag_membership::Input::Discovered { sender, peer, addresses: vec![address] };
        let _full = self.send(Command::input(input));
    }

    /// Connects to the relay server through which an invite has led to a member.
    pub(crate) fn use_invited_relay(&self, relay: chinwag_base::relay::RelayAddress) {
        let _full = self.send(Command::input(Input::InvitedThrough(relay)));
    }

    /// A snapshot of this node's listening and public addresses.
    pub(crate) fn external_addresses(&self) -> ExternalAddresses {
        lock(&self.external_addresses).clone()
    }

    /// A copy of the current traffic counters and faults.
    pub(crate) fn gauges(&self) -> Gauges {
        lock(&self.gauges).clone()
    }

    /// Checks that this node still belongs to its overlay.
    ///
    /// # Errors
    /// `not_member` if the node was evicted or has left. Its writes would reach no other member.
    pub(crate) fn check_member(&self) -> Result<(), Failure> {
        let Some(credentials) = &self.credentials else { return Ok(()) };
        self.authorizer.check_member(credentials)
    }

    /// The node's problems: an eviction, stuck threads and tasks, and the driver's faults.
    fn problems(&self) -> Vec<Problem> {
        use ProblemKind::{Evicted, Grant, Network, Records, Storage};
        let mut problems = Vec::new();

        if self.has_lost_credentials {
            let message = "this machine was a member, but overlay.toml is missing, so writes are refused";
            problems.push(Problem::new(Grant, message, "chinwag doctor"));
        }
        if let Err(why) = self.check_member() {
            let hint = why.tries.last().map_or("", String::as_str);
            problems.push(Problem::new(Evicted, why.message, hint));
        }

        let [committing, writing, reading] = &self.storage_progress;
        for (kind, progress, message) in [
            (Storage, committing, "the disk has not finished a write"),
            (Records, writing, "the disk has not finished a write of DHT records"),
            (Records, reading, "the disk has not finished a read of DHT records"),
        ] {
            problems.extend(Problem::if_stuck(kind, progress, message, &check_disk_hint()));
        }

        problems.extend(health::fault_problems(&lock(&self.gauges), clock::now()));
        problems.extend(self.driver_stuck_problem());
        if let Some(network) = &self.network {
            let message = "the task that owns the connections has not run";
            problems.extend(Problem::if_stuck(Network, network.progress(), message, RESTART_HINT));
        }
        problems.extend(self.dead_thread_problem());
        problems
    }

    /// Returns a problem if a storage thread has panicked. The driver can miss that, because it only notices
    /// when all threads of a store have ended, and the DHT's store has two.
    fn dead_thread_problem(&self) -> Option<Problem> {
        let threads = lock(&self.threads);
        let dead = threads.iter().find(|thread| thread.is_finished() && !self.has_stopped())?;
        let message = format!("the thread `{}` panicked", dead.thread().name().unwrap_or_default());
        Some(Problem::new(ProblemKind::Task, message, RESTART_HINT))
    }

    fn driver_stuck_problem(&self) -> Option<Problem> {
        Problem::if_stuck(
            ProblemKind::Node,
            &self.driver_progress,
            "the task that owns the node has not run",
            RESTART_HINT,
        )
    }

    /// Checks that the driver runs. A request to a stuck driver would wait forever.
    ///
    /// # Errors
    /// `timeout` if the driver is stuck. The message says for how long.
    pub(crate) fn check_responsive(&self) -> Result<(), Failure> {
        self.driver_stuck_problem()
            .map_or(Ok(()), |stuck| Err(Failure::new(Kind::Timeout, stuck.message()).hint(RESTART_HINT)))
    }

    /// Stops the node, and returns when the stores are closed. A database that is damaged on the disk is
    /// written anew first, because the node may have the only good copy.
    pub(crate) async fn stop(&self, mode: StopMode) -> StopReason {
        let mut shutdown = self.shutdown.lock().await;
        if let Some(gateway) = &self.kad_gateway {
            gateway.close().await;
        }
        let _ = self.commands.send(Command::Stop(mode)).await;
        let reason = self.stopped().await;
        self.tasks.shutdown().await;
        self.file_copies.lock().await.close().await;
        let threads = std::mem::take(&mut *lock(&self.threads));
        let storage = self.storage.clone();
        let mut node = shutdown.node.try_recv().ok();
        let is_clean = matches!(reason, StopReason::Requested(_));
        let events = self.events.clone();
        let report = move |notice| events.emit(recovery::notice_event(notice));
        let close = move || storage.close(threads, node.as_deref_mut(), is_clean, report);
        let span = self.events.span().clone();
        shutdown.has_rewritten |= spawn_blocking(move || span.in_scope(close)).await.unwrap_or_default();
        reason
    }

    /// Stops a node that has failed. Returns whether a damaged database was the cause, and is replaced now.
    pub(crate) async fn repair_after_failure(&self) -> bool {
        self.stop(StopMode::Stop).await;
        self.shutdown.lock().await.has_rewritten
    }

    pub(crate) fn has_stopped(&self) -> bool {
        // The sender is dropped without a reason if the driver panics.
        self.stopped.has_changed().is_err() || self.stopped.borrow().is_some()
    }

    /// Waits until the driver has stopped. The future doesn't keep the engine alive.
    pub(crate) fn stopped(&self) -> impl Future<Output = StopReason> + use<> {
        let mut stopped = self.stopped.clone();
        async move {
            let reason = stopped.wait_for(Option::is_some).await.map(|reason| reason.clone());
            reason.ok().flatten().unwrap_or_else(|| StopReason::Failed("the driver task panicked".into()))
        }
    }

    /// Queues a command without waiting.
    pub(crate) fn send(&self, command: Command) -> Result<(), EngineError> {
        self.commands.try_send(command).map_err(|e| match e {
            mpsc::error::TrySendError::Full(_) => EngineError::Busy,
            mpsc::error::TrySendError::Closed(_) => EngineError::Stopping,
        })
    }
}
