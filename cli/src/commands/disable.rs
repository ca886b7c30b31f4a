use super::write::{self, IfArgs, TargetArgs, WaitArgs};
use crate::context::Context;
use crate::exit::Abort;
use chinwag_api::{Exit, WriteOp};

/// Switch a flag off
///
/// A disabled flag is deleted: `get` finds no key.
#[derive(Debug, clap::Args)]
pub(crate) struct DisableArgs {
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    condition: IfArgs,
    #[command(flatten)]
    wait: WaitArgs,
}

impl DisableArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let operation = self.condition.apply(self.target.write(|key| WriteOp::Disable { key }));
        write::run_one(context, operation, &self.wait).await
    }
}
