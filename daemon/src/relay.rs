//! Runs a relay server: a [`Network`] without a node, and a directory for letters.
//!
//! The transport admits the overlay's machines and copies the bytes of their circuits, as it does for a
//! relaying member. [`RelayServer`] has the rules, and this module passes it the connections and frames.

use crate::config::Listen;
use crate::engine::addresses_to_bind;
use crate::events::{EventSink, LogEvent};
use chinwag_api::{Failure, Kind};
use chinwag_base::address::Transport;
use chinwag_base::mail::Answer;
use chinwag_base::relay::{RelayCode, Ticket};
use chinwag_base::{Address, Core, Grant, Moment, NodeId, OverlayId, Removal, Role, WallTime};
use chinwag_membership::{RelayServer, ServerInput, ServerOutput, ToRelay};
use chinwag_net::transport::admission::{Admission, AdmissionProof, Admitted, RefusalReason};
use chinwag_net::transport::{self, Inbox, NetEvent, Network, NetworkConfig, NetworkError};
use chinwag_os::clock::{self, Timer};
use chinwag_os::lock;
use chinwag_os::net::is_port_taken;
use chinwag_store::mail::{MailDir, MailThread, refusal};
use futures::FutureExt;
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::mpsc::{self, UnboundedReceiver};

const TRAFFIC_LOG_INTERVAL: Duration = Duration::from_hours(1);

/// A running relay server.
pub(crate) struct Server {
    rules: Arc<Mutex<RelayServer>>,
    network: Network,
    inbox: Inbox,
    mail: MailThread,
    /// The rules bound the number of open requests.
    mail_answers: UnboundedReceiver<io::Result<Answer>>,
    logged_mail_error: Option<io::ErrorKind>,
    events: EventSink,
    /// The open connections that the log has named, each with the reason if the rules are closing it.
    logged: BTreeMap<NodeId, Option<&'static str>>,
    logged_bytes: u64,
}

impl Server {
    /// Binds the sockets. Without `listen` these are all interfaces, at the port of the code's address.
    pub(crate) async fn start(
        code: &RelayCode,
        listen: &[Listen],
        mail_dir: PathBuf,
        mail_bytes_max: Option<u64>,
        events: EventSink,
    ) -> Result<Self, Failure> {
        let default = [Listen::Port(code.address.port())];
        let listen = if listen.is_empty() { &default } else { listen };
        let listen = Vec::from_iter(listen.iter().copied().flat_map(addresses_to_bind));

        let keypair = code.address.keypair(code.overlay);
        let rules = Arc::new(Mutex::new(RelayServer::new(code.overlay)));
        // The format of the answer demands a grant. Members ignore it, because they know the key.
        let grant = Grant::by_root(&keypair, keypair.id(), Role::Member);
        let config = NetworkConfig {
            keypair,
            listen: listen.clone(),
            admission: Arc::new(ServerAdmission { overlay: code.overlay, grant, rules: rules.clone() }),
            bucket_size: chinwag_net::kad::BUCKET_SIZE,
            verifier: Default::default(),
            relays: true,
        };
        let (network, inbox) = transport::start(config).await.map_err(start_failure)?;

        let (sender, mail_answers) = mpsc::unbounded_channel();
        let dir = MailDir::of_relay(mail_dir.clone(), code.overlay, mail_bytes_max);
        let mail = MailThread::spawn(dir, move |_, answer| drop(sender.send(answer))).map_err(|error| {
            Failure::new(Kind::Internal, "cannot start a thread for mail").caused_by(error)
        })?;

        events.emit(LogEvent::RelayStarted {
            address: code.address.to_string(),
            listen: listen.iter().map(Address::to_string).collect(),
            release: env!("CARGO_PKG_VERSION"),
            mail: mail_dir,
        });
        Ok(Server {
            rules,
            network,
            inbox,
            mail,
            mail_answers,
            logged_mail_error: None,
            events,
            logged: BTreeMap::new(),
            logged_bytes: 0,
        })
    }

    /// Serves until the network's task fails. Cancel safe.
    pub(crate) async fn run(&mut self) -> Failure {
        let mut timer = Timer::new();
        let mut next_traffic_line = clock::now() + TRAFFIC_LOG_INTERVAL;
        loop {
            let deadline = lock(&self.rules).next_deadline().unwrap_or(next_traffic_line);
            tokio::select! {
                // After a pause of this process, the waiting pings must come before the deadlines.
                biased;
                Some(answer) = self.mail_answers.recv() => self.on_mail_answer(answer),
                event = self.inbox.next() => match event {
                    Some(event) => self.on_event(clock::now(), event),
                    None => return Failure::new(Kind::Internal, "the network task has stopped"),
                },
                () = timer.until(deadline.min(next_traffic_line)) => {}
            }

            let now = clock::now();
            if now >= deadline {
                self.handle(now, ServerInput::Tick);
            }
            if now >= next_traffic_line {
                self.log_traffic();
                next_traffic_line = now + TRAFFIC_LOG_INTERVAL;
            }
            // The inbox doesn't yield by itself, and a flood of frames must not starve the circuits.
            tokio::task::coop::consume_budget().await;
        }
    }

    fn on_mail_answer(&mut self, result: io::Result<Answer>) {
        let answer = result.unwrap_or_else(|error| {
            if self.logged_mail_error.replace(error.kind()) != Some(error.kind()) {
                self.events.emit(LogEvent::RelayMailFailed { why: error.to_string() });
            }
            Answer::Refused(refusal(&error))
        });
        self.handle(clock::now(), ServerInput::Mail(answer));
    }

    fn on_event(&mut self, now: Moment, event: NetEvent) {
        match event {
            NetEvent::Connected { peer, path, grant } => {
                self.handle(now, ServerInput::Connected { peer, grant });
                if lock(&self.rules).serves(&peer) {
                    self.logged.insert(peer, None);
                    let address = path.address.map(|address| address.to_string());
                    self.events.emit(LogEvent::RelayPeerConnected { peer, address });
                } else {
                    self.events.count_refusal(&RefusalReason::Revoked.to_string());
                }
                // Keep-alives would cost a metered laptop more than its own pings.
                self.network.set_quiet_peers(lock(&self.rules).peers());
            }
            NetEvent::Disconnected { peer, reason } => {
                if let Some(closed_because) = self.logged.remove(&peer) {
                    let why = closed_because.map_or_else(|| reason.to_string(), str::to_owned);
                    self.events.emit(LogEvent::RelayPeerLeft { peer, why });
                }
                self.handle(now, ServerInput::Disconnected { peer });
            }
            NetEvent::Rerouted { peer, .. } => self.handle(now, ServerInput::Rerouted { peer }),
            NetEvent::Frame { peer, bytes, .. } => {
                self.handle(now, ServerInput::Message { from: peer, message: ToRelay::decode(&bytes) });
                self.inbox.charge(&peer, now, clock::now().since(now));
            }
            NetEvent::DecodedFrame { peer, .. } => {
                self.handle(now, ServerInput::Message { from: peer, message: None });
            }
            NetEvent::PartialFrame { peer, .. } => self.handle(now, ServerInput::PartialFrame { from: peer }),
            NetEvent::Refused { why, .. } => self.events.count_refusal(&why.to_string()),
            NetEvent::ListenerFailed(why) => self.events.emit(LogEvent::ListenerFailed { why }),
            // The other events are about dials and about this machine's addresses.
            _ => {}
        }
    }

    fn handle(&mut self, now: Moment, input: ServerInput) {
        let mut rules = lock(&self.rules);
        rules.handle(now, input);
        while let Some(output) = rules.poll_output() {
            match output {
                ServerOutput::Send { to, message } => {
                    // A peer that doesn't read its frames has no use for another.
                    let _unsent = self.network.send(to, message.lane(), 0, message.encode());
                }
                ServerOutput::Close { peer, why } => {
                    self.logged.entry(peer).and_modify(|reason| *reason = reason.or(Some(why)));
                    self.network.close(peer);
                }
                // The rules match the answers by their order.
                ServerOutput::Mail { member, request } => self.mail.submit(0, member, request),
            }
        }
    }

    fn log_traffic(&mut self) {
        let total = self.network.relayed_bytes();
        let bytes = total - std::mem::replace(&mut self.logged_bytes, total);
        let connected = lock(&self.rules).peers().count();
        self.events.emit(LogEvent::RelayTraffic { bytes, connected });
    }

    /// Closes all connections with a goodbye, so that the members turn to another relay at once.
    pub(crate) async fn stop(mut self) {
        self.log_traffic();
        self.network.shutdown().await;
        self.events.flush();
        self.events.emit(LogEvent::RelayStopped);
    }
}

fn start_failure(error: NetworkError) -> Failure {
    let NetworkError::Listen { address, source } = &error else {
        return Failure::new(Kind::Internal, error.to_string());
    };
    let message = match address.transport {
        Transport::Tcp => format!("cannot listen on TCP {}", address.socket),
        Transport::Quic => format!("cannot listen on UDP {}", address.socket),
    };
    if is_port_taken(source) {
        Failure::new(Kind::Taken, message)
            .because("another program has this port, such as a member's daemon, or a relay that is running already")
            .hint("choose another port with `chinwag relay add HOST:PORT` on a member, which prints its code")
    } else if source.kind() == io::ErrorKind::PermissionDenied {
        Failure::new(Kind::Permission, message)
            .because("a port below 1024 needs a privilege")
            .hint("run the relay as a system service, or forward that port to the one in --listen PORT")
    } else {
        Failure::new(Kind::BadRequest, message).because(source.to_string())
    }
}

/// Admits the machines that have a grant of one overlay, and lets [`RelayServer`] decide what they may do.
struct ServerAdmission {
    overlay: OverlayId,
    grant: Grant,
    rules: Arc<Mutex<RelayServer>>,
}

impl Admission for ServerAdmission {
    fn overlay(&self) -> OverlayId {
        self.overlay
    }

    fn grant(&self) -> Grant {
        self.grant.clone()
    }

    fn now(&self) -> WallTime {
        clock::wall()
    }

    /// An evicted machine is admitted, and then gets its eviction in a frame.
    fn eviction(&self, _: &Grant) -> Option<Box<Removal>> {
        None
    }

    fn admit(
        &self,
        peer: NodeId,
        proof: AdmissionProof,
    ) -> BoxFuture<'static, Result<Admitted, RefusalReason>> {
        let decision = match proof {
            AdmissionProof::Grant(grant) => match grant.verify(self.overlay, peer) {
                Ok(_) => Ok(Admitted::Member(Box::new(grant))),
                Err(error) => Err(error.into()),
            },
            AdmissionProof::Invite(proof) => {
                let inviter = lock(&self.rules).inviter(&Ticket::of(&proof));
                inviter.map(Admitted::Guest).ok_or(RefusalReason::InviteUnknown)
            }
        };
        std::future::ready(decision).boxed()
    }

    fn may_relay_for(&self, peer: &NodeId) -> bool {
        lock(&self.rules).serves(peer)
    }
}
