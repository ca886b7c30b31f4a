//! Names of files, and the collection of their chunks.

use super::*;
use crate::LeaveError;
use crate::files::{self, FileVersion, Upload};
use chinwag_base::{Blob, FileName, ReplicaId};
use chinwag_crdt::{Clock, Replica};
use chinwag_dht::{IndexEntry, Quorum, Record, RecordOp};

const DAY_MS: u64 = 24 * 3_600 * 1_000;

fn name() -> FileName {
    "film.mkv".parse().unwrap()
}

fn sizes(versions: Vec<FileVersion>) -> Vec<u64> {
    versions.iter().map(|version| version.size).collect()
}

impl World {
    fn replica_of(&self, id: NodeId) -> &Replica {
        self.node(id).gossip().replica()
    }

    /// Writes a batch and lets it spread. Returns its first dot; `None` if it is refused.
    fn write_batch(&mut self, id: NodeId, ops: Vec<Op>) -> Option<Dot> {
        self.input(
            id,
            Gossip::Write {
                request: RequestId(1),
                ops,
                wait: Wait::Local,
                wait_until: None,
                has_undo: false,
            },
        );
        self.run(Duration::from_millis(100));
        match self.replies.remove(&(id, RequestId(1))) {
            Some(Reply::Gossip(Written(written))) => written.ok().map(|written| written.token[0]),
            other => panic!("{other:?}"),
        }
    }

    /// Begins an upload, and puts one chunk of it.
    fn upload_chunk(&mut self, id: NodeId, bytes: Blob) -> Upload {
        let nonce = self.now().as_millis();
        let upload = Upload::new(name(), nonce, self.write_batch(id, Upload::begin(&name(), nonce)).unwrap());
        let put = RecordOp::PutChunk {
            bytes,
            pin: upload.pin(),
            may_be_stored: false,
            quorum: Some(Quorum::of(1)),
        };
        assert!(self.request_record_op(id, put).result.is_ok());
        upload
    }

    /// Puts a file of one chunk with `size` bytes.
    fn put_file(&mut self, id: NodeId, size: u64, ttl_ms: Option<u64>) -> Upload {
        let bytes = Blob::new(vec![0; size as usize]);
        let upload = self.upload_chunk(id, bytes.clone());
        self.write_batch(
            id,
            upload.finish(self.replica_of(id), bytes.hash(), size, Default::default(), ttl_ms),
        )
        .unwrap();
        upload
    }

    /// Lets the node review its pins with its wall clock ahead by `ahead_ms`.
    /// Returns the size of its chunks afterwards.
    fn collect(&mut self, id: NodeId, ahead_ms: u64) -> usize {
        self.input(id, Input::Wall(WALL.plus_ms(self.now().as_millis() + ahead_ms)));
        self.run(Duration::from_secs(1));
        self.node(id).dht().store().usage().blob_bytes
    }
}

#[test]
fn a_put_replaces_a_file_and_the_old_version_can_be_restored_until_a_purge() {
    let (mut world, a, b) = pair();
    world.put_file(a, 10, None);
    world.put_file(b, 20, None);
    let listed = files::list(world.replica_of(a));
    assert!(
        matches!(&listed[..], [file] if (file.size, file.by, file.expires) == (20, b, None)),
        "{listed:?}"
    );
    assert_eq!(sizes(files::list_removed(world.replica_of(a))), [10]);
    // The two versions of the name are never split between steps.
    assert_eq!(files::names_after(world.replica_of(a), "film", "", 1), (vec![name()], None));
    assert_eq!(files::names_after(world.replica_of(a), "films", "", 1), (Vec::new(), None));

    world.write_batch(a, files::remove(world.replica_of(a), &name())).unwrap();
    assert!(files::remove(world.replica_of(b), &name()).is_empty());
    assert_eq!(sizes(files::list_removed(world.replica_of(b))), [20, 10]);
    assert_eq!(world.collect(b, 0), 30);

    world.put_file(a, 20, None);
    assert_eq!(files::last_removed(world.replica_of(b), &name()).map(|file| file.size), Some(10));
    world.write_batch(a, files::purge(world.replica_of(a), &name())).unwrap();
    assert!(files::purge(world.replica_of(b), &name()).is_empty());
    assert_eq!((world.collect(a, 0), world.collect(b, 0)), (0, 0));
}

/// Members review their pins at different moments. Until the leaving one has, its successor deletes each
/// chunk that it receives.
#[test]
fn a_leave_just_after_a_purge_is_not_refused() {
    let (world, a, b) = pair();
    assert_leaves_after_a_purge(world, a, b);
}

#[test]
fn a_leave_just_after_a_purge_is_not_refused_beside_an_evicted_member() {
    let (mut world, a, b) = pair();
    let third = world.join(3);
    [a, b].into_iter().for_each(|id| world.connect(id, third));
    world.run(Duration::from_secs(1));
    [a, b].into_iter().for_each(|id| world.evict(id, third));
    assert_leaves_after_a_purge(world, a, b);
}

/// `a` purges a file, and `b` leaves before it has deleted the file's chunk.
fn assert_leaves_after_a_purge(mut world: World, a: NodeId, b: NodeId) {
    world.put_file(a, 10, None);
    world.write_batch(a, files::purge(world.replica_of(a), &name())).unwrap();
    assert_eq!(world.collect(a, 0), 0);
    // A round trip is longer than the pause between two steps of collection.
    world.latency = Duration::from_millis(60);
    world.input(b, Input::Leave { request: RequestId(2), force: false, until: None });
    world.run(Duration::from_secs(2));
    assert_eq!(world.replies.get(&(b, RequestId(2))), None);
    assert!(world.node(b).dht().leave_refusal().is_some());
    assert_eq!(world.collect(b, 0), 0);
    let reply = &world.replies[&(b, RequestId(2))];
    assert!(matches!(reply, Reply::Left(Ok(_))), "{reply:?}");
}

/// Collection stages the chunk without the aborted upload's pin, again after each failed commit.
/// That is no progress of the handoff.
#[test]
fn a_leave_ends_while_collection_fails_on_a_full_disk() {
    for force in [false, true] {
        let mut world = World::new();
        let a = world.join(1);
        let b = world.join(2);
        world.put_file(b, 10, None);
        let aborted = world.upload_chunk(b, Blob::new(vec![0; 10]));
        world.write_batch(b, aborted.abort()).unwrap();
        world.are_disks_full = true;
        world.connect(a, b);
        world.run(Duration::from_secs(1));
        world.input(b, Input::Leave { request: RequestId(2), force, until: None });
        (0..10).for_each(|_| assert_eq!(world.collect(b, 0), 10));
        match world.replies.get(&(b, RequestId(2))) {
            Some(Reply::Left(Err(LeaveError::Refused { by, .. }))) if !force => assert_eq!(*by, a),
            Some(Reply::Left(Ok(left))) if force => assert!(left.lost.records > 0),
            other => panic!("force: {force}, {other:?}"),
        }
    }
}

#[test]
fn concurrent_puts_of_one_name_keep_both_files() {
    let mut world = World::new();
    let a = world.join(1);
    let b = world.join(2);
    world.put_file(a, 10, None);
    world.put_file(b, 20, None);
    world.connect(a, b);
    world.run(Duration::from_secs(3));
    assert_eq!(sizes(files::versions(world.replica_of(a), &name())), [20, 10]);
    assert!(files::versions(world.replica_of(a), &"film".parse().unwrap()).is_empty());
}

#[test]
fn an_upload_either_finishes_or_aborts() {
    let mut world = World::new();
    let a = world.join(1);
    let finished = world.put_file(a, 10, None);
    assert_eq!(world.write_batch(a, finished.abort()), None);
    let aborted = Upload::new(name(), 7, world.write_batch(a, Upload::begin(&name(), 7)).unwrap());
    assert_eq!(files::purge(world.replica_of(a), &name()).len(), 1, "a purge leaves a running upload alone");
    world.write_batch(a, aborted.abort()).unwrap();
    let finish =
        aborted.finish(world.replica_of(a), Blob::new(Vec::new()).hash(), 0, Default::default(), None);
    assert_eq!(world.write_batch(a, finish), None);
    assert_eq!(sizes(files::list(world.replica_of(a))), [10]);
}

/// The node may be restored from a backup that is older than all other members,
/// and one of those may have the file's name.
#[test]
fn a_node_ends_an_upload_of_its_earlier_process_only_if_it_has_another_member() {
    let mut world = World::new();
    let mut earlier = Replica::new(ReplicaId { node: keypair(1).id(), generation: Generation::new(1) });
    earlier.stage_local(&Upload::begin(&name(), 1), WALL).unwrap();
    let signer = Signer::new(keypair(1), OverlayId::of_root(&world.root.id()));
    let mut recovered = Recovered::default();
    recovered.state.rows.push((1, Row::Bundle(signer.sign(earlier.staged()).remove(0))));
    let a = world.join_as(1, Role::Member, recovered);
    let ends_within = |world: &mut World, seconds| {
        (0..seconds).any(|_| {
            world.collect(a, 0);
            world.replica_of(a).keys().next().is_none()
        })
    };
    assert!(!ends_within(&mut world, 3_600));

    let b = world.join(2);
    world.connect(a, b);
    assert!(ends_within(&mut world, 30));
}

#[test]
fn a_clock_that_is_ahead_hides_a_file_and_only_a_purge_deletes_it() {
    let mut world = World::new();
    let a = world.join(1);
    world.put_file(a, 10, Some(DAY_MS));
    assert!(files::list(world.replica_of(a))[0].expires.is_some());
    assert_eq!(world.collect(a, 2 * DAY_MS), 10);
    assert!(files::list(world.replica_of(a)).is_empty());
    world.write_batch(a, files::purge(world.replica_of(a), &name())).unwrap();
    assert_eq!(world.collect(a, 2 * DAY_MS), 0);
}

#[test]
fn nothing_is_collected_while_a_value_is_unreadable() {
    let mut world = World::new();
    let a = world.join(1);
    world.put_file(a, 10, None);
    let key = world.replica_of(a).keys().next().unwrap();
    world.write_batch(a, vec![set(key.as_str(), "written by a later release")]).unwrap();
    assert_eq!(world.collect(a, 0), 10);
    world.write_batch(a, vec![Op::Delete { key, kind: None }]).unwrap();
    assert_eq!(world.collect(a, 0), 0);
}

#[test]
fn nothing_is_collected_while_cells_and_clock_may_disagree() {
    let writer = ReplicaId { node: keypair(2).id(), generation: Generation::new(1) };
    let pin = Dot::new(writer, 1);
    let chunk = Record::blob(*b"chunk", writer.node, WALL).pinned(pin).validate(WALL).unwrap();
    for (unsettled, is_incomplete, bytes_left) in [(false, false, 0), (true, false, 5), (false, true, 5)] {
        // The replica covers the pin and has no value for it.
        // The partial member list keeps the damage from being accepted.
        let mut recovered =
            Recovered { records: vec![IndexEntry::of(chunk.clone()).0], ..Recovered::default() };
        recovered.members.is_partial = true;
        recovered.state.checkpoint.clock = Clock::up_to(pin);
        recovered.state.checkpoint.unsettled = unsettled;
        recovered.state.checkpoint.loss.is_incomplete = is_incomplete;
        let mut world = World::new();
        let a = world.join_as(1, Role::Member, recovered);
        assert_eq!(world.collect(a, 0), bytes_left, "unsettled: {unsettled}");
    }
}

#[test]
fn a_put_keeps_the_last_replaced_versions_and_the_first_of_each_day() {
    let (mut world, a, _) = pair();
    for size in 1..=30 {
        world.collect(a, if size > 8 { DAY_MS } else { 0 });
        world.put_file(a, size, None);
    }
    let kept: Vec<u64> = (20..=29).rev().chain([9, 1]).collect();
    assert_eq!(sizes(files::list_removed(world.replica_of(a))), kept);
    assert_eq!(world.collect(a, DAY_MS) as u64, 30 + kept.iter().sum::<u64>());
}

#[test]
fn puts_of_an_unchanged_file_displace_no_replaced_version() {
    let (mut world, a, _) = pair();
    for size in [1, 2, 3].into_iter().chain([4; 30]).chain([5]) {
        world.put_file(a, size, None);
    }
    assert_eq!(sizes(files::list_removed(world.replica_of(a))), [4, 3, 2, 1]);
    assert_eq!(world.collect(a, 0), 15);
}

#[test]
fn the_chunks_of_an_interrupted_put_stay_unlisted_until_the_next_put_or_a_purge() {
    for is_purged in [false, true] {
        let (mut world, a, b) = pair();
        let upload = world.upload_chunk(a, Blob::new(vec![1; 10]));
        world.write_batch(a, upload.interrupt()).unwrap();
        assert_eq!(world.collect(b, 0), 10);
        let replica = world.replica_of(b);
        assert!(files::was_put_before(replica, &name()));
        assert!(files::list(replica).is_empty() && files::list_stored(replica, true).is_empty());
        match is_purged {
            true => drop(world.write_batch(a, files::purge(world.replica_of(a), &name()))),
            false => drop(world.put_file(a, 3, None)),
        }
        assert_eq!(world.collect(b, 0), if is_purged { 0 } else { 3 });
    }
}

#[test]
fn a_member_frees_its_room_before_it_reports_to_a_client_that_waits() {
    let (mut world, a, b) = pair();
    world.put_file(a, 10, None);
    world.write_batch(a, files::purge(world.replica_of(a), &name())).unwrap();
    let since = world.now();
    for _ in 0..100 {
        world.input(a, chinwag_dht::Input::CheckHandoffs { since });
        if world.node(a).dht().handoffs_since(since).unfinished.is_empty() {
            return assert_eq!(world.node(b).dht().store().usage().blob_bytes, 0);
        }
        world.run(Duration::from_millis(20));
    }
    panic!("the check doesn't end");
}

/// A test's manifest is a letter and the hash of its only child: `C` for a chunk, `M` for a manifest.
pub(super) fn decode_manifest(blob: &[u8]) -> Option<files::Children> {
    let (letter, hash) = blob.split_first()?;
    let child = vec![str::from_utf8(hash).ok()?.parse().ok()?];
    Some(if *letter == b'C' { files::Children::Chunks(child) } else { files::Children::Manifests(child) })
}

impl World {
    /// Names a file whose `blobs` are stored, and whose chunks got no pin: as if their owner had been away.
    fn name_without_pinning(&mut self, id: NodeId, root: &Blob, blobs: &[&Blob]) {
        let other: FileName = "other".parse().unwrap();
        let upload = Upload::new(other.clone(), 1, self.write_batch(id, Upload::begin(&other, 1)).unwrap());
        for blob in blobs {
            let put = RecordOp::PutChunk {
                bytes: (*blob).clone(),
                pin: upload.pin(),
                may_be_stored: false,
                quorum: Some(Quorum::of(1)),
            };
            assert!(self.request_record_op(id, put).result.is_ok());
        }
        self.write_batch(id, upload.finish(self.replica_of(id), root.hash(), 10, Default::default(), None))
            .unwrap();
    }

    fn purge(&mut self, id: NodeId, name: &str) {
        self.write_batch(id, files::purge(self.replica_of(id), &name.parse().unwrap())).unwrap();
        self.run(Duration::from_secs(2));
    }
}

#[test]
fn a_released_chunk_stays_as_long_as_a_named_file_lists_it() {
    let (mut world, a, b) = pair();
    world.put_file(a, 10, None);
    let lower = Blob::new(format!("C{}", Blob::new(vec![0; 10]).hash()).into_bytes());
    let root = Blob::new(format!("M{}", lower.hash()).into_bytes());
    world.name_without_pinning(a, &root, &[&lower, &root]);
    world.purge(a, "film.mkv");
    assert_eq!(world.collect(b, 0), 10 + lower.len() + root.len());
    world.purge(a, "other");
    assert_eq!(world.collect(b, 0), 0);
}

#[test]
fn a_manifest_that_is_invalid_or_lost_delays_no_collection() {
    let invalid = Blob::new(vec![1; 3]);
    for (stored, left) in [(&[&invalid][..], 3), (&[], 0)] {
        let (mut world, a, b) = pair();
        world.put_file(a, 10, None);
        world.name_without_pinning(a, &invalid, stored);
        world.purge(a, "film.mkv");
        assert_eq!(world.collect(b, 0), left);
    }
}

/// The last writes come from a third member, so the others know of each other's state only by the echo.
#[test]
fn a_lost_manifest_is_given_up_while_another_member_keeps_writing() {
    let (mut world, a, b) = pair();
    let mut all = vec![a, b];
    for n in 3..=8 {
        let new = world.join(n);
        all.iter().for_each(|id| world.connect(*id, new));
        all.push(new);
    }
    world.run(Duration::from_secs(5));
    world.put_file(a, 10, None);
    let holder = *all[1..].iter().find(|id| world.node(**id).dht().store().usage().blob_bytes > 0).unwrap();
    world.name_without_pinning(a, &Blob::new(vec![1; 3]), &[]);
    world.purge(a, "film.mkv");

    for n in 0..20 {
        world.write_batch(a, vec![set("beat", &n.to_string())]).unwrap();
        world.collect(holder, 0);
    }
    assert_eq!(world.collect(holder, 0), 0);
}

impl World {
    fn remove(&mut self, id: NodeId, name: &str) {
        self.write_batch(id, files::remove(self.replica_of(id), &name.parse().unwrap())).unwrap();
    }
}

#[test]
fn a_released_chunk_stays_as_long_as_a_removed_file_lists_it() {
    let (mut world, a, b) = pair();
    world.put_file(a, 10, None);
    let lower = Blob::new(format!("C{}", Blob::new(vec![0; 10]).hash()).into_bytes());
    let root = Blob::new(format!("M{}", lower.hash()).into_bytes());
    world.name_without_pinning(a, &root, &[&lower, &root]);
    world.remove(a, "other");
    world.purge(a, "film.mkv");
    assert_eq!(world.collect(b, 0), 10 + lower.len() + root.len());
    world.purge(a, "other");
    assert_eq!(world.collect(b, 0), 0);
}

/// Like [`pair`], with a third member that has stopped, and so may have any manifest.
fn pair_beside_a_stopped_member() -> (World, NodeId, NodeId) {
    let (mut world, a, b) = pair();
    let third = world.join(3);
    [a, b].into_iter().for_each(|id| world.connect(id, third));
    world.run(Duration::from_secs(1));
    world.input(third, Membership::Stop);
    world.run(Duration::from_secs(1));
    world.hosts.stop(world.hosts.host_of(&third).unwrap());
    [a, b].into_iter().for_each(|id| world.disconnect(id, third));
    (world, a, b)
}

#[test]
fn an_unreachable_manifest_delays_a_collection_only_while_its_file_has_a_name() {
    let (mut world, a, b) = pair_beside_a_stopped_member();
    world.put_file(a, 10, None);
    world.name_without_pinning(a, &Blob::new(vec![1; 3]), &[]);
    world.purge(a, "film.mkv");
    assert_eq!(world.collect(b, 0), 10);
    world.remove(a, "other");
    assert_eq!(world.collect(b, 0), 0);
}

#[test]
fn only_the_replaced_versions_of_an_unreachable_file_go_last() {
    let (mut world, a, b) = pair_beside_a_stopped_member();
    let removed = Blob::new(vec![1; 3]);
    world.name_without_pinning(a, &removed, &[&removed]);
    world.remove(a, "other");
    let replaced = world.put_file(a, 10, None);
    let upload = Upload::new(name(), 7, world.write_batch(a, Upload::begin(&name(), 7)).unwrap());
    let unreachable = Blob::new(vec![2; 3]).hash();
    world.write_batch(a, upload.finish(world.replica_of(a), unreachable, 10, Default::default(), None));
    assert_eq!(world.collect(b, 0), 13);
    let mode = chinwag_dht::CollectionMode::ForRoom { replaced: [replaced.pin()].into_iter().collect() };
    assert_eq!(*world.node(b).dht().store().collection_mode(), mode);
}

#[test]
fn many_names_are_read_in_steps_and_each_once() {
    let (mut world, a, _) = pair();
    let names = ["a", "a.txt", "b", "c", "d"].map(|name| name.parse::<chinwag_base::FileName>().unwrap());
    let uploads = names.iter().flat_map(|name| [1, 2].map(|nonce| Upload::begin(name, nonce))).flatten();
    world.write_batch(a, uploads.collect()).unwrap();

    let mut steps = Vec::new();
    let mut next = Some(String::new());
    while let Some(after) = next {
        let (found, position) = files::names_after(world.replica_of(a), "", &after, 3);
        steps.push(Vec::from_iter(found.iter().map(ToString::to_string)).join(" "));
        next = position;
    }
    assert_eq!(steps, ["a.txt a", "b c", "d"]);
}
