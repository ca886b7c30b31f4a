//! Faults: process starts and stops, pauses, cuts, disk damage.

use super::World;
use super::disk::Disk;
use super::happening::Happening;
use super::machine::{FOUNDER, Run, overlay};
use crate::observation::{Damage, Fact, Host, Lost as LostWrite, Stop};
use crate::plan::{Action, Hostile, StatePlan, Transport};
use chinwag_base::{Generation, Moment, PROTOCOL_VERSION, PROTOCOL_VERSION_MIN, Value};
use chinwag_crdt::{Effect, Entry};
use chinwag_membership::Lost;
use chinwag_node::{Config, Identity, Input, Node, Recovered};
use rand::RngExt;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl World {
    /// Executes one step of the plan.
    pub(crate) fn act(&mut self, action: Action) {
        match action {
            Action::Write { host, ops, wait } => self.write(host, &ops, wait),
            Action::Put { host, record } => self.put(host, record),
            Action::Kill { host } => self.stop(host, Stop::Killed),
            Action::PowerCut { host } => self.stop(host, Stop::PowerCut),
            Action::Leave { host } => self.give(host, chinwag_membership::Input::Stop),
            Action::Start { host, damage } => self.start(host, damage),
            Action::Snapshot { host } => self.machines[host.index()].disk.take_snapshot(),
            Action::Pause { host } => self.pause(host),
            Action::Resume { host } => self.resume(host),
            Action::Cut { from, to } => self.cut(from, to),
            Action::Mend { from, to } => self.mend(from, to),
            Action::Partition { side } => self.part(&side),
            Action::MendAll => self.mend_all(),
            Action::Reset { one, other } => self.reset(one, other),
            Action::Loss { share } => self.network.loss = share,
            Action::Clock { host, by_ms } => {
                self.count("clock_jumps");
                self.machines[host.index()].ahead_ms += by_ms;
            }
            Action::SlowDisk { host, fsync_ms } => {
                self.count("slow_disks");
                self.machines[host.index()].disk.slow_us = Some(fsync_ms * 1_000);
            }
            Action::FullDisk { host } => {
                self.count("full_disks");
                self.machines[host.index()].disk.full = true;
            }
            Action::GoodDisk { host } => {
                let disk = &mut self.machines[host.index()].disk;
                (disk.full, disk.slow_us) = (false, None);
            }
        }
    }

    /// Starts a process, if none runs on the host.
    pub(crate) fn start(&mut self, host: Host, damage: Option<Damage>) {
        if self.machines[host.index()].is_up() {
            return;
        }
        let before = self.machines[host.index()].run;
        if let Some(how) = damage {
            self.damage(host, how);
        }
        let life = self.next_life();
        let entropy = self.rng.random();
        let machine = &mut self.machines[host.index()];
        let wall = machine.wall(self.now);
        let mut generation = Generation::next(machine.disk.generation, wall, entropy);
        machine.disk.generation = Some(generation);
        let mut recovered = Recovered {
            state: machine.disk.state.read(),
            members: (*machine.disk.members).clone(),
            records: machine.disk.records.values().cloned().collect(),
            ages: machine.disk.ages.clone(),
        };
        let mut config = self.config(host);
        if let Some(saboteur) = &mut self.saboteur {
            saboteur.start(host, &mut config, &mut generation, &mut recovered);
        }
        let knows_somebody = !recovered.members.members.is_empty();
        let machine = &mut self.machines[host.index()];
        let me = Identity {
            keypair: machine.keypair.clone(),
            grant: machine.grant.clone(),
            name: machine.name.clone(),
            generation,
            addresses: vec![machine.address],
            tags: BTreeMap::new(),
        };
        let seed = self.rng.random();
        let machine = &mut self.machines[host.index()];
        let node = Node::new(config, me, recovered, seed, machine.moment(self.now));
        machine.node = Some(Box::new(node));
        machine.run = Run::Runs;
        machine.life = life;
        machine.restarted = (before != Run::Never).then_some(self.now);
        machine.tick_at = None;
        self.count(if before == Run::Never { "starts" } else { "restarts" });
        self.observe(Fact::Started { host });
        if before == Run::Off(Stop::PowerCut) {
            self.tell_of_new_kernel(host);
        }
        let wall = self.machines[host.index()].wall(self.now);
        self.give(host, Input::Wall(wall));
        let phase = std::time::Duration::from_micros(self.rng.random_range(0..1_000_000));
        self.queue.put(self.now + phase, Happening::Wall(host, life));
        if !knows_somebody {
            self.introduce(host);
        }
    }

    fn config(&self, host: Host) -> Config {
        let mut membership = chinwag_membership::Config::new(overlay());
        membership.profile = self.plan.profile;
        membership.pool = self.pool.clone();
        if self.plan.newer.contains(&host) {
            membership.protocols = (PROTOCOL_VERSION_MIN, PROTOCOL_VERSION + 1);
        }
        let StatePlan { log_bytes, slice_bytes, checkpoint_rows, push_peers } = self.plan.state;
        let gossip = chinwag_gossip::Config {
            log_bytes_max: log_bytes,
            slice_bytes_max: slice_bytes,
            checkpoint_rows,
            push_peers_max: push_peers,
            ..chinwag_gossip::Config::default()
        };
        Config { membership, gossip, dht: chinwag_dht::Config::default(), verifier: self.verifier.clone() }
    }

    /// Gives a node without known members a seed address: the first host, or another one if that doesn't run.
    fn introduce(&mut self, host: Host) {
        let others: Vec<Host> = self.running().into_iter().filter(|other| *other != host).collect();
        let Some(first) = others.first().copied() else { return };
        let seed = if first == Host(0) { first } else { others[self.rng.random_range(0..others.len())] };
        let machine = &self.machines[seed.index()];
        let (peer, addresses) = (machine.id, vec![machine.address]);
        self.give(host, chinwag_membership::Input::Seed { peer, addresses });
    }

    /// Ends a process. A commit in progress may or may not be written.
    pub(crate) fn stop(&mut self, host: Host, how: Stop) {
        if !self.machines[host.index()].is_up() {
            return;
        }
        let synced = self.rng.random_bool(0.5);
        let machine = &mut self.machines[host.index()];
        let (batch, changes) = (machine.unsynced.take(), std::mem::take(&mut machine.unsynced_records));
        if synced && !machine.disk.full {
            if let Some((first, rows)) = batch {
                machine.disk.commit(first, &rows);
                self.note_durable(host, &rows);
            }
            let machine = &mut self.machines[host.index()];
            machine.disk.commit_records(&changes);
        } else if batch.is_some() || !changes.is_empty() {
            self.count("unsynced_writes_lost");
        }
        let machine = &mut self.machines[host.index()];
        // The daemon stores them regularly and at an orderly end, so after a crash they may be outdated.
        let is_stored = (synced || !matches!(how, Stop::Killed | Stop::PowerCut)) && !machine.disk.full;
        let ages = machine.node.as_ref().and_then(|node| node.ages(machine.moment(self.now)));
        if let Some(ages) = ages.filter(|_| is_stored) {
            machine.disk.ages = ages;
        }
        machine.run = Run::Off(how);
        machine.node = None;
        machine.tick_at = None;
        machine.inbox.clear();
        machine.waiting.clear();
        machine.dials.clear();
        machine.open.clear();
        let links = std::mem::take(&mut machine.links);
        self.count(match how {
            Stop::Killed => "kills",
            Stop::PowerCut => "power_cuts",
            Stop::Clean => "leaves",
        });
        self.observe(Fact::Stopped { host, how });
        for link in links.into_values() {
            match (how, self.plan.network.transport) {
                (Stop::Clean, _) => self.tell_lost(link.connection, 1 - link.end, Lost::Closed),
                (Stop::Killed, Transport::Tcp | Transport::Datagrams) => {
                    let reason = if self.rng.random_bool(0.5) { Lost::Reset } else { Lost::Closed };
                    self.tell_lost(link.connection, 1 - link.end, reason);
                }
                (Stop::Killed, Transport::Quic) | (Stop::PowerCut, _) => self.expect_idle(link.connection),
            }
        }
    }

    /// A restarted kernel knows no old connections, and resets them when it receives a packet.
    fn tell_of_new_kernel(&mut self, host: Host) {
        if self.plan.network.transport == Transport::Quic {
            return;
        }
        let life = self.machines[host.index()].life;
        let with_old = |peer: &Host| {
            let link = self.machines[peer.index()].links.get(&host)?;
            (link.peer_life != life).then_some((link.connection, link.end))
        };
        let stale: Vec<_> = self.hosts().filter_map(|peer| with_old(&peer)).collect();
        for (connection, end) in stale {
            self.tell_lost(connection, end, Lost::Reset);
        }
    }

    pub(crate) fn pause(&mut self, host: Host) {
        if self.machines[host.index()].runs() {
            self.machines[host.index()].run = Run::Paused(self.now);
            self.machines[host.index()].tick_at = None;
            self.count("pauses");
            self.observe(Fact::Paused { host });
        }
    }

    /// Resumes a process: it receives the duration of its stall and the queued frames, in either order, and runs its
    /// timers after that.
    pub(crate) fn resume(&mut self, host: Host) {
        let Run::Paused(since) = self.machines[host.index()].run else { return };
        self.machines[host.index()].run = Run::Runs;
        self.observe(Fact::Resumed { host });
        let stalled = chinwag_membership::Input::Stalled { lasted: self.now.since(since) };
        let first = self.rng.random_bool(0.5);
        if first {
            self.give(host, stalled.clone());
        }
        for input in std::mem::take(&mut self.machines[host.index()].waiting) {
            self.give(host, input);
        }
        for arrived in std::mem::take(&mut self.machines[host.index()].inbox) {
            self.happen(arrived);
        }
        if !first {
            self.give(host, stalled);
        }
        self.expect_tick(host);
    }

    pub(crate) fn cut(&mut self, from: Host, to: Host) {
        if from != to && self.network.cuts.insert((from, to), self.now).is_none() {
            self.count("cuts");
            self.observe(Fact::Cut { from, to });
            let link = self.machines[from.index()].links.get(&to).map(|link| link.connection);
            if let Some(connection) = link {
                self.expect_idle(connection);
            }
        }
    }

    pub(crate) fn mend(&mut self, from: Host, to: Host) {
        if self.network.cuts.remove(&(from, to)).is_some() {
            self.observe(Fact::Mended { from, to });
        }
    }

    fn part(&mut self, side: &[Host]) {
        self.count("partitions");
        let side: BTreeSet<Host> = side.iter().copied().collect();
        let others: Vec<Host> = self.hosts().filter(|host| !side.contains(host)).collect();
        for one in &side {
            for other in &others {
                self.cut(*one, *other);
                self.cut(*other, *one);
            }
        }
    }

    pub(crate) fn mend_all(&mut self) {
        let cuts: Vec<(Host, Host)> = self.network.cuts.keys().copied().collect();
        cuts.into_iter().for_each(|(from, to)| self.mend(from, to));
    }

    fn reset(&mut self, one: Host, other: Host) {
        let Some(link) = self.machines[one.index()].links.get(&other).copied() else { return };
        self.count("resets");
        for to in [0, 1] {
            self.tell_lost(link.connection, to, Lost::Reset);
        }
    }

    /// Damages the disk of a host without a process.
    fn damage(&mut self, host: Host, how: Damage) {
        self.count(match how {
            Damage::Wiped => "disks_wiped",
            Damage::RolledBack => "disks_rolled_back",
            Damage::Corrupt => "disks_corrupt",
        });
        let before = self.machines[host.index()].disk.clone();
        self.machines[host.index()].disk.damage(how, &mut self.rng);
        let lost = self.lost_with(&before);
        if !lost.is_empty() {
            self.count("sole_copies_lost");
        }
        self.observe(Fact::Damaged { host, how: Some(how), lost });
    }

    /// The writes of a disk that no other disk certainly holds.
    pub(crate) fn lost_with(&self, before: &Disk) -> Vec<LostWrite> {
        let is_gone = |entry: &&Arc<Entry>| {
            before.may_hold(entry.dot)
                && !self.honest().any(|machine| machine.disk.holds(entry.dot, &entry.key))
        };
        let records = &before.records;
        let mut lost: Vec<LostWrite> =
            self.archive.values().filter(is_gone).map(|entry| self.lost(entry)).collect();
        for (id, held) in records {
            let here = elements_of(held);
            let elsewhere: BTreeSet<Value> = self
                .honest()
                .filter_map(|machine| machine.disk.records.get(id))
                .flat_map(elements_of)
                .collect();
            let chinwag_dht::RecordKey::Cell(key) = &held.key else { continue };
            for element in here.into_iter().filter(|element| !elsewhere.contains(element)) {
                lost.push(LostWrite { key: key.clone(), value: Some(element), request: None });
            }
        }
        lost
    }

    /// A write, as it is reported when it is lost.
    pub(crate) fn lost(&self, entry: &Entry) -> LostWrite {
        let value = match &entry.effect {
            Effect::Set { value } => Some(value.clone()),
            Effect::Add { element } => Some(element.clone()),
            _ => None,
        };
        LostWrite { key: entry.key.clone(), value, request: self.written.get(&entry.dot).copied() }
    }

    /// Ends all faults: mends cuts, ends pauses, repairs disks, and starts the processes that are to return.
    pub(crate) fn heal(&mut self) {
        self.mend_all();
        self.network.loss = self.plan.network.loss;
        for host in self.hosts() {
            self.resume(host);
            let disk = &mut self.machines[host.index()].disk;
            (disk.full, disk.slow_us) = (false, None);
        }
        for Hostile { host, .. } in self.plan.hostile.clone() {
            self.stop(host, Stop::Killed);
        }
        for host in self.hosts() {
            match self.machines[host.index()].run {
                Run::Off(Stop::Killed | Stop::PowerCut)
                    if !self.plan.gone.contains(&host) && !self.plan.is_hostile(host) =>
                {
                    self.start(host, None)
                }
                Run::Off(_) => {
                    self.give_up(host);
                    self.part_with(host);
                }
                Run::Never | Run::Runs | Run::Paused(_) => {}
            }
        }
        self.observe(Fact::Healed);
        self.stage = super::finish::Stage::Mesh;
        self.queue.put(self.now, Happening::Look);
    }

    /// Marks a host as permanently gone: writes that only its disk held are lost.
    pub(crate) fn give_up(&mut self, host: Host) {
        let disk = std::mem::take(&mut self.machines[host.index()].disk);
        let lost = self.lost_with(&disk);
        if !lost.is_empty() {
            self.count("sole_copies_lost");
        }
        self.observe(Fact::Damaged { host, how: Some(Damage::Wiped), lost });
    }

    /// In every second run, an admin evicts a permanently gone host.
    fn part_with(&mut self, host: Host) {
        if host == FOUNDER {
            return;
        }
        if self.plan.seed % 2 == 1 || self.plan.is_hostile(host) {
            self.evict(host);
        }
    }

    /// Time since the start of the run.
    pub(crate) fn elapsed(&self) -> std::time::Duration {
        self.now.since(Moment::ZERO)
    }
}

fn elements_of(held: &chinwag_dht::Held) -> Vec<Value> {
    match held.cell().and_then(chinwag_dht::Cell::read) {
        Some(chinwag_crdt::Read::Set(elements)) => elements,
        _ => Vec::new(),
    }
}
