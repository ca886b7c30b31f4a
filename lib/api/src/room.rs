//! Why members take no chunks.

use crate::english::by_number;
use crate::on_member;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Whether a member takes chunks from others, or why it doesn't.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Room {
    /// It has announced room. It may have refused a record all the same, or failed to read one.
    Available,
    /// It has reached `storage_max`, or the reserve of its disk.
    Full,
    /// Its setting `metered` is on.
    Metered,
    /// Its `storage_max` is 0.
    StoresNothing,
    /// The disk of its chunks isn't mounted.
    DiskAbsent,
    /// The disk of its chunks refuses writes.
    DiskFailing,
}

/// The members that take no chunks, by name.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct NoRoom(pub BTreeMap<String, Room>);

impl NoRoom {
    /// Whether all members have room.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The members with this reason, sorted.
    pub fn names(&self, room: Room) -> Vec<String> {
        self.0.iter().filter(|(_, it)| **it == room).map(|(name, _)| name.clone()).collect()
    }

    /// For each reason, a sentence such as "bob is full", and its hint. `me` is the name of the asked daemon.
    pub fn explain(&self, me: &str) -> Vec<(String, String)> {
        let texts = [
            (Room::Full, "full", "chinwag config set storage_max SIZE"),
            (Room::Metered, "metered", "chinwag config set metered off"),
            (Room::StoresNothing, "set to store no files", "chinwag config set storage_max SIZE"),
            (Room::DiskAbsent, "without a disk for chunks", "chinwag doctor"),
            (Room::DiskFailing, "unable to write chunks to disk", "chinwag doctor"),
            (Room::Available, "unable to store or read some records", "chinwag doctor"),
        ];
        let explain = |(room, state, command): (Room, &str, &str)| {
            let members = self.names(room);
            let verb = by_number(members.len(), "is", "are");
            let names = members.join(", ");
            let hint = if names == me { command.to_owned() } else { on_member(&names, command) };
            (!members.is_empty()).then(|| (format!("{names} {verb} {state}"), hint))
        };
        texts.into_iter().filter_map(explain).collect()
    }
}
