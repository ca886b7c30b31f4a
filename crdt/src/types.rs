//! The five data types of the replicated state.
//!
//! A key gets its kind from its first write: for example, an increment makes it a counter. It has several
//! kinds only if members have chosen differently at the same time (`replica/conflict.rs`).
//!
//! A [cell](crate::Cell) has one store each for a register, a counter, a set and a flag. A map consists of
//! other cells.

pub(crate) mod counter;
pub(crate) mod flag;
pub(crate) mod map;
pub(crate) mod register;
pub(crate) mod set;

use serde::{Deserialize, Serialize};

/// The kinds of value that a key can have.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, derive_more::Display,
)]
#[serde(rename_all = "lowercase")]
#[display("{}", self.as_str())]
pub enum Kind {
    /// One value; readers see the latest.
    Register,
    /// A number that all members can add to.
    Counter,
    Set,
    /// A flag that is on; a disabled one doesn't exist.
    Flag,
    /// Named fields of any kind.
    Map,
}

impl Kind {
    /// All kinds, in the order in which a conflict lists them.
    pub const ALL: [Kind; 5] = [Kind::Register, Kind::Counter, Kind::Set, Kind::Flag, Kind::Map];

    /// The kind's name, in lower case.
    pub const fn as_str(self) -> &'static str {
        match self {
            Kind::Register => "register",
            Kind::Counter => "counter",
            Kind::Set => "set",
            Kind::Flag => "flag",
            Kind::Map => "map",
        }
    }
}
