//! `overlay.toml`: the overlay that this node belongs to, and its grant.

use super::{DataDir, SMALL_FILE_BYTES_MAX, read_small};
use crate::error::{ErrorKind, StoreError, format_mismatch};
use crate::format::{FORMAT, stated_format};
use crate::layout::{DataFile, FIRST_FORMAT};
use chinwag_base::{Grant, Keypair, Name, OverlayId, OverlayName, Role, RootCode, codec, hex};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// A node's proof of membership: the overlay's name and the node's grant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Credentials {
    pub name: OverlayName,
    /// This node's grant. It contains the overlay's id.
    pub grant: Grant,
}

impl Credentials {
    pub fn overlay(&self) -> OverlayId {
        self.grant.overlay()
    }
}

/// The text of `overlay.toml`.
impl fmt::Display for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let file = CredentialsFile {
            format: FORMAT,
            name: self.name.clone(),
            id: self.overlay().to_string(),
            role: self.grant.role(),
            grant: hex::encode(&codec::encode(&self.grant)),
        };
        f.write_str(&toml::to_string(&file).expect("strings encode, because TOML has them"))
    }
}

impl FromStr for Credentials {
    type Err = String;

    /// Parses the text of `overlay.toml`. The error describes the damage.
    fn from_str(text: &str) -> Result<Self, String> {
        let file: CredentialsFile = toml::from_str(text).map_err(|e| e.message().to_owned())?;
        let bytes = hex::decode(&file.grant).ok_or("the grant is not hexadecimal")?;
        let grant: Grant = codec::decode::<{ SMALL_FILE_BYTES_MAX as usize }, _>(&bytes)
            .map_err(|e| format!("the grant: {e}"))?;
        if grant.overlay().to_string() != file.id {
            return Err("the grant is for a different overlay than the one named".into());
        }
        Ok(Credentials { name: file.name, grant })
    }
}

/// The fields of `overlay.toml`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct CredentialsFile {
    format: u64,
    name: OverlayName,
    id: String,
    role: Role,
    grant: String,
}

impl DataDir {
    /// This node's credentials; `None` before `init` and `join`.
    ///
    /// # Errors
    /// If the file exists but is unreadable or damaged.
    pub fn credentials(&self) -> Result<Option<Credentials>, StoreError> {
        let path = self.file(DataFile::Credentials);
        let Some(text) = read_small(&path)? else { return Ok(None) };
        // Commands read this file before a daemon has converted it.
        if let Some(found) = stated_format(&path).filter(|found| !(FIRST_FORMAT..=FORMAT).contains(found)) {
            return Err(format_mismatch(&path, found, FORMAT));
        }
        let damaged = |why: String| {
            StoreError::new(ErrorKind::CredentialsDamaged, format!("{} is damaged", path.display()))
                .because(why)
        };
        Credentials::from_str(&text).map(Some).map_err(damaged)
    }

    /// Writes this node's credentials durably.
    ///
    /// # Errors
    /// If the file can't be written.
    pub fn save_credentials(&self, credentials: &Credentials) -> Result<(), StoreError> {
        self.write("overlay.toml", credentials.to_string().as_bytes())
    }

    /// Creates an overlay: generates its root key, and signs an admin grant for this node, which must not be
    /// a member of another.
    ///
    /// # Errors
    /// As [`DataDir::begin_membership`].
    pub fn init_overlay(
        &self,
        member: &Name,
        name: OverlayName,
        keeps_root: bool,
        mut entropy: impl FnMut() -> [u8; 32],
    ) -> Result<(Credentials, RootCode), StoreError> {
        let key = self.keypair(DataFile::IdentityKey, &mut entropy)?;
        let root = Keypair::from_secret(entropy());
        let credentials = self.init_overlay_with_keys(member, name, keeps_root, &key, &root)?;
        Ok((credentials, RootCode(root)))
    }

    /// Like [`DataDir::init_overlay`], with this node's `key` and a new `root` key.
    ///
    /// # Errors
    /// As [`DataDir::begin_membership`].
    pub fn init_overlay_with_keys(
        &self,
        member: &Name,
        name: OverlayName,
        keeps_root: bool,
        key: &Keypair,
        root: &Keypair,
    ) -> Result<Credentials, StoreError> {
        if let Some(old) = self.read_key(DataFile::RootKey)? {
            // The credentials for this key's overlay were removed, or a crash came between writing the two
            // files. The new overlay needs a new root key, or it would accept all grants of the old one.
            self.write_key(&format!("root-{}.key", OverlayId::of_root(&old.id())), &old)?;
            self.remove_root()?;
        }
        if keeps_root {
            self.write_key("root.key", root)?;
        }
        let grant = Grant::by_root(root, key.id(), Role::Admin);
        let credentials = Credentials { name, grant };
        self.begin_membership(member, key, &credentials)?;
        Ok(credentials)
    }
}
