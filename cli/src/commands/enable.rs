use super::write::{self, ExpiryArgs, IfArgs, TargetArgs, WaitArgs};
use crate::context::Context;
use crate::exit::Abort;
use chinwag_api::{Exit, WriteOp};

/// Switch a flag on
///
/// When one member enables a flag while another disables it, it stays on.
#[derive(Debug, clap::Args)]
pub(crate) struct EnableArgs {
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    expiry: ExpiryArgs,
    #[command(flatten)]
    condition: IfArgs,
    #[command(flatten)]
    wait: WaitArgs,
}

impl EnableArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let operation = self.expiry.apply(self.target.write(|key| WriteOp::Enable { key }));
        write::run_one(context, self.condition.apply(operation), &self.wait).await
    }
}
