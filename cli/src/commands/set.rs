use super::write::{self, IfArgs, LendArgs, PlaceArgs, WaitArgs};
use crate::context::Context;
use crate::exit::End;
use crate::input;
use chinwag_api::{Exit, WriteOp};

/// Set a key to a value
#[derive(Debug, clap::Args)]
pub(crate) struct SetArgs {
    #[command(flatten)]
    place: PlaceArgs,
    /// The value; - reads it from standard input, byte for byte
    #[arg(allow_negative_numbers = true)]
    value: String,
    #[command(flatten)]
    lend: LendArgs,
    #[command(flatten)]
    condition: IfArgs,
    #[command(flatten)]
    wait: WaitArgs,
}

impl SetArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, End> {
        let value = input::value(&self.value, &mut context.out)?;
        let operation = self.lend.lend(self.place.write(|key| WriteOp::Set { key, value }));
        write::one(context, self.condition.on(operation), &self.wait).await
    }
}
