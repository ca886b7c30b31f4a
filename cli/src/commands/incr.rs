use super::write::{self, PlaceArgs, WaitArgs};
use crate::context::Context;
use crate::exit::End;
use chinwag_api::{Exit, WriteOp};

/// Add to a counter, and print its sum
#[derive(Debug, clap::Args)]
pub(crate) struct IncrArgs {
    #[command(flatten)]
    place: PlaceArgs,
    /// The amount; a negative one subtracts
    #[arg(default_value_t = 1, allow_negative_numbers = true)]
    pub(crate) by: i64,
    #[command(flatten)]
    wait: WaitArgs,
}

impl IncrArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, End> {
        let operation = self.place.write(|key| WriteOp::Incr { key, by: self.by });
        write::one(context, operation, &self.wait).await
    }
}
