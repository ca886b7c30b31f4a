use crate::context::Context;
use crate::exit::Abort;
use crate::render::text::{Align, UNKNOWN};
use crate::render::time;
use chinwag_api::{Exit, GrantRow};
use chinwag_base::Role;
use chinwag_base::key::printable;

/// List the rights of all members, and the evicted nodes
///
/// An admin invites, appoints further admins, and evicts all members but the admins with its own rank or a smaller number.
#[derive(Debug, clap::Args)]
pub(crate) struct GrantsArgs {}

impl GrantsArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let grants = context.client()?.grants().await?;
        if !context.out.json(&grants)? {
            let rows: Vec<Vec<String>> = grants.grants.iter().map(row).collect();
            let columns = ["NAME", "ROLE", "BY", "ENDS"].map(|name| (name, Align::Left));
            context.out.table(&columns, &rows, |_| None)?;
            let is_admin = |grant: &&GrantRow| grant.role == Some(Role::Admin);
            let members = grants.grants.iter().filter(|grant| grant.role.is_some()).count();
            if members > 1
                && let [admin] = grants.grants.iter().filter(is_admin).collect::<Vec<_>>()[..]
            {
                let appoint = context.out.localize_hint("chinwag grant NAME --role admin");
                let name = printable(&admin.name);
                context.out.note(&format!(
                    "{name} is the only admin. If that machine is lost, no other can invite or evict: {appoint}"
                ))?;
            }
        }
        Ok(Exit::Yes)
    }
}

fn row(grant: &GrantRow) -> Vec<String> {
    let role = match (grant.role, grant.rank, grant.evicted_unix_ms) {
        (Some(role), Some(rank), _) => format!("{role} {rank}"),
        (Some(role), None, _) => role.to_string(),
        (None, _, Some(at)) => format!("evicted {}", time::timestamp(at)),
        (None, _, None) => "evicted".to_owned(),
    };
    let ends = match grant.ends_unix_ms {
        None => UNKNOWN.to_owned(),
        Some(end) if end < time::now_unix_ms() => format!("ended {}", time::timestamp(end)),
        Some(end) => time::timestamp_with_countdown(end),
    };
    vec![printable(&grant.name).into_owned(), role, printable(&grant.by).into_owned(), ends]
}
