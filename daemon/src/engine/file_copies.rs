//! Remembers which members have each file, so that the daemon knows it while they are off.
//!
//! For example, ada puts `release.tar` while bob is off, so it is only on her laptop. When he returns, a census
//! (`ops/files/copies.rs`) finds all its chunks on his disk. After he has closed his lid, `file ls` still says
//! that he has it. A put and the notes of the mail bring such knowledge too.
//!
//! It is only shown to people, and no deletion depends on it. The file `file-copies` is never synced. If it is
//! lost or damaged, files count as only here until the next census.

use chinwag_base::{BlobHash, Digest, FileName, Moment, NodeId, WallTime, codec};
use chinwag_dht::RecordKey;
use chinwag_node::Node;
use chinwag_node::files::FileVersion;
use chinwag_store::{SideContent, SideFile, plain_file};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Enough for a million files with five holders each.
const FILE_BYTES_MAX: usize = 256 << 20;
/// The least time between two writes of the file, which is rewritten as a whole.
const SAVE_SPACING: Duration = Duration::from_secs(2);

/// The members of the overlay at one moment, as far as they matter for the copies of files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Storers {
    me: NodeId,
    others: BTreeSet<NodeId>,
    /// The other members that answer a census.
    alive: BTreeSet<NodeId>,
    /// The other members that store no chunks.
    storing_nothing: BTreeSet<NodeId>,
    /// The number of owners that a chunk has while every member is online.
    owners: usize,
    /// Whether the overlay is so small that each member owns all chunks.
    is_small: bool,
}

impl Storers {
    pub(crate) fn of(node: &Node) -> Self {
        let membership = node.membership();
        let me = membership.me();
        let others =
            BTreeSet::from_iter(membership.records().map(|record| record.id()).filter(|id| *id != me));
        let stores_nothing = |id: &NodeId| node.dht().announced_space(id).is_some_and(|it| !it.stores_blobs);
        Storers {
            me,
            alive: others.iter().copied().filter(|id| membership.is_alive(id)).collect(),
            storing_nothing: others.iter().copied().filter(stores_nothing).collect(),
            owners: node.dht().full_owner_count(&RecordKey::Blob(BlobHash::of(&[]))),
            is_small: others.len() < node.mail().file_members_max(),
            others,
        }
    }

    pub(crate) fn owners(&self) -> usize {
        self.owners
    }

    /// The other members that don't answer a census.
    pub(crate) fn absent(&self) -> impl Iterator<Item = NodeId> {
        self.others.difference(&self.alive).copied()
    }

    fn is_absent(&self, member: &NodeId) -> bool {
        self.others.contains(member) && !self.alive.contains(member)
    }

    /// Whether this is another member that keeps the chunks that it owns.
    fn is_storing(&self, member: &NodeId) -> bool {
        self.others.contains(member) && !self.storing_nothing.contains(member)
    }
}

/// The members on which a put or a census has found the blobs of one file.
#[derive(Debug, Default)]
pub(crate) struct Spread {
    /// The members with any blob.
    any: BTreeSet<NodeId>,
    /// The members with all blobs.
    all: BTreeSet<NodeId>,
    /// The copies of the rarest blob; `None` before the first one.
    fewest: Option<usize>,
    /// Whether some blob is on no other member.
    has_unreplicated_blob: bool,
}

impl Spread {
    /// Adds a blob that these members have. `me` is this node.
    pub(crate) fn add(&mut self, me: NodeId, holders: &[NodeId]) {
        match self.fewest {
            None => self.all.extend(holders),
            Some(_) => self.all.retain(|member| holders.contains(member)),
        }
        self.any.extend(holders);
        self.fewest = Some(self.fewest.map_or(holders.len(), |fewest| fewest.min(holders.len())));
        self.has_unreplicated_blob |= holders.iter().all(|member| *member == me);
    }

    pub(crate) fn fewest(&self) -> Option<usize> {
        self.fewest
    }

    pub(crate) fn holders(&self) -> &BTreeSet<NodeId> {
        &self.any
    }
}

/// What is known about the copies of one content.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
struct Holders {
    /// The members that have had all blobs, which may include this one.
    whole: BTreeSet<NodeId>,
    /// Other members that have had all blobs between them.
    together: BTreeSet<NodeId>,
    /// The most copies that the rarest blob has had.
    copies: usize,
    /// Whether the log has said that all owners have it.
    is_logged: bool,
}

impl Holders {
    /// The other members that have the content. Empty if some blob isn't known to be on one.
    fn others(&self, members: &Storers) -> BTreeSet<NodeId> {
        let stores = |member: &NodeId| members.is_storing(member);
        let whole = BTreeSet::from_iter(self.whole.iter().copied().filter(stores));
        if whole.is_empty() && self.together.iter().all(stores) { self.together.clone() } else { whole }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
struct StoredHolders(BTreeMap<BlobHash, Holders>);

impl SideContent for StoredHolders {
    fn write(&self, path: &Path) -> io::Result<()> {
        plain_file::replace(path, &[&codec::encode(self)])
    }
}

/// The named files, and the members that are known to have them.
#[derive(Debug)]
pub(crate) struct FileCopies {
    file: SideFile<StoredHolders>,
    holders: StoredHolders,
    /// Rises with each change of `holders`.
    version: u64,
    saved_version: u64,
    /// Whether the file may have been erased, so that it must not be written again.
    is_closed: bool,
    named: Vec<FileVersion>,
    /// The digest of the files' keys for which `named` was read.
    scanned: Option<Digest>,
}

impl FileCopies {
    pub(crate) fn open(path: PathBuf) -> Self {
        let bytes = plain_file::read(&path, FILE_BYTES_MAX).unwrap_or_default();
        let holders: StoredHolders = codec::decode::<FILE_BYTES_MAX, _>(&bytes).unwrap_or_default();
        let file = SideFile::new(path, holders.clone());
        FileCopies {
            file,
            holders,
            version: 0,
            saved_version: 0,
            is_closed: false,
            named: Vec::new(),
            scanned: None,
        }
    }

    pub(crate) fn has_scanned(&self, digest: Digest) -> bool {
        self.scanned == Some(digest)
    }

    /// Replaces the named files, and forgets the holders of all others.
    pub(crate) fn set_named(&mut self, digest: Digest, named: Vec<FileVersion>) {
        let hashes = BTreeSet::from_iter(named.iter().map(|file| file.hash));
        self.version += self.holders.0.extract_if(.., |hash, _| !hashes.contains(hash)).count() as u64;
        self.named = named;
        self.scanned = Some(digest);
    }

    pub(crate) fn has_holders(&self) -> bool {
        !self.holders.0.is_empty()
    }

    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// Without a census, the author of a file in a small overlay is known to have it.
    fn holders_of(&self, file: &FileVersion, members: &Storers) -> Holders {
        self.holders.0.get(&file.hash).cloned().unwrap_or_else(|| {
            let author = (members.is_small && members.is_storing(&file.by)).then_some(file.by);
            Holders { whole: author.into_iter().collect(), ..Holders::default() }
        })
    }

    fn set(&mut self, hash: BlobHash, holders: Holders) {
        if self.holders.0.get(&hash) != Some(&holders) {
            self.holders.0.insert(hash, holders);
            self.version += 1;
        }
    }

    /// Records the members that have confirmed the blobs of a put. Further ones may follow.
    pub(crate) fn on_put(&mut self, hash: BlobHash, me: NodeId, spread: &Spread) {
        let mut holders = self.holders.0.get(&hash).cloned().unwrap_or_default();
        holders.whole.extend(&spread.all);
        holders.is_logged = false;
        self.add_spread(hash, holders, me, spread);
    }

    /// Records a complete census. It replaces what was known about the members that are alive.
    pub(crate) fn on_census(&mut self, file: &FileVersion, members: &Storers, spread: &Spread) {
        // In a large overlay only the author has seen the owners confirm their copies, and they may be off now.
        let is_inconclusive =
            !members.is_small && spread.has_unreplicated_blob && members.absent().count() > 0;
        if is_inconclusive && members.is_storing(&file.by) && !self.holders.0.contains_key(&file.hash) {
            return;
        }
        let mut holders = self.holders_of(file, members);
        holders.whole.retain(|member| members.is_absent(member));
        holders.whole.extend(&spread.all);
        if !holders.together.iter().any(|member| members.is_absent(member)) {
            holders.together.clear();
        }
        self.add_spread(file.hash, holders, members.me, spread);
    }

    fn add_spread(&mut self, hash: BlobHash, mut holders: Holders, me: NodeId, spread: &Spread) {
        if !spread.has_unreplicated_blob {
            holders.together = spread.any.iter().copied().filter(|member| *member != me).collect();
        }
        holders.copies = holders.copies.max(spread.fewest.unwrap_or(0)).max(holders.whole.len());
        self.set(hash, holders);
    }

    /// Records that `member` has all files of this node but the `lacked` ones.
    pub(crate) fn on_note(&mut self, member: NodeId, members: &Storers, lacked: &BTreeSet<FileName>) {
        let had = self.named.iter().filter(|file| file.by == members.me && !lacked.contains(&file.name));
        for hash in Vec::from_iter(had.map(|file| file.hash)) {
            let mut holders = self.holders.0.get(&hash).cloned().unwrap_or_default();
            holders.whole.insert(member);
            holders.copies = holders.copies.max(holders.whole.len());
            self.set(hash, holders);
        }
    }

    /// Whether some chunk of the file isn't known to be on another member.
    pub(crate) fn is_only_here(&self, file: &FileVersion, members: &Storers) -> bool {
        match self.holders.0.get(&file.hash) {
            _ if members.others.is_empty() => false,
            Some(holders) => holders.others(members).is_empty(),
            None => !members.is_storing(&file.by),
        }
    }

    /// Whether the file of another member, which all should store, isn't known to be on two of them.
    fn is_only_there(&self, file: &FileVersion, members: &Storers) -> bool {
        if !members.is_small || !members.others.contains(&file.by) {
            return false;
        }
        let holders = self.holders_of(file, members);
        holders.whole.iter().filter(|id| **id == members.me || members.is_storing(id)).count() < 2
    }

    /// Whether the file isn't known to have a second copy. While its author is online, that copy is on its way.
    fn is_unreplicated(&self, file: &FileVersion, members: &Storers) -> bool {
        self.is_only_here(file, members) || members.is_absent(&file.by) && self.is_only_there(file, members)
    }

    pub(crate) fn unreplicated(&self, members: &Storers, now: WallTime) -> Vec<&FileVersion> {
        let shown = self.named.iter().filter(|file| file.expires.is_none_or(|at| now < at));
        shown.filter(|file| self.is_unreplicated(file, members)).collect()
    }

    /// The absent members that are known to have chunks of the file.
    pub(crate) fn absent_holders(&self, file: &FileVersion, members: &Storers) -> Vec<NodeId> {
        let others = self.holders_of(file, members).others(members);
        others.into_iter().filter(|member| members.is_absent(member)).collect()
    }

    /// The files about which a census may bring news: those without a known second copy, and those of this node
    /// that some owner may lack.
    pub(crate) fn unfinished(&self, members: &Storers) -> Vec<FileVersion> {
        let is_logged = |file: &FileVersion| self.holders.0.get(&file.hash).is_some_and(|it| it.is_logged);
        let is_unfinished = |file: &&FileVersion| {
            let needs_others = file.by == members.me && !is_logged(file) || self.is_only_here(file, members);
            needs_others && !members.alive.is_empty() || self.is_only_there(file, members)
        };
        self.named.iter().filter(is_unfinished).cloned().collect()
    }

    /// Returns the files of this node that have reached all their owners since the last call.
    pub(crate) fn take_finished(&mut self, members: &Storers) -> Vec<FileName> {
        let is_finished = |file: &&FileVersion| {
            let holders = self.holders.0.get(&file.hash).filter(|_| file.by == members.me);
            holders.is_some_and(|it| {
                !it.is_logged && it.copies >= members.owners && !it.others(members).is_empty()
            })
        };
        let finished = Vec::from_iter(self.named.iter().filter(is_finished));
        for file in &finished {
            self.holders.0.entry(file.hash).and_modify(|holders| holders.is_logged = true);
            self.version += 1;
        }
        finished.into_iter().map(|file| file.name.clone()).collect()
    }

    pub(crate) fn save_if_due(&mut self, now: Moment) {
        if !self.is_closed && self.saved_version != self.version && self.file.is_due(now, SAVE_SPACING) {
            self.saved_version = self.version;
            self.file.save(now, &self.holders);
        }
    }

    /// Saves the file for the last time, so that it can be erased.
    pub(crate) async fn close(&mut self) {
        if !std::mem::replace(&mut self.is_closed, true) {
            let holders = self.holders.clone();
            self.file.close(|_| holders).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::ReplicaId;
    use chinwag_crdt::Dot;

    const fn id(number: u8) -> NodeId {
        NodeId::from_bytes([number; 32])
    }

    const ADA: NodeId = id(1);
    const BOB: NodeId = id(2);
    const CLEO: NodeId = id(3);

    /// The overlay as ada sees it.
    fn members(others: &[NodeId], alive: &[NodeId]) -> Storers {
        Storers {
            me: ADA,
            others: others.iter().copied().collect(),
            alive: alive.iter().copied().collect(),
            storing_nothing: BTreeSet::new(),
            owners: others.len() + 1,
            is_small: true,
        }
    }

    fn spread(blobs: &[&[NodeId]]) -> Spread {
        let mut spread = Spread::default();
        blobs.iter().for_each(|holders| spread.add(ADA, holders));
        spread
    }

    fn with_file_of(by: NodeId) -> (FileCopies, FileVersion) {
        let file = FileVersion {
            name: "release.tar".parse().unwrap(),
            hash: BlobHash::of(b"content"),
            size: 7,
            attributes: Default::default(),
            by,
            added: WallTime::default(),
            expires: None,
            pin: Dot::new(ReplicaId::ZERO, 1),
        };
        let mut copies = FileCopies::open(PathBuf::new());
        copies.set_named(Digest::default(), vec![file.clone()]);
        (copies, file)
    }

    #[test]
    fn a_file_reaches_its_owners_although_they_are_never_online_together() {
        let (mut copies, file) = with_file_of(ADA);
        let [alone, with_bob, with_cleo] =
            [&[][..], &[BOB], &[CLEO]].map(|alive| members(&[BOB, CLEO], alive));
        copies.on_put(file.hash, ADA, &spread(&[&[ADA], &[ADA]]));
        assert!(copies.is_unreplicated(&file, &alone) && !copies.is_unreplicated(&file, &members(&[], &[])));

        copies.on_census(&file, &with_bob, &spread(&[&[ADA, BOB], &[ADA]]));
        assert!(copies.is_unreplicated(&file, &alone), "bob has only a part");
        copies.on_census(&file, &with_bob, &spread(&[&[ADA, BOB], &[ADA, BOB]]));
        copies.on_census(&file, &alone, &spread(&[&[ADA], &[ADA]]));
        assert_eq!(copies.absent_holders(&file, &alone), [BOB]);
        assert!(copies.take_finished(&alone).is_empty());
        assert!(copies.is_unreplicated(&file, &members(&[CLEO], &[])), "bob is evicted");

        copies.on_census(&file, &with_cleo, &spread(&[&[ADA, CLEO], &[ADA, CLEO]]));
        assert_eq!([0, 1].map(|_| copies.take_finished(&alone).len()), [1, 0]);
        assert_eq!(copies.unfinished(&with_cleo), []);
    }

    #[test]
    fn members_that_have_a_file_between_them_count_only_together() {
        let (mut copies, file) = with_file_of(ADA);
        copies.on_put(file.hash, ADA, &spread(&[&[ADA, BOB], &[ADA, CLEO]]));
        assert!(!copies.is_unreplicated(&file, &members(&[BOB, CLEO], &[])));
        assert!(copies.is_unreplicated(&file, &members(&[BOB], &[])));
    }

    #[test]
    fn a_member_that_has_stopped_storing_is_no_holder() {
        let (mut copies, file) = with_file_of(ADA);
        copies.on_put(file.hash, ADA, &spread(&[&[ADA, BOB]]));
        let members = Storers { storing_nothing: [BOB].into(), ..members(&[BOB], &[]) };
        assert!(copies.is_unreplicated(&file, &members));
    }

    #[test]
    fn a_census_among_few_of_many_members_leaves_the_file_of_another_one_replicated() {
        let (mut copies, file) = with_file_of(BOB);
        let alone = Storers { is_small: false, ..members(&[BOB, CLEO], &[]) };
        copies.on_census(&file, &alone, &spread(&[&[ADA], &[]]));
        assert!(!copies.is_unreplicated(&file, &alone));
    }

    #[test]
    fn the_file_of_a_sleeping_author_has_no_second_copy_until_this_member_has_all_chunks() {
        let (mut copies, file) = with_file_of(BOB);
        let alone = members(&[BOB], &[]);
        assert!(!copies.is_unreplicated(&file, &members(&[BOB], &[BOB])));
        copies.on_census(&file, &alone, &spread(&[&[ADA], &[]]));
        assert!(copies.is_unreplicated(&file, &alone) && !copies.is_only_here(&file, &alone));
        assert_eq!(copies.unfinished(&alone).len(), 1);
        copies.on_census(&file, &alone, &spread(&[&[ADA], &[ADA]]));
        assert!(!copies.is_unreplicated(&file, &alone) && copies.unfinished(&alone).is_empty());
    }

    #[test]
    fn an_author_has_its_file_until_it_answers_otherwise() {
        let (mut copies, file) = with_file_of(BOB);
        let alone = members(&[BOB], &[]);
        copies.on_census(&file, &alone, &spread(&[&[ADA]]));
        assert_eq!(copies.absent_holders(&file, &alone), [BOB]);
        copies.on_census(&file, &members(&[BOB], &[BOB]), &spread(&[&[ADA]]));
        assert!(copies.is_unreplicated(&file, &alone));
    }
}
