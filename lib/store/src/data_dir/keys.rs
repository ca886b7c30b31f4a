//! The key files: the node's identity, the gateway's, and the overlay's root key.

use super::{DataDir, read_small};
use crate::error::{ErrorKind, StoreError};
use crate::layout::DataFile;
use chinwag_base::{Keypair, NodeId, hex};
use chinwag_os::fs::Access;
use std::path::{Path, PathBuf};

impl DataDir {
    /// The key in `file`. The first call creates it from `entropy`.
    ///
    /// # Errors
    /// As [`DataDir::read_key`], or if the file can't be written. A member's missing identity is an error
    /// too, because its grant is valid only with that key.
    pub fn keypair(&self, file: DataFile, entropy: impl FnOnce() -> [u8; 32]) -> Result<Keypair, StoreError> {
        let stored = self.read_key(file)?;
        let key = if file == DataFile::IdentityKey
            && let Some(credentials) = self.credentials()?
        {
            self.member_keypair(credentials.grant.node())?
        } else {
            stored.clone().unwrap_or_else(|| Keypair::from_secret(entropy()))
        };
        if stored.is_none_or(|stored| stored.id() != key.id()) {
            self.write_key(&file.to_string(), &key)?;
        }
        Ok(key)
    }

    /// The key of a member whose grant names `node`. Unlike [`DataDir::keypair`], this never writes.
    pub fn member_keypair(&self, node: NodeId) -> Result<Keypair, StoreError> {
        let key = self.identity()?.ok_or_else(|| {
            StoreError::new(
                ErrorKind::IdentityMissing,
                format!("{} is missing", self.path().join("identity.key").display()),
            )
            .because("the grant in overlay.toml is valid only with that key")
        })?;
        if node == key.id() {
            return Ok(key);
        }
        // After a crash between writing a new key and its grant, the grant still names the old key.
        let old = read_key_at(self.path().join(format!("identity-{node}.key")), DataFile::IdentityKey)?;
        Ok(old.unwrap_or(key))
    }

    /// The node's key, if there is one.
    pub(crate) fn identity(&self) -> Result<Option<Keypair>, StoreError> {
        self.read_key(DataFile::IdentityKey)
    }

    /// Replaces the node's key, and with it its id. The old key is kept as `identity-ID.key`.
    ///
    /// # Errors
    /// If a file can't be read or written.
    pub(super) fn change_key(&self, key: &Keypair) -> Result<(), StoreError> {
        if let Some(old) = self.identity()? {
            self.write_key(&format!("identity-{}.key", old.id()), &old)?;
        }
        self.write_key("identity.key", key)
    }

    /// Deletes the overlay's root key.
    pub fn remove_root(&self) -> Result<(), StoreError> {
        self.remove("root.key")
    }

    /// Records that a newer process has this node's key. Restarting from this directory would take a still
    /// newer generation and stop that process, so a start must check [`DataDir::is_superseded`].
    ///
    /// # Errors
    /// If the key can't be read, or the file can't be written.
    pub fn mark_superseded(&self) -> Result<(), StoreError> {
        let Some(key) = self.identity()? else { return Ok(()) };
        self.write(&DataFile::Superseded.to_string(), format!("{}\n", key.id()).as_bytes())
    }

    /// Whether a copy of this directory has taken over the key that it still has.
    pub fn is_superseded(&self) -> Result<bool, StoreError> {
        match (read_small(&self.file(DataFile::Superseded))?, self.identity()?) {
            (Some(id), Some(key)) => Ok(id.trim() == key.id().to_string()),
            _ => Ok(false),
        }
    }

    /// The key in `file`, if that exists.
    ///
    /// # Errors
    /// If the file can't be read, is readable by other users, or is not a key.
    pub fn read_key(&self, file: DataFile) -> Result<Option<Keypair>, StoreError> {
        read_key_at(self.file(file), file)
    }

    pub(super) fn write_key(&self, file: &str, key: &Keypair) -> Result<(), StoreError> {
        self.write(file, format!("{}\n", hex::encode(&key.secret())).as_bytes())
    }
}

/// Reads the key at `path`, which is `file` or an earlier version of it.
fn read_key_at(path: PathBuf, file: DataFile) -> Result<Option<Keypair>, StoreError> {
    let Some(text) = read_small(&path)? else { return Ok(None) };
    if let Some(access) = shared_access(&path) {
        let message = format!("{} can be read by others ({access})", path.display());
        return Err(StoreError::new(ErrorKind::KeyShared { path, access: Box::new(access) }, message)
            .because("a user who can read this key can impersonate this member"));
    }
    let Some(secret) = parse_secret(&text) else {
        return Err(StoreError::new(ErrorKind::KeyDamaged(file), format!("{} is not a key", path.display()))
            .because("a key file holds 64 hexadecimal digits"));
    };
    Ok(Some(Keypair::from_secret(secret)))
}

/// The permissions of a file, if they give other users access.
pub(super) fn shared_access(path: &Path) -> Option<Access> {
    let access = Access::of(path, &path.metadata().ok()?).ok()?;
    if access.is_private() { None } else { Some(access) }
}

pub(super) fn parse_secret(text: &str) -> Option<[u8; 32]> {
    hex::decode(text.trim())?.try_into().ok()
}
