//! Checks Ed25519 signatures by the rules of [ZIP 215](https://zips.z.cash/zip-0215), singly or in batches.
//!
//! A batch costs a third of the time of single checks (Bernstein et al., *High-speed high-security
//! signatures*, 2012, section 5). But RFC 8032 leaves open whether a check multiplies its equation by the
//! curve's cofactor. If it doesn't, a signer can craft a signature that fails alone and passes in some
//! batches. One member would then store the write, another would refuse it, and the two would never agree.
//! ZIP 215 demands the cofactor, so both ways accept exactly the same signatures.
//!
//! ZIP 215 also accepts keys of small order, for which anyone can sign. Both ways refuse those here.

use crate::{NodeId, Signature};
use ed25519_zebra::{VerificationKeyBytes, batch};
use rand_chacha::ChaCha20Rng;
use rand_chacha::rand_core::SeedableRng as _;
use std::collections::BTreeSet;

/// A message with a signature that hasn't been checked.
#[derive(Debug, Clone)]
pub struct SignedMessage {
    signer: NodeId,
    message: Vec<u8>,
    signature: Signature,
}

impl SignedMessage {
    pub fn new(signer: NodeId, message: Vec<u8>, signature: Signature) -> Self {
        SignedMessage { signer, message, signature }
    }

    /// A hash of the signer, the signature and the message.
    pub fn hash(&self) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new();
        hasher.update(self.signer.as_bytes()).update(self.signature.as_bytes()).update(&self.message);
        *hasher.finalize().as_bytes()
    }

    /// Whether the signer has signed the message.
    pub fn is_valid(&self) -> bool {
        is_usable_key(self.signer) && self.to_item().verify_single().is_ok()
    }

    /// Whether each of the messages [is valid](SignedMessage::is_valid).
    pub fn are_all_valid(messages: &[SignedMessage]) -> bool {
        let signers: BTreeSet<NodeId> = messages.iter().map(|message| message.signer).collect();
        if !signers.into_iter().all(is_usable_key) {
            return false;
        }
        // The check gives each signature a random weight, so that two wrong ones can't cancel each other. A
        // forger mustn't know the weights in advance, so they follow from a hash of the whole batch.
        let mut seed = blake3::Hasher::new_derive_key("chinwag weights of a batch of signatures");
        let mut verifier = batch::Verifier::new();
        for message in messages {
            seed.update(&message.hash());
            verifier.queue(message.to_item());
        }
        verifier.verify(ChaCha20Rng::from_seed(*seed.finalize().as_bytes())).is_ok()
    }

    fn to_item(&self) -> batch::Item {
        let key = VerificationKeyBytes::from(*self.signer.as_bytes());
        let signature = ed25519_zebra::Signature::from_bytes(self.signature.as_bytes());
        batch::Item::from((key, signature, &self.message))
    }
}

/// Whether the id is a point of the curve, and not one of small order.
fn is_usable_key(id: NodeId) -> bool {
    ed25519_dalek::VerifyingKey::from_bytes(id.as_bytes()).is_ok_and(|key| !key.is_weak())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Keypair, hex};

    fn signed(signer: u8, number: u8) -> SignedMessage {
        let keypair = Keypair::from_secret([signer; 32]);
        SignedMessage::new(keypair.id(), vec![number], keypair.sign(&[number]))
    }

    /// Whether `message` passes in each of several batches, or `None` if that depends on the batch.
    fn verdict_of_batches(message: &SignedMessage) -> Option<bool> {
        let verdict = |size: u8| {
            let mut batch: Vec<SignedMessage> = (0..size).map(|number| signed(number % 3, number)).collect();
            batch.insert(usize::from(size / 2), message.clone());
            SignedMessage::are_all_valid(&batch)
        };
        let verdicts: BTreeSet<bool> = (0..16).map(verdict).collect();
        verdicts.first().copied().filter(|_| verdicts.len() == 1)
    }

    #[test]
    fn one_wrong_signature_fails_alone_and_in_each_batch() {
        let right = signed(1, 100);
        assert!(right.is_valid());
        assert_eq!(verdict_of_batches(&right), Some(true));
        let other_message = SignedMessage { message: vec![101], ..right.clone() };
        let other_signer = SignedMessage { signer: signed(2, 0).signer, ..right.clone() };
        let no_point = SignedMessage { signer: NodeId::from_bytes([2; 32]), ..right };
        for wrong in [other_message, other_signer, no_point] {
            assert!(!wrong.is_valid());
            assert_eq!(verdict_of_batches(&wrong), Some(false));
        }
    }

    /// The signer has added a point of order 8 to the signature's nonce. Without the cofactor, this signature
    /// would pass in one batch of eight.
    #[test]
    fn a_crafted_signature_has_the_same_verdict_alone_and_in_each_batch() {
        let nonce = "b3226539b7b54bcfe7be38c71bf7aaf7c35547c63c05195780b23dcdbe463337";
        let scalar = "137e44b8417ebc54a64b41358927c05788c8c7e6ad9e58879fc97b0d417ea900";
        let bytes = hex::decode(&format!("{nonce}{scalar}")).unwrap();
        let signature = Signature::from_bytes(bytes.try_into().unwrap());
        let crafted = SignedMessage { signature, ..signed(1, 100) };
        assert!(!crafted.signer.verify(&crafted.message, &signature), "the check of grants is stricter");
        assert!(crafted.is_valid());
        assert_eq!(verdict_of_batches(&crafted), Some(true));
    }

    #[test]
    fn no_signature_is_valid_under_a_key_of_small_order() {
        let mut neutral = [0; 32];
        neutral[0] = 1;
        let mut signature = [0; 64];
        signature[..32].copy_from_slice(&neutral);
        let forged =
            SignedMessage::new(NodeId::from_bytes(neutral), vec![1], Signature::from_bytes(signature));
        assert!(forged.to_item().verify_single().is_ok(), "ZIP 215 alone would accept it");
        assert!(!forged.is_valid());
        assert_eq!(verdict_of_batches(&forged), Some(false));
    }
}
