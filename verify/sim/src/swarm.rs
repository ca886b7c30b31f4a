//! Draws a plan from a seed (swarm testing).
//!
//! Many runs with a few kinds of fault each find more bugs than runs with all kinds, because faults mask each
//! other: a host that is always partitioned never fills its queues (Groce and others, "Swarm Testing", ISSTA
//! 2012). So each seed draws its kinds of fault, the size of the overlay,
//! and the properties of network and clients.

mod catch_up;
pub(crate) mod decisions;
mod files;
mod households;
mod imports;
mod lan;
mod laptops;
pub(crate) mod mail;
mod metered;
mod relays;
mod shifts;
mod turns;

use crate::observation::{Damage, Host};
use crate::plan::{
    Action, Attack, DiskPlan, Hostile, LaptopPlan, NetworkPlan, Plan, PlannedOp, StatePlan, Step, Transport,
    WaitFor,
};
use chinwag_membership::Profile;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeSet;

/// Properties of a plan that the caller sets instead of letting the seed draw them.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Overrides {
    pub hosts: Option<u32>,
    /// Fraction of packets lost.
    pub loss: Option<f64>,
    /// One partition of this length in milliseconds, with half of the hosts on each side.
    pub partition_ms: Option<u64>,
    pub writes: Option<u32>,
    /// Duration of faults and client operations in milliseconds.
    pub duration_ms: Option<u64>,
    /// The failure detector's timing profile.
    pub profile: Option<Profile>,
    pub transport: Option<Transport>,
    /// Whether to draw no faults, other than those set in these overrides.
    pub quiet: bool,
    /// Whether hosts are shut down, sleep, leave and join.
    pub laptops: Option<bool>,
    /// Whether the clients put and remove files.
    /// Such plans are drawn differently, and ignore `partition_ms` and `laptops`.
    pub files: bool,
    /// Whether every seed draws a household. Such plans ignore all other overrides.
    pub households: bool,
    /// The same for a household whose laptops are never awake together.
    pub shifts: bool,
    /// The same for laptops that meet at relay servers.
    pub relays: bool,
    /// Laptops that have only this carrier of mail in common. Of the other fields, only `files` applies.
    pub mail: Option<crate::plan::MailCarrier>,
}

/// The kinds of fault that a seed may draw.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum FaultKind {
    Kills,
    PowerCuts,
    Damage,
    Pauses,
    OneWayCuts,
    Partitions,
    Resets,
    Clocks,
    SlowDisks,
    FullDisks,
    Departures,
    Losses,
}

const FAULT_KINDS: [FaultKind; 12] = [
    FaultKind::Kills,
    FaultKind::PowerCuts,
    FaultKind::Damage,
    FaultKind::Pauses,
    FaultKind::OneWayCuts,
    FaultKind::Partitions,
    FaultKind::Resets,
    FaultKind::Clocks,
    FaultKind::SlowDisks,
    FaultKind::FullDisks,
    FaultKind::Departures,
    FaultKind::Losses,
];

pub fn draw(seed: u64, overrides: &Overrides) -> Plan {
    let mut plan = draw_unmetered(seed, overrides);
    if *overrides == Overrides::default() || overrides.households || overrides.shifts || overrides.relays {
        metered::draw(&mut plan);
        if seed >= decisions::FIRST_SEED {
            decisions::draw(&mut plan);
        }
        if decisions::has_returns(seed) {
            decisions::draw_returns(&mut plan);
        }
        if seed >= imports::FIRST_SEED {
            imports::draw(&mut plan);
        }
    }
    plan
}

fn draw_unmetered(seed: u64, overrides: &Overrides) -> Plan {
    if let Some(plan) = draw_special(seed, overrides) {
        return plan;
    }

    // The world's generator has the same seed, so draw the plan from a different stream.
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    rng.set_stream(1);
    let hosts = draw_hosts(&mut rng);
    let is_large = seed % LARGE_SEED_INTERVAL == LARGE_SEED_REMAINDER && *overrides == Overrides::default();
    let hosts = if is_large { LARGE_HOSTS } else { overrides.hosts.unwrap_or(hosts) };
    let duration_ms = overrides.duration_ms.unwrap_or_else(|| rng.random_range(20_000..60_000));
    let network = draw_network(&mut rng, overrides);
    let profile =
        *[Profile::Fast, Profile::Lan, Profile::Lan, Profile::Wan].choose(&mut rng).expect(NOT_EMPTY);

    let mut kinds: BTreeSet<FaultKind> = FAULT_KINDS.into_iter().filter(|_| rng.random_bool(0.35)).collect();
    if overrides.quiet || overrides.partition_ms.is_some() {
        kinds.clear();
    }
    // Some overlays have one permanent crash and no fault that would explain a missed detection.
    let has_single_crash = !kinds.is_empty() && hosts >= 3 && rng.random_bool(0.12);
    if has_single_crash {
        kinds.retain(|kind| {
            matches!(
                kind,
                FaultKind::Resets
                    | FaultKind::Clocks
                    | FaultKind::SlowDisks
                    | FaultKind::FullDisks
                    | FaultKind::Losses
            )
        });
    }

    let mut plan = Plan {
        seed,
        hosts,
        profile: overrides.profile.unwrap_or(profile),
        // All hosts have joined before the first fault.
        heal_ms: BEGIN_MS + duration_ms,
        settle_ms: 4_000,
        network,
        disk: DiskPlan { fsync_us: if rng.random_bool(0.8) { (300, 3_000) } else { (5_000, 40_000) } },
        state: draw_state(seed),
        never_restarted: Vec::new(),
        hostile: Vec::new(),
        laptops: LaptopPlan::default(),
        household: None,
        files: None,
        steps: Vec::new(),
    };

    // This draw keeps the steps of the tests' fixed seeds as they are.
    let _ = rng.random_bool(0.2);
    let mut builder = PlanBuilder { rng: &mut rng, plan: &mut plan, begin_ms: BEGIN_MS };
    for kind in &kinds {
        builder.draw(*kind);
    }
    if has_single_crash {
        builder.crash_permanently();
    }
    if let Some(lasts_ms) = overrides.partition_ms {
        builder.partition_in_half(lasts_ms);
    }
    builder.draw_client_ops(overrides);

    if *overrides == Overrides::default() {
        turns::draw(&mut plan);
    }
    if !overrides.quiet {
        draw_hostile(&mut plan);
    }
    let is_experiment = overrides.quiet || overrides.partition_ms.is_some() || overrides.hosts.is_some();
    laptops::draw(&mut plan, overrides.laptops.or(is_experiment.then_some(false)));
    keep_an_inviter(&mut plan);

    if plan
        .has(|it| matches!(it, Action::Kill { host } | Action::PowerCut { host } if plan.never_restarted.contains(host)))
    {
        // Run long enough for every host to detect the crash.
        plan.settle_ms = if plan.profile == Profile::Wan { 95_000 } else { 50_000 };
    }
    plan.steps.sort_by_key(|step| step.at_ms);
    plan
}

/// The plan of a seed that is set aside for one kind of overlay or fault, such as a household.
fn draw_special(seed: u64, overrides: &Overrides) -> Option<Plan> {
    if overrides.households || households::is_drawn_by(seed) && *overrides == Overrides::default() {
        return Some(households::draw(seed));
    }
    if overrides.shifts || shifts::is_drawn_by(seed) && *overrides == Overrides::default() {
        return Some(shifts::draw(seed));
    }
    if overrides.relays || relays::is_drawn_by(seed) && *overrides == Overrides::default() {
        return Some(relays::draw(seed));
    }
    if let Some(carrier) = overrides.mail {
        return Some(mail::draw(seed, carrier, overrides.files));
    }
    if overrides.files {
        return Some(files::draw(seed, overrides));
    }
    if let Some(fault) = lan::LanFault::of_seed(seed).filter(|_| *overrides == Overrides::default()) {
        return Some(lan::draw(seed, fault));
    }
    if catch_up::is_drawn_by(seed) && *overrides == Overrides::default() {
        return Some(catch_up::draw(seed));
    }
    None
}

/// Restarts the founder when the faults end, if the plan could otherwise leave several hosts that know no
/// running member. Such hosts can't find each other, and no member is left to invite them, so the checkers
/// would demand the impossible. Draws nothing, so that all other plans stay the same.
pub(crate) fn keep_an_inviter(plan: &mut Plan) {
    // A newcomer's inviter may be unreachable until it is gone, and a wiped disk has no member list.
    let may_know_no_member = |host: Host| {
        plan.laptops.is_newcomer(host)
            || plan.has(|it| *it == Action::Start { host, damage: Some(Damage::Wiped) })
    };
    let may_be_removed = |host: Host| {
        plan.has(|it| {
            matches!(it, Action::Leave { .. } | Action::Evict { .. } | Action::EvictByDeputy { .. })
                && it.hosts().contains(&host)
        })
    };
    let (joiners, members): (Vec<Host>, Vec<Host>) = (0..plan.hosts)
        .map(Host)
        .filter(|host| !plan.is_hostile(*host) && !plan.never_restarted.contains(host))
        .partition(|host| may_know_no_member(*host));
    if joiners.len() >= 2 && members.into_iter().all(may_be_removed) {
        plan.never_restarted.retain(|host| *host != Host(0));
    }
}

/// Draws how much of the replication log is kept. Two in three plans keep so little that logs are truncated
/// and state transfers happen; in one of three, writes travel along the rings even among a few hosts; in one
/// of three, causal clocks with a few generations are first sent as compact sketches. Uses a random stream of
/// its own, so that other draws stay the same.
fn draw_state(seed: u64) -> StatePlan {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    rng.set_stream(2);
    let mut plan = StatePlan::default();
    if !rng.random_bool(0.33) {
        plan.log_bytes = [500, 2_000, 10_000][rng.random_range(0..3)];
        plan.slice_bytes = [300, 2_000, 64 * 1024][rng.random_range(0..3)];
        plan.checkpoint_rows = Some([1, 10, 100][rng.random_range(0..3)]);
    }
    if rng.random_bool(0.33) {
        plan.push_peers = rng.random_range(0..4);
    }
    plan
}

/// In half of the plans with 4 to 12 hosts, makes one host in five hostile, and at least one host.
/// Uses its own random stream, so that other draws stay the same.
fn draw_hostile(plan: &mut Plan) {
    const ATTACKS: [Attack; 7] = [
        Attack::Omit,
        Attack::Overclaim,
        Attack::Erase,
        Attack::Forge,
        Attack::Write,
        Attack::Invent,
        Attack::Flood,
    ];

    let mut rng = ChaCha8Rng::seed_from_u64(plan.seed);
    rng.set_stream(3);
    if !(4..=12).contains(&plan.hosts) || !rng.random_bool(0.5) {
        return;
    }

    // Host 0 is never hostile, because it is the founder that evicts the hostile members.
    let mut others: Vec<Host> =
        (1..plan.hosts).map(Host).filter(|host| !plan.never_restarted.contains(host)).collect();
    others.shuffle(&mut rng);
    // With a stream of its own, this attack leaves the draws of the other attacks as they are.
    let mut order_rng = ChaCha8Rng::seed_from_u64(plan.seed);
    order_rng.set_stream(21);

    for host in others.into_iter().take((plan.hosts as usize / 5).max(1)) {
        // Half of them change no values, because each value that they remove excuses a loss.
        let spares_values = *[true, false].choose(&mut rng).expect(NOT_EMPTY);
        let mut attacks: Vec<Attack> = ATTACKS.into_iter().filter(|_| rng.random_bool(0.5)).collect();
        if spares_values {
            attacks.retain(|attack| !matches!(attack, Attack::Erase | Attack::Write | Attack::Invent));
        }
        if order_rng.random_bool(0.5) {
            attacks.push(Attack::Reorder);
        }

        plan.hostile.push(Hostile { host, attacks });
        plan.steps.retain(|step| !step.action.is_client_op() || !step.action.hosts().contains(&host));
    }
}

/// When faults and client operations begin, in milliseconds.
const BEGIN_MS: u64 = 5_000;
/// Time until all members know a member's advertised stall time; the `wan` profile takes twice as long.
const STALL_SPREAD_MS: u64 = 12_000;
/// One seed in this many has an overlay that is too large for a full mesh. It takes as long as dozens of
/// others.
const LARGE_SEED_INTERVAL: u64 = 128;
/// No other kind of plan has this remainder.
const LARGE_SEED_REMAINDER: u64 = 18;
/// A few more than the largest full mesh, so that faults also make the mesh full again.
const LARGE_HOSTS: u32 = 80;
const NOT_EMPTY: &str = "an element, because the list is not empty";

/// Draws the number of hosts, usually a small one: most bugs need only three hosts.
fn draw_hosts(rng: &mut ChaCha8Rng) -> u32 {
    match rng.random_range(0..100) {
        0..10 => rng.random_range(1..=2),
        10..55 => rng.random_range(3..=5),
        55..90 => rng.random_range(6..=12),
        _ => rng.random_range(13..=30),
    }
}

fn draw_network(rng: &mut ChaCha8Rng, overrides: &Overrides) -> NetworkPlan {
    let transport = *[Transport::Tcp, Transport::Tcp, Transport::Quic, Transport::Datagrams]
        .choose(rng)
        .expect(NOT_EMPTY);
    let latency_us =
        *[(30, 500), (1_000, 5_000), (1_000, 50_000), (20_000, 80_000)].choose(rng).expect(NOT_EMPTY);
    let loss = if rng.random_bool(0.5) { rng.random_range(0..=20) as f64 / 100.0 } else { 0.0 };
    let mut network = NetworkPlan {
        transport,
        latency_us,
        distance_us: if rng.random_bool(0.3) { 30_000 } else { 0 },
        loss,
        duplicates: if rng.random_bool(0.5) { 0.05 } else { 0.0 },
        reorder: if rng.random_bool(0.5) { 0.05 } else { 0.0 },
        bytes_per_second: rng.random_bool(0.2).then(|| rng.random_range(50_000..2_000_000)),
        slow_host: None,
        lan_latency_us: None,
    };

    if overrides.quiet {
        network.loss = 0.0;
        network.duplicates = 0.0;
        network.reorder = 0.0;
        network.bytes_per_second = None;
        network.latency_us = (1_000, 50_000);
    }
    network.loss = overrides.loss.unwrap_or(network.loss);
    network.transport = overrides.transport.unwrap_or(network.transport);
    network
}

/// Adds random faults and client operations to a plan.
struct PlanBuilder<'a> {
    rng: &'a mut ChaCha8Rng,
    plan: &'a mut Plan,
    begin_ms: u64,
}

impl PlanBuilder<'_> {
    fn draw(&mut self, kind: FaultKind) {
        let times = self.rng.random_range(1..=4);
        for _ in 0..times {
            let at = self.any_time();
            let duration_ms = self.rng.random_range(500..12_000);
            let host = self.any_host();

            match kind {
                FaultKind::Kills => self.add_downtime(at, duration_ms, Action::Kill { host }, host, None),
                FaultKind::PowerCuts => {
                    // The time decides, so that the other faults of the seeds that are kept as tests stay.
                    if at.is_multiple_of(2) {
                        self.write_until_power_cut(at, host);
                    }
                    self.add_downtime(at, duration_ms, Action::PowerCut { host }, host, None)
                }
                FaultKind::Damage => self.damage(at, duration_ms, host),
                FaultKind::Pauses => {
                    // Pause the host a second time, once all members know its advertised stall time.
                    let spread_ms =
                        if self.plan.profile == Profile::Wan { 2 * STALL_SPREAD_MS } else { STALL_SPREAD_MS };
                    for at in [at, at + duration_ms + spread_ms] {
                        self.push(at, Action::Pause { host });
                        self.push(at + duration_ms, Action::Resume { host });
                    }
                }
                FaultKind::OneWayCuts => {
                    let from = host;
                    let to = self.any_host();
                    self.push(at, Action::Cut { from, to });
                    self.push(at + duration_ms, Action::Restore { from, to });
                }
                FaultKind::Partitions => {
                    let side = self.draw_partition_side();
                    self.push(at, Action::Partition { side });
                    self.push(at + duration_ms, Action::RestoreAll);
                }
                FaultKind::Resets => {
                    let other = self.any_host();
                    self.push(at, Action::Reset { one: host, other });
                }
                FaultKind::Clocks => {
                    let by_ms = *[-3_600_000, -700, 600, 5_000, 3_600_000].choose(self.rng).expect(NOT_EMPTY);
                    self.push(at, Action::Clock { host, by_ms });
                }
                FaultKind::SlowDisks => {
                    let fsync_ms = self.rng.random_range(50..1_500);
                    self.push(at, Action::SlowDisk { host, fsync_ms });
                    self.push(at + duration_ms, Action::GoodDisk { host });
                }
                FaultKind::FullDisks => {
                    self.push(at, Action::FullDisk { host });
                    self.push(at + duration_ms, Action::GoodDisk { host });
                }
                FaultKind::Losses => {
                    let share = f64::from(self.rng.random_range(5..=40)) / 100.0;
                    self.push(at, Action::Loss { share });
                    self.push(at + duration_ms, Action::Loss { share: self.plan.network.loss });
                }
                FaultKind::Departures => {
                    self.push(at, Action::Stop { host });
                    self.plan.never_restarted.push(host);
                }
            }

            if matches!(kind, FaultKind::Departures | FaultKind::Damage | FaultKind::Partitions) {
                return;
            }
        }
    }

    /// Adds steps that stop the process of `host` and usually restart it after `duration_ms`.
    fn add_downtime(&mut self, at: u64, duration_ms: u64, how: Action, host: Host, damage: Option<Damage>) {
        self.push(at, how);
        if self.plan.hosts >= 5
            && self.plan.never_restarted.is_empty()
            && damage.is_none()
            && self.rng.random_bool(0.15)
        {
            self.plan.never_restarted.push(host);
        } else {
            self.push(at + duration_ms, Action::Start { host, damage });
        }
    }

    /// Begins a write whose fsync still runs at `cut_at`, so that peers may have a write that its writer
    /// loses.
    fn write_until_power_cut(&mut self, cut_at: u64, host: Host) {
        let at = cut_at.saturating_sub(250);
        let ops = vec![PlannedOp::Set(0), PlannedOp::Add(0), PlannedOp::Increment(0)];
        self.push(at, Action::SlowDisk { host, fsync_ms: 300 });
        self.push(at, Action::Write { host, ops, wait: WaitFor::Majority });
        self.push(cut_at, Action::GoodDisk { host });
    }

    fn crash_permanently(&mut self) {
        let at = self.any_time();
        let host = self.any_host();
        let how = if self.rng.random_bool(0.5) { Action::Kill { host } } else { Action::PowerCut { host } };
        self.push(at, how);
        self.plan.never_restarted.push(host);
    }

    fn damage(&mut self, at: u64, duration_ms: u64, host: Host) {
        let how = *[Damage::Wiped, Damage::RolledBack, Damage::Corrupt].choose(self.rng).expect(NOT_EMPTY);
        if how == Damage::RolledBack {
            let earlier = self.rng.random_range(self.begin_ms..=at);
            self.push(earlier, Action::Snapshot { host });
        }
        self.add_downtime(at, duration_ms, Action::PowerCut { host }, host, Some(how));
    }

    /// Partitions the hosts into two halves.
    fn partition_in_half(&mut self, lasts_ms: u64) {
        let at = self.begin_ms + (self.plan.heal_ms - self.begin_ms).saturating_sub(lasts_ms) / 2;
        let side = (0..self.plan.hosts / 2).map(Host).collect();
        self.push(at, Action::Partition { side });
        self.push(at + lasts_ms, Action::RestoreAll);
    }

    fn draw_client_ops(&mut self, overrides: &Overrides) {
        let writes =
            overrides.writes.unwrap_or_else(|| *[20, 100, 300, 600].choose(self.rng).expect(NOT_EMPTY));
        let keys = self.rng.random_range(1..=6);
        let puts = if overrides.quiet { 0 } else { self.rng.random_range(0..=40) };
        for _ in 0..writes {
            let at = self.any_time();
            let host = self.any_host();
            let len = if self.rng.random_bool(0.8) { 1 } else { self.rng.random_range(2..=5) };
            let ops = (0..len).map(|_| self.draw_op(keys)).collect();
            let wait = *[WaitFor::Local, WaitFor::Local, WaitFor::Majority, WaitFor::All]
                .choose(self.rng)
                .expect(NOT_EMPTY);
            self.push(at, Action::Write { host, ops, wait });
        }
        for _ in 0..puts {
            let at = self.any_time();
            let host = self.any_host();
            let record = self.rng.random_range(0..4);
            self.push(at, Action::Put { host, record });
        }
    }

    fn draw_op(&mut self, keys: u32) -> PlannedOp {
        let key = self.rng.random_range(0..keys);
        match self.rng.random_range(0..20) {
            0..5 => PlannedOp::Set(key),
            5..6 => PlannedOp::Delete(key),
            6..11 => PlannedOp::Add(key),
            11..13 => PlannedOp::Remove(key),
            13..17 => PlannedOp::Increment(key),
            17..19 => PlannedOp::Tally(key),
            _ => PlannedOp::ResetTally(key),
        }
    }

    fn draw_partition_side(&mut self) -> Vec<Host> {
        let mut all: Vec<Host> = (0..self.plan.hosts).map(Host).collect();
        all.shuffle(self.rng);
        let len = self.rng.random_range(1..=(self.plan.hosts as usize).div_ceil(2));
        all.truncate(len);
        all.sort();
        all
    }

    fn push(&mut self, at_ms: u64, action: Action) {
        // Steps after `heal_ms`, when all faults end, are dropped.
        if at_ms < self.plan.heal_ms {
            self.plan.steps.push(Step { at_ms, action });
        }
    }

    fn any_time(&mut self) -> u64 {
        self.rng.random_range(self.begin_ms..self.plan.heal_ms)
    }

    fn any_host(&mut self) -> Host {
        Host(self.rng.random_range(0..self.plan.hosts))
    }
}
