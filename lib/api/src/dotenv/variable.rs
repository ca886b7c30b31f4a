//! Turns keys into variables, and checks that an environment can hold them.

use super::names::{self, Case};
use crate::cell::key_path;
use crate::{Cell, CellKind, Content};
use chinwag_base::key::printable;
use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt;

/// A name and its value. The name is checked when it is added to an [`Environment`].
#[derive(Debug)]
pub struct Variable<'a> {
    /// The name.
    pub name: String,
    /// The value.
    pub value: Cow<'a, [u8]>,
    /// Where it comes from.
    pub source: Source,
}

/// Where a variable comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    /// A key, with the path of a field in it.
    Key(String, Vec<String>),
    /// A line of a `.env` file.
    Line(u64),
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::Key(key, field) => f.write_str(&key_path(key, field)),
            Source::Line(line) => write!(f, "line {line}"),
        }
    }
}

/// The refusal of a variable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unfit {
    /// Where the variable comes from.
    pub source: Source,
    /// Why it is refused.
    pub reason: Reason,
}

/// The reason why a variable is refused. Its text never shows the value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum Reason {
    #[error("it is a {0}, and a variable has one value")]
    Kind(CellKind),
    #[error("it has several types in conflict")]
    TypeConflict,
    #[error("it has binary data")]
    Binary,
    #[error("without the prefix it has no name")]
    NoName,
    #[error("{name} is no variable, which has {rule}", name = printable(.0), rule = names::RULE)]
    NotAVariable(String),
    #[error("{0} belongs to a shell, the loader or Node, where this value could run code")]
    Reserved(String),
    #[error("it would be {0}, and so would {1}")]
    Collision(String, Source),
    #[error("its value has a NUL, which no variable can hold")]
    Nul,
    #[error("its value has a backtick beside ' or \\, which a shell and Compose read differently")]
    Backtick,
    #[error("its value fits no quotes of Node, which would read its further lines as variables")]
    FurtherVariables,
    #[error(
        "together with {0}, it has an escape and a locale other than UTF-8, in which a shell could run the value"
    )]
    EscapeInLocale(Source),
}

impl Unfit {
    /// The other variable, if this one is refused only beside that.
    pub fn other(&self) -> Option<&Source> {
        if let Reason::Collision(_, other) | Reason::EscapeInLocale(other) = &self.reason {
            return Some(other);
        }
        None
    }
}

impl Variable<'_> {
    /// The refusal of this variable.
    pub fn unfit(&self, reason: Reason) -> Unfit {
        Unfit { source: self.source.clone(), reason }
    }
}

/// Whether `cell` only marks a folder, as `cfg/` with an empty value does in Consul.
pub fn is_folder(cell: &Cell) -> bool {
    cell.key.ends_with('/') && cell.content.text() == Some("")
}

/// The variables of `cell`, whose names lack `prefix`: one for a value, one for each field of a map, and none for
/// a folder. Of concurrent values they have the winner.
///
/// # Errors
/// For a set, and for types in conflict.
pub fn variables<'a>(cell: &'a Cell, prefix: &str, case: Case) -> Result<Vec<Variable<'a>>, Unfit> {
    let mut variables = Vec::new();
    if is_folder(cell) {
        return Ok(variables);
    }

    let mut pending = vec![(Vec::<String>::new(), &cell.content)];
    while let Some((field, content)) = pending.pop() {
        let value: Result<Cow<'a, [u8]>, Reason> = match content {
            Content::Register { value, .. } => Ok(value.as_bytes().into()),
            Content::Counter { count, .. } => Ok(count.to_string().into_bytes().into()),
            Content::Flag { on } => Ok(on.to_string().into_bytes().into()),
            Content::Set { .. } => Err(Reason::Kind(content.kind())),
            Content::Conflict { .. } => Err(Reason::TypeConflict),
            Content::Map { fields } => {
                for (name, content) in fields.iter().rev() {
                    pending.push(([&field[..], std::slice::from_ref(name)].concat(), content));
                }
                continue;
            }
        };

        let path = field.iter().fold(cell.key.trim_prefix(prefix).to_owned(), |path, name| path + "/" + name);
        let source = Source::Key(cell.key.clone(), field);
        match value {
            Ok(value) => variables.push(Variable { name: names::to_variable(&path, case), value, source }),
            Err(reason) => return Err(Unfit { source, reason }),
        }
    }
    Ok(variables)
}

/// The names that a program's environment has got so far.
#[derive(Debug, Default)]
pub struct Environment {
    sources: HashMap<String, Source>,
}

impl Environment {
    /// Adds the name of `variable`.
    ///
    /// # Errors
    /// If the name is no variable, is taken or is [reserved](super::is_reserved), or the value has a NUL.
    pub fn add(&mut self, variable: &Variable<'_>) -> Result<(), Unfit> {
        let name = &variable.name;
        if name.is_empty() {
            return Err(variable.unfit(Reason::NoName));
        }
        if !names::is_variable(name) {
            return Err(variable.unfit(Reason::NotAVariable(name.clone())));
        }
        self.check_unused(variable)?;
        if names::is_reserved(name, &variable.value) {
            return Err(variable.unfit(Reason::Reserved(name.clone())));
        }
        if variable.value.contains(&0) {
            return Err(variable.unfit(Reason::Nul));
        }
        self.sources.insert(name.clone(), variable.source.clone());
        Ok(())
    }

    pub(super) fn check_unused(&self, variable: &Variable<'_>) -> Result<(), Unfit> {
        match self.sources.get(&variable.name) {
            Some(first) => Err(variable.unfit(Reason::Collision(variable.name.clone(), first.clone()))),
            None => Ok(()),
        }
    }
}
