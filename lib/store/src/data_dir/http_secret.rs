//! The file `http.key`: the secret from which the daemon derives the tokens of its TCP port.
//!
//! A command writes the file while the daemon may be running, so these methods need no locked directory.

use super::keys::{parse_secret, shared_access};
use super::{DataDir, read_small};
use crate::error::{ErrorKind, StoreError, write_failed};
use crate::layout::DataFile;
use chinwag_base::hex;
use chinwag_os::clock;
use chinwag_os::fs::{create_private_dir_all, replace_keeping_access};
use std::fs::{self, File};
use std::io;

const FILE: &str = DataFile::HttpSecret.name();

impl DataDir {
    /// The secret; `None` if none was created yet.
    ///
    /// # Errors
    /// If the file can't be read, is readable by other users, or is damaged.
    pub fn http_secret(&self) -> Result<Option<[u8; 32]>, StoreError> {
        let path = self.path().join(FILE);
        let Some(text) = read_small(&path)? else { return Ok(None) };
        let unusable = |kind, why: &str| StoreError::new(kind, format!("{} {why}", path.display()));
        if shared_access(&path).is_some() {
            return Err(unusable(ErrorKind::HttpSecretShared, "can be read by other users"));
        }
        match parse_secret(&text) {
            Some(secret) => Ok(Some(secret)),
            None => Err(unusable(ErrorKind::HttpSecretDamaged, "is damaged")),
        }
    }

    /// Like [`DataDir::http_secret`], but creates a missing secret, and replaces an existing one if `renews`.
    /// A failed renewal may have removed the old secret.
    pub fn create_http_secret(&self, renews: bool) -> Result<[u8; 32], StoreError> {
        let path = self.path().join(FILE);
        let failed = |error: io::Error| write_failed(&path, &error);
        self.check_not_foreign()?;
        create_private_dir_all(self.path()).map_err(failed)?;
        // Two first calls at once must return the same secret. Windows can't lock a directory.
        let _lock = File::open(self.path()).ok().filter(|dir| dir.lock().is_ok());
        // The file is removed, so that the new secret doesn't inherit its permissions.
        if renews && path.exists() {
            fs::remove_file(&path).map_err(failed)?;
        }
        if let Some(secret) = self.http_secret()? {
            return Ok(secret);
        }
        let secret = clock::entropy();
        replace_keeping_access(&path, format!("{}\n", hex::encode(&secret)).as_bytes()).map_err(failed)?;
        Ok(secret)
    }
}
