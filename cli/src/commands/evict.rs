mod offline;

use super::config::root_code;
use crate::complete;
use crate::context::Context;
use crate::exit::Abort;
use crate::render::output::Output;
use crate::render::text;
use chinwag_api::{Client, EvictRequest, Evicted, Exit, Failure, Kind, Renewed, human};
use chinwag_base::key::printable;
use clap::builder::NonEmptyStringValueParser;

/// The root code always leaves this machine an admin, and its usual occasion is a loss or a theft.
const AFTER_ROOT_EVICTION: [&str; 7] = [
    "This machine is an admin now.",
    "  add a machine: chinwag invite",
    "  make a second admin: chinwag grant MEMBER --role admin",
    "If the evicted machine was stolen:",
    "  change every password and token that the overlay's keys contain",
    "  look for members that you don't know: chinwag members",
    "  look for changed values: chinwag history",
];

/// Remove a member from the overlay permanently
///
/// Use this for a machine that was lost, stolen or reinstalled, or should no longer have access.
/// Each member disconnects from it once it has learned of the eviction, which an offline one does later.
/// The command names each member that is offline or has not confirmed the eviction.
/// The evicted machine's copy of the data is not erased, and its
/// earlier writes stay. All open invites are revoked.
///
/// Only an admin can evict, and it cannot evict an admin with the same or a lower rank number (see
/// `chinwag members -l`). When an admin is evicted, the members that it invited stay,
/// but lose the admin role.
///
/// An eviction ends if its admin is evicted with --drop, or by an admin that hasn't received it.
/// In the second case `chinwag status` warns each admin.
///
/// A machine that is found again can be invited anew, and joins as a new member.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag evict bob --dry-run
  chinwag evict bob
  chinwag evict --offline-for 30d")]
pub(crate) struct EvictArgs {
    /// The member's name or id
    #[arg(value_name = "MEMBER", add = complete::members(), value_parser = NonEmptyStringValueParser::new())]
    #[arg(required_unless_present = "offline_for")]
    member: Option<String>,
    /// Evict all members that have been offline for this long, such as 30d
    ///
    /// Only time during which this daemon or another member has seen the absence counts.
    #[arg(long, value_name = "TIME", value_parser = crate::duration::with_unit, conflicts_with_all = ["member", "drop", "root"])]
    offline_for: Option<std::time::Duration>,
    /// Don't ask for confirmation
    #[arg(short, long)]
    yes: bool,
    /// Show what would happen, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// When evicting an admin, undo its decision about NAME; can be repeated
    ///
    /// If the admin invited NAME, NAME is removed too. If it evicted NAME, NAME is readmitted.
    #[arg(long, value_name = "NAME")]
    drop: Vec<String>,
    /// Use the overlay's root code, read from standard input: this can evict any member from any machine
    #[arg(long)]
    root: bool,
}

impl EvictArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let Some(member) = self.member.clone() else {
            let time = self.offline_for.expect("a time, because clap requires it without a member");
            return offline::evict(context, time, self.yes, self.dry_run).await;
        };

        let mut root = None;
        if self.root {
            // The code is for the daemon that is meant now, and a person shouldn't type it in vain.
            context.client()?;
            root = Some(root_code::read_code(context)?);
        }
        let client = context.client()?;
        let mut request = EvictRequest { member, root, renew: None, readmit: Vec::new(), dry_run: true };

        // A dry run comes first if its plan is to be shown, or if --drop selects from it.
        if self.dry_run || !self.yes || !self.drop.is_empty() {
            let plan = self.plan(&client, &mut request).await?;
            if self.dry_run {
                if !context.out.json(&plan)? {
                    context.out.line(&describe_plan(&plan, &context.out))?;
                }
                return Ok(Exit::Yes);
            }
            if !self.yes && !confirm(context, &plan)? {
                return Ok(Exit::No);
            }
        }

        request.dry_run = false;
        let evicted = client.evict(&request).await?;
        context.out.on_stored();
        if context.out.json(&evicted)? {
            return Ok(Exit::Yes);
        }
        self.print_result(context, &evicted)?;
        Ok(Exit::Yes)
    }

    /// Asks the daemon what the eviction would do. Applies --drop to that plan, and limits `request` to it.
    async fn plan(&self, client: &Client, request: &mut EvictRequest) -> Result<Evicted, Abort> {
        let mut plan = client.evict(request).await?;
        // A mistyped name would otherwise renew the very decision that was to be dropped.
        if let Some(other) = self.drop.iter().find(|name| plan.renewed.iter().all(|one| one.name != **name)) {
            let message =
                format!("{} has neither invited nor evicted {}", printable(&plan.name), printable(other));
            let hint = "--dry-run without --drop lists the names that --drop takes";
            return Err(Failure::new(Kind::BadRequest, message).hint(hint).into());
        }
        // Dropping an invite needs only its omission. Dropping an eviction needs a pardon, and perhaps a
        // new grant.
        let is_readmitted = |one: &&Renewed| one.evicted && self.drop.contains(&one.name);
        request.readmit = plan.renewed.iter().filter(is_readmitted).map(|one| one.id).collect();
        plan.renewed.retain(|one| !self.drop.contains(&one.name));
        // Renew only the grants and evictions that were displayed:
        // a stolen admin key may sign more meanwhile.
        request.renew = Some(plan.renewed.iter().map(|one| one.id).collect());
        if !request.readmit.is_empty() {
            plan.unknown = client.evict(request).await?.unknown;
        }
        Ok(plan)
    }

    fn print_result(&self, context: &mut Context, evicted: &Evicted) -> Result<(), Abort> {
        // With --yes, no question has shown the side effects.
        let has_side_effects = !evicted.relays.is_empty()
            || !evicted.renewed.is_empty()
            || !evicted.unknown.is_empty()
            || !evicted.unread.is_empty()
            || admin_warning(evicted).is_some();
        if self.yes && has_side_effects {
            context.out.note(&describe_eviction(evicted, &context.out))?;
        }

        let Evicted { name, informed, connected, after_ms, .. } = evicted;
        context.out.done(&format!(
            "{} evicted: {informed} of {} informed after {}",
            printable(name),
            text::count(*connected as u64, "connected member"),
            human::duration_ms(*after_ms as f64)
        ))?;

        if self.root {
            for line in AFTER_ROOT_EVICTION {
                context.out.note(&context.out.localize_hint(line))?;
            }
        } else {
            context.out.note(
                "If the machine was stolen, change every password and token that the overlay's keys contain.",
            )?;
        }

        if let Some(warning) = uninformed_warning(evicted) {
            context.out.note(&warning)?;
            context.out.note(
                "  After a theft, change the secrets again and check watched files, once all of them are back.",
            )?;
        }
        Ok(())
    }
}

fn describe_plan(plan: &Evicted, out: &Output) -> String {
    let text = describe_eviction(plan, out);
    match uninformed_warning(plan) {
        Some(warning) => format!("{text}\n{warning}"),
        None => text,
    }
}

fn describe_eviction(plan: &Evicted, out: &Output) -> String {
    let name = printable(&plan.name);
    let mut text =
        format!("{name} ({}) is removed permanently; its copy of the data is not erased.", plan.id.short());
    for (evicted, what) in
        [(false, "has invited members, which stay"), (true, "has evicted members, which stay evicted")]
    {
        let renewed = plan.renewed.iter().filter(|one| one.evicted == evicted);
        let names: Vec<String> = renewed.map(|one| one.name.clone()).collect();
        if !names.is_empty() {
            text += &format!("\n{name} {what}: {}", text::all_names(&names));
        }
    }
    if !plan.unread.is_empty() {
        let unread = printable(&plan.unread.join("; ")).into_owned();
        text += &format!("\n! The letters of {name} are deleted too, and this machine has not got: {unread}");
    }
    if !plan.relays.is_empty() {
        let relays = text::all_names(&plan.relays);
        // An offline member may learn of this eviction only through one of them, so no hint removes one.
        let keep = out.localize_hint("chinwag relay add ADDRESS");
        text += &format!("\n{name} has added relays, which stay until you remove them: {relays}");
        text += "\n  Members may meet only there, so replace one that you don't know before you remove it.";
        text += &format!("\n  To keep one that you know: {keep}");
    }
    for warning in plan.unknown.iter().map(|node| unknown_warning(plan, node)).chain(admin_warning(plan)) {
        text += &format!("\n{}", out.localize_hint(&warning));
    }
    text
}

fn unknown_warning(plan: &Evicted, node: &str) -> String {
    let name = printable(&plan.name);
    let node = printable(node);
    format!(
        "! {node} gets no new grant, because this machine never knew it as a member.\n  \
         If {name} had invited it, {node} needs a new invite: chinwag invite"
    )
}

fn admin_warning(plan: &Evicted) -> Option<String> {
    let name = printable(&plan.name);
    let offline = text::all_names(&plan.offline);
    (plan.was_admin && !plan.offline.is_empty()).then(|| {
        format!(
            "! Offline members may know of other invites and evictions by {name}, which end too: {offline}\n  \
             When they are back, run: chinwag status"
        )
    })
}

/// Names each member through which the evicted machine may still read and write.
fn uninformed_warning(evicted: &Evicted) -> Option<String> {
    let mut warning = String::new();
    for (label, names) in [("Offline", &evicted.offline), ("Not confirmed yet by", &evicted.unconfirmed)] {
        if !names.is_empty() {
            warning += &format!("! {label}: {}\n", text::all_names(names));
        }
    }
    if warning.is_empty() {
        return None;
    }
    Some(
        warning
            + "  Until a member learns of an eviction, it exchanges writes with the evicted machine, and passes them on.",
    )
}

/// Asks the user to confirm the eviction. Fails if there is no terminal.
fn confirm(context: &mut Context, plan: &Evicted) -> Result<bool, Abort> {
    if !context.is_interactive() {
        let message = format!(
            "nothing was done: {} could only return as a new member, by a new invite",
            printable(&plan.name)
        );
        return Err(Failure::new(Kind::Refused, message).hint("repeat the command with --yes").into());
    }
    context.out.message(&describe_plan(plan, &context.out))?;
    Ok(context.confirm(&format!("Evict {}?", printable(&plan.name)))?)
}
