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

/// Give a member another role, or a guest more time
///
/// Only the given flags take effect. Only an admin can do this. The member may be offline: it gets the grant when it
/// returns. A grant never takes rights away; to do that, evict the member and invite it again.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
pub(crate) struct GrantArgs {
    /// The name or the id of a member
    #[arg(value_name = "MEMBER", add = complete::members(), value_parser = NonEmptyStringValueParser::new())]
    member: String,
    /// The member's new role
    #[arg(long, value_enum, value_name = "ROLE", group = "change")]
    role: Option<RoleArg>,
    /// Let its membership expire after this time, such as 30d
    #[arg(long = "for", value_name = "TIME", value_parser = guest_ttl, group = "change")]
    guest: Option<Duration>,
    /// Remove the expiry of a guest's membership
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
