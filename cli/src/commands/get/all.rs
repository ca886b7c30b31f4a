//! The output of `get --all`: a row for each member, and whether they agree.

use crate::render::output::{Output, Tone};
use crate::render::text::{self, Align, UNKNOWN};
use crate::render::time::{past_moment, timestamp_ms};
use chinwag_api::{Answer, Answers, Exit, MemberAnswer, Trace, TracePath, ValueComparison};
use chinwag_base::key::printable;
use std::collections::BTreeSet;

pub(super) fn print(out: &mut Output, answers: &Answers) -> std::io::Result<Exit> {
    let exit = match answers.result {
        ValueComparison::Agree => Exit::Yes,
        ValueComparison::Differ => Exit::No,
        ValueComparison::Inconclusive => Exit::Inconclusive,
    };
    if out.json(answers)? {
        return Ok(exit);
    }

    let Answers { members, trace, .. } = answers;
    // The heading names the writer, because another member may have a later write than this daemon knows.
    let heading = trace.as_ref().map(|trace| format!("LAST WRITE, BY {}", printable(&trace.writer)));
    let mut columns = vec![("MEMBER", Align::Left), ("VALUE", Align::Left)];
    columns.extend(heading.as_deref().map(|heading| (heading, Align::Left)));

    let mut rows = Vec::new();
    for member in members {
        let mut row = vec![printable(&member.name).into_owned(), describe_answer(member, members)];
        row.extend(trace.as_ref().map(|trace| describe_arrival(member, trace)));
        rows.push(row);
    }

    out.table(&columns, &rows, |row| members[row].answer.digest().is_none().then_some(Tone::Warning))?;
    out.line(&conclusion(answers))?;
    Ok(exit)
}

fn describe_answer(member: &MemberAnswer, all: &[MemberAnswer]) -> String {
    let text = match &member.answer {
        Answer::Value { digest, preview } => {
            // Long values may differ only after their previews end.
            let is_ambiguous = all.iter().any(|other| match &other.answer {
                Answer::Value { digest: theirs, preview: shown } => shown == preview && theirs != digest,
                _ => false,
            });
            if is_ambiguous { format!("{preview} (digest {digest:#})") } else { preview.clone() }
        }
        Answer::NoSuchKey => "(no such key)".to_owned(),
        Answer::NotReady { why } => format!("(not ready: {why})"),
        Answer::NotConnected => "(not connected)".to_owned(),
        Answer::Timeout => "(does not answer)".to_owned(),
        Answer::Offline { last_seen_unix_ms: Some(seen) } => {
            format!("({}, last seen {})", member.state, past_moment(*seen))
        }
        Answer::Offline { last_seen_unix_ms: None } => format!("({})", member.state),
    };
    printable(&text).into_owned()
}

fn describe_arrival(member: &MemberAnswer, trace: &Trace) -> String {
    let Some(arrival) = trace.members.iter().find(|it| it.id == member.id) else { return UNKNOWN.to_owned() };
    let from = printable(arrival.from.as_deref().unwrap_or("a peer"));
    let how = match arrival.path {
        TracePath::Local => "written".to_owned(),
        TracePath::Pushed => format!("pushed by {from}"),
        TracePath::Relayed => format!("relayed by {from}"),
        TracePath::Synced => format!("fetched from {from}"),
        TracePath::Transferred => format!("by state transfer from {from}"),
        TracePath::Mailed => format!("by mail from {from}"),
        TracePath::Left => return "a letter with it waits".to_owned(),
        TracePath::Forgotten => return "has it".to_owned(),
        TracePath::OfflineHolds => {
            return format!("had it when last seen{}", text::says(&arrival.reported_by));
        }
        TracePath::Lacks => return "does not have it".to_owned(),
        TracePath::Offline => return "has not confirmed it".to_owned(),
        TracePath::Silent | TracePath::Unconnected => return UNKNOWN.to_owned(),
    };
    // A peer may store a write sooner than its writer, so the times of storing would look out of order.
    match arrival.durable_unix_ms.and(arrival.arrived_unix_ms) {
        Some(at) => format!("{} {how}", timestamp_ms(at)),
        None => format!("{how}, not stored yet"),
    }
}

fn conclusion(answers: &Answers) -> String {
    let digests = Vec::from_iter(answers.members.iter().filter_map(|member| member.answer.digest()));
    let answered = digests.len();
    let all = answers.members.len();
    let found = match (answers.result, answered) {
        (ValueComparison::Agree, 1) => return "This is the only member.".to_owned(),
        (ValueComparison::Agree, 2) => return "Both members agree.".to_owned(),
        (ValueComparison::Agree, _) => return format!("All {all} members agree."),
        (ValueComparison::Differ, _) => {
            format!("The members give {} different answers", BTreeSet::from_iter(digests).len())
        }
        _ if answered == all => return "This daemon has not received the list of members yet.".to_owned(),
        (_, 0 | 1) => "There is nothing to compare".to_owned(),
        _ => format!("{answered} of {all} members agree"),
    };

    let others = answers.members.iter().filter(|member| member.answer.digest().is_none());
    let others = Vec::from_iter(others.map(|member| member.name.clone()));
    if others.is_empty() {
        return format!("{found}.");
    }
    format!("{found}; the value on {} is unknown.", text::names(&others))
}
