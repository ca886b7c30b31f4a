use crate::context::Context;
use crate::daemon::{HttpTokens, TokenScope};
use crate::exit::Abort;
use chinwag_api::{Exit, Schema};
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
    /// Replace both tokens first. The old ones stop working at once, and their watches end within 5 s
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
        let scope = if self.write { TokenScope::Write } else { TokenScope::Read };
        let token = HttpTokens::read_or_create(data, self.renew)?.token(scope);
        let output = HttpToken { token, write: self.write };
        if !context.out.json(&output)? {
            if self.renew {
                context.out.note("Both tokens were replaced. Programs that have an old one are refused.")?;
            }
            context.out.line(&output.token)?;
        }
        Ok(Exit::Yes)
    }
}
