//! A running node: store, network and driver, for one overlay or for none.
//!
//! An [`Engine`] is the handle of the driver's task, which owns the node. A daemon that joins an overlay stops its engine and
//! starts another on the same data directory. [`State`] holds everything that outlives such a restart.

pub(crate) mod authorizer;
pub(crate) mod blob_store;
mod command;
mod driver;
pub(crate) mod gauges;
pub(crate) mod health;
mod listen;
mod recovery;
mod registration;
mod state;

pub use command::StopMode;
pub(crate) use command::{Command, EngineError, ReplicaSummary, StopReason, stopping};
pub(crate) use state::{ExistingStore, State};

use crate::config::Config;
use crate::events::history::{History, Recorder};
use crate::events::{EventSink, LogEvent, Reporter};
use crate::net::kad::{self, BlobStore};
use crate::net::nat::{ExternalAddresses, Mapper};
use crate::net::transport::{Network, PeerClocks};
use crate::store::ages::AgesFile;
use crate::store::data_dir::{Credentials, DataDir};
use crate::store::dht::{self as records, RecordStorage};
use crate::store::members::MembersWriter;
use crate::store::state::{self as storage, Jobs, Offer, OpenInvite, Opened, Storage, Store};
use authorizer::Authorizer;
use blob_store::OverlayBlobStore;
use chinwag_api::event::Level;
use chinwag_api::{Failure, Kind};
use chinwag_base::invite::Secret;
use chinwag_base::limits::API_QUEUE_MAX;
use chinwag_base::{Address, Generation, Grant, Keypair, Moment, Name, NodeId, RequestId, Role, WallTime};
use chinwag_crdt::Verifier;
use chinwag_dht::BlobHash;
use chinwag_gossip::Gossip;
use chinwag_membership::StoredMembers;
use chinwag_node::{Input, Node, Reply};
use chinwag_os::{Progress, clock, lock};
use driver::{Connections, Disks, Parts};
use gauges::Gauges;
use health::{CHECK_DISK, Problem, ProblemKind, RESTART};
use recovery::{no_thread, quarantined};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};

/// How often the node is asked whether its roll is durable.
const STORED_POLL: Duration = Duration::from_millis(2);

/// A member to dial first, and its addresses.
pub(crate) type Seed = (NodeId, Vec<Address>);

/// A running node.
pub(crate) struct Engine {
    /// The key.
    keypair: Keypair,
    /// The overlay's papers; `None` for a node on its own.
    credentials: Option<Credentials>,
    /// Its admission decisions, and the roll behind them.
    authorizer: Authorizer,
    /// This process life.
    generation: Generation,
    gauges: Arc<Mutex<Gauges>>,
    external_addresses: Arc<Mutex<ExternalAddresses>>,
    /// How the driver's task gets on.
    driving: Progress,
    network: Option<Network>,
    /// What the other members' clocks said.
    clocks: PeerClocks,
    storage: Storage,
    records: RecordStorage,
    commands: mpsc::Sender<Command>,
    stopped: watch::Receiver<Option<StopReason>>,
    /// The threads that write and read the disk.
    threads: Mutex<Vec<JoinHandle<()>>>,
    /// The Kademlia gateway, with `--open`.
    kad_gateway: Option<kad::KadGateway>,
}

impl Engine {
    /// Opens the store, binds the listeners and starts the driver. The node is a member from then on. Returns when it has
    /// its replicated state too, so no client sees it without.
    pub(crate) async fn start(
        data_dir: &DataDir,
        config: &Config,
        name: &Name,
        seed: Option<Seed>,
        log: EventSink,
        history: History,
        addresses: watch::Sender<Vec<Address>>,
    ) -> Result<Self, Failure> {
        let keypair = data_dir.keypair(clock::entropy)?;
        let credentials = data_dir.credentials()?;
        if let Some(credentials) = &credentials {
            recovery::check_grant(credentials, keypair.id())?;
        }
        // A node that has just joined has no databases as a member yet.
        let missing = crate::store::missing::at_start(data_dir, credentials.is_some() && seed.is_none());
        let opened = storage::open(&data_dir.store_path(), clock::wall(), rand::random())?;
        let Opened { store, generation } = opened;
        let held = records::open(&data_dir.records_path())?;

        let mut reporter = Reporter::new(keypair.id(), name.clone(), log.clone(), config.log_private);
        let members = match &credentials {
            Some(credentials) => recovery::stored_members(data_dir, credentials, &reporter)?,
            None => StoredMembers::default(),
        };
        for (path, why) in missing {
            let row = LogEvent::new(Level::Warn, "store.missing").with("path", path.display().to_string());
            reporter.emit(row.with("why", why));
        }
        for row in quarantined(&held.bad_rows) {
            reporter.emit(row);
        }

        let (report, stored) = mpsc::unbounded_channel();
        let (storage, jobs) = Storage::new(report);
        let (report, records_stored) = mpsc::unbounded_channel();
        let (records, record_threads) = RecordStorage::start(held.store, report).map_err(no_thread)?;
        let grant = credentials.as_ref().map(|credentials| credentials.grant.clone());
        // Without an overlay, a node is its own root and the only member.
        let grant = grant.unwrap_or_else(|| Grant::by_root(&keypair, keypair.id(), Role::Admin));
        let (commands, queue) = mpsc::channel(API_QUEUE_MAX);
        let blobs: Arc<dyn BlobStore> = Arc::new(OverlayBlobStore::new(records.reader(), &commands));
        let kad_gateway = match &credentials {
            Some(_) => listen::start_gateway(data_dir, config, blobs.clone(), log.clone()).await?,
            None => {
                if !config.open.is_empty() {
                    let why = "this daemon belongs to no overlay yet; the gateway opens when it does";
                    reporter.emit(LogEvent::new(Level::Info, "gateway.deferred").with("why", why));
                }
                None
            }
        };
        let verifier = Verifier::default();
        let authorizer =
            Authorizer::new(keypair.clone(), grant.clone(), &members.notices, storage.clone(), log.clone());
        let network = match &credentials {
            Some(_) => Some(
                listen::start_transport(data_dir, config, &keypair, &authorizer, blobs, &verifier).await?,
            ),
            // Without an overlay there are no members that could connect.
            None => None,
        };

        let (ages_file, ages) = AgesFile::open(data_dir.ages_path(), clock::now());
        let (node, build) = {
            let state = chinwag_gossip::Recovered::default();
            let recovered = chinwag_node::Recovered { state, members, records: held.records, ages };
            recovery::build_node(config, &keypair, grant, name, generation, recovered, verifier)
        };
        reporter.start(clock::now(), node.membership());
        let gauges = Arc::new(Mutex::new(Gauges::default()));
        let announced = config.announce.iter().flat_map(|at| listen::transports(*at)).collect();
        let external_addresses = Arc::new(Mutex::new(ExternalAddresses::new(announced)));
        let maps_ports = network.is_some() && config.port_mapping && !config.lab;
        let mapper = maps_ports.then(|| Mapper::start(external_addresses.clone(), log));
        let (network, inbox) = network.unzip();
        let clocks = network.as_ref().map(Network::clocks).unwrap_or_default();
        let driving = Progress::default();
        let parts = Parts {
            node,
            connections: Connections::new(
                network.clone().zip(inbox),
                mapper,
                addresses,
                external_addresses.clone(),
                gauges.clone(),
            ),
            disks: Disks::new(
                (storage.clone(), stored),
                (records.clone(), records_stored),
                ages_file,
                gauges.clone(),
            ),
            members: credentials
                .as_ref()
                .map(|credentials| MembersWriter::start(data_dir.members_path(), credentials.overlay())),
            authorizer: authorizer.clone(),
            commands: queue,
            reporter,
            recorder: Recorder::new(history, clock::now()),
            gauges: gauges.clone(),
            progress: driving.clone(),
        };
        let (tell, stopped) = watch::channel(None);
        tokio::spawn(async move {
            let how = driver::run(parts).await;
            let _ = tell.send(Some(how));
        });
        let engine = Engine {
            keypair,
            credentials,
            authorizer,
            generation,
            gauges,
            external_addresses,
            driving,
            network,
            clocks,
            storage,
            records,
            commands,
            stopped,
            threads: Mutex::new(record_threads.into_iter().collect()),
            kad_gateway,
        };
        if let Some((peer, addresses)) = seed {
            engine.seed(peer, addresses);
        }
        if let Err(failure) = engine.recover(store, jobs, build).await {
            engine.stop(StopMode::Stop).await;
            return Err(failure);
        }
        Ok(engine)
    }

    /// Reads the replicated state, passes it to the running node, and starts the writer thread.
    async fn recover(
        &self,
        mut store: Store,
        jobs: Jobs,
        build: impl FnOnce(chinwag_gossip::Recovered) -> Gossip + Send + 'static,
    ) -> Result<(), Failure> {
        let load = move || store.load().map(|(state, bad_rows)| (store, Box::new(build(state)), bad_rows));
        let (store, gossip, bad_rows) = tokio::task::spawn_blocking(load).await.map_err(|e| {
            Failure::new(Kind::Internal, "the recovery of the state panicked").because(e.to_string())
        })??;
        lock(&self.threads).push(jobs.start(store).map_err(no_thread)?);
        let rows = quarantined(&bad_rows).collect();
        // A driver that has stopped meanwhile reports that itself.
        let _ = self.commands.send(Command::Recover(gossip, rows)).await;
        Ok(())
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

    pub(crate) fn authorizer(&self) -> &Authorizer {
        &self.authorizer
    }

    pub(crate) fn generation(&self) -> Generation {
        self.generation
    }

    /// `None` outside an overlay.
    pub(crate) fn network(&self) -> Option<&Network> {
        self.network.as_ref()
    }

    /// The other members' wall clocks, as measured when they connected.
    pub(crate) fn clocks(&self) -> &PeerClocks {
        &self.clocks
    }

    pub(crate) fn storage(&self) -> &Storage {
        &self.storage
    }

    pub(crate) fn records(&self) -> &RecordStorage {
        &self.records
    }

    /// `None` without `--open`.
    pub(crate) fn kad_gateway(&self) -> Option<&kad::KadGateway> {
        self.kad_gateway.as_ref()
    }

    /// Passes a request to the node, and waits for its reply.
    pub(crate) async fn call<I: Into<Input>>(
        &self,
        ask: impl FnOnce(RequestId) -> I + Send + 'static,
    ) -> Result<Reply, EngineError> {
        self.request(|reply| Command::Call(Box::new(move |request| ask(request).into()), reply)).await
    }

    /// Sends a command of the driver that has an answer, and waits for it.
    pub(crate) async fn request<T>(
        &self,
        command: impl FnOnce(oneshot::Sender<T>) -> Command,
    ) -> Result<T, EngineError> {
        let (reply, answer) = oneshot::channel();
        self.send(command(reply))?;
        answer.await.map_err(|_| EngineError::Stopping)
    }

    /// Looks at the node. `look` runs on the driver's task: it must be quick.
    pub(crate) async fn query<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Node, &Reporter, Moment) -> T + Send + 'static,
    ) -> Result<T, EngineError> {
        self.request(|reply| {
            Command::Query(Box::new(move |node, reporter, now| {
                let _ = reply.send(look(node, reporter, now));
            }))
        })
        .await
    }

    /// Stores an invite. Its secret may be given away afterwards.
    pub(crate) async fn add_invite(
        &self,
        secret: Secret,
        offer: Offer,
        uses: u32,
        not_after: WallTime,
    ) -> Result<bool, String> {
        let invite = OpenInvite { offer, created: clock::wall(), not_after, uses, bound: Vec::new() };
        self.storage.add_invite(secret, invite, clock::wall()).await
    }

    /// Waits until the roll is durable, and the invites have ended that an eviction in it ends.
    ///
    /// # Errors
    /// Why the disk refuses. The write is retried.
    pub(crate) async fn store_roll(&self) -> Result<(), String> {
        let is_stored = || self.query(|node, _, _| node.membership().is_stored());
        while !is_stored().await.map_err(|why| Failure::from(why).message)? {
            if let Some(why) = lock(&self.gauges).members_fault.clone() {
                return Err(why);
            }
            tokio::time::sleep(STORED_POLL).await;
        }
        self.storage.flush_invites().await
    }

    /// Walks to a blob by Kademlia.
    pub(crate) async fn find_blob(&self, hash: BlobHash) -> Option<Vec<u8>> {
        self.network.as_ref()?.find_blob(hash).await
    }

    /// Cuts off these members, and no others.
    pub(crate) fn cut(&self, members: BTreeSet<NodeId>) {
        if let Some(network) = &self.network {
            network.cut(members);
        }
    }

    /// Dials a peer at these addresses.
    pub(crate) fn seed(&self, peer: NodeId, addresses: Vec<Address>) {
        // A full queue: discovery comes again in a few seconds.
        let _ = self.send(Command::Input(chinwag_membership::Input::Seed { peer, addresses }.into()));
    }

    /// A snapshot of this node's listening and public addresses.
    pub(crate) fn external_addresses(&self) -> ExternalAddresses {
        lock(&self.external_addresses).clone()
    }

    /// Traffic and faults, as they are now.
    pub(crate) fn gauges(&self) -> Gauges {
        lock(&self.gauges).clone()
    }

    /// Whether this node still belongs to its overlay.
    ///
    /// # Errors
    /// If it is evicted, has left, or is a guest whose time is over. Its writes would reach no other member.
    pub(crate) fn check_member(&self) -> Result<(), Failure> {
        let Some(credentials) = &self.credentials else { return Ok(()) };
        self.authorizer.check_member(credentials)
    }

    /// The node's problems: an eviction, stuck threads and tasks, and the driver's faults.
    fn problems(&self) -> Vec<Problem> {
        use ProblemKind::{Evicted, Network, Records, Storage};
        let evicted = self.check_member().err();
        let disk = |kind, progress, message| Problem::if_stuck(kind, progress, message, CHECK_DISK);
        let [writing, reading] = self.records.progress();
        let problems = [
            evicted
                .map(|why| Problem::new(Evicted, why.message, why.tries.last().map_or("", String::as_str))),
            disk(Storage, self.storage.progress(), "the disk has not finished a write"),
            disk(Records, writing, "the disk has not finished a write of DHT records"),
            disk(Records, reading, "the disk has not finished a read of DHT records"),
        ];
        let network = self.network.as_ref().and_then(|network| {
            let message = "the task that owns the connections has not run";
            Problem::if_stuck(Network, network.progress(), message, RESTART)
        });
        let faults = health::faults(&lock(&self.gauges), clock::now());
        problems.into_iter().flatten().chain(faults).chain(self.driver_stuck()).chain(network).collect()
    }

    fn driver_stuck(&self) -> Option<Problem> {
        Problem::if_stuck(
            ProblemKind::Node,
            &self.driving,
            "the task that owns the node has not run",
            RESTART,
        )
    }

    /// Checks that the driver runs. A request to a stuck driver would wait forever.
    ///
    /// # Errors
    /// `timeout`, with the time for which it has not run.
    pub(crate) fn check_responsive(&self) -> Result<(), Failure> {
        self.driver_stuck()
            .map_or(Ok(()), |stuck| Err(Failure::new(Kind::Timeout, stuck.message()).hint(RESTART)))
    }

    /// Ends the node and returns when the store is closed.
    pub(crate) async fn stop(&self, ending: StopMode) -> StopReason {
        if let Some(gateway) = &self.kad_gateway {
            gateway.close().await;
        }
        let _ = self.commands.send(Command::Stop(ending)).await;
        let how = self.stopped().await;
        // The driver has done so already, unless it panicked.
        self.storage.close();
        self.records.close();
        let threads = std::mem::take(&mut *lock(&self.threads));
        let _ = tokio::task::spawn_blocking(move || threads.into_iter().for_each(|t| drop(t.join()))).await;
        how
    }

    /// Whether the node has stopped.
    pub(crate) fn has_stopped(&self) -> bool {
        self.stopped.borrow().is_some()
    }

    /// Waits until the driver has stopped. The future doesn't keep the engine alive.
    pub(crate) fn stopped(&self) -> impl Future<Output = StopReason> + use<> {
        let mut stopped = self.stopped.clone();
        async move {
            let reason = stopped.wait_for(Option::is_some).await.map(|reason| reason.clone());
            reason.ok().flatten().unwrap_or_else(|| StopReason::Failed("the driver task panicked".into()))
        }
    }

    /// Sends a command of the driver that has no answer.
    pub(crate) fn send(&self, command: Command) -> Result<(), EngineError> {
        self.commands.try_send(command).map_err(|e| match e {
            mpsc::error::TrySendError::Full(_) => EngineError::Busy,
            mpsc::error::TrySendError::Closed(_) => EngineError::Stopping,
        })
    }
}
