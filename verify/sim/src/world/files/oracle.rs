//! Compares the files that nodes list with the chunks that are really on the disks.

use crate::checkers::endless_work::CATCH_UP_TIME;
use crate::observation::{Fact, Host, LostWrite};
use crate::world::World;
use crate::world::disk::Disk;
use crate::world::open_request::OpenRequest;
use chinwag_base::{Key, ReservedPrefix};
use chinwag_crdt::Dot;
use chinwag_dht::{BlobDisk, Change, Id};
use chinwag_node::{Node, files};
use std::collections::BTreeSet;

impl World {
    /// Writes a batch of DHT records to the host's disk, and reports the chunks that it deletes from their
    /// last holder.
    pub(in crate::world) fn commit_records(&mut self, host: Host, changes: &[(Id, Change)]) {
        let disk = &mut self.machines[host.index()].disk;
        let deleted =
            changes.iter().filter(|(id, change)| *change == Change::Delete && disk.blobs.contains_key(id));
        let deleted: Vec<Id> = deleted.map(|(id, _)| *id).collect();
        disk.commit_records(changes);
        for (_, change) in changes {
            if let Change::Write { entry, .. } = change {
                self.record_values.on_written(entry);
            }
        }
        for chunk in deleted {
            self.count("chunk_copies_deleted");
            self.report_if_gone(host, chunk, false);
        }
    }

    /// Reports that `host` has deleted a chunk, if no disk has that chunk any more.
    pub(in crate::world) fn report_if_gone(&mut self, host: Host, chunk: Id, is_leaving: bool) {
        if self.is_on_any_disk(&chunk) {
            return;
        }
        // A name that only former members have is no name in the overlay.
        let is_named = |key: &&Key| {
            let mut members = self.hosts().filter(|host| !self.removed.contains(host));
            self.naming_write(key)
                .is_some_and(|dot| members.any(|it| self.machines[it.index()].disk.holds(dot)))
        };
        let versions = self.files.iter().filter(|(_, version)| version.chunks.contains(&chunk));
        let named = versions.map(|(key, _)| key).filter(is_named).cloned().collect();
        self.count("chunks_collected");
        self.observe(Fact::ChunkDropped { host, chunk, named, is_leaving });
    }

    pub(in crate::world) fn sample_protected_files(&mut self, host: Host) {
        let node = self.node(host).filter(|_| !self.files.is_empty());
        let protected = node.map(|node| self.protected_versions(host, node));
        self.machines[host.index()].protected = protected.unwrap_or_default();
    }

    /// The versions whose chunks the host must keep: the named ones while their manifest exists, and the
    /// removed ones whose manifest it has itself, because its one attempt at any other may fail.
    fn protected_versions(&self, host: Host, node: &Node) -> Vec<Key> {
        let manifest = |key: &Key| self.files[key].chunks.last();
        let mut named = self.listed_versions(node);
        named.retain(|key| manifest(key).is_some_and(|id| self.is_on_any_disk(id)));
        let mut removed = self.keys_of(&files::list_stored(node.gossip().replica(), true));
        let disk = &self.machines[host.index()].disk;
        removed.retain(|key| manifest(key).is_some_and(|id| disk.blobs.contains_key(id)));
        [named, removed].concat()
    }

    /// Reports the intact chunks that a host with room collects. A version counts once the node has had the
    /// time to review it.
    pub(in crate::world) fn report_collected(&mut self, host: Host, node: &Node, chunks: &[Id]) {
        if self.plan.files.is_none_or(|files| files.chunks_max.is_some()) {
            return;
        }
        let mut versions = self.protected_versions(host, node);
        versions.retain(|key| self.machines[host.index()].protected.contains(key));
        for &chunk in chunks {
            if self.machines[host.index()].disk.blobs.contains_key(&chunk) {
                let listed =
                    versions.iter().filter(|key| self.files[*key].chunks.contains(&chunk)).cloned().collect();
                self.observe(Fact::ChunkCollected { host, chunk, listed });
            }
        }
    }

    /// Reports what is left to do, if the host's disk has just worked for the time to catch up.
    pub(in crate::world) fn report_recovered_disk(&mut self, host: Host) {
        let now = self.now;
        let repaired = self.machines[host.index()].disk_repaired_at.take_if(|at| *at + CATCH_UP_TIME <= now);
        if repaired.is_none() || self.removed.contains(&host) {
            return;
        }
        let lacking = self.hosts().flat_map(|owner| self.lacking_chunks(owner)).collect();
        let unneeded = self.unneeded_chunks(host, false);
        self.observe(Fact::DiskRecovered { host, lacking, unneeded });
    }

    /// The chunks of named files that the host owns and lacks, although a peer could hand them off.
    fn lacking_chunks(&self, owner: Host) -> Vec<(Host, Id)> {
        let works = |host: Host| {
            let is_metered = |node: &&Node| node.membership().is_metered(&self.id_of(host));
            let has_disk = self.machines[host.index()].disk.reported_state() == BlobDisk::Working;
            self.serving_node(host)
                .filter(|node| has_disk && !is_metered(node) && !self.removed.contains(&host))
        };
        let has_room = self.plan.files.is_some_and(|files| files.chunks_max.is_none());
        let Some(node) = works(owner).filter(|_| has_room) else { return Vec::new() };
        let pins: BTreeSet<Dot> = files::list(node.gossip().replica()).iter().map(|file| file.pin).collect();
        let machine = &self.machines[owner.index()];
        let mut lacking = Vec::new();
        for peer in machine.links.keys().filter(|peer| works(**peer).is_some()) {
            let disk = &self.machines[peer.index()].disk;
            for (id, entry) in disk.records.iter().filter(|(id, _)| disk.blobs.contains_key(id)) {
                let is_needed =
                    entry.pins.iter().any(|pin| pins.contains(&pin)) && node.dht().owns(&entry.key);
                if is_needed && !machine.disk.records.contains_key(id) {
                    lacking.push((owner, *id));
                }
            }
        }
        lacking
    }

    /// Destroys the bytes of each chunk of `host` that `spared` holds too, with the same pins.
    /// The index of `host` still lists them.
    pub(in crate::world) fn damage_chunks(&mut self, host: Host, spared: Host) {
        let disk = &self.machines[host.index()].disk;
        let good = &self.machines[spared.index()].disk;
        let pins = |disk: &Disk, id: &Id| disk.records.get(id).map(|entry| entry.pins.clone());
        let shared = good.blobs.keys().filter(|id| host != spared && pins(disk, id) == pins(good, id));
        for id in shared.copied().collect::<Vec<_>>() {
            self.count("chunks_damaged");
            self.machines[host.index()].disk.blobs.remove(&id);
        }
    }

    /// Reports that a node names this version, with the chunks of it that no disk has.
    pub(super) fn report_named(&mut self, host: Host, version: Key) {
        let chunks = self.files.get(&version).into_iter().flat_map(|version| &version.chunks);
        let missing = chunks.filter(|chunk| !self.is_on_any_disk(chunk)).copied().collect();
        self.observe(Fact::FileNamed { host, version, missing });
    }

    /// The write that has named the version, if it was ever durable:
    /// the next value that the pin's writer gave the key.
    pub(super) fn naming_write(&self, version: &Key) -> Option<Dot> {
        let pin = self.files.get(version)?.pin?;
        let mut later = self.archive.range(pin..).skip(1).take_while(|(dot, _)| dot.replica == pin.replica);
        later.find(|(_, entry)| entry.key == *version && !entry.only_removes()).map(|(dot, _)| *dot)
    }

    /// The versions of which the damaged disk `before` had the only pinned copy of a chunk.
    pub(in crate::world) fn files_only_on_disk(&self, before: &Disk) -> Vec<LostWrite> {
        let mut lost = Vec::new();
        for (key, version) in &self.files {
            let has_pin = |disk: &Disk, chunk: &Id| {
                let entry = disk.records.get(chunk).filter(|_| disk.blobs.contains_key(chunk));
                entry.is_some_and(|entry| entry.pins.iter().any(|pin| Some(pin) == version.pin))
            };
            let is_lost = |chunk: &Id| {
                has_pin(before, chunk) && !self.machines.iter().any(|machine| has_pin(&machine.disk, chunk))
            };
            if version.chunks.iter().any(is_lost) {
                lost.push(LostWrite { key: key.clone(), value: None, request: None });
            }
        }
        lost
    }

    /// Whether no transfer runs, and no running host has chunks to collect.
    pub(in crate::world) fn are_files_settled(&self, is_a_year_later: bool) -> bool {
        let mut open = self.machines.iter().flat_map(|machine| machine.open.values());
        !open.any(|request| matches!(request, OpenRequest::File(_)))
            && self
                .running_hosts()
                .into_iter()
                .all(|host| self.unneeded_chunks(host, is_a_year_later).is_empty())
    }

    /// Reports the files that each running host lists, and the chunks that it should have collected.
    pub(in crate::world) fn report_files(&mut self, is_a_year_later: bool) {
        if self.files.is_empty() {
            return;
        }
        for host in self.running_hosts() {
            for version in self.node(host).map(|node| self.listed_versions(node)).unwrap_or_default() {
                self.report_named(host, version);
            }
            let unneeded = self.unneeded_chunks(host, is_a_year_later);
            self.observe(Fact::ChunksListed { host, unneeded });
        }
    }

    /// The chunks on the host's disk that no file needs. A year after the last client, only named files need
    /// theirs; before that, removed files and unfinished uploads do too.
    fn unneeded_chunks(&self, host: Host, is_a_year_later: bool) -> Vec<Id> {
        let disk = &self.machines[host.index()].disk;
        let Some(node) = self.node(host).filter(|_| !disk.blobs.is_empty()) else { return Vec::new() };
        let replica = node.gossip().replica();
        // Such a host keeps chunks that may have lost their name.
        if !replica.integrity().may_read_all() {
            return Vec::new();
        }

        // An absent member may have the write that finishes an upload.
        let is_running = |host: Host| self.machines[host.index()].is_running();
        let all_run =
            node.membership().records().all(|record| self.host_of(&record.id()).is_some_and(is_running));
        // It may also have a manifest that lists released chunks.
        if !all_run && !node.files_delaying_collection().is_empty() {
            return Vec::new();
        }

        let versions: Vec<Key> = if is_a_year_later && all_run {
            [self.listed_versions(node), self.uploads_kept(node)].concat()
        } else {
            // An interrupted put has the key of its upload with one more slash.
            let keys = replica.stored_registers(ReservedPrefix::Files.as_str()).map(|(key, _)| key.as_str());
            keys.filter_map(|key| key.replace("//", "/").parse().ok()).collect()
        };
        let needed: BTreeSet<&Id> = versions
            .iter()
            .filter_map(|key| self.files.get(key))
            .flat_map(|version| &version.chunks)
            .collect();

        // If a damaged disk had the only copy of an upload's first write, nothing can ever release that pin.
        let lost_pins: BTreeSet<&Id> = self
            .files
            .values()
            .filter(|version| version.pin.is_some_and(|pin| !replica.clock().covers(pin)))
            .flat_map(|version| &version.chunks)
            .collect();

        disk.blobs
            .keys()
            .filter(|chunk| !needed.contains(chunk) && !lost_pins.contains(chunk))
            .copied()
            .collect()
    }

    /// The unfinished uploads of other processes that may have finished: a member that the node has forgotten
    /// may have their last writes if it knows no other member, or a damaged disk may have had them.
    fn uploads_kept(&self, node: &Node) -> Vec<Key> {
        let is_alone = node.membership().records().count() <= 1;
        let precedes_loss = |pin: Dot| {
            let mut losses = self.hosts().filter_map(|host| Some(self.node(host)?.gossip().replica().loss()));
            losses.any(|loss| loss.follows(pin) || loss.is_incomplete)
        };
        let registers = node.gossip().replica().stored_registers(ReservedPrefix::Files.as_str());
        let values: BTreeSet<Dot> =
            registers.flat_map(|(_, siblings)| siblings).map(|value| value.dot).collect();
        let is_kept = |pin: Dot| {
            (is_alone || precedes_loss(pin))
                && pin.replica != node.gossip().replica().me()
                && values.contains(&pin)
        };
        let kept = self.files.iter().filter(|(_, version)| version.pin.is_some_and(is_kept));
        kept.map(|(key, _)| key.clone()).collect()
    }

    fn listed_versions(&self, node: &Node) -> Vec<Key> {
        self.keys_of(&files::list(node.gossip().replica()))
    }

    fn keys_of(&self, versions: &[files::FileVersion]) -> Vec<Key> {
        let pins: BTreeSet<Dot> = versions.iter().map(|file| file.pin).collect();
        let listed =
            self.files.iter().filter(|(_, version)| version.pin.is_some_and(|pin| pins.contains(&pin)));
        listed.map(|(key, _)| key.clone()).collect()
    }

    fn is_on_any_disk(&self, chunk: &Id) -> bool {
        self.machines.iter().any(|machine| machine.disk.blobs.contains_key(chunk))
    }
}
