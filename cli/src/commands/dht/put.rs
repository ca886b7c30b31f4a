use super::common::{Ttl, WaitArgs, parse_ttl, print_written};
use crate::context::Context;
use crate::exit::Abort;
use crate::input;
use crate::render::value::quoted_value;
use chinwag_api::{DhtOp, DhtWrite, Exit};
use chinwag_base::key::printable;

/// Put a value under a key
///
/// Concurrent values are all kept: see `dht get --siblings`. The next put that has seen them replaces them.
#[derive(Debug, clap::Args)]
pub(super) struct PutArgs {
    /// The key
    key: String,
    /// The value; - reads it from standard input, byte for byte
    #[arg(allow_negative_numbers = true)]
    value: String,
    /// Add the value to a set instead
    #[arg(long)]
    element: bool,
    /// Expire after this time, such as 2h or 7d, or never
    #[arg(long, value_name = "TIME", default_value = "never", value_parser = parse_ttl)]
    ttl: Ttl,
    #[command(flatten)]
    wait: WaitArgs,
    /// Show each asked member: its rank, round trip and answer
    #[arg(long)]
    trace: bool,
}

impl PutArgs {
    pub(super) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let value = input::value(&self.value, &mut context.out)?;
        let sign = if self.element { "+" } else { "=" };
        let what = format!("{} {sign} {}", printable(&self.key), quoted_value(&value));
        let op = if self.element { DhtOp::Add { value } } else { DhtOp::Set { value } };
        let request = DhtWrite {
            ttl_ms: self.ttl.ms(),
            wait: self.wait.wait(),
            timeout_ms: self.wait.timeout_ms(),
            trace: self.trace,
            ..DhtWrite::new(self.key, op)
        };
        let reply = context.client()?.dht_write(&request).await?;
        print_written(context, &what, &reply)
    }
}
