use super::write::{self, TargetArgs, WaitArgs};
use crate::context::Context;
use crate::exit::Abort;
use chinwag_api::{Exit, WriteOp};

/// Add to a counter
///
/// The printed line includes this member's new total. A script reads the total from --json, or with `get`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag incr visits
  chinwag incr stock -3")]
pub(crate) struct IncrArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// The amount to add; can be negative
    #[arg(default_value_t = 1, allow_negative_numbers = true)]
    pub(crate) by: i64,
    #[command(flatten)]
    wait: WaitArgs,
}

impl IncrArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let operation = self.target.write(|key| WriteOp::Incr { key, by: self.by });
        write::run_one(context, operation, &self.wait).await
    }
}
