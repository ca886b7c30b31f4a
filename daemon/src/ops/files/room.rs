//! Refuses a file that plainly can't fit, before its chunks displace those of removed files, which could
//! still be restored.
//!
//! The estimate is generous, and a file that passes may still be refused when the room ends.

use crate::engine::Engine;
use crate::events::Reporter;
use crate::ops::members::{disk_absent_names, metered_names};
use crate::ops::reader;
use crate::store::disk;
use chinwag_api::file::CHUNK_BYTES;
use chinwag_api::{Failure, Kind, human};
use chinwag_base::DiskErrorKind;
use chinwag_base::{FileName, Moment, NodeId};
use chinwag_dht::OWNERS_DEFAULT;
use chinwag_node::{Node, files};
use chinwag_os::hints::quote;
use std::collections::BTreeSet;

const STORAGE_MAX_HINT: &str = "`chinwag config set storage_max SIZE`    on a member whose disk has room";

/// The error for a file of `len` bytes that exceeds the room of the online members; `None` if it may fit.
pub(super) fn refusal(
    node: &Node,
    reporter: &Reporter,
    now: Moment,
    name: &FileName,
    len: u64,
) -> Option<Failure> {
    let free = free_bytes_of_online_members(node, now)?;
    let room: Vec<u64> = free.iter().map(|(_, bytes)| *bytes).collect();
    // Most files fit, and need no search of the others.
    let excess = len.checked_sub(largest_file_bytes(&room))?;
    // An earlier version or a copy of the file may have most of its chunks, and those need no room.
    let named = files::list(reader::unchecked(node));
    let similar = named.iter().filter(|file| file.name == *name || file.size == len);
    if excess <= similar.map(|file| file.size).max().unwrap_or(0) {
        return None;
    }
    let mut members: Vec<String> =
        free.iter().map(|(id, bytes)| format!("{} ({})", reporter.name(id), human::size(*bytes))).collect();
    members.sort();
    if node.dht().store().is_blob_disk_absent() {
        let failure = Failure::new(Kind::Storage, format!("{name} does not fit on the other members"));
        return Some(
            failure
                .because("the disk with this member's chunks is absent")
                .hint(disk::hint(DiskErrorKind::Absent)),
        );
    }
    let piped = format!("chinwag file put - --as {} < PATH", quote(name.as_str()));
    let failure = Failure::new(Kind::Storage, format!("{name} does not fit")).because(format!(
        "too full for {}: {}",
        human::size(len),
        members.join(", ")
    ));
    let failure = explain_metered(failure, &metered_names(node, reporter, now));
    let failure = explain_absent_disks(failure, &disk_absent_names(node, reporter, now))
        .hint(STORAGE_MAX_HINT)
        .hint(format!("{piped}    skips this check, if most of its chunks repeat or are stored already"));
    Some(failure)
}

/// The error for a put whose chunk the members in `refusing` had no room for, after `len` bytes.
pub(super) async fn ended(
    engine: &Engine,
    name: &FileName,
    len: u64,
    refusing: BTreeSet<String>,
) -> Result<Failure, Failure> {
    // These members refuse chunks as full ones do, and more room wouldn't help them.
    let metered = engine.query(metered_names).await?;
    let disk_absent = engine.query(disk_absent_names).await?;
    let explain = |failure| explain_absent_disks(explain_metered(failure, &metered), &disk_absent);
    let is_full = |member: &String| !metered.contains(member) && !disk_absent.contains(member);
    let full: Vec<String> = refusing.into_iter().filter(is_full).collect();
    if full.is_empty() {
        return Ok(explain(Failure::new(
            Kind::Storage,
            format!("too few members accept {name}; the put has changed nothing"),
        )));
    }
    let failure = Failure::new(Kind::Storage, format!("{name} does not fit"))
        .because(format!("full: {}", full.join(", ")))
        .because(format!(
            "the room ended within its first {}; the put has changed nothing",
            human::size(len)
        ));
    Ok(explain(failure).hint("chinwag file ls").hint(STORAGE_MAX_HINT))
}

/// Adds to a lack of room that these members have no disk for chunks.
fn explain_absent_disks(failure: Failure, members: &[String]) -> Failure {
    if members.is_empty() {
        return failure;
    }
    let names = members.join(", ");
    failure
        .because(format!("the disk for chunks is absent: {names}"))
        .hint(format!("`chinwag doctor`    on {names}"))
}

/// Adds to a lack of room that these members announce none.
fn explain_metered(failure: Failure, metered: &[String]) -> Failure {
    if metered.is_empty() {
        return failure;
    }
    let names = metered.join(", ");
    failure
        .because(format!("metered, and so accepting no chunks from others: {names}"))
        .hint(format!("`chinwag config set metered off`    on {names}"))
}

/// `None` if the room of one of them is unknown. Only connected members keep announcing theirs.
fn free_bytes_of_online_members(node: &Node, now: Moment) -> Option<Vec<(NodeId, u64)>> {
    let membership = node.membership();
    let mut free = Vec::new();
    for member in membership.members(now).filter(|member| member.state.is_online() && member.role.may_write())
    {
        let is_current = member.id == membership.me() || membership.is_connected(&member.id);
        free.push((member.id, node.dht().free_bytes(&member.id).filter(|_| is_current)?));
    }
    (!free.is_empty()).then_some(free)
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
