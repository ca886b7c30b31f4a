use super::common::{WaitArgs, print_written};
use crate::context::Context;
use crate::exit::Abort;
use chinwag_api::{DhtOp, DhtWrite, Exit, Kind};
use chinwag_base::key::printable;
use chinwag_os::hints::quote;

/// Delete a record
///
/// Saves the value first, as `chinwag del` does, and prints the command that restores it.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag dht del motto")]
pub(super) struct DelArgs {
    /// The key
    key: String,
    /// Don't save the value for an undo
    #[arg(long)]
    no_undo: bool,
    #[command(flatten)]
    wait: WaitArgs,
}

impl DelArgs {
    pub(super) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let key = printable(&self.key).into_owned();
        let timeout_ms = self.wait.timeout_ms();
        let undo = !self.no_undo;
        let request =
            DhtWrite { wait: self.wait.wait(), timeout_ms, undo, ..DhtWrite::new(self.key, DhtOp::Del {}) };
        let reply = context.client()?.dht_write(&request).await.map_err(|failure| match failure.kind {
            Kind::Storage if undo => failure.hint("add --no-undo to delete without saving"),
            _ => failure,
        })?;
        context.out.on_stored();
        if !reply.changed && !context.out.is_json() {
            context.out.line(&format!("{key} does not exist · nothing changed"))?;
            return Ok(Exit::Yes);
        }
        // The delete stands even if its wait is not met.
        let printed = print_written(context, &format!("{key} deleted"), &reply);
        if let Some(file) = &reply.undo_file {
            let restore = context.out.localize_hint("chinwag dht restore");
            context.out.note(&format!("undo: {restore} {}", quote(file)))?;
        }
        printed
    }
}
