//! Bundles: entries of one commit under one signature of their author.
//!
//! An [`Entry`] is one write, and a *commit* is the writes that go to the disk together. For example, ada's
//! writes 7 to 9 share a commit, so her [`Signer`] makes one [`Bundle`] of them. bob checks it with his
//! [`Verifier`], and can later pass it to cleo, who checks the same signature.
//!
//! Entries are sent, forwarded and logged in the bundles in which their author signed them. So a member that
//! passes an entry on can't change it, and can't write in another member's name. The signature covers the
//! whole content of the entries, including the dots that they remove, and the id of the overlay.
//!
//! One signature for each entry would cost a writer half a processor core at 10,000 writes a second, so the
//! entries of a commit share one. In return, a bundle is accepted as a whole or not at all. This can't block
//! a replica: the entries of a bundle come from one commit,
//! so they need nothing that the first of them doesn't need.

use crate::{Dot, Entry};
use chinwag_base::limits::{
    BUNDLE_BYTES_MAX, BUNDLE_ENTRIES_MAX, SIGNATURE_BATCH_MAX, VERIFIED_SIGNATURES_MAX,
};
use chinwag_base::zip215::SignedMessage;
use chinwag_base::{Keypair, NodeId, OverlayId, Signature, codec};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Consecutive entries of one generation, from one commit, with their author's signature.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "UncheckedBundle")]
pub struct Bundle {
    entries: Vec<Arc<Entry>>,
    signature: Signature,
}

/// A deserialized [`Bundle`] before the order and number of its entries are validated.
#[derive(Deserialize)]
struct UncheckedBundle {
    entries: Vec<Arc<Entry>>,
    signature: Signature,
}

/// The placeholder signature of an unsigned bundle. It is valid under no key.
pub const UNSIGNED: Signature = Signature::from_bytes([0; 64]);

impl TryFrom<UncheckedBundle> for Bundle {
    type Error = &'static str;
    fn try_from(UncheckedBundle { entries, signature }: UncheckedBundle) -> Result<Self, Self::Error> {
        Bundle::new(entries, signature)
    }
}

/// Wraps an entry in an unsigned bundle, for a replica that is used without a [`Signer`],
/// as in a test or a model.
impl From<Arc<Entry>> for Bundle {
    fn from(entry: Arc<Entry>) -> Self {
        Bundle { entries: vec![entry], signature: UNSIGNED }
    }
}

impl From<Entry> for Arc<Bundle> {
    fn from(entry: Entry) -> Self {
        Arc::new(Arc::new(entry).into())
    }
}

impl Bundle {
    /// A bundle as received or read from disk. Its signature isn't checked: see [`Verifier`].
    ///
    /// # Errors
    /// If the entries aren't consecutive writes of one generation, or too many.
    pub fn new(entries: Vec<Arc<Entry>>, signature: Signature) -> Result<Self, &'static str> {
        if !entries.is_sorted_by(|one, next| are_consecutive_entries(one, next)) {
            return Err("the entries of a bundle are not consecutive");
        }
        let weight: usize = entries.iter().map(|entry| entry.weight()).sum();
        // A single entry may be larger than the limit of a bundle, because it can't be split.
        let is_too_large = entries.len() > 1 && !fits_one_bundle(entries.len(), weight);
        if entries.is_empty() || is_too_large {
            return Err("a bundle has no entries or too many");
        }
        Ok(Bundle { entries, signature })
    }

    /// The entries, in the order of their dots.
    pub fn entries(&self) -> &[Arc<Entry>] {
        &self.entries
    }

    /// The dots of the bundle's entries, ascending.
    pub fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.entries.iter().map(|entry| entry.dot)
    }

    /// The first dot, which identifies the bundle among those of its author.
    pub fn first(&self) -> Dot {
        self.entries[0].dot
    }

    /// The node that wrote the bundle's entries.
    pub fn author(&self) -> NodeId {
        self.first().replica.node
    }

    /// The entry with this dot.
    pub fn entry(&self, dot: Dot) -> Option<&Arc<Entry>> {
        let at = dot.counter.checked_sub(self.first().counter)?;
        self.entries.get(usize::try_from(at).ok()?).filter(|entry| entry.dot == dot)
    }

    pub(crate) fn signature(&self) -> &Signature {
        &self.signature
    }

    fn signed_message(&self, overlay: OverlayId) -> SignedMessage {
        SignedMessage::new(self.author(), signed_bytes(DOMAIN, &self.entries, overlay), self.signature)
    }

    /// A cheap upper bound of the entries' encoded size in bytes.
    pub fn weight(&self) -> usize {
        self.entries.iter().map(|entry| entry.weight()).sum()
    }

    /// The estimated memory of the bundle in bytes, when a log or a queue keeps it.
    pub fn memory_bytes(&self) -> usize {
        /// Map nodes, reference counts and allocations, for each entry and for the signature.
        const OVERHEAD_BYTES: usize = 160;
        (1 + self.entries.len()) * OVERHEAD_BYTES + self.weight()
    }
}

/// Whether `next` is the write after `one`.
fn are_consecutive_entries(one: &Entry, next: &Entry) -> bool {
    one.dot.replica == next.dot.replica && one.dot.counter.checked_add(1) == Some(next.dot.counter)
}

fn fits_one_bundle(entries: usize, weight: usize) -> bool {
    entries <= BUNDLE_ENTRIES_MAX && weight <= BUNDLE_BYTES_MAX
}

/// The domain-separation string in the signatures of bundles.
const DOMAIN: &str = "chinwag bundle 1";

/// The bytes that an author signs. The domain distinguishes kinds of content.
fn signed_bytes(domain: &str, content: &impl Serialize, overlay: OverlayId) -> Vec<u8> {
    let hash = blake3::hash(&codec::encode(content));
    [domain.as_bytes(), b"\0", overlay.as_bytes().as_slice(), hash.as_bytes()].concat()
}

/// Signs this node's writes.
#[derive(Debug, Clone)]
pub struct Signer {
    keypair: Keypair,
    overlay: OverlayId,
}

impl Signer {
    /// Creates a signer that signs with `keypair`, for `overlay` only.
    pub fn new(keypair: Keypair, overlay: OverlayId) -> Self {
        Signer { keypair, overlay }
    }

    pub fn id(&self) -> NodeId {
        self.keypair.id()
    }

    /// Signs `content` under the domain-separation string `domain`.
    pub fn sign_content(&self, domain: &str, content: &impl Serialize) -> Signature {
        self.keypair.sign(&signed_bytes(domain, content, self.overlay))
    }

    /// Signs consecutive entries of one generation, in as few bundles as possible.
    pub fn sign(&self, entries: &[Arc<Entry>]) -> Vec<Arc<Bundle>> {
        let mut groups: Vec<Vec<Arc<Entry>>> = Vec::new();
        let mut weight = 0;
        for entry in entries {
            weight += entry.weight();
            match groups.last_mut() {
                Some(group) if fits_one_bundle(group.len() + 1, weight) => group.push(entry.clone()),
                _ => {
                    weight = entry.weight();
                    groups.push(vec![entry.clone()]);
                }
            }
        }
        let sign = |entries: Vec<Arc<Entry>>| {
            let signature = self.sign_content(DOMAIN, &entries);
            Arc::new(Bundle { entries, signature })
        };
        groups.into_iter().map(sign).collect()
    }
}

/// Checks signatures, and remembers the valid ones: a bundle arrives from several peers, and a check takes
/// some fifty microseconds. Clones share the cache.
#[derive(Debug, Clone, Default)]
pub struct Verifier(Arc<Mutex<SignatureCache>>);

/// Hashes of verified (content, author, signature) triples. When `new` is full it replaces `old`, which
/// evicts the oldest half.
#[derive(Debug, Default)]
struct SignatureCache {
    new: BTreeSet<[u8; 32]>,
    old: BTreeSet<[u8; 32]>,
}

impl Verifier {
    /// Whether the bundle's author signed it for this overlay.
    pub fn verify(&self, bundle: &Bundle, overlay: OverlayId) -> bool {
        self.verify_one(&bundle.signed_message(overlay))
    }

    /// Whether [`Verifier::verify`] holds for each bundle. For many bundles this is three times as fast.
    pub fn verify_all(&self, bundles: &[Arc<Bundle>], overlay: OverlayId) -> bool {
        bundles.chunks(SIGNATURE_BATCH_MAX).all(|batch| self.verify_batch(batch, overlay))
    }

    /// Whether `author` signed `content`, under the domain-separation string `domain`, for this overlay.
    pub fn verify_content(
        &self,
        author: NodeId,
        (domain, content): (&str, &impl Serialize),
        signature: &Signature,
        overlay: OverlayId,
    ) -> bool {
        self.verify_one(&SignedMessage::new(author, signed_bytes(domain, content, overlay), *signature))
    }

    fn verify_batch(&self, bundles: &[Arc<Bundle>], overlay: OverlayId) -> bool {
        let mut unchecked = Vec::new();
        let mut hashes = Vec::new();
        for bundle in bundles {
            let message = bundle.signed_message(overlay);
            let hash = message.hash();
            if !self.cache().contains(&hash) {
                unchecked.push(message);
                hashes.push(hash);
            }
        }
        if unchecked.len() > 1 && SignedMessage::are_all_valid(&unchecked) {
            let mut cache = self.cache();
            for hash in hashes {
                cache.insert(hash);
            }
            return true;
        }
        // A failed batch doesn't show which signatures are valid. Single checks do, and fill the cache, so
        // the next check of these bundles comes straight to the invalid one.
        unchecked.iter().all(|message| self.verify_one(message))
    }

    fn verify_one(&self, message: &SignedMessage) -> bool {
        let hash = message.hash();
        if self.cache().contains(&hash) {
            return true;
        }
        let is_valid = message.is_valid();
        if is_valid {
            self.cache().insert(hash);
        }
        is_valid
    }

    /// Locks the cache. Its sets are consistent at every moment, so a poisoned lock is harmless.
    fn cache(&self) -> MutexGuard<'_, SignatureCache> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SignatureCache {
    fn contains(&self, hash: &[u8; 32]) -> bool {
        self.new.contains(hash) || self.old.contains(hash)
    }

    fn insert(&mut self, hash: [u8; 32]) {
        if self.new.len() >= VERIFIED_SIGNATURES_MAX / 2 {
            self.old = std::mem::take(&mut self.new);
        }
        self.new.insert(hash);
    }
}

/// Verifiers are equal if they share the same cache.
impl PartialEq for Verifier {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::world::{key, value};
    use crate::{Dots, Effect, Hlc};
    use chinwag_base::{Generation, ReplicaId, Value};

    const TEST_OVERLAY: OverlayId = OverlayId::from_bytes([1; 16]);

    fn signer(n: u8) -> Signer {
        Signer::new(Keypair::from_secret([n; 32]), TEST_OVERLAY)
    }

    /// The first `count` writes of test node `n`.
    fn writes(n: u8, count: u64) -> Vec<Arc<Entry>> {
        let replica = ReplicaId { node: Keypair::from_secret([n; 32]).id(), generation: Generation::new(1) };
        let write = |counter| Entry {
            dot: Dot::new(replica, counter),
            hlc: Hlc::new(7, 0),
            key: key("k"),
            effect: Effect::Set { value: value("v") },
            removed: (1..counter).map(|earlier| Dot::new(replica, earlier)).collect(),
        };
        (1..=count).map(|counter| Arc::new(write(counter))).collect()
    }

    fn is_valid(entries: Vec<Arc<Entry>>, signature: Signature) -> bool {
        Bundle::new(entries, signature).is_ok_and(|bundle| Verifier::default().verify(&bundle, TEST_OVERLAY))
    }

    #[test]
    fn a_modified_bundle_fails_signature_verification() {
        let bundle = signer(1).sign(&writes(1, 3)).remove(0);
        let entries = bundle.entries.clone();
        let signature = bundle.signature;
        assert!(is_valid(entries.clone(), signature));
        let changes: [fn(&mut Entry); 5] = [
            |entry| entry.key = key("other"),
            |entry| entry.removed = Dots::new(),
            |entry| entry.removed = entry.removed.iter().skip(1).collect(),
            |entry| entry.hlc = Hlc::new(8, 0),
            |entry| entry.effect = Effect::Delete,
        ];
        for change in changes {
            let mut changed = entries.clone();
            change(Arc::make_mut(&mut changed[2]));
            assert!(!is_valid(changed, signature));
        }
        assert!(!is_valid(entries[..2].to_vec(), signature), "one was dropped");
        assert!(!is_valid(entries[1..].to_vec(), signature), "it was cut in two");
        assert!(!is_valid(vec![entries[0].clone(), entries[2].clone()], signature), "one is missing inside");
        assert!(!is_valid(entries, UNSIGNED));
    }

    #[test]
    fn a_bundle_signed_by_a_node_other_than_its_author_is_invalid() {
        let forged = signer(2).sign(&writes(1, 1)).remove(0);
        assert!(!Verifier::default().verify(&forged, TEST_OVERLAY));
    }

    #[test]
    fn a_bundle_is_valid_in_its_overlay_only() {
        let verifier = Verifier::default();
        let bundle = signer(1).sign(&writes(1, 1)).remove(0);
        assert!(verifier.verify(&bundle, TEST_OVERLAY));
        assert!(!verifier.verify(&bundle, OverlayId::from_bytes([2; 16])));
    }

    /// The cache key includes the signature, so the same entries with another signature are checked again.
    #[test]
    fn a_cached_bundle_is_not_valid_with_another_signature() {
        let verifier = Verifier::default();
        let bundle = signer(1).sign(&writes(1, 1)).remove(0);
        assert!(verifier.verify(&bundle, TEST_OVERLAY) && verifier.verify(&bundle, TEST_OVERLAY));
        let other = Bundle::new(bundle.entries.clone(), Signature::from_bytes([7; 64])).unwrap();
        assert!(!verifier.verify(&other, TEST_OVERLAY));
        let mut valid = SignatureCache::default();
        (0..VERIFIED_SIGNATURES_MAX as u64 * 2).for_each(|n| {
            let mut hash = [0; 32];
            hash[..8].copy_from_slice(&n.to_le_bytes());
            valid.insert(hash);
            assert!(valid.contains(&hash) && valid.new.len() + valid.old.len() <= VERIFIED_SIGNATURES_MAX);
        });
    }

    #[test]
    fn a_forged_bundle_fails_its_batch_and_never_enters_the_cache() {
        let sign = |entry: &Arc<Entry>| signer(1).sign(std::slice::from_ref(entry)).remove(0);
        let bundles: Vec<Arc<Bundle>> = writes(1, 20).iter().map(sign).collect();
        for position in [0, 7, 19] {
            let verifier = Verifier::default();
            let mut batch = bundles.clone();
            batch[position] = signer(2).sign(bundles[position].entries()).remove(0);
            assert!(!verifier.verify_all(&batch, TEST_OVERLAY));
            assert!(verifier.verify_all(&bundles, TEST_OVERLAY));
            assert!(!verifier.verify_all(&batch, TEST_OVERLAY), "all others are cached now");
            assert!(!verifier.verify(&batch[position], TEST_OVERLAY));
        }
    }

    #[test]
    fn a_cached_signature_is_not_valid_for_another_author() {
        let verifier = Verifier::default();
        let signer = signer(1);
        let signature = signer.sign_content("test", &7);
        assert!(verifier.verify_content(signer.id(), ("test", &7), &signature, TEST_OVERLAY));
        let other = Keypair::from_secret([2; 32]).id();
        assert!(!verifier.verify_content(other, ("test", &7), &signature, TEST_OVERLAY));
        assert!(!verifier.verify_content(signer.id(), ("other", &7), &signature, TEST_OVERLAY));
    }

    #[test]
    fn a_commit_is_split_into_the_fewest_bundles_within_the_limits() {
        let lengths = |entries: &[Arc<Entry>]| -> Vec<usize> {
            signer(1).sign(entries).iter().map(|bundle| bundle.entries.len()).collect()
        };
        assert_eq!(lengths(&writes(1, 150)), [64, 64, 22]);
        let mut large = writes(1, 4);
        let value = Value::new(vec![0; BUNDLE_BYTES_MAX]).unwrap();
        Arc::make_mut(&mut large[1]).effect = Effect::Set { value };
        assert_eq!(lengths(&large), [1, 1, 2], "a large entry is alone");
        assert!(Bundle::new(large, UNSIGNED).is_err());
        assert!(Bundle::new(writes(1, 65), UNSIGNED).is_err());
        assert!(Bundle::new(Vec::new(), UNSIGNED).is_err());
    }
}
