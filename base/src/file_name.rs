//! Names of shared files.

use crate::escape::is_unprintable;
use crate::limits::FILE_NAME_BYTES_MAX;
use serde::{Deserialize, Serialize};
use std::str::FromStr;

/// Why a text is not a file's name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FileNameError {
    #[error("a file name needs at least one character")]
    Empty,
    /// The name is longer than [`FILE_NAME_BYTES_MAX`].
    #[error("a file name has at most {FILE_NAME_BYTES_MAX} bytes, this one has {len}")]
    TooLong {
        /// The name's length in bytes.
        len: usize,
    },
    /// The name is `.` or `..`, or has a path separator.
    #[error("a file name is not a path: it has no / or \\, and is not . or ..")]
    Path,
    /// A character that could control a terminal. It is printed escaped.
    #[error("a file name has no control characters; this one has {}", found.escape_unicode())]
    Character {
        /// The first offending character.
        found: char,
    },
}

/// The name of a shared file. It has no path separators and no control characters, because other members
/// choose it, and it becomes the name of a local file.
#[derive(
    Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, derive_more::Display,
)]
#[serde(try_from = "String", into = "String")]
pub struct FileName(String);

impl FileName {
    /// The name as text, which is safe to print unescaped.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for FileName {
    type Error = FileNameError;
    fn try_from(name: String) -> Result<Self, FileNameError> {
        if name.is_empty() {
            Err(FileNameError::Empty)
        } else if name.len() > FILE_NAME_BYTES_MAX {
            Err(FileNameError::TooLong { len: name.len() })
        } else if name == "." || name == ".." || name.contains(['/', '\\']) {
            Err(FileNameError::Path)
        } else if let Some(found) = name.chars().find(|c| is_unprintable(*c)) {
            Err(FileNameError::Character { found })
        } else {
            Ok(FileName(name))
        }
    }
}

impl FromStr for FileName {
    type Err = FileNameError;
    fn from_str(name: &str) -> Result<Self, FileNameError> {
        name.to_owned().try_into()
    }
}

impl From<FileName> for String {
    fn from(name: FileName) -> String {
        name.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_name_is_one_printable_component_of_a_path() {
        for name in ["film.mkv", ".profile", "Grüße an alle (2).txt", &"x".repeat(FILE_NAME_BYTES_MAX)] {
            assert_eq!(name.parse::<FileName>().unwrap().as_str(), name);
        }
        for name in [".", "..", "../x", "/etc/passwd", "a\\b"] {
            assert_eq!(name.parse::<FileName>(), Err(FileNameError::Path), "{name}");
        }
        assert_eq!("".parse::<FileName>(), Err(FileNameError::Empty));
        assert_eq!("a\u{1b}[2J".parse::<FileName>(), Err(FileNameError::Character { found: '\u{1b}' }));
        let len = FILE_NAME_BYTES_MAX + 1;
        assert_eq!("x".repeat(len).parse::<FileName>(), Err(FileNameError::TooLong { len }));
    }
}
