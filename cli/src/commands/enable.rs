use super::write::{self, IfArgs, LendArgs, PlaceArgs, WaitArgs};
use crate::context::Context;
use crate::exit::End;
use chinwag_api::{Exit, WriteOp};

/// Switch a flag on
///
/// When one member enables a flag while another disables it, it stays on.
#[derive(Debug, clap::Args)]
pub(crate) struct EnableArgs {
    #[command(flatten)]
    place: PlaceArgs,
    #[command(flatten)]
    lend: LendArgs,
    #[command(flatten)]
    condition: IfArgs,
    #[command(flatten)]
    wait: WaitArgs,
}

impl EnableArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, End> {
        let operation = self.lend.lend(self.place.write(|key| WriteOp::Enable { key }));
        write::one(context, self.condition.on(operation), &self.wait).await
    }
}
