use super::invite::RoleArg;
use crate::complete;
use crate::context::Context;
use crate::duration::guest_ttl;
use crate::exit::Abort;
use crate::render::time;
use chinwag_api::{Exit, GrantRequest};
use chinwag_base::key::printable;
use clap::builder::NonEmptyStringValueParser;
use std::time::Duration;

/// Raise a member's role, or extend a guest's membership
///
/// Only an admin can do this. A member that is offline gets the change when it returns. To lower a role, evict the member
/// and invite it again.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag grant bob --role admin
  chinwag grant cleo --for 30d")]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
pub(crate) struct GrantArgs {
    /// The member's name or id
    #[arg(value_name = "MEMBER", add = complete::members(), value_parser = NonEmptyStringValueParser::new())]
    member: String,
    /// The member's new role
    #[arg(long, value_enum, value_name = "ROLE", group = "change")]
    role: Option<RoleArg>,
    /// End the membership this long from now, such as 30d
    #[arg(long = "for", value_name = "TIME", value_parser = guest_ttl, group = "change")]
    guest: Option<Duration>,
    /// Make a guest a permanent member
    #[arg(long, conflicts_with = "guest", group = "change")]
    forever: bool,
}

impl GrantArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let for_s = self.guest.map(|ttl| ttl.as_secs());
        let request = GrantRequest {
            member: self.member,
            role: self.role.map(Into::into),
            for_s,
            forever: self.forever,
        };
        let grant = context.client()?.grant(&request).await?;
        if !context.out.json(&grant)? {
            let until = grant.ends_unix_ms.map(|ends| format!(" until {}", time::timestamp(ends)));
            let role = grant.role.map(|role| role.to_string()).unwrap_or_default();
            context.out.done(&format!(
                "{} is {role}{}",
                printable(&grant.name),
                until.unwrap_or_default()
            ))?;
        }
        Ok(Exit::Yes)
    }
}
