use crate::context::Context;
use crate::exit::Abort;
use chinwag_api::{Exit, Failure, Kind};

/// Show a live dashboard of members and writes
///
/// Each member has a bar chart of its last 15 minutes and its last minute: a full bar is in sync, a flat one
/// is down. Press ? for the keyboard shortcuts.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  chinwag top\n  chinwag top --once  # one frame, for a script")]
pub(crate) struct TopArgs {
    /// Print one frame, and exit with 0 if all members are in sync or no other one is online, else with 1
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
            true => crate::top::once(context).await,
            false => crate::top::run(context).await,
        }
    }
}
