use super::write::{self, ExpiryArgs, TargetArgs, WaitArgs};
use crate::context::Context;
use crate::exit::Abort;
use chinwag_api::{Bytes, Exit, WriteOp};

/// Add elements to a set
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag sadd fruit apple pear
  chinwag sadd service/web 10.0.0.7:80 --ephemeral")]
pub(crate) struct SaddArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// The elements to add
    #[arg(required = true, value_name = "ELEMENT", allow_negative_numbers = true)]
    elements: Vec<String>,
    #[command(flatten)]
    expiry: ExpiryArgs,
    #[command(flatten)]
    wait: WaitArgs,
}

impl SaddArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let elements = self.elements.iter().map(|e| Bytes::from(e.as_str())).collect();
        let operation = self.expiry.apply(self.target.write(|key| WriteOp::Add { key, elements }));
        write::run_one(context, operation, &self.wait).await
    }
}
