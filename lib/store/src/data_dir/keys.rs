//! The key files: the node's identity, the gateway's, and the overlay's root key.

use super::{DataDir, read_small};
use chinwag_api::{Failure, Kind};
use chinwag_base::{Keypair, NodeId, OverlayId, OverlayName, RootCode, hex};
use chinwag_os::fs::Access;
use chinwag_os::hints::quote;
use std::path::Path;

/// The name of the file that marks a data directory as superseded: a newer process, started from a copy of
/// the directory, uses the same node key.
const SUPERSEDED: &str = "superseded";

/// The root key of the overlay to which the data directory `dir` belongs.
///
/// # Errors
/// If the directory has no overlay or no root key, or a file can't be read.
pub fn root_of(dir: &Path) -> Result<(OverlayName, RootCode), Failure> {
    let data_dir = DataDir::read_only(dir);
    let credentials = data_dir
        .credentials()?
        .ok_or_else(|| Failure::new(Kind::NoOverlay, "this daemon belongs to no overlay yet"))?;
    let root = data_dir.root()?.filter(|root| OverlayId::of_root(&root.id()) == credentials.overlay());
    let root = root.ok_or_else(|| {
        Failure::new(Kind::NotFound, format!("the root key of {} is not on this machine", credentials.name))
            .because("`chinwag init` has shown its code, and has kept it only with --keep-root")
    })?;
    Ok((credentials.name, RootCode(root)))
}

/// Deletes the root key from the data directory `dir`.
///
/// # Errors
/// If the file can't be removed.
pub fn remove_root(dir: &Path) -> Result<(), Failure> {
    DataDir::read_only(dir).remove("root.key")
}

impl DataDir {
    /// The node's key. The first call creates it from `entropy`.
    ///
    /// # Errors
    /// If the file can't be read or written, is readable by other users, is not a key, or is missing in a
    /// member's directory.
    pub fn keypair(&self, entropy: impl FnOnce() -> [u8; 32]) -> Result<Keypair, Failure> {
        let stored = self.identity()?;
        let Some(credentials) = self.credentials()? else {
            return self.read_or_create_key("identity.key", entropy);
        };
        let key = self.member_keypair(credentials.grant.node())?;
        if stored.is_some_and(|stored| stored.id() != key.id()) {
            self.write_key("identity.key", &key)?;
        }
        Ok(key)
    }

    /// The key of a member whose grant names `node`. Unlike [`DataDir::keypair`], this never writes.
    pub fn member_keypair(&self, node: NodeId) -> Result<Keypair, Failure> {
        let key = self.identity()?.ok_or_else(|| {
            Failure::new(Kind::Storage, format!("{} is missing", self.path().join("identity.key").display()))
                .because("the grant in overlay.toml is valid only with that key")
                .hint("restore it from a backup, or remove overlay.toml and join the overlay again")
        })?;
        // After a crash between writing a new key and its grant, the grant still names the old key.
        let old = if node == key.id() { None } else { self.read_key(&format!("identity-{node}.key"))? };
        Ok(old.unwrap_or(key))
    }

    /// The node's key, if there is one.
    pub fn identity(&self) -> Result<Option<Keypair>, Failure> {
        self.read_key("identity.key")
    }

    /// Replaces the node's key, and with it its id. The old key is kept as `identity-ID.key`.
    ///
    /// # Errors
    /// If a file can't be read or written.
    pub(super) fn change_key(&self, key: &Keypair) -> Result<(), Failure> {
        if let Some(old) = self.identity()? {
            self.write_key(&format!("identity-{}.key", old.id()), &old)?;
        }
        self.write_key("identity.key", key)
    }

    /// The Kademlia gateway's key, separate from the node's because external clients see it.
    /// The first call creates it from `entropy`.
    ///
    /// # Errors
    /// As [`DataDir::keypair`].
    pub fn gateway_keypair(&self, entropy: impl FnOnce() -> [u8; 32]) -> Result<Keypair, Failure> {
        self.read_or_create_key("gateway.key", entropy)
    }

    /// The Kademlia gateway's key, if the gateway was ever opened.
    pub fn gateway_identity(&self) -> Result<Option<Keypair>, Failure> {
        self.read_key("gateway.key")
    }

    /// The overlay's root key, if this node founded the overlay.
    ///
    /// # Errors
    /// If the file exists but is unusable.
    pub fn root(&self) -> Result<Option<Keypair>, Failure> {
        self.read_key("root.key")
    }

    /// Records that a newer process has this node's key. Restarting from this directory would take a still
    /// newer generation and stop that process, so [`DataDir::check_not_superseded`] refuses the start.
    ///
    /// # Errors
    /// If the key can't be read, or the file can't be written.
    pub fn mark_superseded(&self) -> Result<(), Failure> {
        let Some(key) = self.identity()? else { return Ok(()) };
        self.write(SUPERSEDED, format!("{}\n", key.id()).as_bytes())
    }

    /// Checks that no copy of this directory has taken over its key.
    ///
    /// # Errors
    /// If the directory is marked as superseded and still has the same key.
    pub fn check_not_superseded(&self) -> Result<(), Failure> {
        match (read_small(&self.path().join(SUPERSEDED))?, self.identity()?) {
            (Some(id), Some(key)) if id.trim() == key.id().to_string() => Err(self.superseded_failure()),
            _ => Ok(()),
        }
    }

    /// The error of a daemon that was superseded by a newer process with the same key.
    pub fn superseded_failure(&self) -> Failure {
        let file = self.path().join(SUPERSEDED);
        Failure::new(Kind::Superseded, "a newer process has taken over this member's identity")
            .because(format!("{} was copied, and the copy was started", self.path().display()))
            .because("two daemons cannot share one identity, so this copy no longer starts")
            .hint("make this machine a member of its own: chinwag join TOKEN --data NEW_DIR")
            .hint(format!("if the other copy is gone permanently: rm {}", quote(&file)))
    }

    fn read_or_create_key(&self, file: &str, entropy: impl FnOnce() -> [u8; 32]) -> Result<Keypair, Failure> {
        match self.read_key(file)? {
            Some(key) => Ok(key),
            None => {
                let key = Keypair::from_secret(entropy());
                self.write_key(file, &key)?;
                Ok(key)
            }
        }
    }

    pub(super) fn read_key(&self, file: &str) -> Result<Option<Keypair>, Failure> {
        let path = self.path().join(file);
        let Some(text) = read_small(&path)? else { return Ok(None) };
        if let Some(access) = path
            .metadata()
            .and_then(|meta| Access::of(&path, &meta))
            .ok()
            .filter(|access| !access.is_private())
        {
            return Err(Failure::new(
                Kind::Permission,
                format!("{} can be read by others ({access})", path.display()),
            )
            .because("a user who can read this key can impersonate this member")
            .hint(access.restrict_command(&path)));
        }
        let secret =
            hex::decode(text.trim()).and_then(|bytes| <[u8; 32]>::try_from(bytes).ok()).ok_or_else(|| {
                Failure::new(Kind::Storage, format!("{} is not a key", path.display()))
                    .because("a key file holds 64 hexadecimal digits")
                    .hint("restore it from a backup")
                    .hint(hint_without_backup(file))
            })?;
        Ok(Some(Keypair::from_secret(secret)))
    }

    pub(super) fn write_key(&self, file: &str, key: &Keypair) -> Result<(), Failure> {
        self.write(file, format!("{}\n", hex::encode(&key.secret())).as_bytes())
    }
}

/// The steps after the loss of the key in `file`.
fn hint_without_backup(file: &str) -> &'static str {
    match file {
        "root.key" => "remove it, if you have the root code",
        "gateway.key" => "remove it: the gateway then gets a new id",
        _ => "remove it and overlay.toml, join the overlay again, and evict the old member",
    }
}
