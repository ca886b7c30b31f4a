use super::common::{WaitArgs, print_written};
use crate::context::Context;
use crate::exit::Abort;
use chinwag_api::{DhtOp, DhtWrite, Exit};
use chinwag_base::key::printable;

/// Delete a record
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag dht del motto")]
pub(super) struct DelArgs {
    /// The key
    key: String,
    #[command(flatten)]
    wait: WaitArgs,
}

impl DelArgs {
    pub(super) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let key = printable(&self.key).into_owned();
        let timeout_ms = self.wait.timeout_ms();
        let request =
            DhtWrite { wait: self.wait.wait(), timeout_ms, ..DhtWrite::new(self.key, DhtOp::Del {}) };
        let reply = context.client()?.dht_write(&request).await?;
        context.out.on_stored();
        if !reply.changed && !context.out.is_json() {
            context.out.line(&format!("{key} does not exist · nothing changed"))?;
            return Ok(Exit::Yes);
        }
        print_written(context, &format!("{key} deleted"), &reply)
    }
}
