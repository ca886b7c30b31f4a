//! Draws plans with files: a few hosts, a few names and overlapping contents, so that operations meet.

use super::laptops::{DAY_MS, HOUR_MS};
use super::{BEGIN_MS, FaultKind, NOT_EMPTY, Overrides, PlanBuilder, draw_network, draw_state};
use crate::checkers::endless_work::{CATCH_UP_TIME, SETTLE_TIME};
use crate::observation::{Damage, Host};
use crate::plan::{Action, DiskPlan, FileOp, FilePlan, LaptopPlan, Plan, PlannedOp, Step, WaitFor};
use chinwag_membership::Profile;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

const FAULT_KINDS: [FaultKind; 9] = [
    FaultKind::Kills,
    FaultKind::PowerCuts,
    FaultKind::Damage,
    FaultKind::Pauses,
    FaultKind::OneWayCuts,
    FaultKind::Partitions,
    FaultKind::Resets,
    FaultKind::SlowDisks,
    FaultKind::FullDisks,
];

/// Draws the plan of a seed with files.
pub(super) fn draw(seed: u64, overrides: &Overrides) -> Plan {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    rng.set_stream(5);
    let hosts = overrides.hosts.unwrap_or_else(|| rng.random_range(2..=4));
    let mut plan = Plan {
        seed,
        hosts,
        profile: overrides.profile.unwrap_or(Profile::Lan),
        heal_ms: BEGIN_MS + overrides.duration_ms.unwrap_or_else(|| rng.random_range(20_000..45_000)),
        settle_ms: 4_000,
        network: draw_network(&mut rng, overrides),
        disk: DiskPlan::default(),
        state: draw_state(seed),
        never_restarted: Vec::new(),
        hostile: Vec::new(),
        laptops: LaptopPlan::default(),
        household: None,
        files: Some(FilePlan {
            owners: rng.random_range(2..=3),
            chunks_max: rng.random_bool(0.2).then(|| rng.random_range(8..16)),
            chunk_bytes: None,
        }),
        steps: Vec::new(),
    };

    let mut builder = PlanBuilder { rng: &mut rng, plan: &mut plan, begin_ms: BEGIN_MS };
    if seed % 8 == 5 && hosts > 1 {
        builder.add_slow_transfers(overrides);
        return plan;
    }

    if !overrides.quiet {
        builder.add_faults_for_files();
    }
    builder.add_file_ops(overrides.writes.unwrap_or(30));

    // A new kind of fault is drawn at the end, because each draw changes all later ones of a seed.
    if !overrides.quiet && builder.rng.random_bool(0.3) {
        builder.add_absent_disks();
    }
    if builder.rng.random_bool(0.25) {
        builder.add_many_versions();
    }
    if !overrides.quiet && builder.rng.random_bool(0.25) {
        builder.add_metered_networks();
    }
    if !overrides.quiet && builder.rng.random_bool(0.3) {
        builder.add_puts_during_an_absence();
    }
    if !overrides.quiet && builder.rng.random_bool(0.2) {
        let host = builder.any_host();
        let at = builder.any_time();
        builder.push(at, Action::ReadOnlyDisk { host });
        builder.push(at + 10_000, Action::GoodDisk { host });
    }
    if !overrides.quiet && builder.rng.random_bool(0.4) {
        builder.add_mistake_during_an_absence();
    }
    if !overrides.quiet && overrides.duration_ms.is_none() && builder.rng.random_bool(0.2) {
        builder.add_lasting_disk_fault();
    }

    super::keep_an_inviter(&mut plan);
    plan.steps.sort_by_key(|step| step.at_ms);
    plan
}

impl PlanBuilder<'_> {
    fn add_faults_for_files(&mut self) {
        // Newcomers are drawn first, so that they take part in the steps drawn afterwards.
        type AddSteps = fn(&mut PlanBuilder<'_>);
        let kinds: [(f64, AddSteps); 9] = [
            (0.15, |builder| builder.add_newcomer(None)),
            (0.35, |builder| builder.add_rejoin()),
            (0.3, |builder| builder.add_mass_shutdown()),
            (0.3, |builder| builder.add_sleep()),
            (0.5, |builder| builder.add_wrong_clocks()),
            (0.25, |builder| builder.add_backup_restore()),
            (0.25, |builder| builder.add_backup_during_put()),
            (0.3, |builder| builder.add_promotion()),
            (0.3, |builder| builder.add_slow_starts()),
        ];
        for (probability, draw) in kinds {
            if self.rng.random_bool(probability) {
                draw(self);
            }
        }

        for kind in FAULT_KINDS {
            if self.rng.random_bool(if kind == FaultKind::Partitions { 0.5 } else { 0.2 }) {
                self.draw(kind);
            }
        }
    }

    /// Unplugs disks for a moment or for long, at times just before their host leaves.
    fn add_absent_disks(&mut self) {
        for _ in 0..self.rng.random_range(1..=3) {
            let host = self.any_host();
            let leave =
                self.plan.steps.iter().find(|step| {
                    step.action.hosts() == [host] && matches!(step.action, Action::Leave { .. })
                });
            let at = match leave.map(|step| step.at_ms) {
                Some(leaves_at) => leaves_at.saturating_sub(self.rng.random_range(0..4_000)),
                None => self.any_time(),
            };
            let lasts_ms = *[300, 3_000, 15_000].choose(self.rng).expect(NOT_EMPTY);
            self.push(at, Action::AbsentDisk { host });
            self.push(at + lasts_ms, Action::GoodDisk { host });
        }
    }

    fn add_metered_networks(&mut self) {
        for _ in 0..self.rng.random_range(1..=3) {
            let host = self.any_host();
            let at = self.any_time();
            let lasts_ms = self.rng.random_range(500..20_000);
            self.push(at, Action::Meter { host, is_metered: true });
            self.push(at + lasts_ms, Action::Meter { host, is_metered: false });
        }
    }

    /// Makes the plan one with slow links, on which a chunk takes seconds. Files that share no chunk are put
    /// one after the other. The last host may miss them, and may lose its power while it catches up.
    fn add_slow_transfers(&mut self, overrides: &Overrides) {
        const BYTES_PER_SECOND: u64 = 16_000;
        let chunk_ms = *[1_000, 4_000, 12_000].choose(self.rng).expect(NOT_EMPTY);
        self.plan.network.bytes_per_second = Some(BYTES_PER_SECOND);
        self.plan.network.loss = overrides.loss.unwrap_or(0.0);
        // A step after the end would be dropped, and the steps determine the end.
        self.plan.heal_ms = u64::MAX;
        self.plan.files = self.plan.files.map(|files| FilePlan {
            owners: files.owners + 1,
            chunks_max: None,
            chunk_bytes: Some((BYTES_PER_SECOND * chunk_ms / 1_000) as usize),
        });

        let laptop = Host(self.plan.hosts - 1);
        let is_away = self.rng.random_bool(0.6);
        let mut at = self.begin_ms;
        if is_away {
            self.push(at, Action::Stop { host: laptop });
        }

        // Each of a file's four chunks may take two hops.
        let file_ms = 8 * chunk_ms + 3_000;
        for name in 0..2 {
            let host = Host(self.rng.random_range(0..self.plan.hosts - u32::from(is_away)));
            let op = FileOp::Put { content: 3 * name, ttl_ms: None, pause_ms: 0 };
            self.push(at + 1_000, Action::File { host, name, op });
            self.push(
                at + 2_000,
                Action::Write { host, ops: vec![PlannedOp::Set(0)], wait: WaitFor::Online },
            );
            at += file_ms;
        }

        self.push(at, Action::Start { host: laptop, damage: None });
        if !overrides.quiet && self.rng.random_bool(0.3) {
            let host = self.any_host();
            let cut_at = at + 3_000 + self.rng.random_range(0..3 * chunk_ms);
            self.push(cut_at, Action::PowerCut { host });
            self.push(cut_at + 15_000, Action::Start { host, damage: None });
        }
        at += 2 * file_ms + 20_000;

        if self.rng.random_bool(0.75) {
            at = self.add_missed_keys_and_file(overrides, at, file_ms);
        }
        self.plan.heal_ms = at;
    }

    /// Extends a plan with slow links by an absence in which both a file and large keys are missed: by the
    /// last host, or by all others. The return may be interrupted. Returns when all should have arrived.
    fn add_missed_keys_and_file(&mut self, overrides: &Overrides, mut at: u64, file_ms: u64) -> u64 {
        const VALUE_BYTES: usize = 16_000;
        /// The time that a slow link needs for such a value, with a margin.
        const VALUE_MS: u64 = 1_500;

        let laptop = Host(self.plan.hosts - 1);
        let (writer, absent) = match self.rng.random_bool(0.5) {
            true => (Host(0), vec![laptop]),
            false => (laptop, (0..laptop.0).map(Host).collect()),
        };
        for &host in &absent {
            self.push(at, Action::Stop { host });
        }

        let op = FileOp::Put { content: 6, ttl_ms: None, pause_ms: 0 };
        self.push(at + 1_000, Action::File { host: writer, name: 2, op });
        at += file_ms;
        let values = self.rng.random_range(2..30);
        for _ in 0..values {
            let ops = vec![PlannedOp::Large(VALUE_BYTES)];
            self.push(at, Action::Write { host: writer, ops, wait: WaitFor::Local });
            at += VALUE_MS;
        }

        for host in absent {
            self.push(at, Action::Start { host, damage: None });
        }
        let keys_ms = values * VALUE_MS;
        if !overrides.quiet && self.rng.random_bool(0.3) {
            let host = self.any_host();
            let cut_at = at + 2_000 + self.rng.random_range(0..keys_ms);
            self.push(cut_at, Action::PowerCut { host });
            self.push(cut_at + 15_000, Action::Start { host, damage: None });
        }
        at + 2 * keys_ms + 2 * file_ms + 20_000
    }

    /// Puts one name more often than versions are kept. Each version shares chunks with the one before.
    fn add_many_versions(&mut self) {
        let host = self.any_host();
        let mut at = self.begin_ms;
        for version in 0..self.rng.random_range(13..20) {
            at += self.rng.random_range(100..1_000);
            self.push(
                at,
                Action::File {
                    host,
                    name: 0,
                    op: FileOp::Put { content: version / 2, ttl_ms: None, pause_ms: 0 },
                },
            );
        }
    }

    /// A timer repeats a put while another host sleeps or is off. The writer may be metered when that host
    /// returns.
    fn add_puts_during_an_absence(&mut self) {
        let host = self.any_host();
        let laptop = Host((host.0 + 1) % self.plan.hosts);
        let at = self.rng.random_range(self.begin_ms..self.begin_ms + 3_000);
        let last_content = 200 + self.rng.random_range(0..2);
        // The first version of a day stays, so it shares no chunk.
        let puts = [(0, 300), (500, 200), (9_000, 200), (9_500, 200), (10_000, last_content)];
        for (after_ms, content) in puts {
            self.push(
                at + after_ms,
                Action::File { host, name: 200, op: FileOp::Put { content, ttl_ms: None, pause_ms: 0 } },
            );
        }
        let [leaves, returns] = match self.rng.random_bool(0.5) {
            true => [Action::Pause { host: laptop }, Action::Resume { host: laptop }],
            false => [Action::Stop { host: laptop }, Action::Start { host: laptop, damage: None }],
        };
        self.push(at + 1_500, leaves);
        let is_metered = self.rng.random_bool(0.5);
        self.push(at + 11_000, Action::Meter { host, is_metered });
        self.push(at + 12_000, returns);
    }

    /// Removes or replaces the file of [`PlanBuilder::add_puts_during_an_absence`] before the other host
    /// returns, if the plan has that file.
    fn add_mistake_during_an_absence(&mut self) {
        let is_put = |step: &&Step| matches!(step.action, Action::File { name: 200, .. });
        let Some(&Step { at_ms, action: Action::File { host, name, .. } }) =
            self.plan.steps.iter().rfind(is_put)
        else {
            return;
        };
        let other = FileOp::Put { content: 250, ttl_ms: None, pause_ms: 0 };
        let op = *[FileOp::Remove, other].choose(self.rng).expect(NOT_EMPTY);
        self.push(at_ms + 700, Action::File { host, name, op });
    }

    /// Extends the plan by minutes in which a disk is read-only, full or away, and no client is active.
    /// Before them, the disk misses a purge, a removal, new pins and new chunks, and may have the only copy
    /// of a file.
    fn add_lasting_disk_fault(&mut self) {
        // A host that knows no member gets another invite only when all faults end, so it may meet none here.
        let is_wipe = |action: &Action| matches!(action, Action::Start { damage: Some(Damage::Wiped), .. });
        if !self.plan.laptops.newcomers.is_empty() || self.plan.has(is_wipe) {
            return;
        }

        let at = self.plan.heal_ms;
        let last_step = at + 20_000;
        // The pause has a regular comparison after the time to settle.
        let repair = last_step + SETTLE_TIME.as_millis() as u64 + 65_000;
        self.plan.heal_ms = repair + CATCH_UP_TIME.as_millis() as u64 + 2_000;
        self.push(at, Action::RestoreAll);
        for host in (0..self.plan.hosts).map(Host) {
            self.push(at, Action::Resume { host });
            self.push(at, Action::GoodDisk { host });
        }

        let victim = self.any_host();
        let writer = Host((victim.0 + 1) % self.plan.hosts);
        let put = |host, name, content| Action::File {
            host,
            name,
            op: FileOp::Put { content, ttl_ms: None, pause_ms: 0 },
        };
        for n in 0..3 {
            self.push(at + 4_000, put(writer, 300 + n, 400 + 10 * n));
        }
        if self.rng.random_bool(0.5) {
            self.push(at + 7_000, Action::Stop { host: writer });
            self.push(at + 8_000, put(victim, 303, 430));
            self.push(at + 12_000, Action::Start { host: writer, damage: None });
        }

        let faults = [
            Action::ReadOnlyDisk { host: victim },
            Action::FullDisk { host: victim },
            Action::AbsentDisk { host: victim },
        ];
        let fault = faults.choose(self.rng).expect(NOT_EMPTY).clone();
        self.push(at + 11_000, fault);
        self.push(last_step - 2_000, Action::File { host: writer, name: 300, op: FileOp::Purge });
        self.push(last_step - 1_000, Action::File { host: writer, name: 301, op: FileOp::Remove });
        self.push(last_step, put(writer, 302, 421));
        self.push(repair, Action::GoodDisk { host: victim });
    }

    /// Adds a put of which a backup lacks only the last write, and the restore of that backup.
    fn add_backup_during_put(&mut self) {
        let host = self.any_host();
        let at = self.rng.random_range(self.begin_ms..self.begin_ms + 8_000);
        // No other put has this name or shares these chunks.
        self.push(
            at,
            Action::File { host, name: 100, op: FileOp::Put { content: 100, ttl_ms: None, pause_ms: 1_000 } },
        );
        self.push(at + 4_900, Action::Snapshot { host });
        self.push(at + 7_000, Action::Kill { host });
        self.push(at + 8_000, Action::Start { host, damage: Some(Damage::RolledBack) });
        if self.rng.random_bool(0.5) {
            self.push(at + 7_500, Action::Partition { side: vec![host] });
        }
    }

    fn add_file_ops(&mut self, count: u32) {
        let names = self.rng.random_range(1..=4);
        let contents = self.rng.random_range(2..=12);
        for _ in 0..count {
            let mut at = self.any_time();
            let mut host = self.any_host();
            let name = self.rng.random_range(0..names);
            // Some operations are followed at once by another one on the same name.
            for _ in 0..*[1, 1, 2].choose(self.rng).expect(NOT_EMPTY) {
                let op = self.draw_file_op(contents);
                self.push(at, Action::File { host, name, op });
                at += self.rng.random_range(0..100);
                host = self.any_host();
            }
        }
        for n in 0..count / 3 {
            let at: u64 = self.any_time();
            let host: Host = self.any_host();
            let write = Action::Write { host, ops: vec![PlannedOp::Set(0)], wait: WaitFor::Local };
            self.push(at, if n % 5 == 4 { Action::Import { host } } else { write });
        }
    }

    fn draw_file_op(&mut self, contents: u32) -> FileOp {
        let pause_ms = *[0, 0, 100, 1_000].choose(self.rng).expect(NOT_EMPTY);
        match self.rng.random_range(0..10) {
            0..4 => {
                let ttl_ms = *[3_000, HOUR_MS, 20 * DAY_MS].choose(self.rng).expect(NOT_EMPTY);
                let ttl_ms = self.rng.random_bool(0.25).then_some(ttl_ms);
                FileOp::Put { content: self.rng.random_range(0..contents), ttl_ms, pause_ms }
            }
            4..6 => FileOp::Remove,
            6..8 => FileOp::Purge,
            _ => FileOp::Undo { pause_ms },
        }
    }
}
