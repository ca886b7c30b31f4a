mod first;
mod table;

use crate::context::Context;
use crate::exit::Abort;
use crate::render::output::Tone;
use crate::render::{evidence, text};
use chinwag_api::{Client, Exit, Failure, GrantRow, Kind, Member, MemberState, Members, Schema};
use chinwag_base::key::printable;
use chinwag_base::{Role, Tag};
use serde::Serialize;

/// List the members and their state
///
/// This daemon comes first, marked with *. BEHIND counts the writes that a member is missing.
/// φ rises while a member is silent, and at 8 the member is declared down. A dash means not measured.
///
/// Some columns appear only when needed: VIA for relays, HEALTH for a problem such as a full disk, and TAGS.
/// Exits with 1 if no member matches --state or --tag.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag members
  chinwag members --state down --tag role=db
  chinwag members --first --tag job=backup && ./backup")]
pub(crate) struct MembersArgs {
    /// List only members in this state; can be repeated
    #[arg(long, value_enum, value_name = "STATE")]
    state: Vec<StateName>,
    /// List only members with this tag; can be repeated, and all must match
    #[arg(long, value_name = "NAME=VALUE")]
    tag: Vec<Tag>,
    /// Include former members: those that left or were evicted
    #[arg(long, conflicts_with_all = ["state", "tag", "first"])]
    all: bool,
    /// Show more columns
    ///
    /// The incarnation (INC), the digest of the keys, the ping timeout (RTO), the mean length of stalls, an
    /// admin's rank, the admin that granted the role, and the id. An admin cannot evict an admin with the
    /// same or a lower rank number.
    #[arg(short, long)]
    long: bool,
    /// Exit with 0 if this member's name sorts first among the live members with --tag, else with 1
    ///
    /// This lets a cron job run on only one of the machines that have asked for it, each with
    /// `chinwag config set tags.job backup`. It is not a lock: during a partition each side has a first
    /// member.
    ///
    /// Exits with 7 if this machine has no route to any member while another member has the tag, or if the
    /// daemon doesn't know all members yet. A daemon without an overlay exits with 4.
    #[arg(long, conflicts_with_all = ["state", "long"])]
    first: bool,
}

/// A member's state, as a value of `--state`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum StateName {
    /// This daemon has just started or woken up, and is dialling the member.
    Connecting,
    /// The member answers pings.
    Alive,
    /// The member doesn't answer, and can still refute the suspicion.
    Suspect,
    /// The member has not answered for so long that it is probably gone.
    Down,
    /// The member's daemon was shut down. It is still a member.
    Stopped,
}

impl From<StateName> for MemberState {
    fn from(state: StateName) -> Self {
        match state {
            StateName::Connecting => MemberState::Connecting,
            StateName::Alive => MemberState::Alive,
            StateName::Suspect => MemberState::Suspect,
            StateName::Down => MemberState::Down,
            StateName::Stopped => MemberState::Stopped,
        }
    }
}

/// The output of `members --json`.
#[derive(Debug, Serialize)]
struct Listing {
    #[serde(flatten)]
    members: Members,
    /// The role of each listed member, and who evicted each former one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    grants: Vec<GrantRow>,
}

impl Schema for Listing {
    const SCHEMA: &'static str = Members::SCHEMA;
}

impl MembersArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        if self.first {
            return first::run(context, &self.tag).await;
        }
        let client = context.client()?;
        let members = if self.all { client.all_members().await } else { client.members().await };
        let mut members = match members {
            Err(failure) if self.all && failure.kind == Kind::NotMember => {
                return print_last_known_roles(context, &client, &failure).await;
            }
            members => members?,
        };

        members.members.retain(|member| self.is_selected(member));
        members.members.sort_by(|a, b| (!a.is_self, &a.name, a.id).cmp(&(!b.is_self, &b.name, b.id)));

        let mut grants = match client.grants().await {
            Err(failure) if failure.kind == Kind::NoOverlay => Vec::new(),
            reply => reply?.grants,
        };
        let only_admin = only_admin(&grants).map(|admin| printable(&admin.name).into_owned());
        grants.retain(|grant| self.all || members.members.iter().any(|member| member.id == grant.id));

        let listing = Listing { members, grants };
        if !context.out.json(&listing)? {
            self.print(context, &listing, only_admin)?;
        }
        Ok(if listing.members.members.is_empty() { Exit::No } else { Exit::Yes })
    }

    fn print(
        &self,
        context: &mut Context,
        listing: &Listing,
        only_admin: Option<String>,
    ) -> std::io::Result<()> {
        let Listing { members, grants } = listing;
        warn_if_list_is_unreliable(context, members)?;
        if members.members.is_empty() {
            return context.out.note("no member matches");
        }

        table::print_members(&mut context.out, &members.members, grants, self.long)?;
        if !members.former.is_empty() {
            context.out.line("")?;
            table::print_former_members(&mut context.out, &members.former, grants)?;
        }

        for note in members.members.iter().filter_map(evidence::suspicion) {
            context.out.note(&note)?;
        }
        if let Some(loss) = members.probe_loss.filter(|_| self.long) {
            context.out.note(&format!(
                "φ assumes that {:.1} % of this daemon's pings fail: the measured share, from 1 % to 50 %.",
                loss * 100.0
            ))?;
        }
        if let Some(name) = only_admin.filter(|_| self.long || self.all) {
            let appoint = context.out.localize_hint("chinwag grant NAME --role admin");
            context.out.note(&format!(
                "{name} is the only admin. If that machine is lost, only the root code can replace it. Add another: {appoint}"
            ))?;
        }
        Ok(())
    }

    fn is_selected(&self, member: &Member) -> bool {
        (self.state.is_empty() || self.state.iter().any(|state| member.state == MemberState::from(*state)))
            && self.tag.iter().all(|tag| tag.is_in(&member.tags))
    }
}

/// Returns the admin of an overlay that has several members and one admin.
fn only_admin(grants: &[GrantRow]) -> Option<&GrantRow> {
    let members = grants.iter().filter(|grant| grant.role.is_some()).count();
    match grants.iter().filter(|grant| grant.role == Some(Role::Admin)).collect::<Vec<_>>()[..] {
        [admin] if members > 1 => Some(admin),
        _ => None,
    }
}

/// Implements `--all` on a former member. Its view of the members' states is out of date, but its user needs
/// to know who evicted it, and which admins an eviction with the root code would have to name.
async fn print_last_known_roles(
    context: &mut Context,
    client: &Client,
    why: &Failure,
) -> Result<Exit, Abort> {
    let grants = client.grants().await?;
    if !context.out.json(&grants)? {
        context.out.note(&format!("{}; these are the roles that it last knew", printable(&why.message)))?;
        table::print_grants(&mut context.out, &grants.grants)?;
    }
    Ok(Exit::Yes)
}

/// Warns on standard error of problems that make the list unreliable.
fn warn_if_list_is_unreliable(context: &mut Context, members: &Members) -> std::io::Result<()> {
    for problem in &members.problems {
        let sign = context.out.paint_message(Tone::Warning, "!");
        context.out.note(&format!("{sign} {}", text::problem(problem)))?;
    }
    Ok(())
}
