//! The start of an [`Engine`]: identity, stores, writers, sockets, driver, and last the replicated state.

use super::authorizer::Authorizer;
use super::awaited::ACCEPT_LOSS_HINT;
use super::blob_store::OverlayBlobStore;
use super::driver::{self, Connections, Disks, DriverResources};
use super::recovery::{self, lost_row_events, thread_start_failure};
use super::{
    Command, Engine, Gauges, Seed, Shutdown, State, StopMode, StopReason, Supervisor, health, listen, repair,
};
use crate::config::Config;
use crate::events::history::Recorder;
use crate::events::join_time::JoinTime;
use crate::events::last_seen::LastSeen;
use crate::events::{LogEvent, Reporter};
use chinwag_api::{Failure, Kind};
use chinwag_base::limits::API_QUEUE_MAX;
use chinwag_base::{Address, Generation, Grant, Keypair};
use chinwag_crdt::Verifier;
use chinwag_gossip::Gossip;
use chinwag_membership::StoredMembers;
use chinwag_net::kad::KadGateway;
use chinwag_net::transport::{Inbox, Network};
use chinwag_node::{Node, Recovered};
use chinwag_os::{Progress, clock, lock};
use chinwag_store::AgesFile;
use chinwag_store::Past;
use chinwag_store::data_dir::Credentials;
use chinwag_store::dht::{self, RecordStorage};
use chinwag_store::members::MembersWriter;
use chinwag_store::state::{self as storage, PendingWriter, StateFiles, StateStorage};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use tokio::sync::{mpsc, oneshot, watch};

impl Engine {
    /// Opens the stores, binds the sockets and starts the driver, from which point the node takes part in
    /// membership. Returns once the replicated state is loaded, so that no client sees an empty state.
    pub(super) async fn start(
        state: &State,
        config: &Config,
        seed: Option<Seed>,
        addresses: watch::Sender<Vec<Address>>,
    ) -> Result<Self, Failure> {
        let (commands, queue) = mpsc::channel(API_QUEUE_MAX);
        let startup = Startup::read_identity(state, config, commands, seed.is_some())?;
        let (opened, records, members) = startup.open_stores().await?;
        let (writers, jobs, recovered) = startup.start_writers(records, members)?;
        let sockets = startup.bind_sockets(&writers, &recovered.members).await?;
        let (node, build) = recovery::build_node(
            config,
            &startup.keypair,
            (startup.grant.clone(), startup.credentials.is_some()),
            state.name(),
            opened.generation,
            recovered,
            startup.verifier.clone(),
        );
        let engine = startup.start_driver(node, opened.generation, writers, sockets, queue, addresses);
        // The seed is dialled before the load, so that both proceed at the same time.
        if let Some((peer, addresses)) = seed {
            engine.seed(peer, addresses);
        }
        if let Err(failure) = engine.recover(opened.store, jobs, build).await {
            // Dropping the engine would stop the driver too, but would not wait until the stores are closed.
            engine.stop(StopMode::Stop).await;
            return Err(failure);
        }
        Ok(engine)
    }

    /// Reads the replicated state, passes it to the running node, and starts the writer thread.
    async fn recover(
        &self,
        mut store: StateFiles,
        jobs: PendingWriter,
        build: impl FnOnce(chinwag_gossip::Recovered) -> Gossip + Send + 'static,
    ) -> Result<(), Failure> {
        let load = move || store.load().map(|(state, lost_rows)| (store, Box::new(build(state)), lost_rows));
        let (store, gossip, lost_rows) = tokio::task::spawn_blocking(load).await.map_err(|e| {
            Failure::new(Kind::Internal, "the recovery of the state panicked").because(e.to_string())
        })??;
        lock(&self.threads).push(jobs.start(store).map_err(thread_start_failure)?);
        lock(&self.gauges).loss =
            health::loss_problem(gossip.replica().loss(), || ACCEPT_LOSS_HINT.to_owned());
        let damage = lost_row_events(&lost_rows).collect();
        // If the driver has stopped meanwhile, `stopped` reports the reason, so the send error is ignored.
        let _ = self.commands.send(Command::Recover(gossip, damage)).await;
        Ok(())
    }
}

/// The values that several steps need.
struct Startup<'a> {
    state: &'a State,
    config: &'a Config,
    keypair: Keypair,
    credentials: Option<Credentials>,
    grant: Grant,
    reporter: Reporter,
    /// Its clones share a cache, so the node needn't repeat the signature checks of the transport.
    verifier: Verifier,
    /// Shared with the driver, so that the engine can report a stuck driver without asking it.
    gauges: Arc<Mutex<Gauges>>,
    commands: mpsc::Sender<Command>,
    tasks: Supervisor,
}

struct Writers {
    storage: StateStorage,
    records: RecordStorage,
    disks: Disks,
    threads: Vec<JoinHandle<()>>,
    /// Blobs without an index entry may be the only copy of a file's chunks, so a task adopts them later.
    has_unindexed_blobs: bool,
}

struct Sockets {
    authorizer: Authorizer,
    transport: Option<(Network, Inbox)>,
    udp_fault: Option<String>,
    gateway: Option<KadGateway>,
}

impl<'a> Startup<'a> {
    fn read_identity(
        state: &'a State,
        config: &'a Config,
        commands: mpsc::Sender<Command>,
        is_joining: bool,
    ) -> Result<Self, Failure> {
        let data_dir = state.data_dir();
        let events = state.events();
        let keypair = data_dir.keypair(clock::entropy)?;
        let credentials = data_dir.credentials()?;
        let grant = recovery::own_grant(credentials.as_ref(), &keypair)?;
        events.set_membership(credentials.as_ref().map(|credentials| (credentials.overlay(), keypair.id())));
        let mut reporter =
            Reporter::new(keypair.id(), state.name().clone(), events.clone(), config.log_private);
        *reporter.last_seen_mut() = LastSeen::open(data_dir.last_seen_path());
        reporter.set_join_time(JoinTime::new(data_dir.joined_at(), is_joining));
        Ok(Startup {
            state,
            config,
            keypair,
            credentials,
            grant,
            reporter,
            verifier: Verifier::default(),
            gauges: Arc::default(),
            commands,
            tasks: state.new_supervisor(),
        })
    }

    /// Opens both databases and the members file, and logs what they have lost.
    async fn open_stores(&self) -> Result<(storage::Opened, dht::Opened, StoredMembers), Failure> {
        let data_dir = self.state.data_dir();
        let is_member = self.credentials.is_some();
        // Opening a store creates its missing files, so they are listed first.
        let missing = chinwag_store::missing::lost_files_at_start(data_dir, is_member);
        // A link that leads nowhere may be to a disk that isn't mounted, and fails below.
        let store_path = data_dir.store_path();
        if is_member && missing.iter().any(|(path, _)| *path == store_path && !path.is_symlink()) {
            repair::salvage_store(self.state, None).await?;
        }
        let opened = storage::open(&store_path, clock::wall(), rand::random())?;
        let records = repair::open_records(self.state)?;
        let members = match &self.credentials {
            Some(credentials) => recovery::stored_members(data_dir, credentials, &self.reporter)?,
            None => StoredMembers::default(),
        };
        recovery::log_losses(data_dir, missing, &records, &self.reporter);
        Ok((opened, records, members))
    }

    /// Starts the threads for the records. That for the state is pending, because the load needs its store.
    fn start_writers(
        &self,
        opened: dht::Opened,
        members: StoredMembers,
    ) -> Result<(Writers, PendingWriter, Recovered), Failure> {
        let (state_sender, state_results) = mpsc::unbounded_channel();
        let (storage, jobs) = StateStorage::new(state_sender);
        let (record_sender, record_results) = mpsc::unbounded_channel();
        let (records, threads) = RecordStorage::start(opened.store, self.keypair.id(), record_sender)
            .map_err(thread_start_failure)?;
        let (ages_file, ages) = AgesFile::open(self.state.data_dir().ages_path(), clock::now());

        let has_unindexed_blobs = !opened.unindexed.is_empty();
        let scrub = ages_file.scrub().map(chinwag_dht::Input::ResumeScrub);
        let found = [chinwag_dht::Input::Unindexed(opened.unindexed), chinwag_dht::Input::Lost(opened.lost)];
        for input in found.into_iter().chain(scrub) {
            // The queue is new, so this can't fail, and precedes any client's request.
            let _ = self.commands.try_send(Command::Input(input.into()));
        }

        let disks = Disks::new(
            (storage.clone(), state_results),
            (records.clone(), record_results),
            ages_file,
            self.gauges.clone(),
        );
        let writers =
            Writers { storage, records, disks, threads: Vec::from_iter(threads), has_unindexed_blobs };
        // The node begins without its keys, so that it answers pings while a large state is read.
        let recovered = Recovered { state: Default::default(), members, records: opened.records, ages };
        Ok((writers, jobs, recovered))
    }

    async fn bind_sockets(&self, writers: &Writers, members: &StoredMembers) -> Result<Sockets, Failure> {
        // The stored evictions must apply from the first connection on, before the node has any output.
        let authorizer = Authorizer::new(
            self.keypair.clone(),
            self.grant.clone(),
            &members.access_changes,
            writers.storage.clone(),
            self.state.events().clone(),
        );
        // Without an overlay there are no members that could connect.
        if self.credentials.is_none() {
            listen::log_deferred_gateway(self.config, &self.reporter);
            return Ok(Sockets { authorizer, transport: None, udp_fault: None, gateway: None });
        }
        let blobs = Arc::new(OverlayBlobStore::new(writers.records.reader(), &self.commands));
        let gateway = listen::start_gateway(self.state, blobs, &self.tasks).await?;
        let started = listen::start_transport(self.state, &self.keypair, &authorizer, &self.verifier).await?;
        if let Some(why) = &started.udp_fault {
            self.reporter.emit(LogEvent::ListenNoUdp { why: why.clone() });
        }
        Ok(Sockets { authorizer, transport: Some(started.network), udp_fault: started.udp_fault, gateway })
    }

    /// Divides the parts between the driver's task and its handle.
    fn start_driver(
        self,
        node: Node,
        generation: Generation,
        writers: Writers,
        sockets: Sockets,
        queue: mpsc::Receiver<Command>,
        addresses: watch::Sender<Vec<Address>>,
    ) -> Engine {
        let Startup { state, config, credentials, mut reporter, gauges, tasks, .. } = self;
        let data_dir = state.data_dir();
        reporter.start(clock::now(), node.membership());
        let external = Arc::new(Mutex::new(listen::announced_addresses(config)));
        let network = sockets.transport.as_ref().map(|(network, _)| network.clone());
        let mapper = network
            .as_ref()
            .and_then(|_| listen::start_address_tasks(config, &external, state.events(), &tasks));
        let past = Past::open(data_dir.past_path(), config.past);
        tasks.spawn("past", past.clone().persist());
        let driver_progress = Progress::default();
        let resources = DriverResources {
            node,
            connections: Connections::new(
                sockets.transport,
                mapper,
                addresses,
                external.clone(),
                gauges.clone(),
            ),
            disks: writers.disks,
            members: credentials
                .as_ref()
                .map(|credentials| MembersWriter::start(data_dir.members_path(), credentials.overlay())),
            authorizer: sockets.authorizer.clone(),
            commands: queue,
            reporter,
            recorder: Recorder::new(state.history().clone(), clock::now()),
            past: past.clone(),
            events: state.events().clone(),
            gauges: gauges.clone(),
            services: state.services().clone(),
            progress: driver_progress.clone(),
        };
        let (stopped, shutdown) = spawn_driver(state, &tasks, resources);
        Engine {
            keypair: self.keypair,
            // Only a member has the members file.
            has_lost_credentials: credentials.is_none() && data_dir.members_path().exists(),
            credentials,
            authorizer: sockets.authorizer,
            generation,
            gauges,
            external_addresses: external,
            driver_progress,
            clocks: network.as_ref().map(Network::clocks).unwrap_or_default(),
            network,
            udp_fault: sockets.udp_fault,
            storage: writers.storage,
            records: writers.records,
            past,
            adopted_pins: writers.has_unindexed_blobs.then(tokio::sync::Mutex::default),
            commands: self.commands,
            stopped,
            tasks,
            threads: Mutex::new(writers.threads),
            kad_gateway: sockets.gateway,
            shutdown: shutdown.into(),
        }
    }
}

fn spawn_driver(
    state: &State,
    tasks: &Supervisor,
    resources: DriverResources,
) -> (watch::Receiver<Option<StopReason>>, Shutdown) {
    let (report_stop, stopped) = watch::channel(None);
    let (return_node, node) = oneshot::channel();
    tasks.spawn("driver", async move {
        let (reason, node) = driver::run(resources).await;
        if let Some(node) = node {
            let _ = return_node.send(Box::new(node));
        }
        let _ = report_stop.send(Some(reason));
    });
    let dir = state.data_dir().path().to_owned();
    (stopped, Shutdown { node, dir, events: state.events().clone(), has_rewritten: false })
}
