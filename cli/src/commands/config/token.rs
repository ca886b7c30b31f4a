use crate::context::Context;
use crate::daemon::{HttpTokens, TokenScope, overlay_of};
use crate::exit::Abort;
use chinwag_api::{Exit, Failure, Kind, Schema};
use serde::Serialize;
use std::path::Path;

/// Show the token with which other programs use --http
///
/// The read token allows reading and watching keys, and reading members, services and metrics. The write
/// token also allows writing keys and registering this member's services. Neither can invite, evict or run a
/// command. Each daemon has its own tokens.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag config token
  chinwag config token --write  # for the header Authorization: Bearer, or CONSUL_HTTP_TOKEN")]
pub(super) struct TokenArgs {
    /// Show the write token
    #[arg(long)]
    write: bool,
    /// Replace both tokens first. The old ones stop working at once, and their requests end within 5 s
    #[arg(long)]
    renew: bool,
}

/// The output of `config token --json`.
#[derive(Debug, Serialize)]
struct HttpToken {
    token: String,
    write: bool,
}

impl Schema for HttpToken {
    const SCHEMA: &'static str = "chinwag.token/1";
}

impl TokenArgs {
    pub(super) fn run(self, context: &mut Context, data: &Path) -> Result<Exit, Abort> {
        // A container gets its token before the first `init`. But a directory without an overlay may also be
        // a typing error, or the default of a user who isn't the daemon's.
        let has_overlay = overlay_of(data).is_some();
        if self.renew && !has_overlay && matches!(HttpTokens::read(data), Ok(None)) {
            let failure =
                Failure::new(Kind::BadRequest, format!("{} has no tokens to replace", data.display()));
            let hint = "run it as the daemon's user, or name the daemon's directory: --data DIR";
            return Err(failure.hint(hint).into());
        }

        let scope = if self.write { TokenScope::Write } else { TokenScope::Read };
        let token = HttpTokens::read_or_create(data, self.renew)?.token(scope);
        let output = HttpToken { token, write: self.write };
        if !context.out.json(&output)? {
            if self.renew {
                context.out.note("Both tokens were replaced. Programs that have an old one are refused.")?;
            }
            if !has_overlay {
                let dir = data.display();
                context
                    .out
                    .note(&format!("This token is for the daemon of {dir}, which has no overlay yet."))?;
            }
            context.out.line(&output.token)?;
        }
        Ok(Exit::Yes)
    }
}
