//! The start of an [`Engine`]: identity, storage, sockets, driver, and last the replicated state.

use super::authorizer::Authorizer;
use super::awaited::{ACCEPT_LOSS_HINT, inviter_problem};
use super::blob_store::OverlayBlobStore;
use super::driver::{Connections, Disks, Driver};
use super::file_copies::FileCopies;
use super::recovery::{self, notice_event};
use super::{
    Command, Engine, Gauges, HiddenFiles, Seed, Shutdown, State, StopMode, Supervisor, health, listen,
};
use crate::config::Config;
use crate::data_dir::store_failure;
use crate::events::LogEvent;
use chinwag_api::{Failure, Kind};
use chinwag_base::limits::API_QUEUE_MAX;
use chinwag_base::{Address, Generation, Grant, Keypair};
use chinwag_crdt::Verifier;
use chinwag_gossip::Gossip;
use chinwag_membership::StoredMembers;
use chinwag_net::kad::KadGateway;
use chinwag_net::transport::{Inbox, Network};
use chinwag_node::{Identity, Node};
use chinwag_os::task::spawn_blocking;
use chinwag_os::{Progress, clock, lock};
use chinwag_store::{Credentials, DataFile, Loader, Opened, Storage};
use std::sync::{Arc, Mutex};
use tokio::sync::{mpsc, oneshot, watch};

impl Engine {
    /// Opens the stores, binds the sockets and starts the driver, from which point the node takes part in
    /// membership. Returns once the replicated state is loaded, so that no client sees an empty state.
    ///
    /// `damage` describes the damage in the keys that has ended the previous attempt.
    pub(super) async fn start(
        state: &State,
        config: &Config,
        seed: Option<Seed>,
        addresses: watch::Sender<Vec<Address>>,
        damage: Option<String>,
    ) -> Result<Self, Failure> {
        let (commands, queue) = mpsc::channel(API_QUEUE_MAX);
        let startup = Startup::read_identity(state, config, commands, seed.is_some())?;
        let mut opened = startup.open_storage(damage).await?;

        let sockets = match startup.bind_sockets(&opened.storage, &opened.recovered.members).await {
            Ok(sockets) => sockets,
            Err(failure) => {
                // A task of the gateway may still have a handle, which would keep the files open.
                let Opened { storage, threads, .. } = opened;
                let _ = spawn_blocking(move || storage.close(threads, None, false, drop)).await;
                return Err(failure);
            }
        };

        let (node, build) = recovery::build_node(
            config,
            startup.identity(opened.generation),
            startup.credentials.is_some(),
            opened.blob_bytes_default,
            std::mem::take(&mut opened.recovered),
            startup.verifier.clone(),
        );
        let (engine, loader) = startup.start_driver(node, opened, sockets, queue, addresses);

        // The seed is dialled before the load, so that both proceed at the same time.
        if let Some((peer, addresses)) = seed {
            engine.seed(peer, addresses);
        }
        if let Err(failure) = engine.recover(loader, build).await {
            // Dropping the engine would stop the driver too, but would not wait until the stores are closed.
            engine.stop(StopMode::Stop).await;
            return Err(failure);
        }
        engine.publish_tickets().await;
        Ok(engine)
    }

    /// Reads the replicated state, passes it to the running node, and starts the writer thread.
    async fn recover(
        &self,
        loader: Loader,
        build: impl FnOnce(chinwag_gossip::Recovered) -> Gossip + Send + 'static,
    ) -> Result<(), Failure> {
        let load = move || {
            let mut damage = Vec::new();
            let loaded = loader.load(|notice| damage.push(notice_event(notice)));
            loaded.map(|(state, writer)| (state, writer, damage))
        };
        let panicked = |error: tokio::task::JoinError| {
            Failure::new(Kind::Internal, "the recovery of the state panicked").caused_by(error)
        };

        // The writer thread inherits the span.
        let loaded = spawn_blocking(load).await.map_err(panicked)?;
        let (state, writer, damage) = loaded.map_err(store_failure)?;
        // The writer has the store open, so a stop must wait for it even if the next step panics.
        lock(&self.threads).push(writer);

        let gossip = spawn_blocking(move || Box::new(build(state))).await.map_err(panicked)?;
        lock(&self.gauges).loss =
            health::loss_problem(gossip.replica().loss(), || ACCEPT_LOSS_HINT.to_owned());
        lock(&self.gauges).joining = gossip.replica().loss().is_newcomer().then(inviter_problem);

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
    is_joining: bool,
    /// Its clones share a cache, so the node needn't repeat the signature checks of the transport.
    verifier: Verifier,
    /// Shared with the driver, so that the engine can report a stuck driver without asking it.
    gauges: Arc<Mutex<Gauges>>,
    commands: mpsc::Sender<Command>,
    tasks: Supervisor,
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
        let keypair = data_dir.keypair(DataFile::IdentityKey, clock::entropy).map_err(store_failure)?;
        let credentials = data_dir.credentials().map_err(store_failure)?;
        let grant = recovery::own_grant(credentials.as_ref(), &keypair)?;

        events.set_membership(credentials.as_ref().map(|credentials| (credentials.overlay(), keypair.id())));

        Ok(Startup {
            state,
            config,
            keypair,
            credentials,
            grant,
            is_joining,
            verifier: Verifier::default(),
            gauges: Arc::default(),
            commands,
            tasks: state.new_supervisor(),
        })
    }

    /// The recovered state has no keys yet, so that the node answers pings while the loader reads them.
    async fn open_storage(&self, damage: Option<String>) -> Result<Opened, Failure> {
        let data_dir = self.state.data_dir();
        let overlay = self.credentials.as_ref().map(Credentials::overlay);
        let report = |notice| self.state.events().emit(notice_event(notice));
        let mut opened =
            Storage::open(data_dir, self.keypair.id(), overlay, self.config.past, damage, report)
                .await
                .map_err(store_failure)?;

        for input in opened.dht_inputs.drain(..) {
            // The queue is new, so this can't fail, and precedes any client's request.
            let _ = self.commands.try_send(Command::input(input));
        }
        Ok(opened)
    }

    fn identity(&self, generation: Generation) -> Identity {
        Identity {
            keypair: self.keypair.clone(),
            grant: self.grant.clone(),
            name: self.state.name().clone(),
            generation,
            addresses: Vec::new(),
            host: self.config.host().cloned(),
            tags: super::hidden_files::first_tags(
                &self.config.tags,
                self.state.data_dir(),
                self.credentials.as_ref(),
            ),
        }
    }

    async fn bind_sockets(&self, storage: &Storage, members: &StoredMembers) -> Result<Sockets, Failure> {
        // The stored evictions must apply from the first connection on, before the node has any output.
        let authorizer = Authorizer::new(
            self.keypair.clone(),
            self.grant.clone(),
            &members.access_changes,
            storage.clone(),
            self.state.events().clone(),
        );
        // Without an overlay there are no members that could connect.
        if self.credentials.is_none() {
            listen::log_deferred_gateway(self.config, self.state.events());
            return Ok(Sockets { authorizer, transport: None, udp_fault: None, gateway: None });
        }
        let blobs = Arc::new(OverlayBlobStore::new(storage.clone(), &self.commands));
        let gateway = listen::start_gateway(self.state, blobs, &self.tasks).await?;
        let started = listen::start_transport(self.state, &self.keypair, &authorizer, &self.verifier).await?;
        if let Some(why) = &started.udp_fault {
            self.state.events().emit(LogEvent::ListenNoUdp { why: why.clone() });
        }
        Ok(Sockets { authorizer, transport: Some(started.network), udp_fault: started.udp_fault, gateway })
    }

    /// Divides the parts between the driver's task and its handle. The loader is left over.
    fn start_driver(
        self,
        node: Node,
        opened: Opened,
        sockets: Sockets,
        queue: mpsc::Receiver<Command>,
        addresses: watch::Sender<Vec<Address>>,
    ) -> (Engine, Loader) {
        let Startup { state, config, credentials, is_joining, gauges, tasks, .. } = self;
        let data_dir = state.data_dir();

        let external = Arc::new(Mutex::new(listen::announced_addresses(config)));
        let network = sockets.transport.as_ref().map(|(network, _)| network.clone());
        let mapper = network.as_ref().and_then(|_| {
            listen::start_address_tasks(config, &self.keypair, &external, state.events(), &tasks)
        });

        let connections =
            Connections::new(sockets.transport, mapper, addresses, external.clone(), gauges.clone());
        let disks = Disks::new(
            opened.storage.clone(),
            opened.saver,
            opened.state_results,
            opened.record_results,
            opened.member_results,
            gauges.clone(),
        );
        tasks.spawn("past", opened.past.clone().persist());

        let (report_stop, stopped) = watch::channel(None);
        let (return_node, returned_node) = oneshot::channel();
        let engine = Engine {
            keypair: self.keypair,
            // Only a member has the members file.
            has_lost_credentials: credentials.is_none() && data_dir.file(DataFile::Members).exists(),
            hidden_files: HiddenFiles::open(data_dir, credentials.as_ref()),
            file_copies: FileCopies::open(data_dir.file(DataFile::FileCopies)).into(),
            credentials,
            authorizer: sockets.authorizer,
            generation: opened.generation,
            events: state.events().clone(),
            gauges,
            external_addresses: external,
            driver_progress: Progress::default(),
            clocks: network.as_ref().map(Network::clocks).unwrap_or_default(),
            network,
            udp_fault: sockets.udp_fault,
            storage: opened.storage,
            storage_progress: opened.progress,
            past: opened.past,
            adopted_pins: opened.has_unindexed_blobs.then(tokio::sync::Mutex::default),
            commands: self.commands,
            stopped,
            tasks,
            threads: Mutex::new(opened.threads),
            kad_gateway: sockets.gateway,
            shutdown: Shutdown { node: returned_node, has_rewritten: false }.into(),
        };

        let mut driver = Driver::new(state, &engine, node, connections, disks, queue, is_joining);
        let progress = engine.driver_progress.clone();
        let running = state.drivers().0.subscribe();
        engine.tasks.spawn("driver", async move {
            let reason = driver.run(&progress).await;
            let node = driver.close().await;
            drop(running);
            if let Some(node) = node {
                let _ = return_node.send(Box::new(node));
            }
            let _ = report_stop.send(Some(reason));
        });
        (engine, opened.loader)
    }
}

/// The drivers that a daemon has started. If a start is dropped while the keys load, its driver still sends
/// the peers a goodbye, for which the process must wait.
#[derive(Clone, Default)]
pub(crate) struct RunningDrivers(watch::Sender<()>);

impl RunningDrivers {
    /// Waits until no driver runs.
    pub(crate) async fn ended(&self) {
        self.0.closed().await;
    }
}
