//! One item of an import, which is the same for each format of the file.

use chinwag_api::{Cell, SkipReason};

/// A key or field in the file.
#[derive(Debug)]
pub(crate) struct Record {
    pub(crate) line: u64,
    pub(crate) cell: Cell,
    /// The reason why `cell` lacks a part of the file's content.
    pub(crate) skipped: Option<SkipReason>,
}
