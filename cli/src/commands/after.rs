//! `--after` and `--timeout`: the flags that make a read wait for a write made through another daemon.

use crate::duration::{timeout, to_ms};
use chinwag_api::Token;
use std::time::Duration;

/// The tokens of the writes that a read waits for, and the timeout of that wait.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct AfterArgs {
    /// First wait for a write made on another member: the `token` from its --json output; can be repeated
    #[arg(long, value_name = "TOKEN", value_delimiter = ',')]
    after: Vec<String>,
    /// Wait at most this long, such as 30s or 5m [default: 10s]
    #[arg(long, value_name = "TIME", requires = "after", value_parser = timeout)]
    timeout: Option<Duration>,
}

impl AfterArgs {
    /// Returns the tokens and the timeout in milliseconds, as fields for an API query.
    pub(crate) fn query(&self) -> (Option<Token>, Option<u64>) {
        ((!self.after.is_empty()).then(|| Token::from(self.after.join(","))), self.timeout.map(to_ms))
    }
}
