//! The plan of a run: its size, network, disks, and every client operation and fault with its time.
//!
//! A plan is complete: together with the code it determines every event of its run. It can be stored in a file, read by
//! people, and reduced step by step while it still fails ([`crate::shrink`]).

use crate::observation::{Damage, Host};
use chinwag_membership::Profile;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// One run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// Seed for everything that the plan doesn't define: latencies, losses, jitter, the nodes' random choices.
    pub seed: u64,
    /// Number of hosts. All join through the first one.
    pub hosts: u32,
    /// Profile of the failure detector.
    #[serde(default)]
    pub profile: Profile,
    /// Time in virtual milliseconds at which faults and clients end, and the run *heals*: links, disks and processes are restored.
    pub heal_ms: u64,
    /// Minimum time in virtual milliseconds that the run continues after that.
    #[serde(default)]
    pub settle_ms: u64,
    /// The network.
    #[serde(default)]
    pub network: NetworkPlan,
    /// The disks.
    #[serde(default)]
    pub disk: DiskPlan,
    /// Log and transfer sizes of the replicas.
    #[serde(default)]
    pub state: StatePlan,
    /// Hosts that advertise a newer protocol as well.
    #[serde(default)]
    pub newer_protocol: Vec<Host>,
    /// Hosts that aren't restarted at healing.
    #[serde(default)]
    pub never_restarted: Vec<Host>,
    /// Members with a changed program. They stop at healing, and an admin evicts them. With an odd seed it
    /// also does so after two thirds of the faults, while they run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hostile: Vec<Hostile>,
    /// Hosts that aren't plain members from the start, and how processes start.
    #[serde(default)]
    pub laptops: LaptopPlan,
    /// Client operations and faults, in time order.
    #[serde(default)]
    pub steps: Vec<Step>,
}

/// Late joins, temporary grants and slow starts: the laptop behaviour that isn't a step.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LaptopPlan {
    /// Hosts whose first grant is a reader's. At healing, they become members permanently: a reader can't serve
    /// a state transfer, so writes that only it holds might otherwise stay there.
    pub readers: Vec<Host>,
    /// A restarted process is a member at once, and has read its keys after up to this many milliseconds. With 0 it starts in
    /// one step.
    pub read_ms: u64,
    /// Hosts whose first grant ends. At healing, they become members permanently, or with an odd seed are
    /// evicted.
    pub guests: Vec<Guest>,
    /// Hosts that join with their first `start`, or at healing.
    pub newcomers: Vec<Newcomer>,
}

/// A host whose first grant ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Guest {
    /// The host.
    pub host: Host,
    /// The end, in milliseconds of real time since the start of the run, including skipped time.
    pub until_ms: u64,
}

/// A host that joins later.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Newcomer {
    /// The host.
    pub host: Host,
    /// The former member whose name it takes: the same machine, with a new key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name_of: Option<Host>,
}

impl LaptopPlan {
    /// Whether a host's first grant ends.
    pub fn is_guest(&self, host: Host) -> bool {
        self.guests.iter().any(|guest| guest.host == host)
    }

    /// Whether a host joins later.
    pub fn is_newcomer(&self, host: Host) -> bool {
        self.newcomers.iter().any(|newcomer| newcomer.host == host)
    }

    /// Removes what refers to hosts from this number on.
    pub fn retain_hosts_below(&mut self, hosts: u32) {
        self.readers.retain(|host| host.0 < hosts);
        self.guests.retain(|guest| guest.host.0 < hosts);
        self.newcomers.retain(|newcomer| newcomer.host.0 < hosts);
    }
}

/// A member with a changed program and its real key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Hostile {
    /// The host. No client writes there.
    pub host: Host,
    /// Its role.
    pub role: HostileRole,
    /// Its attacks.
    pub attacks: Vec<Attack>,
}

/// The role of a hostile member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HostileRole {
    /// It may not write.
    Reader,
    /// It may write.
    Member,
}

/// An attack by a hostile member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Attack {
    /// Withholds entries.
    Omit,
    /// Claims to hold entries that it lacks, also some that aren't written yet.
    Overclaim,
    /// Leaves cells out in a state transfer.
    Erase,
    /// Sends entries in the name of other members.
    Forge,
    /// Replaces and deletes the values of all keys, and removes writes before they are made.
    Write,
    /// Invents generations and authors.
    Invent,
    /// Sends expensive requests in bursts.
    Flood,
}

/// Properties of the network between any two hosts.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct NetworkPlan {
    /// The transport.
    pub transport: Transport,
    /// One-way latency of a frame in microseconds, uniform within this range.
    pub latency_us: (u64, u64),
    /// Constant additional latency of each directed link in microseconds, uniform between zero and this.
    pub distance_us: u64,
    /// Fraction of packets lost.
    pub loss: f64,
    /// Fraction of datagrams that arrive twice, the second time up to five seconds late.
    pub duplicates: f64,
    /// Fraction of datagrams that arrive out of order.
    pub reorder: f64,
    /// Bandwidth of a directed link in bytes per second; `None` for unlimited.
    pub bytes_per_second: Option<u64>,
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
        }
    }
}

/// The transport that carries the lanes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Transport {
    /// One stream for all lanes: a lost packet delays all frames behind it. Dead processes reset and refuse
    /// connections.
    Tcp,
    /// One stream per lane. Dead processes are silent.
    Quic,
    /// Probe and gossip frames as datagrams, which may be lost, duplicated or reordered; bulk frames as a stream.
    Datagrams,
}

/// Properties of the disks, unless a step slows one down.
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
    /// Size of a slice of a state transfer, in bytes.
    pub slice_bytes: usize,
    /// Log rows between two checkpoints.
    pub checkpoint_rows: u64,
    /// Number of peers to which a writer pushes directly; with more, writes travel along a tree.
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
    /// A client writes.
    Write {
        /// The host that receives the request.
        host: Host,
        /// The operations, which take effect together.
        ops: Vec<PlannedOp>,
        /// The members whose acknowledgement the client awaits.
        #[serde(default)]
        wait: WaitFor,
    },
    /// A client adds an element to a DHT record.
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
    /// Time passes in one step, while every machine sleeps or is off.
    Skip {
        /// The skipped time in milliseconds.
        ms: u64,
    },
    /// The founder gives a host the role of a member.
    Grant {
        /// The host.
        host: Host,
        /// For how many milliseconds; `None` permanently.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        for_ms: Option<u64>,
    },
    /// The founder evicts a host.
    Evict {
        /// The host.
        host: Host,
    },
    /// kill -9.
    Kill {
        /// The host.
        host: Host,
    },
    /// The host loses power.
    PowerCut {
        /// The host.
        host: Host,
    },
    /// The process shuts down cleanly. Its host stays a member.
    Stop {
        /// The host.
        host: Host,
    },
    /// The host hands off the data that only it has, leaves the overlay permanently, and its process ends.
    Leave {
        /// The host.
        host: Host,
        /// Whether it leaves even if it can't hand over.
        #[serde(default)]
        force: bool,
    },
    /// A process starts, if none runs on the host.
    Start {
        /// The host.
        host: Host,
        /// Damage to its disk before the start.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        damage: Option<Damage>,
    },
    /// Takes a snapshot of the disk, for a later roll-back.
    Snapshot {
        /// The host.
        host: Host,
    },
    /// The process is suspended.
    Pause {
        /// The host.
        host: Host,
    },
    /// The process resumes.
    Resume {
        /// The host.
        host: Host,
    },
    /// Cuts a link in one direction.
    Cut {
        /// The sending host.
        from: Host,
        /// The receiving host.
        to: Host,
    },
    /// Restores a link in one direction.
    Restore {
        /// The sending host.
        from: Host,
        /// The receiving host.
        to: Host,
    },
    /// Cuts all links between these hosts and the others.
    Partition {
        /// One side.
        side: Vec<Host>,
    },
    /// Restores all links.
    RestoreAll,
    /// Resets the connection between two hosts.
    Reset {
        /// The first host.
        one: Host,
        /// The second host.
        other: Host,
    },
    /// Changes the packet loss.
    Loss {
        /// Fraction of packets lost.
        share: f64,
    },
    /// Moves a host's wall clock.
    Clock {
        /// The host.
        host: Host,
        /// The change in milliseconds.
        by_ms: i64,
    },
    /// Slows a disk down.
    SlowDisk {
        /// The host.
        host: Host,
        /// Duration of a commit in milliseconds.
        fsync_ms: u64,
    },
    /// Fills a disk.
    FullDisk {
        /// The host.
        host: Host,
    },
    /// Makes a disk fast again, with free space.
    GoodDisk {
        /// The host.
        host: Host,
    },
}

/// An operation that a client wants to perform. The element to remove is chosen among those present at that time.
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
    /// Increment `tally/KEY`, which is also reset.
    Tally(u32),
    /// Reset `tally/KEY`.
    ResetTally(u32),
    /// Write a new key under `ttl/`, with a ttl of this many milliseconds.
    Ttl(u64),
}

/// The members whose acknowledgement a client awaits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum WaitFor {
    /// Only the host that receives the request.
    #[default]
    Local,
    /// More than half of all members.
    Majority,
    /// All members that are online.
    Online,
    /// All members.
    All,
}

impl Plan {
    /// Time from the start until healing.
    pub fn heal(&self) -> Duration {
        Duration::from_millis(self.heal_ms)
    }

    /// Whether a member with a changed program runs on a host.
    pub fn is_hostile(&self, host: Host) -> bool {
        self.hostile.iter().any(|hostile| hostile.host == host)
    }

    /// Whether a hostile member may write.
    pub fn has_hostile_writer(&self) -> bool {
        self.hostile.iter().any(|hostile| hostile.role == HostileRole::Member)
    }

    /// Whether any step is such an action.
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
            | Action::Put { host, .. }
            | Action::Kill { host }
            | Action::PowerCut { host }
            | Action::DeleteRecord { host, .. }
            | Action::Grant { host, .. }
            | Action::Evict { host }
            | Action::Stop { host }
            | Action::Leave { host, .. }
            | Action::Start { host, .. }
            | Action::Snapshot { host }
            | Action::Pause { host }
            | Action::Resume { host }
            | Action::Clock { host, .. }
            | Action::SlowDisk { host, .. }
            | Action::FullDisk { host }
            | Action::GoodDisk { host } => vec![*host],
            Action::Cut { from, to } | Action::Restore { from, to } => vec![*from, *to],
            Action::Reset { one, other } => vec![*one, *other],
            Action::Partition { side } => side.clone(),
            Action::RestoreAll | Action::Loss { .. } | Action::Skip { .. } => Vec::new(),
        }
    }

    /// Whether it is a client operation and not a fault.
    pub fn is_client_op(&self) -> bool {
        matches!(self, Action::Write { .. } | Action::Put { .. } | Action::DeleteRecord { .. })
    }
}
