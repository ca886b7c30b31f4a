use super::common::{Ttl, WaitArgs, parse_ttl, print_written};
use crate::context::Context;
use crate::exit::Abort;
use crate::input;
use crate::render::value::quoted_value;
use chinwag_api::{DhtOp, DhtWrite, Exit};
use chinwag_base::key::printable;

/// Store a value in the DHT
///
/// Concurrent values are all kept until the next put replaces them; `chinwag dht get --siblings` shows them.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag dht put motto hello
  chinwag dht put ticket 42 --ttl 1d --wait all")]
pub(super) struct PutArgs {
    /// The key
    key: String,
    /// The value; - reads it from standard input, and refuses an empty pipe
    #[arg(allow_negative_numbers = true)]
    value: String,
    /// Expire after this time, such as 2h or 7d, or never
    #[arg(long, value_name = "TIME", default_value = "never", value_parser = parse_ttl)]
    ttl: Ttl,
    #[command(flatten)]
    wait: WaitArgs,
    /// Show how each member answered, and how long it took
    #[arg(long)]
    trace: bool,
    /// Find the owners by a Kademlia lookup even if the member list is complete, and show its steps
    #[arg(long)]
    lookup: bool,
}

impl PutArgs {
    pub(super) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let value = input::value(&self.value, &mut context.out)?;
        let what = format!("{} = {}", printable(&self.key), quoted_value(&value));
        let request = DhtWrite {
            ttl_ms: self.ttl.ms(),
            wait: self.wait.wait(),
            timeout_ms: self.wait.timeout_ms(),
            trace: self.trace,
            lookup: self.lookup,
            ..DhtWrite::new(self.key, DhtOp::Set { value })
        };
        let reply = context.client()?.dht_write(&request).await?;
        context.out.on_stored();
        print_written(context, &what, &reply)
    }
}
