//! `chinwag lab cut` and `chinwag lab heal`, which send their action to a running lab.

use crate::complete;
use crate::context::Context;
use crate::exit::Abort;
use crate::lab::RunningLab;
use crate::render::text;
use crate::web::{LabAction, LabState};
use chinwag_api::english::by_number;
use chinwag_api::{Exit, Failure, Kind};
use chinwag_base::Name;

/// Cut some daemons of a running lab off from the others
///
/// The named daemons still reach each other, but no packet passes between them and the rest. The cut replaces
/// an earlier one, and lasts until `chinwag lab heal`, also if a daemon restarts.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag lab cut gamma
  chinwag lab cut delta epsilon")]
pub(super) struct CutArgs {
    /// The daemons on one side of the cut
    #[arg(value_name = "NAME", required = true, add = complete::daemons())]
    side: Vec<Name>,
}

/// End the cut in a running lab
///
/// If several labs have a cut, select one with -n and the name of any of its daemons.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag lab heal")]
pub(super) struct HealArgs {}

impl CutArgs {
    pub(super) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let mut labs = selected_labs(context).await?;
        retain_labs_with(&mut labs, &self.side[0])?;
        let side = self.side.iter().map(Name::to_string).collect();
        let state = only_lab(&labs, "cut NAME")?.perform(LabAction::Cut(side)).await?;
        if !context.out.json(&state)? {
            let verb = by_number(state.cut.len(), "is", "are");
            context.out.done(&format!(
                "{} {verb} cut off from {}",
                text::names(&state.cut),
                other_side(&state)
            ))?;
        }
        Ok(Exit::Yes)
    }
}

impl HealArgs {
    pub(super) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let mut labs = selected_labs(context).await?;
        let has_cut = |lab: &RunningLab| !lab.state().cut.is_empty();
        if labs.iter().any(has_cut) {
            labs.retain(has_cut);
        }
        let lab = only_lab(&labs, "heal")?;
        let state = lab.perform(LabAction::Heal).await?;
        if context.out.json(&state)? {
            return Ok(Exit::Yes);
        }
        let before = lab.state();
        let verb = by_number(before.cut.len(), "is", "are");
        if has_cut(lab) {
            let side = text::names(&before.cut);
            context.out.done(&format!("{side} {verb} no longer cut off from {}", other_side(before)))?;
        } else {
            context.out.done("the lab has no cut")?;
        }
        Ok(Exit::Yes)
    }
}

/// The running labs, or those with the daemon that `-n` names. There is at least one.
async fn selected_labs(context: &Context) -> Result<Vec<RunningLab>, Failure> {
    if context.global.invocation.selects_daemon() {
        return Err(Failure::new(Kind::BadRequest, "--overlay and --socket don't select a lab")
            .hint("-n with the name of one of its daemons"));
    }
    let mut labs = RunningLab::list(&context.runtime).await?;
    if labs.is_empty() {
        return Err(Failure::new(Kind::Unreachable, "no lab is running for this user")
            .hint("chinwag lab    in another terminal"));
    }
    // CHINWAG_NAME usually names the user's own daemon, which is in no lab.
    if let Some(name) = &context.global.name
        && context.global.invocation.has_name()
    {
        retain_labs_with(&mut labs, name)?;
    }
    Ok(labs)
}

fn retain_labs_with(labs: &mut Vec<RunningLab>, name: &Name) -> Result<(), Failure> {
    let members = labs.iter().flat_map(|lab| &lab.state().members);
    let names = Vec::from_iter(members.map(|member| member.name.clone()));
    labs.retain(|lab| lab.has_member(name.as_str()));
    if labs.is_empty() {
        return Err(crate::lab::no_such_member(name.as_str(), &names));
    }
    Ok(())
}

fn only_lab<'a>(labs: &'a [RunningLab], command: &str) -> Result<&'a RunningLab, Failure> {
    if let [lab] = labs {
        return Ok(lab);
    }
    let mut failure = Failure::new(Kind::BadRequest, format!("{} labs match; pick one with -n", labs.len()));
    for lab in labs {
        failure = failure.hint(format!("chinwag -n {} lab {command}", lab.state().seen_by));
    }
    Err(failure)
}

fn other_side(state: &LabState) -> String {
    let names = state.members.iter().map(|member| member.name.clone());
    text::names(&Vec::from_iter(names.filter(|name| !state.cut.contains(name))))
}
