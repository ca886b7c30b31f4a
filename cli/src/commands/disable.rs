use super::write::{self, IfArgs, PlaceArgs, WaitArgs};
use crate::context::Context;
use crate::exit::End;
use chinwag_api::{Exit, WriteOp};

/// Switch a flag off
///
/// A disabled flag is deleted: `get` finds no key.
#[derive(Debug, clap::Args)]
pub(crate) struct DisableArgs {
    #[command(flatten)]
    place: PlaceArgs,
    #[command(flatten)]
    condition: IfArgs,
    #[command(flatten)]
    wait: WaitArgs,
}

impl DisableArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, End> {
        let operation = self.condition.on(self.place.write(|key| WriteOp::Disable { key }));
        write::one(context, operation, &self.wait).await
    }
}
