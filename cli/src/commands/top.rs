use crate::context::Context;
use crate::exit::Abort;
use chinwag_api::{Exit, Failure, Kind};

/// Watch the members and the latest writes
///
/// Shows the last 15 minutes and the last minute of each member: a full bar is in sync, a flat one is down. Press ? for the keys.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  chinwag top\n  chinwag top --once  # one frame, for a script")]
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
        #[cfg(feature = "top")]
        return match self.once {
            true => crate::top::once(context).await,
            false => crate::top::run(context).await,
        };
        #[cfg(not(feature = "top"))]
        Err(Failure::missing_feature("top").into())
    }
}
