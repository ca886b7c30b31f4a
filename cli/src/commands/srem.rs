use super::write::{self, TargetArgs, WaitArgs};
use crate::context::Context;
use crate::exit::Abort;
use chinwag_api::{Bytes, Exit, WriteOp};

/// Remove elements from a set
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag srem fruit pear")]
pub(crate) struct SremArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// The elements to remove
    #[arg(required = true, value_name = "ELEMENT", allow_negative_numbers = true)]
    elements: Vec<String>,
    #[command(flatten)]
    wait: WaitArgs,
}

impl SremArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let elements = self.elements.iter().map(|e| Bytes::from(e.as_str())).collect();
        let operation = self.target.write(|key| WriteOp::Rm { key, elements });
        write::run_one(context, operation, &self.wait).await
    }
}
