//! Adds laptop behaviour to a plan: shutdowns, weeks offline, wrong clocks, backups,
//! and members that join and leave.

use super::{BEGIN_MS, NOT_EMPTY, PlanBuilder};
use crate::observation::{Damage, Host};
use crate::plan::{Action, Newcomer, Plan, PlannedOp, WaitFor};
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

pub(super) const HOUR_MS: u64 = 3_600_000;
pub(super) const DAY_MS: u64 = 24 * HOUR_MS;
/// Maximum number of hosts in a plan with laptop behaviour.
/// Larger overlays take too long and find no more bugs.
const HOSTS_MAX: u32 = 12;
/// The lowest number of the DHT records that are put once and then deleted.
const FIRST_DELETED_RECORD: u32 = 100;
/// How long a disk stays full: long enough for a node to report that sync is stuck.
const LASTING_FULL_DISK_MS: u64 = 75_000;

/// Adds laptop behaviour to half of the plans, unless `wanted` decides. Uses its own random stream, so that
/// other draws stay the same.
pub(super) fn draw(plan: &mut Plan, wanted: Option<bool>) {
    let mut rng = ChaCha8Rng::seed_from_u64(plan.seed);
    rng.set_stream(4);
    let is_drawn = rng.random_bool(0.5) && (2..=HOSTS_MAX).contains(&plan.hosts);
    if !wanted.unwrap_or(is_drawn) {
        return;
    }

    let mut builder = PlanBuilder { rng: &mut rng, plan, begin_ms: BEGIN_MS };
    // Newcomers are drawn first, so that they take part in the steps drawn afterwards.
    type AddSteps = fn(&mut PlanBuilder<'_>);
    let kinds: [(f64, AddSteps); 11] = [
        (0.3, |builder| builder.add_newcomer(None)),
        (0.3, |builder| builder.add_rejoin()),
        (0.6, |builder| builder.add_mass_shutdown()),
        (0.3, |builder| builder.add_sleep()),
        (0.5, |builder| builder.add_ttl_writes()),
        (0.3, |builder| builder.add_backup_restore()),
        (0.5, |builder| builder.add_deleted_records()),
        (0.3, |builder| builder.add_promotion()),
        (0.5, |builder| builder.add_slow_starts()),
        (0.05, |builder| builder.add_lasting_full_disk()),
        (0.25, |builder| builder.add_overruled_eviction()),
    ];
    for (probability, draw) in kinds {
        if builder.rng.random_bool(probability) {
            draw(&mut builder);
        }
    }
}

impl PlanBuilder<'_> {
    /// Adds steps in which most hosts shut down, sometimes for weeks, and return one by one.
    pub(super) fn add_mass_shutdown(&mut self) {
        let mut hosts = self.shuffled_laptops();
        let left_running = self.rng.random_range(0..=hosts.len() / 3);
        hosts.truncate(hosts.len() - left_running);
        let at = self.any_time();
        let all_off = at + self.rng.random_range(500..5_000);
        if self.rng.random_bool(0.6) {
            self.add_time_skip(all_off);
        }
        for host in hosts {
            let off = self.rng.random_range(at..all_off);
            let on = self.rng.random_range(500..15_000);
            self.push(off, Action::Stop { host });
            self.push(all_off + on, Action::Start { host, damage: None });
        }
    }

    pub(super) fn add_sleep(&mut self) {
        let at = self.any_time();
        self.add_time_skip(at);
    }

    fn add_time_skip(&mut self, at: u64) {
        let ms = *[HOUR_MS, 4 * DAY_MS, 35 * DAY_MS, 60 * DAY_MS].choose(self.rng).expect(NOT_EMPTY);
        self.push(at, Action::Skip { ms });
    }

    /// Adds writes with a ttl, and steps that set wall clocks wrong for a while.
    fn add_ttl_writes(&mut self) {
        for _ in 0..self.rng.random_range(3..15) {
            let ttl_ms = *[1_000, 4_000, 15_000, HOUR_MS, 20 * DAY_MS].choose(self.rng).expect(NOT_EMPTY);
            let at = self.any_time();
            let host = self.any_laptop();
            self.push(at, Action::Write { host, ops: vec![PlannedOp::Ttl(ttl_ms)], wait: WaitFor::Local });
        }
        self.add_wrong_clocks();
    }

    pub(super) fn add_wrong_clocks(&mut self) {
        for _ in 0..self.rng.random_range(0..4) {
            let by_ms = *[10_000, 2 * HOUR_MS, 40 * DAY_MS, 400 * DAY_MS].choose(self.rng).expect(NOT_EMPTY);
            let by_ms = if self.rng.random_bool(0.5) { by_ms as i64 } else { -(by_ms as i64) };
            let at = self.any_time();
            let host = self.any_laptop();
            let corrected_at = (at + self.rng.random_range(500..20_000)).min(self.plan.heal_ms - 1);
            self.push(at, Action::Clock { host, by_ms });
            self.push(corrected_at, Action::Clock { host, by_ms: -by_ms });
        }
    }

    /// Adds steps that restore a host's data directory from an earlier backup.
    pub(super) fn add_backup_restore(&mut self) {
        let host = self.any_laptop();
        let at = self.any_time();
        let earlier = self.rng.random_range(self.begin_ms..=at);
        let off = self.rng.random_range(1_000..8_000);
        self.push(earlier, Action::Snapshot { host });
        self.push(at, Action::Stop { host });
        self.push(at + off, Action::Start { host, damage: Some(Damage::RolledBack) });
    }

    fn add_deleted_records(&mut self) {
        for record in FIRST_DELETED_RECORD..FIRST_DELETED_RECORD + 6 {
            let one = self.any_time();
            let other = self.any_time();
            let put_at = self.begin_ms + (one.min(other) - self.begin_ms) / 2;
            let host = self.any_laptop();
            self.push(put_at, Action::Put { host, record });
            let host = self.any_laptop();
            self.push(one.max(other), Action::DeleteRecord { host, record });
        }
    }

    /// Adds steps in which a member becomes an admin.
    pub(super) fn add_promotion(&mut self) {
        let has_admin = !self.plan.never_restarted.contains(&Host(0));
        let Some(host) = self.ordinary_member().filter(|_| has_admin) else { return };
        let at = self.any_time();
        self.push(at, Action::Promote { host });
    }

    /// Adds steps in which a member leaves or is evicted, and its machine joins again with a new key.
    pub(super) fn add_rejoin(&mut self) {
        let Some(host) = self.ordinary_member() else { return };
        let at = self.any_time();
        let removal = match self.rng.random_range(0..4) {
            0 => Action::Evict { host },
            how => Action::Leave { host, force: how == 1 },
        };
        if self.plan.files.is_some() && removal == (Action::Leave { host, force: false }) {
            let others = (0..self.plan.hosts).map(Host).filter(|other| *other != host);
            others.for_each(|other| self.push(at, Action::DamageChunks { host: other, spared: host }));
        }
        self.push(at, removal);
        self.add_newcomer(Some((host, at)));
    }

    /// Adds steps in which the deputy evicts a member, and the founder evicts the deputy or promotes that
    /// member, usually afterwards.
    fn add_overruled_eviction(&mut self) {
        let Some(host) = self.ordinary_member() else { return };
        // After a refused leave, the world takes the host for a member, in spite of an eviction meanwhile.
        if self.plan.has(|it| matches!(it, Action::Leave { host: leaver, .. } if *leaver == host)) {
            return;
        }
        let mut times = [self.any_time(), self.any_time()];
        if self.rng.random_bool(0.7) {
            times.sort_unstable();
        }
        let overrule = if self.rng.random_bool(0.5) { Action::EvictDeputy } else { Action::Promote { host } };
        self.push(times[0], Action::EvictByDeputy { host });
        self.push(times[1], overrule);
    }

    /// Adds a host that joins at a random time, or after the removal of the member whose name it takes.
    pub(super) fn add_newcomer(&mut self, after: Option<(Host, u64)>) {
        let host = Host(self.plan.hosts);
        self.plan.hosts += 1;
        self.plan.laptops.newcomers.push(Newcomer { host, name_of: after.map(|(former, _)| former) });
        let at = after.map_or(self.any_time(), |(_, at)| at + 3_000);
        self.push(at, Action::Start { host, damage: None });
        // The newcomer's first write happens before it has connected to all members.
        for after_ms in [1, 200, 1_000, 3_000, 8_000] {
            let wait = *[WaitFor::Majority, WaitFor::Online, WaitFor::All].choose(self.rng).expect(NOT_EMPTY);
            self.push(at + after_ms, Action::Write { host, ops: vec![PlannedOp::Add(0)], wait });
        }
    }

    pub(super) fn add_slow_starts(&mut self) {
        self.plan.laptops.read_ms = *[20, 500, 4_000].choose(self.rng).expect(NOT_EMPTY);
    }

    /// Adds steps that keep a disk full after the last write, so that its replica stays behind.
    fn add_lasting_full_disk(&mut self) {
        let at = self.any_time();
        let host = self.any_laptop();
        self.push(at, Action::FullDisk { host });
        self.plan.heal_ms += LASTING_FULL_DISK_MS;
    }

    /// Returns the hosts that are neither hostile nor permanently gone, in random order.
    fn shuffled_laptops(&mut self) -> Vec<Host> {
        let plan = &*self.plan;
        let is_laptop = |host: &Host| !plan.is_hostile(*host) && !plan.never_restarted.contains(host);
        let mut hosts: Vec<Host> = (0..plan.hosts).map(Host).filter(is_laptop).collect();
        hosts.shuffle(self.rng);
        hosts
    }

    fn any_laptop(&mut self) -> Host {
        self.shuffled_laptops().pop().unwrap_or(Host(0))
    }

    /// Picks a host other than the founder that is a member from the start, and that no step makes an admin.
    fn ordinary_member(&mut self) -> Option<Host> {
        let hosts = self.shuffled_laptops();
        let plan = &*self.plan;
        let is_promoted = |host: Host| plan.has(|action| *action == Action::Promote { host });
        hosts.into_iter().find(|host| host.0 > 0 && !is_promoted(*host) && !plan.laptops.is_newcomer(*host))
    }
}
