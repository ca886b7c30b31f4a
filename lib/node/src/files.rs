//! Files: their names in the replicated state, and the writes that put, remove and purge them.
//!
//! A file is stored in two places. Its name is a key, which every member has. Its content is in the DHT, as
//! *blobs*: the *chunks* of its bytes, and *manifests* that list them. Each blob is on a few members, its
//! *owners*. The crate's documentation explains the other [terms](crate#terms).
//!
//! Each put makes a new *version* of the file, with a register (a key with a plain value) of its own,
//! `_files/NAME/NONCE`. So if ada and bob both put `notes.txt` during a partition, both files are kept. The
//! register passes through these values:
//!
//! ```text
//! begin ──► Uploading ──finish──► Named ──remove, or the next finish──► Removed
//!               │                   │                                      │
//!        abort, or its         purge, or its                     purge, or a week
//!        writer is gone        ttl is over                       is over
//!               └───────────────────┴───────► deleted ◄────────────────────┘
//! ```
//!
//! The dot of the first write is the version's *pin*. Each blob of the file carries it, and owners keep the
//! blob until they have seen the register's deletion ([`chinwag_dht::PinStates`]).
//! Name and pin are one register, so no order of delivery shows a name whose pin is released.
//!
//! A version never returns to an earlier value, because some owner may have acted on the later one.
//! Undoing a removal is a new [`Upload`], whose blobs are read from the DHT.
//!
//! The functions here only read a replica and return operations,
//! so the daemon and the simulator follow the same rules.

mod abandoned;
mod join;
mod manifests;
mod review;
mod sole_versions;
mod upload;
mod version;

pub(crate) use abandoned::ABORT_REQUEST;
pub use join::{FirstSync, HiddenVersions};
pub(crate) use manifests::Manifests;
pub use manifests::{Children, ManifestDecoder};
pub(crate) use review::PinReview;
pub use sole_versions::{RemainingMembers, joined_in};
pub use upload::Upload;
pub use version::{FileVersion, FileWrite};

use chinwag_base::limits::{BATCH_OPS_MAX, REPLACED_VERSIONS_MAX};
use chinwag_base::{BlobHash, FileName, Key, Value};
use chinwag_crdt::{Clock, Dot, Op, Replica};
use std::collections::BTreeSet;
use version::{PREFIX, Phase, StoredVersion, interrupted_prefix_of, name_in, prefix_of};

/// The named files, by name. Several versions of one name were put concurrently; the newest is first.
pub fn list(replica: &Replica) -> Vec<FileVersion> {
    named(replica, PREFIX)
}

/// The next names that start with `prefix`, whether their versions are named, removed or expired. Reads about
/// `keys_max` keys after the position `after`, which is empty at first. Also returns the next position, if any.
pub fn names_after(
    replica: &Replica,
    prefix: &str,
    after: &str,
    keys_max: usize,
) -> (Vec<FileName>, Option<String>) {
    let prefix = format!("{PREFIX}{prefix}");
    let mut names = Vec::new();
    let mut previous: Option<Key> = None;
    for (read, key) in replica.keys_after(&prefix, after).enumerate() {
        let name = name_in(&key);
        let is_same_name = name.is_some() && name.as_ref() == names.last();
        if !is_same_name {
            if let Some(previous) = previous.filter(|_| read >= keys_max) {
                return (names, Some(previous.as_str().to_owned()));
            }
            names.extend(name);
        }
        previous = Some(key);
    }
    (names, None)
}

/// The puts of all named and removed versions of this name, and its last removal if it has no file now. Other
/// removals can't be told from the replacement by a put.
pub fn writes(replica: &Replica, name: &FileName) -> Vec<FileWrite> {
    let mut versions = Vec::from_iter(StoredVersion::shown(replica, &prefix_of(name)));
    versions.sort_by(StoredVersion::cmp_for_listing);
    let mut writes = Vec::from_iter(versions.iter().rev().map(StoredVersion::put));
    if versions.iter().all(StoredVersion::is_removed) {
        writes.extend(versions.first().map(StoredVersion::last_write));
    }
    writes
}

/// Whether damage to this node's disk may have lost the newest version of this name.
pub fn may_have_lost(replica: &Replica, name: &FileName) -> bool {
    if replica.integrity().may_read_all() {
        return false;
    }
    match versions(replica, name).first() {
        Some(newest) => !replica.is_written_since_loss(newest.pin),
        None => true,
    }
}

/// The named or the removed versions, including those that the wall clock hides.
pub fn list_stored(replica: &Replica, is_removed: bool) -> Vec<FileVersion> {
    let versions = StoredVersion::all(replica, PREFIX).filter(|version| version.is_removed() == is_removed);
    versions.map(StoredVersion::into_file).collect()
}

/// Whether any version of a file is stored, also an unfinished or a removed one.
pub fn has_any(replica: &Replica) -> bool {
    replica.stored_registers(PREFIX).next().is_some()
}

/// The pins of the puts that haven't finished.
pub(crate) fn unfinished_pins(replica: &Replica) -> Vec<Dot> {
    let siblings = replica.stored_registers(PREFIX).flat_map(|(_, siblings)| siblings);
    siblings.filter(|it| Phase::decode(&it.value) == Some(Phase::Uploading)).map(|it| it.dot).collect()
}

/// The named files whose name was written by a write that `known` doesn't cover.
pub fn list_unsent(replica: &Replica, known: &Clock) -> Vec<FileVersion> {
    let is_unsent = |version: &StoredVersion| replica.writes_in(version.key()).any(|dot| !known.covers(dot));
    shown(replica, PREFIX, false).into_iter().filter(is_unsent).map(StoredVersion::into_file).collect()
}

/// The names of the `present` files that the `old` replica has seen, and has removed without a replacement.
pub fn list_removed_by(old: &Replica, present: &Replica) -> BTreeSet<FileName> {
    let was_seen =
        |version: &StoredVersion| present.writes_in(version.key()).all(|dot| old.clock().covers(dot));
    let seen =
        shown(present, PREFIX, false).into_iter().filter(was_seen).map(|version| version.into_file().name);
    let mut names = BTreeSet::from_iter(seen);
    for kept in list_stored(old, false) {
        names.remove(&kept.name);
    }
    names
}

/// The named files in the `saved` state of a damaged store that the overlay lacks, by name and the newest
/// first. A file whose content was put again is not among them.
pub fn list_lost(saved: &Replica, present: &Replica) -> Vec<FileVersion> {
    let stored: BTreeSet<BlobHash> =
        StoredVersion::all(present, PREFIX).map(|version| version.hash()).collect();
    let mut lost = list_unsent(saved, &present.applied_or_removed());
    lost.retain(|file| !stored.contains(&file.hash));
    lost
}

/// The versions that have this name, the newest first. Empty if there is no such file.
pub fn versions(replica: &Replica, name: &FileName) -> Vec<FileVersion> {
    named(replica, &prefix_of(name))
}

/// The removed or replaced versions that an undo would bring back, by name; the latest removal is first.
pub fn list_removed(replica: &Replica) -> Vec<FileVersion> {
    removed(replica, PREFIX)
}

/// The removed or replaced versions of this name; the latest removal is first.
pub fn removed_versions(replica: &Replica, name: &FileName) -> Vec<FileVersion> {
    removed(replica, &prefix_of(name))
}

/// The version of this name that was removed or replaced last.
pub fn last_removed(replica: &Replica, name: &FileName) -> Option<FileVersion> {
    removed_versions(replica, name).into_iter().next()
}

/// The name and the size of the file, if `value` of the register `key` is a named version.
pub fn named_by(key: &Key, value: &Value) -> Option<(FileName, u64)> {
    let Phase::Named { size, .. } = Phase::decode(value)? else { return None };
    Some((name_in(key)?, size))
}

/// The batch that removes the versions of this name, so that the removal can be undone.
/// Empty if there is no such file.
pub fn remove(replica: &Replica, name: &FileName) -> Vec<Op> {
    // The newest version is written last, so that an undo finds it first. One operation is left for
    // `Upload::finish`.
    let versions = shown(replica, &prefix_of(name), false);
    versions.iter().rev().take(BATCH_OPS_MAX - 1).map(StoredVersion::removal).collect()
}

/// A batch that deletes named and removed versions of this name, so that the owners delete their blobs.
/// Repeat it until it is empty. Running uploads stay.
pub fn purge(replica: &Replica, name: &FileName) -> Vec<Op> {
    let prefix = prefix_of(name);
    let mut ops = Vec::new();
    // A version takes up to two operations.
    for version in StoredVersion::all(replica, &prefix).take(BATCH_OPS_MAX / 2) {
        // A wall clock that is ahead hides the value, and only a visible value can be deleted. So the value
        // is first written again.
        if replica.get(version.key()).is_none() {
            ops.push(version.removal());
        }
        ops.push(delete_if_present(version.key().clone()));
    }
    let room = BATCH_OPS_MAX - ops.len();
    ops.extend(interrupted_puts(replica, name).take(room).map(delete_if_present));
    ops
}

/// Whether the owners may have chunks from an earlier put of this name, finished or not.
pub fn was_put_before(replica: &Replica, name: &FileName) -> bool {
    // An upload that a crash has ended keeps its register for a while.
    let prefixes = [prefix_of(name), interrupted_prefix_of(name)];
    prefixes.iter().any(|prefix| replica.stored_registers(prefix).next().is_some())
}

/// The registers that [`Upload::interrupt`] has written for this name.
fn interrupted_puts(replica: &Replica, name: &FileName) -> impl Iterator<Item = Key> + use<> {
    replica.keys_with_prefix(&interrupted_prefix_of(name)).collect::<Vec<_>>().into_iter()
}

/// The removed versions of this name that a put of the content `new` deletes for good.
///
/// Two kinds of version stay, so that they can be restored: the newest version of each of the last
/// [`REPLACED_VERSIONS_MAX`] contents, and the first version of each day.
fn surplus_versions(replica: &Replica, name: &FileName, new: BlobHash) -> Vec<Key> {
    let prefix = prefix_of(name);
    // Equal content counts once, so that puts of an unchanged file displace no other version.
    let mut contents = BTreeSet::from([new]);
    contents.extend(shown(replica, &prefix, false).iter().map(StoredVersion::hash));

    let removed = shown(replica, &prefix, true);
    let mut latest = BTreeSet::new();
    for version in &removed {
        if contents.len() > REPLACED_VERSIONS_MAX {
            break;
        }
        let is_new_content = contents.insert(version.hash());
        if is_new_content {
            latest.insert(version.key());
        }
    }

    let mut days = BTreeSet::new();
    let mut surplus = Vec::new();
    let oldest_first = removed.iter().rev();
    for version in oldest_first {
        let is_first_of_day = days.insert(version.day());
        if !latest.contains(version.key()) && !is_first_of_day {
            surplus.push(version.key().clone());
        }
    }
    surplus
}

fn delete_if_present(key: Key) -> Op {
    Op::IfPresent { op: Box::new(delete(key)) }
}

fn delete(key: Key) -> Op {
    Op::Delete { key, kind: None }
}

/// The named or the removed versions that readers see, by name and then the latest write first.
fn shown(replica: &Replica, prefix: &str, is_removed: bool) -> Vec<StoredVersion> {
    let mut versions: Vec<_> =
        StoredVersion::shown(replica, prefix).filter(|version| version.is_removed() == is_removed).collect();
    versions.sort_by(StoredVersion::cmp_for_listing);
    versions
}

fn named(replica: &Replica, prefix: &str) -> Vec<FileVersion> {
    shown(replica, prefix, false).into_iter().map(StoredVersion::into_file).collect()
}

/// The removed versions, except those whose content has been put under the same name again.
fn removed(replica: &Replica, prefix: &str) -> Vec<FileVersion> {
    let removed = shown(replica, prefix, true).into_iter().map(StoredVersion::into_file);
    removed.filter(|old| !has_named_content(replica, old)).collect()
}

/// Whether a named version has the name and the content of `file`.
fn has_named_content(replica: &Replica, file: &FileVersion) -> bool {
    versions(replica, &file.name).iter().any(|named| named.hash == file.hash)
}
