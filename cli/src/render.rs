//! Formatting that several commands share: the output streams, tables, times, values and conclusions.

pub(crate) mod evidence;
pub(crate) mod fold;
pub(crate) mod log;
pub(crate) mod output;
pub(crate) mod summary;
pub(crate) mod text;
pub(crate) mod time;
pub(crate) mod value;
