//! `doctor --reach`: which members can reach each other.

use crate::context::Context;
use crate::exit::Abort;
use crate::render::output::Tone;
use crate::render::text::{self, Align, count};
use chinwag_api::english::by_number;
use chinwag_api::{Client, Exit, MemberState, Reach, ReachFailure, ReachMember, human};
use chinwag_base::NodeId;
use chinwag_base::key::printable;

/// The most down members that the summary names.
const DOWN_MEMBERS_NAMED_MAX: usize = 8;

pub(super) async fn run(context: &mut Context, client: &Client) -> Result<Exit, Abort> {
    let reach = client.reach().await?;
    let silent = silent_member_rows(&reach);
    let pairs = unreachable_pair_rows(&reach);
    let exit = if silent.is_empty() && pairs.is_empty() { Exit::Yes } else { Exit::No };
    if context.out.json(&reach)? {
        return Ok(exit);
    }
    context.out.line(&summary(&reach, exit))?;
    let of = [("MEMBER", Align::Left), ("WHAT", Align::Left)];
    let tone = |_| Some(Tone::Warning);
    if !silent.is_empty() {
        context.out.table(&of, &silent, tone)?;
    }
    let between = [("FROM", Align::Left), ("TO", Align::Left), ("WHAT", Align::Left)];
    if !pairs.is_empty() {
        context.out.table(&between, &pairs, tone)?;
    }
    Ok(exit)
}

fn summary(reach: &Reach, exit: Exit) -> String {
    let answers = reach.answers.len();
    let after = human::duration_ms(reach.after_ms);
    let has_answered = |member: &&ReachMember| reach.answers.iter().any(|answer| answer.id == member.id);
    let late = reach.slow.iter().filter(|member| !has_answered(member)).count();
    let all = answers + late + reach.missing.len() + reach.down.len();

    let down: Vec<String> = reach.down.iter().map(|member| printable(&member.name).into_owned()).collect();
    let down = match down.as_slice() {
        [] => String::new(),
        [one] => format!(" {one} is offline and was not asked."),
        [first, .., last] if down.len() > DOWN_MEMBERS_NAMED_MAX => {
            format!(
                " {} are offline and were not asked: {first} to {last}.",
                count(down.len() as u64, "member")
            )
        }
        _ => format!(" {} are offline and were not asked.", text::list(&down)),
    };
    if all - reach.down.len() == 1 {
        return format!("There is no other member to ask.{down}");
    }

    // In a large overlay a member pings only some of the others.
    let is_full_mesh = reach.answers.iter().all(|answer| answer.reachable as usize + 1 >= answers);
    let slow: Vec<String> = reach.slow.iter().map(|member| printable(&member.name).into_owned()).collect();
    let result = if !slow.is_empty() {
        format!(". A round trip to {} takes too long for this test", text::names(&slow))
    } else if exit != Exit::Yes {
        String::new()
    } else if is_full_mesh {
        ", and all reach each other".to_owned()
    } else {
        ", and each reaches those that it is connected to".to_owned()
    };
    format!("{answers} of {} answered within {after}{result}.{down}", count(all as u64, "member"))
}

/// Returns a table row for each member that did not answer.
fn silent_member_rows(reach: &Reach) -> Vec<Vec<String>> {
    let line = |member: &ReachMember| {
        let failing =
            |id: NodeId| reach.answers.iter().filter(|a| a.unreachable.iter().any(|u| u.id == id)).count();
        let failing = failing(member.id);
        let all = reach.answers.len();
        let state = if member.state == MemberState::Suspect { ", suspect" } else { "" };
        // In a large overlay only some members are connected to the silent member.
        let heard = match failing {
            n if n == all => "; no member reaches it".to_owned(),
            0 => "; no other member has failed to reach it".to_owned(),
            n => format!("; {n} {} not reach it", by_number(n, "member does", "members do")),
        };
        vec![printable(&member.name).into_owned(), format!("no answer{state}{heard}")]
    };
    reach.missing.iter().map(line).collect()
}

/// Returns a table row for each pair of responding members in which one member can't reach the other.
fn unreachable_pair_rows(reach: &Reach) -> Vec<Vec<String>> {
    let has_answered = |id: &NodeId| reach.answers.iter().any(|answer| answer.id == *id);
    let mut rows = Vec::new();
    for answer in &reach.answers {
        let by = printable(&answer.name).into_owned();
        for unreachable in answer.unreachable.iter().filter(|unreachable| has_answered(&unreachable.id)) {
            let of = printable(&unreachable.name).into_owned();
            rows.push(match unreachable.why {
                ReachFailure::Silent => {
                    vec![of, by.clone(), format!("connected, but {by} received nothing during the test")]
                }
                ReachFailure::Unconnected => {
                    vec![by.clone(), of, "no connection opened during the test".to_owned()]
                }
                ReachFailure::Down => vec![of.clone(), by.clone(), format!("{by} has declared {of} down")],
            });
        }

        if answer.more > 0 {
            let more = format!("{} more members that it does not reach", text::thousands(answer.more.into()));
            rows.push(vec!["…".to_owned(), by, more]);
        }
    }
    rows
}
