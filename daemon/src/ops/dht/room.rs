//! Derives why members take no chunks, from their announced space and their tags.

use crate::roster::Names;
use chinwag_api::{Failure, NoRoom, Room};
use chinwag_base::{Moment, NodeId, tag};
use chinwag_dht::BlobDisk;
use chinwag_node::Node;

pub(crate) fn room_of(node: &Node, member: &NodeId) -> Room {
    let disk = node.membership().record_of(member).and_then(|record| record.statement().tags.get(tag::DISK));
    match node.dht().announced_space(member) {
        _ if disk.map(String::as_str) == BlobDisk::Absent.tag() => Room::DiskAbsent,
        _ if disk.is_some() => Room::DiskFailing,
        _ if node.membership().is_metered(member) => Room::Metered,
        Some(space) if !space.stores_blobs => Room::StoresNothing,
        Some(space) if space.is_full() => Room::Full,
        _ => Room::Available,
    }
}

pub(crate) fn rooms_of(node: &Node, names: &Names, members: impl IntoIterator<Item = NodeId>) -> NoRoom {
    NoRoom(members.into_iter().map(|id| (names.label(&id), room_of(node, &id))).collect())
}

/// The online members that take no chunks, and this member if it takes none.
pub(crate) fn no_room(node: &Node, names: &Names, _: Moment) -> NoRoom {
    let membership = node.membership();
    let online = membership.alive_peers().chain([membership.me()]);
    rooms_of(node, names, online.filter(|id| room_of(node, id) != Room::Available))
}

/// Adds the members' reasons to the failure of a request to the daemon `me`, and their hints.
pub(crate) fn with_reasons(failure: Failure, no_room: &NoRoom, me: &str) -> Failure {
    no_room
        .explain(me)
        .into_iter()
        .fold(failure, |failure, (reason, hint)| failure.because(reason).hint(hint))
}
