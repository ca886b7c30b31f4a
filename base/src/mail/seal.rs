//! Seals and opens letters. Only the two members of a mailbox have its key.
//!
//! ```text
//! shared  = X25519(own secret, other's public key)        both converted from Ed25519 (RFC 7748, section 4.1)
//! keys    = BLAKE3 derive_key(CONTEXT, shared ‖ overlay ‖ sender ‖ recipient), 64 bytes
//!           the first 32 for AES-SIV (RFC 5297, AEAD_AES_SIV_CMAC_256), the others for the names of chunks
//!
//! letter  = version (2 bytes) ‖ length of the head (4 bytes) ‖ head ‖ body          numbers are big-endian
//! head    = AES-SIV(associated data: version, name, "head";             the head's plain text)
//! body    = AES-SIV(associated data: version, name, "body", head's tag; the body's plain text)
//! ```
//!
//! The head is sealed by itself, so that a member can read it without the body. The key binds a letter to its
//! overlay and mailbox, the name to its place there, and the head's tag a body to its head. AES-SIV needs no nonce,
//! so a restored backup can't repeat one. Equal letters under one name are equal bytes, which only chunks are.
//!
//! The version is checked only after the head has opened, so damage can't pose as another version. Therefore a later
//! version must keep this envelope.
//!
//! A letter proves only that one of the two ends has sealed it. The sender can open its own letters, which it needs
//! after a restart. A thief who gets the key of either member later can read and forge them in both directions: there
//! is no forward secrecy.
//!
//! The identity key serves for signatures and for this exchange, as in age and libsodium. See Thormarker, "On using
//! the same key pair for Ed25519 and an X25519 based KEM" (2021).

use super::{LetterName, Mailbox, Sealed};
use crate::{BlobHash, Keypair, OverlayId, PROTOCOL_VERSION};
use aes_siv::KeyInit;
use aes_siv::siv::Aes128Siv;
use ed25519_dalek::{SigningKey, VerifyingKey};

const CONTEXT: &str = "chinwag 2027 mailbox keys";
const PREFIX_BYTES: usize = 6;
const TAG_BYTES: usize = 16;

/// The keys of one mailbox. The mailbox in the other direction has others.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("MailboxKey")]
pub struct MailboxKey {
    letters: [u8; 32],
    names: [u8; 32],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum OpenError {
    #[error("it has version {0} of the protocol")]
    Version(u16),
    #[error("it is damaged or forged")]
    Damaged,
}

impl MailboxKey {
    /// `None` if `own` is no end of the mailbox, or the other end is a weak key or none.
    pub fn new(own: &Keypair, overlay: OverlayId, mailbox: Mailbox) -> Option<Self> {
        let Mailbox { from, to } = mailbox;
        let other = if own.id() == from { to } else { from };
        let other = VerifyingKey::from_bytes(other.as_bytes()).ok()?;
        let scalar = SigningKey::from_bytes(&own.secret()).to_scalar_bytes();
        let shared = other.to_montgomery().mul_clamped(scalar).to_bytes();
        if !mailbox.is_of(own.id()) || other.is_weak() || shared == [0; 32] {
            return None;
        }

        let mut hasher = blake3::Hasher::new_derive_key(CONTEXT);
        hasher.update(&shared).update(overlay.as_bytes()).update(from.as_bytes()).update(to.as_bytes());
        let mut output = hasher.finalize_xof();
        let mut key = MailboxKey { letters: [0; 32], names: [0; 32] };
        output.fill(&mut key.letters);
        output.fill(&mut key.names);
        Some(key)
    }

    /// The name of the letter with this blob. A carrier that knows the blob can't compute it.
    pub fn name_of(&self, blob: BlobHash) -> LetterName {
        let mut name = [0; 16];
        blake3::Hasher::new_keyed(&self.names).update(blob.as_bytes()).finalize_xof().fill(&mut name);
        LetterName::Chunk(name)
    }

    pub fn seal(&self, name: LetterName, head: &[u8], body: &[u8]) -> Sealed {
        self.seal_as(PROTOCOL_VERSION, name, head, body)
    }

    fn seal_as(&self, version: u16, name: LetterName, head: &[u8], body: &[u8]) -> Sealed {
        let version = version.to_be_bytes();
        let name = name.to_string();
        let head = encrypt(&self.letters, &[&version, name.as_bytes(), b"head"], head);
        let body = encrypt(&self.letters, &[&version, name.as_bytes(), b"body", &head[..TAG_BYTES]], body);
        let head_len = (head.len() as u32).to_be_bytes();
        Sealed([&version[..], &head_len, &head, &body].concat().into())
    }

    /// Opens the head of a letter, whose body may be missing.
    pub fn open_head(&self, name: LetterName, letter: &Sealed) -> Result<Vec<u8>, OpenError> {
        let Parts { version, head, .. } = letter.parts()?;
        let plain = decrypt(&self.letters, &[&version, name.to_string().as_bytes(), b"head"], head)?;
        match u16::from_be_bytes(version) {
            PROTOCOL_VERSION => Ok(plain),
            other => Err(OpenError::Version(other)),
        }
    }

    /// Opens the head and the body.
    pub fn open(&self, name: LetterName, letter: &Sealed) -> Result<(Vec<u8>, Vec<u8>), OpenError> {
        let plain_head = self.open_head(name, letter)?;
        let Parts { version, head, body } = letter.parts()?;
        let name = name.to_string();
        // The head has opened, so it has a tag.
        let plain_body =
            decrypt(&self.letters, &[&version, name.as_bytes(), b"body", &head[..TAG_BYTES]], body)?;
        Ok((plain_head, plain_body))
    }
}

/// The head and the body are still sealed.
struct Parts<'a> {
    version: [u8; 2],
    head: &'a [u8],
    body: &'a [u8],
}

impl Sealed {
    /// The beginning of the letter that [`MailboxKey::open_head`] needs.
    #[must_use]
    pub fn without_body(&self) -> Sealed {
        let head_len = self.parts().map_or(0, |parts| parts.head.len());
        Sealed(self.0[..self.0.len().min(PREFIX_BYTES + head_len)].into())
    }

    fn parts(&self) -> Result<Parts<'_>, OpenError> {
        let (version, rest) = self.0.split_first_chunk().ok_or(OpenError::Damaged)?;
        let (head_len, rest) = rest.split_first_chunk().ok_or(OpenError::Damaged)?;
        let (head, body) =
            rest.split_at_checked(u32::from_be_bytes(*head_len) as usize).ok_or(OpenError::Damaged)?;
        Ok(Parts { version: *version, head, body })
    }
}

/// Returns the tag, followed by the cipher text.
fn encrypt(key: &[u8; 32], associated: &[&[u8]], plain: &[u8]) -> Vec<u8> {
    let sealed = Aes128Siv::new(key.into()).encrypt(associated, plain);
    sealed.expect("a cipher text, because AES-SIV takes up to 126 strings of associated data")
}

fn decrypt(key: &[u8; 32], associated: &[&[u8]], sealed: &[u8]) -> Result<Vec<u8>, OpenError> {
    Aes128Siv::new(key.into()).decrypt(associated, sealed).or(Err(OpenError::Damaged))
}

#[cfg(test)]
mod tests;
