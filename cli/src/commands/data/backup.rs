//! Code that `import` and `restore` share: reading an export, and planning the writes that restore a key.

mod consul;
mod file;
mod omitted;
mod plan;

pub(super) use file::{Completeness, Export, read};
pub(crate) use omitted::{OmissionReason, OmittedValues};
pub(super) use plan::{BatchSize, Plan};
