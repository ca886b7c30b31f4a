use super::write::{self, ExpiryArgs, IfArgs, TargetArgs, WaitArgs};
use crate::context::Context;
use crate::exit::Abort;
use crate::input;
use chinwag_api::{Exit, WriteOp};

/// Set a key to a value
#[derive(Debug, clap::Args)]
pub(crate) struct SetArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// The value; - reads it from standard input, byte for byte
    #[arg(allow_negative_numbers = true)]
    value: String,
    #[command(flatten)]
    expiry: ExpiryArgs,
    #[command(flatten)]
    condition: IfArgs,
    #[command(flatten)]
    wait: WaitArgs,
}

impl SetArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let value = input::value(&self.value, &mut context.out)?;
        let operation = self.expiry.apply(self.target.write(|key| WriteOp::Set { key, value }));
        write::run_one(context, self.condition.apply(operation), &self.wait).await
    }
}
