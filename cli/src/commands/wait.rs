use crate::context::Context;
use crate::duration::{timeout, to_ms};
use crate::exit::Abort;
use crate::render::text;
use chinwag_api::{Convergence, ConvergenceQuery, Exit, human};
use std::time::Duration;

/// Wait until all members are in sync
///
/// On success, this daemon has every write that any member acknowledged before the command started. Exits with 1 on a
/// timeout. Members that write continuously may never be in sync.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag wait
  chinwag wait --online --timeout 10s")]
pub(crate) struct WaitArgs {
    /// Don't wait for members that are down or stopped
    #[arg(long)]
    online: bool,
    /// Wait at most this long, such as 30s or 5m [default: 1m]
    #[arg(long, value_name = "TIME", value_parser = timeout)]
    timeout: Option<Duration>,
}

impl WaitArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let query = ConvergenceQuery { online: self.online, timeout_ms: self.timeout.map(to_ms) };
        let reply = context.client()?.convergence(query).await?;
        let out = &mut context.out;
        if !out.json(&reply)? {
            if reply.met {
                out.done(&format_convergence(&reply))?
            } else {
                out.note(&format_convergence(&reply))?
            }
        }
        Ok(if reply.met { Exit::Yes } else { Exit::No })
    }
}

fn format_convergence(reply: &Convergence) -> String {
    let after = human::duration(Duration::from_millis(reply.after_ms));
    let members = format!("{} of {}", reply.members, text::count(reply.of, "member"));
    let mut parts = vec![match reply.met {
        true => format!("converged on {members} after {after}"),
        false => format!("not converged after {after}: on {members}"),
    }];
    for (names, state) in [(&reply.differing, "not in sync"), (&reply.missing, "offline")] {
        parts.extend((!names.is_empty()).then(|| format!("{} {state}", text::names(names))));
    }
    parts.extend([text::count(reply.keys, "key"), format!("digest {:#}", reply.digest)]);
    parts.join(" · ")
}
