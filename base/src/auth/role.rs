//! Roles: the permissions that a grant gives its node.

use serde::de::{Error, Unexpected};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;

/// A member's role. Roles are ordered: an admin may do everything that a member may.
///
/// No release adds a role, because the format of a grant never changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// Reads and writes.
    Member = 1,
    /// Reads, writes, invites, appoints admins, and evicts members and lower-ranking admins.
    Admin = 2,
}

impl Role {
    const ALL: [Role; 2] = [Role::Member, Role::Admin];

    fn name(self) -> &'static str {
        match self {
            Role::Member => "member",
            Role::Admin => "admin",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// Text has the role's name. The binary encoding has the role's number, which a grant's signature covers.
/// A derived encoding would have the variant's position instead.
impl Serialize for Role {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.serialize_str(self.name())
        } else {
            serializer.serialize_u8(*self as u8)
        }
    }
}

impl<'de> Deserialize<'de> for Role {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            let name = String::deserialize(deserializer)?;
            let role = Role::ALL.into_iter().find(|role| role.name() == name);
            role.ok_or_else(|| Error::invalid_value(Unexpected::Str(&name), &"the role `member` or `admin`"))
        } else {
            let number = u8::deserialize(deserializer)?;
            let role = Role::ALL.into_iter().find(|role| *role as u8 == number);
            role.ok_or_else(|| Error::invalid_value(Unexpected::Unsigned(number.into()), &"a role's number"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec;

    #[test]
    fn only_the_numbers_of_the_two_roles_decode() {
        let decoded = [0, 1, 2, 3].map(|number| codec::decode::<1, Role>(&[number]).ok());
        assert_eq!(decoded, [None, Some(Role::Member), Some(Role::Admin), None]);
        assert_eq!(Role::ALL.map(|role| codec::encode(&role)), [[1], [2]]);
    }
}
