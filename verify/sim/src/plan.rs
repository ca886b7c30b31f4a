//! The plan of a run: its size, network, disks, and every client operation and fault with its time.
//!
//! A plan is complete: together with the code it determines every event of its run. It can be stored in a
//! file, read by people, and reduced step by step while it still fails ([`crate::shrink`]).

mod file;
mod files;
mod household;
mod mail;

pub use crate::observation::WaitFor;
pub use file::{Expected, PlanFile};
pub use files::{FileOp, FilePlan};
pub use household::{HouseholdPlan, RelayMode};
pub use mail::{CarrierMode, MailCarrier};

use crate::observation::{Damage, Host};
use chinwag_membership::Profile;
use serde::{Deserialize, Serialize};
use std::time::Duration;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// Seed for everything that the plan doesn't define: latencies, losses, jitter,
    /// the nodes' random choices.
    pub seed: u64,
    /// Number of hosts. All hosts join through the first host.
    pub hosts: u32,
    /// Profile of the failure detector.
    #[serde(default)]
    pub profile: Profile,
    /// Time in virtual milliseconds at which faults and clients end, and the run *heals*: links, disks and
    /// processes are restored.
    pub heal_ms: u64,
    /// Minimum time in virtual milliseconds that the run continues after `heal_ms`.
    #[serde(default)]
    pub settle_ms: u64,
    #[serde(default)]
    pub network: NetworkPlan,
    #[serde(default)]
    pub disk: DiskPlan,
    /// Sizes of each replica's log and state transfers.
    #[serde(default)]
    pub state: StatePlan,
    /// Hosts that aren't restarted when the faults end.
    #[serde(default)]
    pub never_restarted: Vec<Host>,
    /// Members that run a malicious program; they stop when the faults end, and an admin evicts them.
    /// With an odd seed the admin also evicts them two thirds into the fault phase, while they still run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hostile: Vec<Hostile>,
    /// Hosts that join late or with a limited grant, and the startup delay of processes.
    #[serde(default)]
    pub laptops: LaptopPlan,
    /// The obstacles between the hosts; `None` if each host can dial all others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub household: Option<HouseholdPlan>,
    /// The settings for files; `None` for the daemon's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<FilePlan>,
    /// Client operations and faults, in time order.
    #[serde(default)]
    pub steps: Vec<Step>,
}

/// Late joins and slow starts: the laptop behaviour that a `Step` can't express.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LaptopPlan {
    /// Maximum time in milliseconds that a restarted process needs to load its replicated state, while
    /// membership already runs. With 0, the process starts in one step.
    pub read_ms: u64,
    /// Hosts that join late: at their first `start` step, or when the faults end.
    pub newcomers: Vec<Newcomer>,
}

/// A host that joins after the start of the run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Newcomer {
    pub host: Host,
    /// The former member whose name the newcomer takes, as when a machine rejoins with a new key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name_of: Option<Host>,
}

impl LaptopPlan {
    /// Whether `host` joins after the start of the run.
    pub fn is_newcomer(&self, host: Host) -> bool {
        self.newcomers.iter().any(|newcomer| newcomer.host == host)
    }

    /// Removes all entries for hosts numbered `hosts` or higher.
    pub fn retain_hosts_below(&mut self, hosts: u32) {
        self.newcomers.retain(|newcomer| newcomer.host.0 < hosts);
    }
}

/// A member that has a valid key but runs a malicious program.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Hostile {
    /// The hostile member's host. No client writes through this host.
    pub host: Host,
    /// The attacks that the hostile member performs.
    pub attacks: Vec<Attack>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Attack {
    /// Withholds log entries from peers.
    Omit,
    /// Claims to have entries that it lacks, including entries that aren't written yet.
    Overclaim,
    /// Leaves cells (per-key CRDT states) out of a state transfer.
    Erase,
    /// Sends entries in the name of other members.
    Forge,
    /// Replaces and deletes the values of all keys, and sends removals that cover future writes.
    Write,
    /// Invents generations and authors.
    Invent,
    /// Sends expensive requests in bursts.
    Flood,
    /// Invents what the writes that it relays follow, and serves its log in the wrong order.
    Reorder,
    /// Claims that the absent members have all writes, and were just seen.
    Vouch,
}

/// Properties of the network between any two hosts.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct NetworkPlan {
    pub transport: Transport,
    /// One-way latency of a frame in microseconds, uniform within this range.
    pub latency_us: (u64, u64),
    /// Constant additional latency of each directed link in microseconds,
    /// uniform between zero and this value.
    pub distance_us: u64,
    /// Fraction of packets lost.
    pub loss: f64,
    /// Fraction of datagrams that arrive twice, the second time up to five seconds late.
    pub duplicates: f64,
    /// Fraction of datagrams that arrive out of order.
    pub reorder: f64,
    /// Bandwidth of a directed link in bytes per second; `None` for unlimited.
    pub bytes_per_second: Option<u64>,
    /// If set, only the links to this host have that bandwidth, and their long frames share it.
    pub slow_host: Option<Host>,
    /// If set, all hosts except `slow_host` are on one LAN, with this one-way latency in microseconds.
    pub lan_latency_us: Option<u64>,
}

impl Default for NetworkPlan {
    fn default() -> Self {
        NetworkPlan {
            transport: Transport::Tcp,
            latency_us: (1_000, 50_000),
            distance_us: 0,
            loss: 0.0,
            duplicates: 0.0,
            reorder: 0.0,
            bytes_per_second: None,
            slow_host: None,
            lan_latency_us: None,
        }
    }
}

/// The simulated transport protocol, which carries the probe, gossip and bulk lanes (traffic classes).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Transport {
    /// One stream for all lanes: a lost packet delays all frames behind it. Dead processes reset and refuse
    /// connections.
    Tcp,
    /// One stream per lane. Dead processes are silent.
    Quic,
    /// Probe and gossip frames as datagrams, which may be lost, duplicated or reordered;
    /// bulk frames as a stream.
    Datagrams,
}

/// Properties of all disks. A `SlowDisk` step overrides them for one host.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct DiskPlan {
    /// Duration of a commit in microseconds, uniform within this range.
    pub fsync_us: (u64, u64),
}

impl Default for DiskPlan {
    fn default() -> Self {
        DiskPlan { fsync_us: (300, 3_000) }
    }
}

/// Log and transfer sizes of each host. With a short log, a returning host needs a state transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct StatePlan {
    /// Maximum size of the entries in the log, in bytes.
    pub log_bytes: usize,
    /// Size of a slice (one reply) of a state transfer, in bytes.
    pub slice_bytes: usize,
    /// Number of log rows between two checkpoints; by default it grows with the state.
    pub checkpoint_rows: Option<u64>,
    /// Number of peers to which a writer pushes directly; with more peers, writes travel along the rings.
    pub push_peers: usize,
}

impl Default for StatePlan {
    fn default() -> Self {
        let config = chinwag_gossip::Config::default();
        StatePlan {
            log_bytes: config.log_bytes_max,
            slice_bytes: config.slice_bytes_max,
            checkpoint_rows: config.checkpoint_rows,
            push_peers: config.push_peers_max,
        }
    }
}

/// One client operation or fault.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Step {
    /// Time in virtual milliseconds.
    pub at_ms: u64,
    /// The operation or fault.
    #[serde(flatten)]
    pub action: Action,
}

/// The kinds of step. A step that is impossible when its time comes (killing a dead process) does nothing.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case")]
pub enum Action {
    Write {
        /// The host that receives the request.
        host: Host,
        /// The operations, which take effect together.
        ops: Vec<PlannedOp>,
        /// The members whose acknowledgement the client awaits.
        #[serde(default)]
        wait: WaitFor,
    },
    /// A client passes a barrier, and then writes the key of a [`PlannedOp::Choice`] if it is absent.
    SetDefault {
        /// The host that receives the request.
        host: Host,
        choice: u32,
    },
    /// A client passes the barrier of a removal, and then deletes the key of a [`PlannedOp::Choice`].
    RemoveChoice {
        /// The host that receives the request.
        host: Host,
        choice: u32,
    },
    /// A client puts a new value into a DHT record.
    Put {
        /// The host that receives the request.
        host: Host,
        /// The record's number.
        record: u32,
    },
    /// A client deletes a DHT record.
    DeleteRecord {
        /// The host that receives the request.
        host: Host,
        /// The record's number.
        record: u32,
    },
    /// A client puts, removes or restores a file.
    File {
        /// The host that receives the request.
        host: Host,
        /// The number of the file's name.
        name: u32,
        op: FileOp,
    },
    /// A client imports a backup that replaces the existing keys.
    Import {
        /// The host that receives the request.
        host: Host,
    },
    /// Time passes in one step, while every machine sleeps or is off.
    Skip {
        /// The skipped time in milliseconds.
        ms: u64,
    },
    /// The founder (host 0) evicts a host.
    Evict {
        host: Host,
    },
    /// The deputy, an admin of rank 2 without a host, evicts a host. The eviction reaches the founder first.
    EvictByDeputy {
        host: Host,
    },
    /// The founder evicts the deputy, and renews none of its evictions.
    EvictDeputy,
    /// The founder makes a host an admin, of the deputy's rank.
    Promote {
        host: Host,
    },
    /// The host's process is killed with kill -9.
    Kill {
        host: Host,
    },
    PowerCut {
        host: Host,
    },
    /// The process shuts down cleanly. Its host stays a member.
    Stop {
        host: Host,
    },
    /// The host hands off the data that only it has, leaves the overlay permanently, and its process ends.
    Leave {
        host: Host,
        /// Whether the host leaves even if it can't hand off its data.
        #[serde(default)]
        force: bool,
    },
    /// A process starts, if none runs on the host.
    Start {
        host: Host,
        /// Damage done to the host's disk before the process starts.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        damage: Option<Damage>,
    },
    /// Takes a snapshot of the disk, for a later roll-back.
    Snapshot {
        host: Host,
    },
    Pause {
        host: Host,
    },
    Resume {
        host: Host,
    },
    /// Resumes a paused process, which learns that its machine was suspended.
    Wake {
        host: Host,
    },
    /// The host's own link fails, which cuts it off from all others.
    Unplug {
        host: Host,
    },
    /// The host's own link works again, or its portal lets it pass.
    Plug {
        host: Host,
    },
    /// The host gets a new address, and loses its connections.
    Move {
        host: Host,
    },
    /// The host's router gets a new address, which silences the host's connections. The host doesn't notice.
    Renumber {
        host: Host,
    },
    /// The relay server with this number begins to behave in another way.
    Relay {
        relay: usize,
        mode: RelayMode,
    },
    /// The carrier of mail begins to behave in another way.
    Carrier {
        mode: CarrierMode,
    },
    /// The host's process stops using its folder for mail.
    UnsetFolder {
        host: Host,
    },
    /// A client waits until the host's writes are left for the absent members.
    AwaitSent {
        host: Host,
    },
    /// Each of two hosts moves to the other's address.
    SwapAddresses {
        one: Host,
        other: Host,
    },
    /// The host moves to a network whose portal refuses all its dials, until it is plugged.
    Portal {
        host: Host,
    },
    /// Cuts a link in one direction.
    Cut {
        from: Host,
        to: Host,
    },
    /// Restores a link in one direction.
    Restore {
        from: Host,
        to: Host,
    },
    /// Cuts all links between the hosts in `side` and all other hosts.
    Partition {
        /// The hosts on one side of the partition.
        side: Vec<Host>,
    },
    /// Restores all links.
    RestoreAll,
    /// Resets the connection between two hosts.
    Reset {
        one: Host,
        other: Host,
    },
    Loss {
        /// Fraction of packets lost.
        share: f64,
    },
    /// Moves a host's wall clock.
    Clock {
        host: Host,
        /// The change in milliseconds.
        by_ms: i64,
    },
    SlowDisk {
        host: Host,
        /// Duration of a commit in milliseconds.
        fsync_ms: u64,
    },
    /// Destroys the bytes of the chunks that `spared` holds too, unnoticed by the host.
    DamageChunks {
        host: Host,
        spared: Host,
    },
    FullDisk {
        host: Host,
    },
    /// Unplugs the disk that has the chunks, unharmed.
    AbsentDisk {
        host: Host,
    },
    /// The disk of the chunks refuses writes.
    ReadOnlyDisk {
        host: Host,
    },
    /// Sets whether the host's network is metered, until its process ends.
    Meter {
        host: Host,
        is_metered: bool,
    },
    /// Makes a disk fast again and present, with free space.
    GoodDisk {
        host: Host,
    },
}

/// An operation that a client wants to perform.
/// The element to remove is chosen among those present at that time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", content = "key", rename_all = "kebab-case")]
pub enum PlannedOp {
    /// Write a new value to `reg/KEY`.
    Set(u32),
    /// Delete `reg/KEY`.
    Delete(u32),
    /// Add a new element to `set/KEY`.
    Add(u32),
    /// Remove one of the elements of `set/KEY`.
    Remove(u32),
    /// Increment `count/KEY`.
    Increment(u32),
    /// Increment `tally/KEY`, a counter that clients also reset.
    Tally(u32),
    /// Reset `tally/KEY`.
    ResetTally(u32),
    /// Give the counter `stock/KEY` a base, as an import does.
    Import(u32),
    /// Add 1 to `stock/KEY`.
    Restock(u32),
    /// Write a new key under `ttl/`, with a ttl of this many milliseconds.
    Ttl(u64),
    /// Write a new key under `large/`, with a value of this many bytes.
    Large(usize),
    /// Write a new value to `choice/KEY`.
    Choice(u32),
}

impl Plan {
    /// Time from the start of the run until all faults end.
    pub fn heal(&self) -> Duration {
        Duration::from_millis(self.heal_ms)
    }

    /// Whether the network is a fast LAN without loss, and all members and disks are ordinary.
    pub fn is_plain_lan(&self) -> bool {
        let network = &self.network;
        let is_fast =
            network.latency_us.1 + network.distance_us <= 5_000 && network.bytes_per_second.is_none();
        let is_plain = self.hostile.is_empty()
            && self.laptops == LaptopPlan::default()
            && self.household.is_none()
            && self.disk == DiskPlan::default();
        self.profile == Profile::Lan && network.loss == 0.0 && is_fast && is_plain
    }

    /// Whether packets are lost at random, wait for a slow link, or arrive again seconds later. The faults
    /// then don't determine when a member is silent.
    pub fn has_unreliable_links(&self) -> bool {
        self.network.loss > 0.0
            || self.network.bytes_per_second.is_some()
            || self.network.transport == Transport::Datagrams && self.network.duplicates > 0.0
            || self.has(|action| matches!(action, Action::Loss { .. }))
    }

    /// Whether the checker for endless work applies. It costs a second decoding of each bulk frame.
    pub fn checks_endless_work(&self) -> bool {
        self.files.is_some() || self.network.slow_host.is_some()
    }

    /// The number of relay servers.
    pub fn relays(&self) -> usize {
        self.household.as_ref().map_or(0, |household| household.relays)
    }

    pub fn mail(&self) -> Option<MailCarrier> {
        self.household.as_ref()?.mail
    }

    /// Whether `host` runs a hostile member.
    pub fn is_hostile(&self, host: Host) -> bool {
        self.hostile.iter().any(|hostile| hostile.host == host)
    }

    /// Whether the action of any step satisfies `is_wanted`.
    pub fn has(&self, is_wanted: impl Fn(&Action) -> bool) -> bool {
        self.steps.iter().any(|step| is_wanted(&step.action))
    }

    /// Why the plan is invalid, if it is.
    pub fn validation_error(&self) -> Option<String> {
        let share = |name: &str, share: f64| {
            (!(0.0..=0.95).contains(&share))
                .then(|| format!("{name} is {share}; expected a fraction from 0 to 0.95"))
        };

        if !(1..=HOSTS_MAX).contains(&self.hosts) {
            return Some(format!("{} hosts; from 1 to {HOSTS_MAX} can be simulated", self.hosts));
        }
        if self.network.latency_us.0 > self.network.latency_us.1
            || self.disk.fsync_us.0 > self.disk.fsync_us.1
        {
            return Some("a range ends before it begins".to_owned());
        }
        if self.files.is_some_and(|files| files.owners == 0) {
            return Some("a chunk needs at least one owner".to_owned());
        }
        if self.mail() == Some(MailCarrier::Relay) && self.relays() == 0 {
            return Some("the mail needs a relay server".to_owned());
        }
        if self.network.bytes_per_second == Some(0) {
            return Some("a link of 0 bytes a second carries nothing; cut it instead".to_owned());
        }

        let shares = [
            ("loss", self.network.loss),
            ("duplicates", self.network.duplicates),
            ("reorder", self.network.reorder),
        ];
        if let Some(why) = shares.into_iter().find_map(|(name, value)| share(name, value)) {
            return Some(why);
        }

        self.steps.iter().find_map(|step| {
            let unknown = step.action.hosts().into_iter().find(|host| host.0 >= self.hosts);
            match (&step.action, unknown) {
                (_, Some(host)) => Some(format!(
                    "a step at {} ms names {host}, and there are n0 to n{}",
                    step.at_ms,
                    self.hosts - 1
                )),
                (Action::Relay { relay, .. }, None) if *relay >= self.relays() => {
                    Some(format!("a step at {} ms names relay {relay}, which doesn't exist", step.at_ms))
                }
                (Action::Loss { share: value }, None) => share("loss", *value),
                (Action::Write { ops, .. }, None) if ops.is_empty() => {
                    Some(format!("a write at {} ms has no operation", step.at_ms))
                }
                _ => None,
            }
        })
    }
}

/// Maximum number of hosts per run: as many as an overlay may have members.
pub const HOSTS_MAX: u32 = chinwag_base::limits::MEMBERS_MAX as u32;

impl Action {
    /// The hosts that this step names.
    pub fn hosts(&self) -> Vec<Host> {
        match self {
            Action::Write { host, .. }
            | Action::SetDefault { host, .. }
            | Action::RemoveChoice { host, .. }
            | Action::Put { host, .. }
            | Action::File { host, .. }
            | Action::Import { host }
            | Action::AwaitSent { host }
            | Action::UnsetFolder { host }
            | Action::Kill { host }
            | Action::PowerCut { host }
            | Action::DeleteRecord { host, .. }
            | Action::Evict { host }
            | Action::EvictByDeputy { host }
            | Action::Promote { host }
            | Action::Stop { host }
            | Action::Leave { host, .. }
            | Action::Start { host, .. }
            | Action::Snapshot { host }
            | Action::Pause { host }
            | Action::Resume { host }
            | Action::Wake { host }
            | Action::Unplug { host }
            | Action::Plug { host }
            | Action::Move { host }
            | Action::Renumber { host }
            | Action::Portal { host }
            | Action::Clock { host, .. }
            | Action::SlowDisk { host, .. }
            | Action::FullDisk { host }
            | Action::AbsentDisk { host }
            | Action::ReadOnlyDisk { host }
            | Action::Meter { host, .. }
            | Action::GoodDisk { host } => vec![*host],
            Action::DamageChunks { host, spared } => vec![*host, *spared],
            Action::Cut { from, to } | Action::Restore { from, to } => vec![*from, *to],
            Action::Reset { one, other } | Action::SwapAddresses { one, other } => vec![*one, *other],
            Action::Partition { side } => side.clone(),
            Action::EvictDeputy
            | Action::Relay { .. }
            | Action::Carrier { .. }
            | Action::RestoreAll
            | Action::Loss { .. }
            | Action::Skip { .. } => Vec::new(),
        }
    }

    /// Whether this action is a client operation rather than a fault.
    pub fn is_client_op(&self) -> bool {
        matches!(
            self,
            Action::Write { .. }
                | Action::SetDefault { .. }
                | Action::Put { .. }
                | Action::DeleteRecord { .. }
                | Action::File { .. }
                | Action::Import { .. }
        )
    }
}
