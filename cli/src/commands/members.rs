use crate::context::Context;
use crate::exit::Abort;
use crate::render::evidence;
use crate::render::output::Tone;
use crate::render::text::{self, Align, UNKNOWN};
use chinwag_api::{Exit, Member, MemberState, Members, human};
use chinwag_base::Tag;
use chinwag_base::key::printable;

/// Show the members and the state of each
///
/// The daemon that answers comes first, with an asterisk. A dash stands for a value that it does not measure. A column HEALTH
/// appears while a member reports a problem with itself, such as a full disk. In an overlay across the internet, VIA names the relay
/// of each connection. With --state or --tag the exit status is 1
/// if no member matches.
#[derive(Debug, clap::Args)]
pub(crate) struct MembersArgs {
    /// Show members in this state only; may be repeated
    #[arg(long, value_enum, value_name = "STATE")]
    state: Vec<StateName>,
    /// Show members with this tag only, for example role=db; may be repeated, and all must match
    #[arg(long, value_name = "NAME=VALUE")]
    tag: Vec<Tag>,
    /// Show also the former members: those that have left, were evicted, or were guests
    #[arg(long, conflicts_with_all = ["state", "tag", "first"])]
    all: bool,
    /// Show also the ping timeout (RTO), the mean stall and the id of each member
    #[arg(long)]
    verbose: bool,
    /// Exit with 0 if this member's name sorts first among the live members, else with 1: the same cron job on all
    /// machines then runs on one of them. While the network is cut, each part has a first member, and so has a machine
    /// that is offline; it prints a warning
    #[arg(long, conflicts_with_all = ["state", "verbose"])]
    first: bool,
}

/// A member's state, as a value of `--state`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum StateName {
    /// The member answers pings.
    Alive,
    /// The member doesn't answer, and can still refute the suspicion.
    Suspect,
    /// The member answers neither direct nor indirect probes.
    Down,
    /// The member's daemon was shut down. It is still a member.
    Stopped,
}

impl From<MemberState> for StateName {
    fn from(state: MemberState) -> Self {
        match state {
            MemberState::Alive => StateName::Alive,
            MemberState::Suspect => StateName::Suspect,
            MemberState::Down => StateName::Down,
            MemberState::Stopped => StateName::Stopped,
        }
    }
}

/// A table column: its heading, its alignment, and a function that formats a member's cell.
type Column = (&'static str, Align, fn(&Member) -> String);

const COLUMNS: [Column; 15] = [
    ("NAME", Align::Left, |m| format!("{}{}", printable(&m.name), if m.is_self { " *" } else { "" })),
    ("STATE", Align::Left, |m| format!("{}{}", m.state, if m.unverified { " ?" } else { "" })),
    ("HEALTH", Align::Left, |m| printable(m.health.as_deref().unwrap_or_default()).replace('_', " ")),
    ("φ", Align::Right, |m| or_unknown(m.phi.map(|phi| format!("{phi:.1}")))),
    ("INC", Align::Right, |m| m.incarnation.to_string()),
    ("RTT", Align::Right, |m| or_unknown(m.rtt_ms.map(human::duration_ms))),
    ("HEARD", Align::Right, |m| or_unknown(m.heard_ms.map(|ms| human::duration_ms(ms as f64)))),
    ("BEHIND", Align::Right, |m| or_unknown(m.behind.map(text::thousands))),
    ("DIGEST", Align::Left, |m| or_unknown(m.digest.map(|digest| format!("{digest:#}")))),
    ("VIA", Align::Left, |m| {
        or_unknown(m.via.map(|_| printable(m.relay.as_deref().unwrap_or("direct")).into_owned()))
    }),
    ("ADDRESS", Align::Left, |m| {
        text::address(m.address.as_ref().map_or(&m.addresses, std::slice::from_ref))
    }),
    ("TAGS", Align::Left, |m| {
        let tags = m.tags.iter().map(|(name, value)| format!("{name}={value}"));
        printable(&tags.collect::<Vec<_>>().join(" ")).into_owned()
    }),
    ("RTO", Align::Right, |m| or_unknown(m.rto_ms.map(human::duration_ms))),
    ("STALLS", Align::Right, |m| or_unknown(m.stall_ms.map(|ms| human::duration_ms(ms as f64)))),
    ("ID", Align::Left, |m| m.id.to_string()),
];

fn or_unknown(text: Option<String>) -> String {
    text.unwrap_or_else(|| UNKNOWN.into())
}

impl MembersArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        let mut members = if self.all { client.all_members().await? } else { client.members().await? };
        members.members.retain(|member| self.is_selected(member));
        if self.first {
            return print_first_live_member(context, members);
        }
        members.members.sort_by(|a, b| (!a.is_self, &a.name, a.id).cmp(&(!b.is_self, &b.name, b.id)));
        let exit = if members.members.is_empty() { Exit::No } else { Exit::Yes };
        if context.out.json(&members)? {
            return Ok(exit);
        }
        warn_if_list_is_unreliable(context, &members)?;
        // Print a message instead of a table that has only a heading.
        if exit == Exit::No {
            context.out.note("no member matches")?;
            return Ok(exit);
        }
        let any = |is: fn(&Member) -> bool| members.members.iter().any(is);
        let mut shown = COLUMNS.to_vec();
        shown.retain(|(name, ..)| match *name {
            "HEALTH" => any(|member| member.health.is_some()),
            "VIA" => any(|member| member.relay.is_some() || member.address.is_some_and(|at| at.is_public())),
            "TAGS" => any(|member| !member.tags.is_empty()),
            "RTO" | "STALLS" | "ID" => self.verbose,
            _ => true,
        });
        let columns: Vec<(&str, Align)> = shown.iter().map(|(name, side, _)| (*name, *side)).collect();
        let row = |member| shown.iter().map(|(.., text)| text(member)).collect();
        let rows: Vec<Vec<String>> = members.members.iter().map(row).collect();
        context.out.table(&columns, &rows, |row| match &members.members[row] {
            Member { state: MemberState::Alive, health: None, .. } => None,
            Member { state: MemberState::Alive | MemberState::Suspect, .. } => Some(Tone::Warning),
            Member { state: MemberState::Down, .. } => Some(Tone::Bad),
            Member { state: MemberState::Stopped, .. } => Some(Tone::Faint),
        })?;
        if !members.former.is_empty() {
            let columns = ["FORMER MEMBER", "WHY", "SINCE", "ID"].map(|name| (name, Align::Left));
            let row = |m: &chinwag_api::FormerMember| {
                let name = printable(&m.name).into_owned();
                vec![
                    name,
                    m.removal.to_string(),
                    crate::render::time::timestamp(m.at_unix_ms),
                    m.id.to_string(),
                ]
            };
            context.out.line("")?;
            context.out.table(&columns, &members.former.iter().map(row).collect::<Vec<_>>(), |_| {
                Some(Tone::Faint)
            })?;
        }
        for note in members.members.iter().filter_map(evidence::suspicion) {
            context.out.note(&note)?;
        }
        if let Some(loss) = members.probe_loss.filter(|_| self.verbose) {
            context
                .out
                .note(&format!("{:.1} % of this daemon's pings to live members fail.", loss * 100.0))?;
        }
        Ok(exit)
    }

    fn is_selected(&self, member: &Member) -> bool {
        (self.state.is_empty() || self.state.contains(&member.state.into()))
            && self.tag.iter().all(|tag| tag.is_in(&member.tags))
    }
}

/// Warns on standard error of problems that make the list unreliable.
fn warn_if_list_is_unreliable(context: &mut Context, members: &Members) -> std::io::Result<()> {
    for problem in &members.problems {
        let sign = context.out.paint_message(Tone::Warning, "!");
        context.out.note(&format!("{sign} {}", printable(&problem.message)))?;
    }
    Ok(())
}

/// Implements `--first`: prints the live member whose name sorts first, and exits 0 if that is this daemon. A suspect counts as
/// live, because it may still be running the job that `--first` guards.
fn print_first_live_member(context: &mut Context, mut members: Members) -> Result<Exit, Abort> {
    members.members.retain(|member| matches!(member.state, MemberState::Alive | MemberState::Suspect));
    members.members.sort_by(|a, b| (&a.name, a.id).cmp(&(&b.name, b.id)));
    members.members.truncate(1);
    let first = members.members.first();
    let exit = if first.is_some_and(|member| member.is_self) { Exit::Yes } else { Exit::No };
    if context.out.json(&members)? {
        return Ok(exit);
    }
    // Print the name only on a terminal, because cron mails any output of a job. Warnings are always printed, because they mean
    // that another machine may run the job too.
    if let Some(first) = first.filter(|_| context.out.is_terminal()) {
        context.out.line(&printable(&first.name))?;
    }
    warn_if_list_is_unreliable(context, &members)?;
    Ok(exit)
}
