//! The tokens of `--http`. Both derive from the secret in `http.key`.
//!
//! `chinwag config token` writes the file, and the daemon reads it for each request that needs a token.
//! So the command works while the daemon is stopped, and a new secret applies at once.

use super::failure::store_failure;
use chinwag_api::Failure;
use chinwag_store::DataDir;
use std::path::Path;

/// What a token allows. The write token also allows reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TokenScope {
    /// Reading keys, services and metrics.
    Read,
    /// Also writing keys, and registering this member's services.
    Write,
}

/// The read token and the write token of one daemon.
#[derive(PartialEq, Eq)]
pub struct HttpTokens {
    secret: [u8; 32],
}

impl HttpTokens {
    /// The tokens of the data directory `dir`. Creates them if there are none, and replaces them if `renews`.
    ///
    /// # Errors
    /// If the file can't be read or written, is readable by other users, or is damaged.
    /// A failed renewal may have revoked the old tokens.
    pub fn read_or_create(dir: &Path, renews: bool) -> Result<Self, Failure> {
        let secret = DataDir::unlocked(dir).create_http_secret(renews).map_err(store_failure)?;
        Ok(HttpTokens { secret })
    }

    /// The tokens of the data directory `dir`; `None` if none were created yet.
    pub fn read(dir: &Path) -> Result<Option<Self>, Failure> {
        let secret = DataDir::unlocked(dir).http_secret().map_err(store_failure)?;
        Ok(secret.map(|secret| HttpTokens { secret }))
    }

    /// The token for `scope`: 64 hexadecimal digits.
    pub fn token(&self, scope: TokenScope) -> String {
        self.derive(scope).to_string()
    }

    /// What `token` allows; `None` if it is neither of the two.
    pub fn scope_of(&self, token: &str) -> Option<TokenScope> {
        // Two `blake3::Hash`es are compared in constant time.
        let token = blake3::Hash::from_hex(token).ok()?;
        [TokenScope::Read, TokenScope::Write].into_iter().find(|scope| self.derive(*scope) == token)
    }

    fn derive(&self, scope: TokenScope) -> blake3::Hash {
        let context = match scope {
            TokenScope::Read => "chinwag 2026 HTTP read token",
            TokenScope::Write => "chinwag 2026 HTTP write token",
        };
        blake3::derive_key(context, &self.secret).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_stay_until_they_are_renewed() {
        let dir = tempfile::tempdir().unwrap();
        let first = HttpTokens::read_or_create(dir.path(), false).unwrap();
        let [read, write] = [TokenScope::Read, TokenScope::Write].map(|scope| first.token(scope));
        let again = HttpTokens::read_or_create(dir.path(), false).unwrap();
        assert_eq!(again.scope_of(&read), Some(TokenScope::Read));
        assert_eq!(again.scope_of(&write), Some(TokenScope::Write));
        assert_eq!([again.scope_of(""), again.scope_of(&write[..62])], [None, None]);

        let renewed = HttpTokens::read_or_create(dir.path(), true).unwrap();
        assert_eq!([renewed.scope_of(&read), renewed.scope_of(&write)], [None, None]);
    }

    #[test]
    fn a_damaged_secret_is_refused_until_it_is_renewed() {
        let dir = tempfile::tempdir().unwrap();
        chinwag_os::fs::replace(&dir.path().join("http.key"), b"").unwrap();
        let failure = HttpTokens::read_or_create(dir.path(), false).err().unwrap();
        assert!(failure.message.ends_with("http.key is damaged"), "{failure}");
        assert!(HttpTokens::read_or_create(dir.path(), true).is_ok());
    }
}
