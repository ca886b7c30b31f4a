//! Mail: the sealed letters that wait for an absent member, at a relay or in a folder.

use crate::english::{self, by_number};
use serde::{Deserialize, Serialize};

/// The part of the [`Status`](crate::Status) about mail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mail {
    /// The relays that keep mail, and the folder.
    pub carriers: Vec<Carrier>,
    /// For each other member, where this daemon's writes are.
    pub writes: Vec<Delivery>,
    /// For each other member, where the files are that this daemon sends.
    pub files: Vec<Delivery>,
    /// Whether each member has all of these, or gets them from a relay. A folder doesn't count, because the daemon
    /// can't know that it was uploaded.
    pub may_close_lid: bool,
    /// The same in sentences, the most important one first.
    pub messages: Vec<String>,
}

/// A place where letters wait.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Carrier {
    /// Whether it is the folder. Otherwise it is a relay.
    pub is_folder: bool,
    /// The folder's path, or the relay's address.
    pub name: String,
    /// Whether the daemon has listed its letters since the start.
    pub is_listed: bool,
    /// What is wrong with it, as in `is full`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// Where writes or files are on their way to one member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// The member's name.
    pub member: String,
    /// How far they have come.
    #[serde(flatten)]
    pub place: Place,
    /// The names of up to five files that the member may lack.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<String>,
}

/// How far a write or a file has come, tagged by `"place"` in JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "place", rename_all = "snake_case")]
pub enum Place {
    /// The member has said that it has it.
    OnDisk,
    /// The member gets it when it connects to this relay. That is no copy, because a relay may lose its letters.
    AtRelay {
        /// The relay's address.
        relay: String,
    },
    /// The member gets it when this folder has reached it.
    InFolder {
        /// The folder's path.
        folder: String,
    },
    /// It is on its way to the member, or to a carrier.
    Sending,
    /// It is neither on the member's disk nor on its way.
    OnlyHere {
        /// The reason, in a sentence.
        why: String,
    },
}

impl Place {
    /// Whether `--wait sent` is met for this member.
    pub const fn is_sent(&self) -> bool {
        matches!(self, Place::OnDisk | Place::AtRelay { .. } | Place::InFolder { .. })
    }

    /// `left for bob and cleo at relay.example.org`. Names are not escaped.
    pub fn describe(&self, members: &[String]) -> String {
        let names = english::list(members);
        match self {
            Place::OnDisk if members.len() == 1 => format!("on {names}'s disk"),
            Place::OnDisk => format!("on the disks of {names}"),
            Place::AtRelay { relay } => format!("left for {names} at {relay}"),
            Place::InFolder { folder } => {
                let get = by_number(members.len(), "gets", "get");
                format!("written to {folder}; {names} {get} the letters once that folder is synced")
            }
            Place::Sending => format!("still being sent for {names}"),
            Place::OnlyHere { why } => format!("not left for {names}, because {why}"),
        }
    }
}

/// [Describes](Place::describe) each place of `deliveries` once, with all its members.
pub fn describe<'a>(deliveries: impl IntoIterator<Item = &'a Delivery>) -> Vec<String> {
    let mut groups: Vec<(&Place, Vec<String>)> = Vec::new();
    for Delivery { member, place, .. } in deliveries {
        match groups.iter_mut().find(|(known, _)| *known == place) {
            Some((_, members)) => members.push(member.clone()),
            None => groups.push((place, vec![member.clone()])),
        }
    }
    groups.iter().map(|(place, members)| place.describe(members)).collect()
}
