use crate::context::Context;
use crate::exit::Abort;
use crate::top;
use chinwag_api::{Exit, Failure, Kind};

/// Watch the members and the latest writes
///
/// Shows the last 15 minutes and the last minute of each member: a full bar is in sync, a flat one is down. Press ? for the keys.
#[derive(Debug, clap::Args)]
pub(crate) struct TopArgs {
    /// Print one frame and exit: with 0 if all members agree, else with 1
    #[arg(long)]
    once: bool,
}

impl TopArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        if context.out.is_json() {
            let failure = Failure::new(Kind::BadRequest, "`chinwag top` has no JSON");
            return Err(failure.hint("chinwag status --json").hint("chinwag members --json").into());
        }
        match self.once {
            true => top::once(context).await,
            false => top::run(context).await,
        }
    }
}
