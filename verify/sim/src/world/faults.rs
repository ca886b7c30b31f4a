//! Faults: process starts and stops, pauses, cuts, disk damage.

use super::disk::Disk;
use super::machine::{Link, ProcessState, overlay};
use super::sim_event::{ProcessId, SimEvent};
use super::time::Pause;
use super::{World, clients};
use crate::observation::{Damage, Fact, Host, LostWrite, MailFact, Stop};
use crate::plan::{Action, CarrierMode, FilePlan, MailCarrier, RelayMode, StatePlan, Transport};
use chinwag_base::{Generation, Key, Moment, Value, tag};
use chinwag_crdt::{Effect, Entry};
use chinwag_dht::{BlobDisk, IndexEntry, RecordKey};
use chinwag_membership::DisconnectCause;
use chinwag_node::{Config, Identity, Input, Node, Recovered};
use rand::RngExt;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl World {
    /// Executes one step of the plan.
    pub(crate) fn run_action(&mut self, action: Action) {
        if self.plan.checks_endless_work() {
            self.observe(Fact::StepTaken);
        }

        match action {
            Action::Write { host, ops, wait } => self.write(host, &ops, wait),
            Action::SetDefault { host, choice } => self.set_default(host, choice),
            Action::RemoveChoice { host, choice } => self.remove_choice(host, choice),
            Action::Put { host, record } => self.put(host, record),
            Action::File { host, name, op } => self.run_file_op(host, name, op),
            Action::Import { host } => self.import(host),
            Action::Kill { host } => self.stop(host, Stop::Killed),
            Action::PowerCut { host } => self.stop(host, Stop::PowerCut),
            Action::Stop { host } => {
                self.observe(Fact::Disturbed { host });
                self.feed(host, chinwag_membership::Input::Stop);
            }
            Action::Leave { host, force } => self.leave(host, force),
            Action::DeleteRecord { host, record } => self.delete_record(host, record),
            Action::Skip { ms } => self.skip(std::time::Duration::from_millis(ms)),
            Action::Evict { host } => self.evict(host),
            Action::EvictByDeputy { host } => self.evict_by_deputy(host),
            Action::EvictDeputy => self.evict_deputy(),
            Action::Promote { host } => self.promote(host),
            Action::Start { host, damage } => self.start(host, damage),
            Action::Snapshot { host } => self.machines[host.index()].disk.take_snapshot(),
            Action::Pause { host } => self.pause(host),
            Action::Resume { host } => self.resume(host, Pause::Stall),
            Action::Wake { host } => self.resume(host, Pause::Suspend),
            Action::Unplug { host } => self.unplug(host),
            Action::Plug { host } => self.plug(host),
            Action::Move { host } => self.move_to_new_address(host),
            Action::SwapAddresses { one, other } => self.swap_addresses(one, other),
            Action::Renumber { host } => self.renumber(host),
            Action::Relay { relay, mode } => self.set_relay_mode(relay, mode),
            Action::Carrier { mode } => self.set_carrier_mode(mode),
            Action::UnsetFolder { host } => self.feed(host, chinwag_node::mail::Input::Folder(false)),
            Action::AwaitSent { host } => self.await_sent(host),
            Action::Portal { host } => self.enter_portal(host),
            Action::Cut { from, to } => self.cut(from, to),
            Action::Restore { from, to } => self.restore(from, to),
            Action::Partition { side } => self.partition(&side),
            Action::RestoreAll => self.restore_all(),
            Action::Reset { one, other } => self.reset(one, other),
            Action::Loss { share } => self.network.loss = share,
            Action::Clock { host, by_ms } => {
                self.count("clock_jumps");
                self.machines[host.index()].ahead_ms += by_ms;
                self.observe(Fact::Mail(MailFact::ClockChanged));
            }
            Action::SlowDisk { host, fsync_ms } => {
                self.count("slow_disks");
                self.machines[host.index()].disk.slow_us = Some(fsync_ms * 1_000);
            }
            Action::DamageChunks { host, spared } => self.damage_chunks(host, spared),
            Action::FullDisk { host } => {
                self.count("full_disks");
                self.machines[host.index()].disk.full = true;
            }
            Action::AbsentDisk { host } => {
                self.count("absent_disks");
                self.machines[host.index()].disk.blob_disk = BlobDisk::Absent;
            }
            Action::ReadOnlyDisk { host } => {
                self.count("read_only_disks");
                self.machines[host.index()].disk.blob_disk = BlobDisk::Failing;
            }
            Action::Meter { host, is_metered } => self.set_metered(host, is_metered),
            Action::GoodDisk { host } => {
                let machine = &mut self.machines[host.index()];
                if self.plan.files.is_some() && machine.disk.reported_state() != BlobDisk::Working {
                    machine.disk_repaired_at = Some(self.now);
                }
                let disk = &mut machine.disk;
                disk.full = false;
                disk.blob_disk = BlobDisk::Working;
                disk.slow_us = None;
            }
        }
    }

    /// Starts a process, if none runs on the host.
    pub(crate) fn start(&mut self, host: Host, damage: Option<Damage>) {
        let machine = &self.machines[host.index()];
        let before = machine.state;
        let lacks_inviter = before == ProcessState::NotStarted
            && self.plan.laptops.is_newcomer(host)
            && self.inviters(host).is_empty();
        if machine.is_up() || machine.left.is_some() || lacks_inviter {
            return;
        }

        if before == ProcessState::NotStarted && self.plan.laptops.is_newcomer(host) {
            self.begin_as_newcomer(host);
        }
        if let Some(how) = damage {
            self.damage(host, how);
        }

        let process = self.next_process_id();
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
            relays: machine.relays.clone(),
        };
        super::disk::assert_complete(&recovered.state);

        let mut config = self.config();
        if let Some(interceptor) = &mut self.interceptor {
            interceptor.start(host, &mut config, &mut generation, &mut recovered);
        }

        let knows_members = !recovered.members.members.is_empty();
        let machine = &mut self.machines[host.index()];
        let me = Identity {
            keypair: machine.keypair.clone(),
            grant: machine.grant.clone(),
            name: machine.name.clone(),
            generation,
            addresses: vec![machine.address],
            host: None,
            tags: BTreeMap::new(),
        };

        let seed = self.rng.random();
        let machine = &mut self.machines[host.index()];
        let local = machine.moment(self.now);
        let read_ms = self.plan.laptops.read_ms;
        let node = if before != ProcessState::NotStarted && read_ms > 0 {
            let state = std::mem::take(&mut recovered.state);
            let (node, build) = Node::without_state(config, me, recovered, seed, local);
            machine.pending_recovery = Some(Box::new(move || build(state)));
            let takes = std::time::Duration::from_millis(self.rng.random_range(0..read_ms));
            self.queue.put(self.now + takes, SimEvent::Recover(host, process));
            node
        } else {
            Node::new(config, me, recovered, seed, local)
        };

        machine.node = Some(Box::new(node));
        machine.state = ProcessState::Running;
        machine.process = process;
        machine.shown.clear();
        machine.away.clear();
        machine.last_return = None;
        machine.own_dropouts = 0;
        machine.restarted = (before != ProcessState::NotStarted).then_some(self.now);
        machine.tick_at = None;

        self.count(if before == ProcessState::NotStarted { "starts" } else { "restarts" });
        self.observe(Fact::Started { host });
        if self.plan.is_hostile(host) {
            self.observe(Fact::HostileStarted { host });
        }
        self.report_stored_clock(host);
        self.machines[host.index()].protected.clear();
        if before == ProcessState::Off(Stop::PowerCut) {
            self.reset_stale_connections(host);
        }

        self.feed_first_inputs(host, process);
        if !knows_members {
            self.give_seed_address(host);
        }
    }

    /// Gives a new process the wall clock and the state of its disk, and starts its timer for the wall clock.
    fn feed_first_inputs(&mut self, host: Host, process: ProcessId) {
        let wall = self.machines[host.index()].wall(self.now);
        self.feed(host, Input::Wall(wall));
        if self.plan.files.is_some() {
            // Makes the node announce its room for chunks, which only the plan limits.
            self.feed(host, chinwag_dht::Input::DiskSpace { usable_bytes: 1 << 30 });
            self.report_blob_disk(host);
        }
        if self.plan.mail() == Some(MailCarrier::Folder) {
            self.feed(host, chinwag_node::mail::Input::Folder(true));
        }
        let phase = std::time::Duration::from_micros(self.rng.random_range(0..1_000_000));
        self.queue.put(self.now + phase, SimEvent::Wall(host, process));
    }

    fn config(&self) -> Config {
        let mut membership = chinwag_membership::Config::new(overlay());
        membership.profile = self.plan.profile;
        membership.pool = self.pool.clone();

        let StatePlan { log_bytes, slice_bytes, checkpoint_rows, push_peers } = self.plan.state;
        let gossip = chinwag_gossip::Config {
            log_bytes_max: log_bytes,
            slice_bytes_max: slice_bytes,
            checkpoint_rows,
            push_peers_max: push_peers,
            ..chinwag_gossip::Config::default()
        };

        let mut dht = chinwag_dht::Config::default();
        if let Some(FilePlan { owners, chunks_max, .. }) = self.plan.files {
            dht.owners = owners;
            if let Some(chunks) = chunks_max {
                dht.limits.blob_bytes_max = chunks * super::files::CHUNK_BYTES;
            }
        }

        Config {
            membership,
            gossip,
            dht,
            verifier: self.verifier.clone(),
            decode_manifest: super::files::decode_manifest,
        }
    }

    /// Ends a process. A commit in progress may or may not be written.
    pub(crate) fn stop(&mut self, host: Host, how: Stop) {
        if !self.machines[host.index()].is_up() {
            return;
        }

        let synced = self.rng.random_bool(0.5);
        self.end_unsynced_writes(host, synced);
        self.report_last_writes(host);

        let machine = &mut self.machines[host.index()];
        // The daemon stores the ages of leases and records, and the members' clocks, periodically and at a
        // clean shutdown. So after a crash they may be outdated.
        let is_stored = (synced || !matches!(how, Stop::Killed | Stop::PowerCut)) && !machine.disk.full;
        let ages = machine.node.as_ref().and_then(|node| node.ages(machine.moment(self.now)));
        if let Some(ages) = ages.filter(|_| is_stored)
            && let Some(node) = &machine.node
        {
            machine.disk.ages = ages;
            machine.disk.state.store_confirmed(node.gossip().confirmed());
            machine.disk.state.store_acknowledged(node.gossip().acknowledged());
            machine.disk.state.store_matrix(node.gossip().matrix());
        }

        machine.state = ProcessState::Off(how);
        machine.node = None;
        machine.pending_recovery = None;
        machine.tick_at = None;
        machine.inbox.clear();
        machine.waiting.clear();
        machine.dials.clear();
        machine.open.clear();
        let links = std::mem::take(&mut machine.links);

        self.count(match how {
            Stop::Killed => "kills",
            Stop::PowerCut => "power_cuts",
            Stop::Clean => "shutdowns",
        });
        self.observe(Fact::Stopped { host, how });
        self.break_links(links, how);
        let is_tcp = self.plan.network.transport == Transport::Tcp;
        self.abandon_relays(host, how == Stop::Clean || how == Stop::Killed && is_tcp);
        if let Some(leaving) = self.machines[host.index()].left {
            self.erase(host, leaving);
        }
    }

    /// Commits the unsynced writes of a stopping process if they have reached the disk, or else drops them.
    fn end_unsynced_writes(&mut self, host: Host, synced: bool) {
        let machine = &mut self.machines[host.index()];
        let batch = machine.unsynced.take();
        let is_written = std::mem::take(&mut machine.is_written);
        let changes = std::mem::take(&mut machine.unsynced_records);

        if synced && !machine.disk.full {
            if let Some((first, rows)) = batch {
                machine.disk.commit(first, &rows);
                self.archive_durable(host, &rows);
            }
            if !self.machines[host.index()].disk.refuses_blobs_of(&changes) {
                self.commit_records(host, &changes);
            }
        } else if batch.is_some() || !changes.is_empty() {
            self.count("unsynced_writes_lost");
            if is_written && !self.machines[host.index()].unreported_writes.is_empty() {
                self.count("own_writes_lost_after_their_send");
            }
        }
    }

    /// Ends the connections of a stopped process, in the way that its peers would notice.
    fn break_links(&mut self, links: BTreeMap<Host, Link>, how: Stop) {
        for link in links.into_values() {
            match (how, self.plan.network.transport) {
                (Stop::Clean, _) => {
                    self.notify_closed(link.connection, 1 - link.end, DisconnectCause::Closed)
                }
                (Stop::Killed, Transport::Tcp | Transport::Datagrams) => {
                    let reason = if self.rng.random_bool(0.5) {
                        DisconnectCause::Reset
                    } else {
                        DisconnectCause::Closed
                    };
                    self.notify_closed(link.connection, 1 - link.end, reason);
                }
                (Stop::Killed, Transport::Quic) | (Stop::PowerCut, _) => {
                    self.schedule_idle_check(link.connection)
                }
            }
        }
    }

    /// A restarted kernel knows no old connections, and resets them when it receives a packet.
    fn reset_stale_connections(&mut self, host: Host) {
        if self.plan.network.transport == Transport::Quic {
            return;
        }
        let process = self.machines[host.index()].process;
        let with_old = |peer: &Host| {
            let link = self.machines[peer.index()].links.get(&host)?;
            (link.peer_process != process).then_some((link.connection, link.end))
        };
        let stale: Vec<_> = self.hosts().filter_map(|peer| with_old(&peer)).collect();
        for (connection, end) in stale {
            self.notify_closed(connection, end, DisconnectCause::Reset);
        }
    }

    pub(crate) fn pause(&mut self, host: Host) {
        if self.machines[host.index()].is_running() {
            self.suspend(host);
            self.count("pauses");
            self.observe(Fact::Paused { host });
        }
    }

    fn resume(&mut self, host: Host, pause: Pause) {
        if matches!(self.machines[host.index()].state, ProcessState::Paused(_)) {
            self.observe(Fact::Resumed { host });
            self.wake(host, pause);
        }
    }

    pub(crate) fn cut(&mut self, from: Host, to: Host) {
        if from != to && self.network.cuts.insert((from, to), self.now).is_none() {
            self.count("cuts");
            self.observe(Fact::Cut { from, to });
            let link = self.machines[from.index()].links.get(&to).map(|link| link.connection);
            if let Some(connection) = link {
                self.schedule_idle_check(connection);
            }
        }
    }

    pub(crate) fn restore(&mut self, from: Host, to: Host) {
        if self.network.cuts.remove(&(from, to)).is_some() {
            self.observe(Fact::Restored { from, to });
        }
    }

    fn partition(&mut self, side: &[Host]) {
        self.count("partitions");
        if let [host] = side {
            return self.unplug(*host);
        }
        let side: BTreeSet<Host> = side.iter().copied().collect();
        let others: Vec<Host> = self.hosts().filter(|host| !side.contains(host)).collect();
        for one in &side {
            for other in &others {
                self.cut(*one, *other);
                self.cut(*other, *one);
            }
        }
    }

    pub(crate) fn restore_all(&mut self) {
        let cuts: Vec<(Host, Host)> = self.network.cuts.keys().copied().collect();
        cuts.into_iter().for_each(|(from, to)| self.restore(from, to));
        for host in self.network.unplugged.clone() {
            self.plug(host);
        }
    }

    fn reset(&mut self, one: Host, other: Host) {
        let Some(link) = self.machines[one.index()].links.get(&other).copied() else { return };
        self.count("resets");
        self.observe(Fact::Disturbed { host: one });
        self.observe(Fact::Disturbed { host: other });
        for to in [0, 1] {
            self.notify_closed(link.connection, to, DisconnectCause::Reset);
        }
    }

    /// Damages the disk of a host without a process.
    fn damage(&mut self, host: Host, how: Damage) {
        self.count(match how {
            Damage::Wiped => "disks_wiped",
            Damage::RolledBack => "disks_rolled_back",
            Damage::Corrupt => "disks_corrupt",
        });
        self.disks_lost += 1;
        let before = self.machines[host.index()].disk.clone();
        let wall = self.machines[host.index()].wall(self.now);
        self.machines[host.index()].disk.damage(how, wall, &mut self.rng);
        self.record_lost_writes(host, how, &before);
        let mut lost = self.writes_only_on_disk(&before);
        lost.extend(self.restored_records(host, &before));
        if !lost.is_empty() {
            self.count("sole_copies_lost");
        }
        self.observe(Fact::Damaged { host, how: Some(how), lost });
    }

    /// Returns the writes on the disk `before` that no other disk is certain to contain.
    pub(crate) fn writes_only_on_disk(&self, before: &Disk) -> Vec<LostWrite> {
        // A hostile member's transfer can make a clock cover writes that it didn't deliver, so only entries
        // are certain then.
        let trusts_transfers = self.plan.hostile.is_empty();
        let is_gone = |entry: &&Arc<Entry>| {
            let has_copy =
                |disk: &Disk| disk.holds(entry.dot) && (trusts_transfers || disk.has_logged(entry.dot));
            before.holds(entry.dot) && !self.honest_machines().any(|machine| has_copy(&machine.disk))
        };

        let records = &before.records;
        let mut lost: Vec<LostWrite> =
            self.archive.values().filter(is_gone).map(|entry| self.lost(entry)).collect();
        lost.extend(self.files_only_on_disk(before));

        for (id, entry) in records {
            let (RecordKey::Cell(key), Some(cell)) = (&entry.key, entry.cell()) else { continue };
            // A replaced value counts too, because it vanishes without a trace with the put that replaced it.
            let mut here = self.record_values.seen_by(key, cell);
            here.extend(self.record_values.overtaken(key));
            let elsewhere: BTreeSet<Value> = self
                .honest_machines()
                .filter_map(|machine| machine.disk.records.get(id)?.cell())
                .flat_map(|copy| self.record_values.seen_by(key, copy))
                .collect();
            let mut copies = self.honest_machines().filter_map(|machine| machine.disk.records.get(id));
            if entry.is_tombstone() && !copies.any(IndexEntry::is_tombstone) {
                lost.push(LostWrite { key: key.clone(), value: None, request: None });
            }
            for value in here.into_iter().filter(|value| !elsewhere.contains(value)) {
                lost.push(LostWrite { key: key.clone(), value: Some(value), request: None });
            }
        }
        lost
    }

    /// Returns the DHT deletes that a restored disk has undone. After a long time skip the members may have
    /// dropped these tombstones, because all members had been in sync.
    fn restored_records(&self, host: Host, before: &Disk) -> Vec<LostWrite> {
        if !self.plan.has(|action| matches!(action, Action::Skip { .. })) {
            return Vec::new();
        }
        let records = self.machines[host.index()].disk.records.iter();
        let restored = records.filter(|(id, entry)| {
            !entry.is_tombstone() && before.records.get(id).is_none_or(IndexEntry::is_tombstone)
        });
        let is_deleted = |key: &Key| {
            self.plan.has(|it| matches!(it, Action::DeleteRecord { record, .. } if clients::key("rec", *record) == *key))
        };
        restored
            .filter_map(|(_, entry)| match &entry.key {
                RecordKey::Cell(key) if is_deleted(key) => {
                    Some(LostWrite { key: key.clone(), value: None, request: None })
                }
                _ => None,
            })
            .collect()
    }

    /// Converts an entry into the `LostWrite` that reports its loss.
    pub(crate) fn lost(&self, entry: &Entry) -> LostWrite {
        let value = match &entry.effect {
            Effect::Set { value } => Some(value.clone()),
            Effect::Add { element } => Some(element.clone()),
            _ => None,
        };
        LostWrite { key: entry.key.clone(), value, request: self.written.get(&entry.dot).copied() }
    }

    /// Ends all faults: restores links, ends pauses, repairs disks,
    /// and starts the processes that are to return.
    pub(crate) fn heal(&mut self) {
        self.restore_all();
        self.network.loss = self.plan.network.loss;
        (0..self.plan.relays()).for_each(|relay| self.set_relay_mode(relay, RelayMode::Sound));
        self.set_carrier_mode(CarrierMode::Sound);
        for host in self.hosts() {
            self.resume(host, Pause::Stall);
            self.set_metered(host, false);
            let disk = &mut self.machines[host.index()].disk;
            disk.full = false;
            disk.blob_disk = BlobDisk::Working;
            disk.slow_us = None;
        }
        let retired: Vec<Host> = self.hosts().filter(|host| self.must_stop_at_healing(*host)).collect();
        retired.iter().for_each(|host| self.stop(*host, Stop::Killed));
        for host in self.hosts() {
            if !self.machines[host.index()].is_up() {
                self.restart_or_abandon(host);
            }
        }
        self.run_admin_tasks();
        self.observe(Fact::Healed);
        self.enter(super::finish::Stage::Mesh);
        self.queue.put(self.now, SimEvent::CheckProgress);
    }

    fn set_metered(&mut self, host: Host, is_metered: bool) {
        let node = self.node(host).filter(|_| self.machines[host.index()].is_running());
        if node.is_some_and(|node| node.membership().is_metered(&self.id_of(host)) != is_metered) {
            self.count("metered_changes");
            let tag = is_metered.then(|| (tag::METERED.to_owned(), "on".to_owned()));
            self.feed(host, chinwag_membership::Input::Tags(tag.into_iter().collect()));
            self.observe(Fact::Metered { host, is_metered });

            // The idle time-out of its connections has changed.
            let links = self.machines[host.index()].links.values();
            for connection in Vec::from_iter(links.map(|link| link.connection)) {
                self.schedule_idle_check(connection);
            }
        }
    }

    /// Starts the process of a host after the faults, unless the host is gone permanently.
    pub(super) fn restart_or_abandon(&mut self, host: Host) {
        if self.plan.never_restarted.contains(&host) || self.must_stop_at_healing(host) {
            self.abandon_host(host);
        } else {
            self.start(host, None);
        }
    }

    /// Marks a host as permanently gone: writes that only its disk stored are lost.
    pub(crate) fn abandon_host(&mut self, host: Host) {
        self.disks_lost += 1;
        let disk = self.machines[host.index()].disk.clone();
        let wall = self.machines[host.index()].wall(self.now);
        self.machines[host.index()].disk.damage(Damage::Wiped, wall, &mut self.rng);
        let lost = self.writes_only_on_disk(&disk);
        if !lost.is_empty() {
            self.count("sole_copies_lost");
        }
        self.observe(Fact::Damaged { host, how: Some(Damage::Wiped), lost });
    }

    /// Time since the start of the run.
    pub(crate) fn elapsed(&self) -> std::time::Duration {
        self.now.since(Moment::ZERO)
    }
}
