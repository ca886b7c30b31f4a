//! The argument that selects keys. [`chinwag_api::Pattern`] defines the rule.

use crate::complete;

/// The rule, for the help of every argument that is a pattern.
pub(crate) const RULE: &str = r"In a pattern, * is any text and ? any character; \* and \? are these characters themselves. It matches whole keys, but one that ends with / matches all keys below it";

/// An optional pattern.
#[derive(Debug, clap::Args)]
pub(crate) struct PatternArg {
    #[arg(help = format!("Only keys that match, such as 'cfg/*' [default: all]. {RULE}"), add = complete::keys())]
    pub(crate) pattern: Option<String>,
}
