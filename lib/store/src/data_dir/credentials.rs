//! `overlay.toml`: the overlay that this node belongs to, and its grant.

use super::{DataDir, SMALL_FILE_BYTES_MAX, read_small};
use crate::format::{FIRST_FORMAT, FORMAT, mismatch_failure, stated_format};
use chinwag_api::{Failure, Kind};
use chinwag_base::{Grant, Keypair, Name, OverlayId, OverlayName, Role, RootCode, codec, hex};
use serde::{Deserialize, Serialize};
use std::path::Path;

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

    pub fn to_text(&self) -> String {
        let file = CredentialsFile {
            format: FORMAT,
            name: self.name.clone(),
            id: self.overlay().to_string(),
            role: self.grant.role(),
            grant: hex::encode(&codec::encode(&self.grant)),
        };
        toml::to_string(&file).expect("strings encode, because TOML has them")
    }

    /// Parses the text of `overlay.toml`. The error describes the damage.
    pub fn parse(text: &str) -> Result<Self, String> {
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

/// The overlay to which the data directory `dir` belongs; `None` if it belongs to none or can't be read.
pub fn overlay_of(dir: &Path) -> Option<OverlayName> {
    DataDir::read_only(dir).credentials().ok().flatten().map(|credentials| credentials.name)
}

impl DataDir {
    /// This node's credentials; `None` before `init` and `join`.
    ///
    /// # Errors
    /// If the file exists but is unreadable or damaged.
    pub fn credentials(&self) -> Result<Option<Credentials>, Failure> {
        let path = self.path().join("overlay.toml");
        let Some(text) = read_small(&path)? else { return Ok(None) };
        // Commands read this file before a daemon has converted it.
        if let Some(found) = stated_format(&path).filter(|found| !(FIRST_FORMAT..=FORMAT).contains(found)) {
            return Err(mismatch_failure(&path, found, FORMAT));
        }
        let damaged = |why: String| {
            Failure::new(Kind::Storage, format!("{} is damaged", path.display()))
                .because(why)
                .hint("restore it from a backup, or remove it and join the overlay again")
        };
        Credentials::parse(&text).map(Some).map_err(damaged)
    }

    /// Writes this node's credentials durably.
    ///
    /// # Errors
    /// If the file can't be written.
    pub fn save_credentials(&self, credentials: &Credentials) -> Result<(), Failure> {
        self.write("overlay.toml", credentials.to_text().as_bytes())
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
    ) -> Result<(Credentials, RootCode), Failure> {
        let key = self.keypair(&mut entropy)?;
        if let Some(old) = self.read_key("root.key")? {
            // The credentials for this key's overlay were removed, or a crash came between writing the two
            // files. The new overlay needs a new root key, or it would accept all grants of the old one.
            self.write_key(&format!("root-{}.key", OverlayId::of_root(&old.id())), &old)?;
            self.remove("root.key")?;
        }
        let root = Keypair::from_secret(entropy());
        if keeps_root {
            self.write_key("root.key", &root)?;
        }
        let grant = Grant::by_root(&root, key.id(), Role::Admin);
        let credentials = Credentials { name, grant };
        self.begin_membership(member, &key, &credentials)?;
        Ok((credentials, RootCode(root)))
    }
}
