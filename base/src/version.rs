//! The versions of this program and of its wire protocol. `CONTRIBUTING.md` says how to change each.

use serde::{Deserialize, Serialize};

/// The version of the wire protocol. All members of an overlay speak the same one, and two that differ refuse
/// each other.
pub const PROTOCOL_VERSION: u16 = 19;

/// A release's major, minor and patch number. It is only shown to people: the protocol version decides
/// whether two members can connect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[display("{}.{}.{}", _0[0], _0[1], _0[2])]
pub struct Release([u16; 3]);

impl Release {
    /// The release of this build.
    pub fn current() -> Self {
        let parts = [
            env!("CARGO_PKG_VERSION_MAJOR"),
            env!("CARGO_PKG_VERSION_MINOR"),
            env!("CARGO_PKG_VERSION_PATCH"),
        ];
        Release(parts.map(|part| part.parse().unwrap_or(u16::MAX)))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_release_is_the_version_of_the_package() {
        assert!(env!("CARGO_PKG_VERSION").starts_with(&super::Release::current().to_string()));
    }
}
