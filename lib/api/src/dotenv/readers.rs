//! The programs that read `.env` files, and the notes on the values that they read differently.

use crate::{KeyList, english};
use std::collections::BTreeMap;
use std::fmt;
use std::ops::{BitOr, BitOrAssign};

/// A set of the common readers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Readers(u8);

pub(super) const NONE: Readers = Readers(0);
pub(super) const SH: Readers = Readers(1);
pub(super) const BASH: Readers = Readers(1 << 1);
pub(super) const COMPOSE: Readers = Readers(1 << 2);
pub(super) const NODE: Readers = Readers(1 << 3);
pub(super) const NPM: Readers = Readers(1 << 4);
pub(super) const PYTHON: Readers = Readers(1 << 5);

const NAMES: [(Readers, &str); 6] = [
    (SH, "sh"),
    (BASH, "bash"),
    (COMPOSE, "Compose"),
    (NODE, "Node"),
    (NPM, "npm's dotenv"),
    (PYTHON, "python-dotenv"),
];

impl Readers {
    /// These readers if `condition` holds, and otherwise none.
    pub(super) fn when(self, condition: bool) -> Readers {
        if condition { self } else { NONE }
    }
}

impl BitOr for Readers {
    type Output = Readers;

    fn bitor(self, other: Readers) -> Readers {
        Readers(self.0 | other.0)
    }
}

impl BitOrAssign for Readers {
    fn bitor_assign(&mut self, other: Readers) {
        self.0 |= other.0;
    }
}

impl fmt::Display for Readers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let included = NAMES.iter().filter(|(reader, _)| self.0 & reader.0 != 0);
        f.write_str(&english::list(&Vec::from_iter(included.map(|(_, name)| (*name).to_owned()))))
    }
}

/// Variables, grouped by the readers that differ on them.
#[derive(Debug, Default)]
pub(super) struct Differences(BTreeMap<Readers, KeyList>);

impl Differences {
    pub(super) fn add(&mut self, readers: Readers, variable: impl fmt::Display) {
        if readers != NONE {
            self.0.entry(readers).or_default().push(&variable.to_string());
        }
    }

    /// One sentence for each group: its readers, `verb`, and its variables.
    pub(super) fn notes(&self, verb: &str) -> impl Iterator<Item = String> {
        self.0.iter().map(move |(readers, variables)| format!("{readers} {verb} {variables}"))
    }
}
