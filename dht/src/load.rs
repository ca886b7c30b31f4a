//! Reading blobs from disk, and verifying them against their hash.
//!
//! A blob whose bytes have changed or are missing is *damaged*: it is removed from the index, so that this node doesn't
//! claim to hold it, requested from the other owners, and written again.

use crate::Dht;
use crate::distance::Id;
use crate::event::Event;
use crate::index_entry::IndexEntry;
use crate::io::{RecordOp, LoadId};
use crate::message::{GetResult, Message, Refusal, RpcId, Text, Want};
use crate::operation::{Answer, Origin};
use crate::record::{Record, RecordKey};
use chinwag_base::limits::LOADS_MAX;
use chinwag_base::{BlobHash, NodeId};
use std::sync::Arc;
use std::time::Duration;

/// Time limit of a repair.
const REPAIR_WITHIN: Duration = Duration::from_secs(30);

/// Why a blob is read.
#[derive(Debug, Clone)]
pub(crate) enum Load {
    /// To answer a peer.
    Answer { to: NodeId, rpc: RpcId },
    /// To answer an operation of this node.
    Own { operation: u64, asked: usize },
    /// To hand it over to another owner.
    HandOff { to: NodeId },
    /// To check it.
    Scrub,
}

impl Dht {
    pub(crate) fn on_get(&mut self, from: NodeId, rpc: RpcId, key: &RecordKey, want: Want) {
        let id = key.id();
        let found = match self.look_up(&id, want) {
            Ok(found) => found,
            Err(()) if self.loads.len() >= LOADS_MAX => GetResult::Refused(Refusal::Busy),
            Err(()) => return self.load(id, Load::Answer { to: from, rpc }),
        };
        self.send(from, Message::GetReply { rpc, result: found });
    }

    /// The record on this node; an error if it must be read from disk first.
    pub(crate) fn look_up(&self, id: &Id, want: Want) -> Result<GetResult, ()> {
        let Some(entry) = self.store.get(id, self.wall()) else { return Ok(GetResult::Absent) };
        match want {
            // A tombstone is small, and a search shows it as such.
            Want::Digest if !entry.is_tombstone() => Ok(GetResult::Digest(entry.digest())),
            Want::Digest => entry.to_record(None).map(GetResult::Record).ok_or(()),
            Want::Record => entry.to_record(None).map(GetResult::Record).ok_or(()),
        }
    }

    pub(crate) fn on_loaded(&mut self, load: LoadId, blob: Result<Option<Arc<[u8]>>, String>) {
        let Some((id, load)) = self.loads.remove(&load) else { return };
        let entry = self.store.get(&id, self.wall()).cloned();
        let found = match (entry, blob) {
            // It expired meanwhile, or another read found it damaged.
            (None, _) => GetResult::Absent,
            // A read error says nothing about the bytes: the next read may succeed.
            (Some(_), Err(why)) => GetResult::Refused(Refusal::Disk(Text::new(why))),
            (Some(entry), Ok(blob)) => match whole(&entry, blob) {
                Ok(record) => GetResult::Record(record),
                Err(why) => {
                    self.damaged(&entry, why);
                    GetResult::Absent
                }
            },
        };
        match load {
            Load::Answer { to, rpc } => self.send(to, Message::GetReply { rpc, result: found }),
            Load::Own { operation, asked } => self.answered(operation, asked, Answer::Got(found)),
            Load::HandOff { to } => {
                let record = if let GetResult::Record(record) = found { Some(record) } else { None };
                self.hand_off_loaded(to, id, record);
            }
            Load::Scrub => {}
        }
    }

    fn damaged(&mut self, entry: &IndexEntry, why: String) {
        let id = entry.key.id();
        let before = self.store.digest(&id);
        self.store.forget(&id);
        self.row_changed(id, before);
        self.event(Event::Damaged { key: entry.key.clone(), why });
        let op = RecordOp::Get { key: entry.key.clone(), quorum: None };
        let until = self.now + REPAIR_WITHIN;
        if self.begin(Origin::Repair(entry.expires), op, until).is_err() {
            self.event(Event::Irreparable { key: entry.key.clone() });
        }
    }
}

/// The record, if the bytes match its hash.
fn whole(entry: &IndexEntry, blob: Option<Arc<[u8]>>) -> Result<Record, String> {
    let bytes = blob.ok_or("its bytes are not on the disk")?;
    match entry.key {
        RecordKey::Blob(named) if BlobHash::of(&bytes) != named => {
            Err(format!("its bytes have the hash {}", BlobHash::of(&bytes)))
        }
        _ => entry.to_record(Some(bytes)).ok_or_else(|| "it is no blob".to_owned()),
    }
}
