use super::invite::RoleArg;
use crate::complete;
use crate::context::Context;
use crate::exit::Abort;
use chinwag_api::{Exit, GrantRequest};
use chinwag_base::key::printable;
use clap::builder::NonEmptyStringValueParser;

/// Raise a member's role
///
/// Only an admin can do this. A member that is offline gets the change when it returns.
/// To lower a role, evict the member and invite it again.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag grant bob --role admin
  chinwag grant bob --pardon")]
pub(crate) struct GrantArgs {
    /// The member's name or id
    #[arg(value_name = "MEMBER", add = complete::members(), value_parser = NonEmptyStringValueParser::new())]
    member: String,
    /// The member's new role
    #[arg(long, value_enum, value_name = "ROLE", required_unless_present = "pardon")]
    role: Option<RoleArg>,
    /// Keep a member whose eviction has no effect, and end the warning about it
    #[arg(long, conflicts_with = "role")]
    pardon: bool,
}

impl GrantArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let request =
            GrantRequest { member: self.member, role: self.role.map(Into::into), pardon: self.pardon };
        let grant = context.client()?.grant(&request).await?;
        context.out.on_stored();
        if !context.out.json(&grant)? {
            let role = grant.role.map(|role| role.to_string()).unwrap_or_default();
            let what = if self.pardon { "pardoned" } else { &role };
            context.out.done(&format!("{} is {what}", printable(&grant.name)))?;
        }
        Ok(Exit::Yes)
    }
}
