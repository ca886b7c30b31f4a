//! Tells the DHT which chunks of files are still needed.
//!
//! The DHT knows only that each chunk carries *pins*, one for each version of a file that contains it (see
//! [`crate::files`]). Whether a version still exists is in the replicated keys. So about once a second, this
//! file scans the keys under `_files/` if any of them has changed, and passes the state of each pin to the DHT.
//!
//! For example, the pin of `notes.txt` is *held* during its put and while the file has its name, and
//! *removed* after `chinwag file rm`. Once its key is deleted, the local clock covers the pin but no key has
//! it. The pin is then *released*, and the DHT may delete (*collect*) the chunks that have no other pin.
//!
//! The scan also finds the unfinished uploads for `abandoned`, and the versions for `manifests`.

use super::abandoned::AbandonedUploads;
use super::manifests::{ManifestDecoder, Manifests, Version};
use super::version::{PREFIX, Phase, name_in};
use chinwag_base::{Core, Digest, Key, Moment};
use chinwag_crdt::{Dot, Loss, Replica};
use chinwag_dht::{CollectionMode, Dht, PinState, PinStates, Pins};
use chinwag_gossip::Gossip;
use chinwag_membership::Membership;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Pause after a scan, for each version that it has read. Reading one takes less than a microsecond, so scans
/// take less than a hundredth of the time.
const PAUSE_PER_VERSION: Duration = Duration::from_micros(100);

#[derive(Debug)]
pub(crate) struct PinReview {
    /// The digests of the replica's clock and files when the DHT last got the states, and the state of the lost
    /// pins then.
    passed: Option<(Digest, Digest, PinState)>,
    /// The states of the pins that had a value at the last scan; `None` if a value was unreadable.
    present: Option<BTreeMap<Dot, PinState>>,
    next_scan: Moment,
    /// The unfinished uploads at the last scan, by pin.
    uploads: BTreeMap<Dot, Key>,
    /// The pins of stored chunks whose writes this node may have lost with a damaged disk. If no member has
    /// such a write, no clock will ever cover it, so no removal can release the pin.
    lost: BTreeSet<Dot>,
    abandoned: AbandonedUploads,
    manifests: Manifests,
}

impl PinReview {
    pub(crate) fn new(decode: ManifestDecoder) -> Self {
        PinReview {
            passed: None,
            present: None,
            next_scan: Moment::ZERO,
            uploads: BTreeMap::new(),
            lost: BTreeSet::new(),
            abandoned: AbandonedUploads::default(),
            manifests: Manifests::new(decode),
        }
    }

    /// Starts the review for a replica that has just been recovered.
    pub(crate) fn start(&mut self, replica: &Replica, dht: &Dht) {
        let is_lost = |pin: &Dot| replica.loss().follows(*pin) && !replica.clock().covers(*pin);
        self.lost = dht.store().pins().filter(is_lost).collect();
    }

    /// Passes the pins' states to the DHT if they may have changed, and ends abandoned uploads.
    /// Called about once a second.
    pub(crate) fn run(
        &mut self,
        now: Moment,
        membership: &mut Membership,
        gossip: &mut Gossip,
        dht: &mut Dht,
    ) {
        if self.manifests.awaits_sync() {
            gossip.handle(now, chinwag_gossip::Input::VerifyAgreement);
        }
        if self.next_scan <= now {
            self.update(now, gossip, dht);
        }
        if gossip.replica().integrity().may_collect_chunks() {
            self.abandoned.run(now, &self.uploads, membership, gossip);
        }
    }

    /// Passes the pins' states to the DHT if they may have changed, and what it may collect.
    pub(crate) fn update(&mut self, now: Moment, gossip: &Gossip, dht: &mut Dht) {
        // While this node catches up, it may have the purge of a file, but not yet the next put of the same
        // content. It would then release chunks that are needed again.
        let is_current = gossip.replica().integrity().may_collect_chunks() && !gossip.is_catching_up();
        if is_current {
            self.pass_states(now, gossip, dht);
        }
        self.manifests.fetch_next(now, dht);
        let mut mode = self.manifests.mode(dht.store());
        if gossip.is_catching_up() {
            mode = CollectionMode::Paused;
        } else if mode == CollectionMode::All && !is_current {
            mode = CollectionMode::ForRoom { replaced: Pins::default() };
        }
        if mode != *dht.store().collection_mode() {
            dht.handle(now, chinwag_dht::Input::CollectionMode(mode));
        }
    }

    /// Handles the answer to [`Manifests::REQUEST`].
    pub(crate) fn on_manifest(
        &mut self,
        now: Moment,
        reply: chinwag_dht::Reply,
        gossip: &Gossip,
        dht: &mut Dht,
    ) {
        let is_in_sync = gossip.do_online_members_confirm();
        self.manifests.on_reply(now, reply, is_in_sync, dht);
        if !self.manifests.fetch_next(now, dht) {
            self.update(now, gossip, dht);
        }
    }

    pub(crate) fn unread_versions(&self) -> BTreeSet<Dot> {
        self.manifests.unread()
    }

    fn pass_states(&mut self, now: Moment, gossip: &Gossip, dht: &mut Dht) {
        let replica = gossip.replica();
        let digests =
            Some((replica.clock_digest(), replica.files_digest(), state_of_lost_pins(replica.loss())));
        if self.passed == digests {
            return;
        }
        let has_files = replica.stored_registers(PREFIX).next().is_some();
        if !has_files && !dht.store().has_pins() {
            self.uploads.clear();
            self.passed = None;
            return;
        }
        let before = std::mem::replace(&mut self.passed, digests);
        if before.is_none_or(|(_, files, _)| files != replica.files_digest()) {
            self.present = self.scan(replica);
        }

        self.lost.retain(|pin| !replica.clock().covers(*pin));
        let Some(mut present) = self.present.clone() else { return };
        for pin in &self.lost {
            present.entry(*pin).or_insert(state_of_lost_pins(replica.loss()));
        }
        self.next_scan = now + PAUSE_PER_VERSION * present.len() as u32;
        dht.handle(now, chinwag_dht::Input::Pins(PinStates::new(replica.clock().clone(), present)));
    }

    /// Reads the keys of all files, and returns the states of their pins.
    ///
    /// Returns `None` if a value is unreadable: a later release may have written it, and it may hold any pin.
    fn scan(&mut self, replica: &Replica) -> Option<BTreeMap<Dot, PinState>> {
        self.uploads.clear();
        let mut present = BTreeMap::new();
        let mut versions = BTreeMap::new();
        let mut is_readable = true;
        // Values that the wall clock hides count too, because the clock may be wrong.
        for (key, siblings) in replica.stored_registers(PREFIX) {
            for sibling in &siblings {
                let (pin, state) = match Phase::decode(&sibling.value) {
                    Some(Phase::Uploading) => {
                        // If the key has a second value, the upload has finished, and only the write that
                        // replaces this value hasn't arrived yet.
                        if siblings.len() == 1 {
                            self.uploads.insert(sibling.dot, key.clone());
                        }
                        (sibling.dot, PinState::Held)
                    }
                    Some(Phase::Named { pin, hash, .. }) => {
                        versions.insert(pin, Version { name: name_in(key), hash, is_named: true });
                        (pin, PinState::Held)
                    }
                    Some(Phase::Removed { pin, hash, .. }) => {
                        // An interrupted put has neither a name nor a manifest.
                        let name = name_in(key);
                        if name.is_some() {
                            versions.entry(pin).or_insert(Version { name, hash, is_named: false });
                        }
                        (pin, PinState::Removed)
                    }
                    None => {
                        is_readable = false;
                        continue;
                    }
                };

                // Concurrent values may name the same pin. The state that keeps the chunks longest wins.
                let strongest = present.entry(pin).or_insert(state);
                *strongest = state.max(*strongest);
            }
        }

        self.manifests.set_versions(versions);
        is_readable.then_some(present)
    }
}

/// The state of a pin whose write is lost, and which has no value.
fn state_of_lost_pins(loss: &Loss) -> PinState {
    if !loss.is_final() {
        // A member may still return the write.
        return PinState::Held;
    }
    match loss.noticed_by {
        Some(_) => PinState::Nameless,
        // An operator has asked to delete the chunks without a name.
        None => PinState::Released,
    }
}
