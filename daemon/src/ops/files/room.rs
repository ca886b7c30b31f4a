//! Refuses a file that plainly can't fit, before its chunks displace those of removed files, which could
//! still be restored.
//!
//! A file of unknown length, or one that fits only if it shares chunks with an earlier version, is checked as
//! it arrives, and may wait in a [spool](super::spool). No member can reserve room on the others, so a file
//! that passes may still be refused when the room ends.

use super::blobs::{FileLabel, FileSource};
use crate::data_dir::disk;
use crate::engine::{Engine, State};
use crate::ops::dht::room::{no_room, room_of, with_reasons};
use crate::ops::keys::reader;
use crate::roster::Names;
use chinwag_api::file::CHUNK_BYTES;
use chinwag_api::{BlobHash, Failure, Kind, NoRoom, Room, human};
use chinwag_base::DiskErrorKind;
use chinwag_base::{FileName, Moment, NodeId};
use chinwag_dht::OWNERS_DEFAULT;
use chinwag_node::files::FileVersion;
use chinwag_node::{Node, files};
use chinwag_os::hints::quote;
use std::collections::{BTreeMap, BTreeSet};

/// The files whose chunks a put may share, and whose manifests it therefore reads.
const SIMILAR_FILES_MAX: usize = 4;

/// The room of each online member, which includes that of removed files.
#[derive(Clone)]
pub(super) struct FreeBytes(Vec<(NodeId, u64)>);

impl FreeBytes {
    /// `None` if the room of a member is unknown. Only connected members keep announcing theirs.
    pub(super) fn of_online_members(node: &Node, now: Moment) -> Option<Self> {
        let membership = node.membership();
        let mut free = Vec::new();
        for member in membership.members(now) {
            if member.state.is_online() && member.role.is_some() {
                let is_current = member.id == membership.me() || membership.is_connected(&member.id);
                free.push((member.id, node.dht().free_bytes(&member.id).filter(|_| is_current)?));
            }
        }
        (!free.is_empty()).then_some(FreeBytes(free))
    }

    /// The bytes of a new file that displace no removed one on any member; `None` if none is at risk.
    pub(super) fn without_displacing(&self, node: &Node) -> Option<u64> {
        let removed = files::list_removed(reader::unchecked(node));
        if removed.is_empty() {
            return None;
        }
        // Versions share most of their chunks, but each counts in full, because only its manifest tells.
        let sizes: BTreeMap<_, _> = removed.iter().map(|file| (file.hash, file.size)).collect();
        // The last announcement may be too high by a chunk.
        let taken = sizes.into_values().fold(CHUNK_BYTES as u64, u64::saturating_add);
        // A member without any room has no removed file left, and a metered one takes no chunk.
        let at_risk = self.0.iter().filter(|(id, bytes)| *bytes > 0 && room_of(node, id) != Room::Metered);
        let least = at_risk.map(|(_, bytes)| *bytes).min()?;
        Some(least.saturating_sub(taken))
    }

    /// Whether a file of `len` bytes may fit even if all its chunks are new.
    pub(super) fn may_fit(&self, len: u64) -> bool {
        len < largest_file_bytes(&Vec::from_iter(self.0.iter().map(|(_, bytes)| *bytes)))
    }
}

/// The earlier versions of a file of `len` bytes, and what may be copies of it. They may have most of its
/// chunks, and those need no room.
pub(super) fn similar_files(node: &Node, name: &FileName, len: Option<u64>) -> Vec<FileVersion> {
    let replica = reader::unchecked(node);
    let mut similar = files::versions(replica, name);
    if let Some(len) = len {
        similar
            .extend(files::list(replica).into_iter().filter(|file| file.size == len && file.name != *name));
    }
    similar.truncate(SIMILAR_FILES_MAX);
    similar
}

/// The manifests and chunks of `files`. If no online member has a manifest, its chunks are left out.
pub(super) async fn blobs_of(state: &State, files: &[FileVersion]) -> BTreeSet<BlobHash> {
    let mut blobs = BTreeSet::new();
    let mut unread: Vec<BlobHash> = files.iter().map(|file| file.hash).collect();
    while let Some(hash) = unread.pop() {
        if !blobs.insert(hash) {
            continue;
        }
        let source = FileSource::new(hash, FileLabel::Hash, None);
        let Ok(manifest) = source.manifest(state, hash).await else { continue };
        let children = manifest.children().iter().map(|child| child.hash);
        match manifest.height() {
            0 => blobs.extend(children),
            _ => unread.extend(children),
        }
    }
    blobs
}

/// The error for a file of which `len` bytes exceed the room of the online members.
pub(super) async fn refusal(
    state: &State,
    name: &FileName,
    free: &FreeBytes,
    len: u64,
) -> Result<Failure, Failure> {
    let engine = state.member_engine().await?;
    let name = name.clone();
    let free = free.clone();
    Ok(engine.query(move |node, names, now| describe_refusal(node, names, now, &free, &name, len)).await?)
}

fn describe_refusal(
    node: &Node,
    names: &Names,
    now: Moment,
    FreeBytes(free): &FreeBytes,
    name: &FileName,
    len: u64,
) -> Failure {
    let mut members: Vec<String> =
        free.iter().map(|(id, bytes)| format!("{} ({})", names.label(id), human::size(*bytes))).collect();
    members.sort();
    if node.dht().store().is_blob_disk_absent() {
        let failure = Failure::new(Kind::Storage, format!("{name} does not fit on the other members"));
        return failure
            .because("the disk with this member's chunks is absent")
            .hint(disk::hint(DiskErrorKind::Absent));
    }

    let piped = format!("chinwag file put - --as {} < PATH", quote(name.as_str()));
    let failure = Failure::new(Kind::Storage, format!("{name} does not fit")).because(format!(
        "too full for {}: {}",
        human::size(len),
        members.join(", ")
    ));

    // For this file, the members with some room are full too.
    let full = free.iter().map(|(id, _)| (names.label(id), Room::Full));
    let reasons = NoRoom(full.chain(no_room(node, names, now).0).collect());
    let failure = with_reasons(failure, &reasons, &names.label(&node.membership().me()));
    if !files::list_removed(reader::unchecked(node)).is_empty() {
        return failure;
    }
    failure.hint(format!("{piped}    skips this check, if most of its chunks repeat or are stored already"))
}

/// The error for a put whose chunk the members in `refusing` had no room for, after `len` bytes.
pub(super) async fn ended(
    state: &State,
    name: &FileName,
    len: u64,
    refusing: BTreeSet<String>,
) -> Result<Failure, Failure> {
    let no_room = reasons(&*state.member_engine().await?, &refusing).await?;
    let failure = match no_room.names(Room::Full).is_empty() {
        true => Failure::new(Kind::Storage, format!("too few members accept {name}; no file was stored")),
        false => Failure::new(Kind::Storage, format!("{name} does not fit"))
            .because(format!("the room ended within its first {}; no file was stored", human::size(len)))
            .hint("chinwag file ls"),
    };
    Ok(with_reasons(failure, &no_room, state.name().as_str()))
}

/// The members without room, including those that were `refusing` a chunk and have not announced that yet.
pub(super) async fn reasons(engine: &Engine, refusing: &BTreeSet<String>) -> Result<NoRoom, Failure> {
    let announced = engine.query(no_room).await?;
    Ok(NoRoom(refusing.iter().map(|name| (name.clone(), Room::Full)).chain(announced.0).collect()))
}

/// An upper bound of the file that members with these free bytes can store at least once.
fn largest_file_bytes(free: &[u64]) -> u64 {
    // A member announces its room only when that has changed by a chunk.
    let free = free.iter().map(|bytes| bytes.saturating_add(CHUNK_BYTES as u64));
    // In a small overlay each member receives every chunk, so their room doesn't add up.
    if free.len() <= OWNERS_DEFAULT { free.max().unwrap_or(0) } else { free.fold(0, u64::saturating_add) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn room_adds_up_only_if_there_are_more_members_than_owners() {
        let chunk = CHUNK_BYTES as u64;
        assert_eq!(largest_file_bytes(&[0, 9 * chunk, 4 * chunk]), 10 * chunk);
        assert_eq!(
            largest_file_bytes(&[9 * chunk; OWNERS_DEFAULT + 1]),
            10 * chunk * (OWNERS_DEFAULT as u64 + 1)
        );
    }
}
