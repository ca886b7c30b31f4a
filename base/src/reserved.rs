//! Key prefixes that belong to a feature of the daemon.
//!
//! Such keys are replicated like all others, but only their feature writes them. Clients can read them by
//! name. Lists, watches, exports and counts of keys leave them out, so that `del '*'` or a restore can't
//! damage the feature's state.

use crate::Pattern;

/// A prefix of keys that clients can't write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReservedPrefix {
    /// `_services/MEMBER_ID/SERVICE_ID`: the services that each member offers.
    Services,
    /// `_files/NAME/NONCE`: the versions of the shared files.
    Files,
    /// `_chinwag/`: the relay servers, and the keys of later releases. An older member replicates these keys
    /// and leaves them alone.
    Extensions,
}

impl ReservedPrefix {
    pub const ALL: &[ReservedPrefix] =
        &[ReservedPrefix::Services, ReservedPrefix::Files, ReservedPrefix::Extensions];

    /// The prefix, with its final slash.
    pub const fn as_str(self) -> &'static str {
        match self {
            ReservedPrefix::Services => "_services/",
            ReservedPrefix::Files => "_files/",
            ReservedPrefix::Extensions => "_chinwag/",
        }
    }

    /// The command that changes these keys.
    pub const fn command(self) -> &'static str {
        match self {
            ReservedPrefix::Services => "chinwag services",
            ReservedPrefix::Files => "chinwag file",
            ReservedPrefix::Extensions => "chinwag",
        }
    }

    /// Whether clients may delete these keys. A member writes its services again, so a deletion only removes
    /// those of a member that is gone. In contrast, owners would delete a file's chunks at once.
    pub const fn is_deletable(self) -> bool {
        matches!(self, ReservedPrefix::Services)
    }

    /// The reserved prefix that `key` begins with.
    pub fn of(key: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|prefix| key.starts_with(prefix.as_str()))
    }

    /// Whether a list of the keys that match `pattern` leaves `key` out: the key is reserved, and the pattern
    /// doesn't begin with its prefix.
    pub fn hides(pattern: &Pattern, key: &str) -> bool {
        Self::of(key).is_some_and(|prefix| !pattern.prefix().starts_with(prefix.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_pattern_that_begins_with_the_prefix_lists_reserved_keys() {
        let hides = |pattern: &str, key| ReservedPrefix::hides(&pattern.parse().unwrap(), key);
        for pattern in ["*", "_*", "_services*", "*/web"] {
            assert!(hides(pattern, "_services/id/web"), "{pattern}");
            assert!(!hides(pattern, "_services") && !hides(pattern, "app/_services/web"), "{pattern}");
        }
        for pattern in ["_services/", "_services/*/web", "_services/id/web"] {
            assert!(!hides(pattern, "_services/id/web"), "{pattern}");
        }
    }
}
