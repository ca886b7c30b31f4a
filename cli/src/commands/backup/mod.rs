//! What `import` and `restore` share: reading a file of keys, and the writes that bring a key back.

mod file;
mod omitted;
mod plan;

pub(super) use file::{Completeness, read};
pub(super) use omitted::{Omitted, Reason};
pub(super) use plan::{Plan, Weight};
