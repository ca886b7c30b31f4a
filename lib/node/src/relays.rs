//! The list of the overlay's relay servers.
//!
//! Each server is a register `_chinwag/relays/ADDRESS`, so it reaches all members like any other write. Its value
//! says whether the members leave [mail](crate::mail) there. A member uses the first [`RELAYS_MAX`], and for a while some others:
//!
//! - The driver keeps a *copy* of the list outside the store, which `join` begins with the invite's server.
//!   A member that is new, or has lost its store, needs a server to get the keys. So it uses the copy until
//!   its replica is complete, and only then replaces it.
//! - A member that has missed the write reaches the others through the server in an invite.
//! - A removed server still carries the write that removes it.

use chinwag_base::limits::{BATCH_OPS_MAX, RELAYS_MAX};
use chinwag_base::relay::RelayAddress;
use chinwag_base::{Key, Moment, NodeId, Value};
use chinwag_crdt::Replica;
use std::time::Duration;

const PREFIX: &str = "_chinwag/relays/";
const WITH_MAIL: &[u8] = b"mail";
/// The keys that are read. A faulty member may have written any number.
const KEYS_MAX: usize = 64;
/// The time for which a member uses the server of an invite without finding it among the keys.
const INVITED_TIME: Duration = Duration::from_secs(600);
const REMOVED_TIME: Duration = Duration::from_secs(10);

/// A relay server among the keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedRelay {
    pub address: RelayAddress,
    /// The authors of the key's values. There are several after concurrent writes.
    pub added_by: Vec<NodeId>,
    /// Whether all of these values say so.
    pub has_mail: bool,
}

/// The value of a relay server's key.
pub fn value(has_mail: bool) -> Value {
    Value::new(if has_mail { WITH_MAIL } else { &[] }).expect("a value, because it is short")
}

/// The key of a relay server.
pub fn key(address: &RelayAddress) -> Key {
    format!("{PREFIX}{address}").parse().expect("a key, because an address is short and printable")
}

/// The relay server that `key` stands for.
pub fn address_in(key: &Key) -> Option<RelayAddress> {
    let text = key.as_str().strip_prefix(PREFIX)?;
    text.parse().ok().filter(|address: &RelayAddress| address.to_string() == text)
}

/// The relay servers among the keys, in their order. Concurrent writes may leave more than [`RELAYS_MAX`].
pub fn listed(replica: &Replica) -> Vec<ListedRelay> {
    let mut relays = Vec::new();
    for (key, siblings) in replica.stored_registers(PREFIX).take(KEYS_MAX) {
        let added_by = siblings.iter().map(|sibling| sibling.dot.replica.node).collect();
        let has_mail = siblings.iter().all(|sibling| sibling.value.as_bytes() == WITH_MAIL);
        relays.extend(address_in(key).map(|address| ListedRelay { address, added_by, has_mail }));
    }
    relays
}

/// The first keys under the relays' prefix that name no server. Enough of them hide all servers from [`listed`].
pub fn strays(replica: &Replica) -> Vec<Key> {
    let keys = replica.stored_registers(PREFIX).take(BATCH_OPS_MAX).map(|(key, _)| key);
    keys.filter(|key| address_in(key).is_none()).cloned().collect()
}

#[derive(Debug, Default)]
pub(crate) struct RelayList {
    copy: Vec<RelayAddress>,
    /// The servers of invites and the removed ones, each with its end. At most [`RELAYS_MAX`].
    temporary: Vec<(RelayAddress, Moment)>,
    /// The server of the latest invite.
    invited: Option<RelayAddress>,
    /// The last result of [`RelayList::update`].
    used: Vec<RelayAddress>,
    with_mail: Vec<RelayAddress>,
}

/// What has changed in a [`RelayList`].
pub(crate) struct Changes {
    pub(crate) copy: Option<Vec<RelayAddress>>,
    pub(crate) used: Option<Vec<RelayAddress>>,
    pub(crate) with_mail: Option<Vec<RelayAddress>>,
}

impl RelayList {
    pub(crate) fn new(mut copy: Vec<RelayAddress>) -> Self {
        copy.truncate(RELAYS_MAX);
        RelayList { copy, ..RelayList::default() }
    }

    pub(crate) fn add_invited(&mut self, now: Moment, address: RelayAddress) {
        self.invited = Some(address.clone());
        self.add_temporary(address, now + INVITED_TIME);
    }

    fn add_temporary(&mut self, address: RelayAddress, until: Moment) {
        self.temporary.retain(|(other, _)| *other != address);
        self.temporary.insert(0, (address, until));
        self.temporary.truncate(RELAYS_MAX);
    }

    /// Follows the keys. `replica` is `None` while they are being read.
    pub(crate) fn update(&mut self, now: Moment, replica: Option<&Replica>) -> Changes {
        let mut listed = replica.map(listed).unwrap_or_default();
        listed.truncate(RELAYS_MAX);
        let with_mail = Vec::from_iter(listed.iter().filter(|it| it.has_mail).map(|it| it.address.clone()));
        let has_mail_changed = with_mail != self.with_mail;
        self.with_mail = with_mail;
        let listed = Vec::from_iter(listed.into_iter().map(|relay| relay.address));

        let is_complete = replica.is_some_and(|replica| replica.integrity().may_read_all());
        let is_copy_outdated = is_complete && self.copy != listed;
        if is_copy_outdated {
            let before = std::mem::replace(&mut self.copy, listed.clone());
            for removed in before.into_iter().filter(|address| !listed.contains(address)) {
                self.invited.take_if(|invited| *invited == removed);
                self.add_temporary(removed, now + REMOVED_TIME);
            }
        }
        self.temporary.retain(|(address, until)| now < *until && !listed.contains(address));

        let mut used = listed;
        for address in self.copy.iter().chain(self.temporary.iter().map(|(address, _)| address)) {
            if !used.contains(address) {
                used.push(address.clone());
            }
        }
        let has_used_changed = used != self.used;
        self.used = used;
        Changes {
            copy: is_copy_outdated.then(|| self.copy.clone()),
            used: has_used_changed.then(|| self.used.clone()),
            with_mail: has_mail_changed.then(|| self.with_mail.clone()),
        }
    }

    pub(crate) fn invited(&self) -> Option<&RelayAddress> {
        self.invited.as_ref().filter(|address| self.used.contains(address))
    }

    pub(crate) fn copy(&self) -> &[RelayAddress] {
        &self.copy
    }
}
