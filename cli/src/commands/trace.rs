use super::write::FieldArgs;
use crate::complete;
use crate::context::Context;
use crate::exit::Abort;
use crate::render::text::{Align, UNKNOWN};
use crate::render::time::timestamp_ms;
use chinwag_api::{Exit, Trace, TraceMember, TracePath, human};
use chinwag_base::NodeId;
use chinwag_base::key::printable;
use clap::builder::NonEmptyStringValueParser;
use std::collections::BTreeSet;
use std::time::Duration;

/// Show how and when a key's last write reached each member
///
/// Each daemon remembers its last 4,096 writes since it started. AFTER compares the writer's clock with the
/// member's, so it is off by the difference between them, which `chinwag doctor` shows.
/// Exits with 1 if any member, online or not, is missing the write.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag trace greeting
  chinwag trace user --field city")]
pub(crate) struct TraceArgs {
    /// The key
    #[arg(value_name = "KEY", add = complete::keys(), value_parser = NonEmptyStringValueParser::new())]
    key: String,
    #[command(flatten)]
    field: FieldArgs,
}

impl TraceArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let trace = context.client()?.trace(&self.key, &self.field.field).await?;
        let is_missed = |member: &TraceMember| {
            matches!(member.path, TracePath::Lacks | TracePath::Silent | TracePath::Offline)
        };
        let exit = if trace.members.iter().any(is_missed) { Exit::No } else { Exit::Yes };
        if context.out.json(&trace)? {
            return Ok(exit);
        }
        let columns = [("MEMBER", Align::Left), ("AFTER", Align::Right), ("HOW", Align::Left)];
        context.out.table(&columns, &delivery_tree_rows(&trace), |_| None)?;
        let at = timestamp_ms(trace.written_unix_ms);
        let writer = printable(&trace.writer);
        context.out.note(&format!("Written {at} by {writer}. Each time is by that member's own clock."))?;
        Ok(exit)
    }
}

/// Returns the rows of the write's delivery tree, in which each member is listed below the member that sent
/// it the write.
fn delivery_tree_rows(trace: &Trace) -> Vec<Vec<String>> {
    let mut rows = Vec::new();
    let mut shown = BTreeSet::new();
    let is_root = |member: &&TraceMember| {
        let from = member.from_id;
        from.is_none_or(|from| from == member.id || !trace.members.iter().any(|other| other.id == from))
    };
    for root in trace.members.iter().filter(is_root) {
        append_subtree_rows(trace, root, "", "", &mut shown, &mut rows);
    }
    // Members that name each other as the source form a cycle without a root, and are listed last.
    for rest in &trace.members {
        if !shown.contains(&rest.id) {
            append_subtree_rows(trace, rest, "", "", &mut shown, &mut rows);
        }
    }
    rows
}

fn append_subtree_rows(
    trace: &Trace,
    member: &TraceMember,
    first: &str,
    rest: &str,
    shown: &mut BTreeSet<NodeId>,
    rows: &mut Vec<Vec<String>>,
) {
    if !shown.insert(member.id) {
        return;
    }
    rows.push(vec![
        format!("{first}{}", printable(&member.name)),
        format_delay(trace, member),
        describe_path(member),
    ]);
    let below: Vec<&TraceMember> =
        trace.members.iter().filter(|m| m.from_id == Some(member.id) && !shown.contains(&m.id)).collect();
    for (n, child) in below.iter().enumerate() {
        let is_last = n + 1 == below.len();
        let (branch, trunk) = if is_last { ("╰ ", "  ") } else { ("├ ", "│ ") };
        append_subtree_rows(trace, child, &format!("{rest}{branch}"), &format!("{rest}{trunk}"), shown, rows);
    }
}

/// Formats the delay from the write until it was durable at `member`.
/// Clock skew between the two can make it negative.
fn format_delay(trace: &Trace, member: &TraceMember) -> String {
    let Some(durable) = member.durable_unix_ms else { return UNKNOWN.to_owned() };
    let ms = i128::from(durable) - i128::from(trace.written_unix_ms);
    match u64::try_from(ms) {
        Ok(ms) => human::duration(Duration::from_millis(ms)),
        Err(_) => format!("-{}", human::duration_ms(ms.unsigned_abs() as f64)),
    }
}

fn describe_path(member: &TraceMember) -> String {
    let from = member
        .from
        .as_deref()
        .map_or_else(|| "an unknown member".into(), |from| printable(from).into_owned());
    let how = match member.path {
        TracePath::Local => "written".to_owned(),
        TracePath::Pushed => format!("pushed by {from}"),
        TracePath::Relayed => format!("relayed by {from}"),
        TracePath::Synced => format!("fetched from {from}"),
        TracePath::Transferred => format!("by state transfer from {from}"),
        TracePath::Forgotten => "has it, but does not remember how it arrived".to_owned(),
        TracePath::Lacks => "does not have it".to_owned(),
        TracePath::Silent => "does not answer".to_owned(),
        TracePath::Unconnected => "not connected, so not asked".to_owned(),
        TracePath::Offline => "offline, and has not confirmed it".to_owned(),
        TracePath::OfflineHolds => "offline, but has it".to_owned(),
        _ => "in an unknown way; is this program older than the daemon?".to_owned(),
    };
    if member.arrived_unix_ms.is_some() && member.durable_unix_ms.is_none() {
        return how + ", not durable yet";
    }
    how
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(n: u8, path: TracePath, from: Option<u8>, after: Option<i64>) -> TraceMember {
        let id = |n| NodeId::from_bytes([n; 32]);
        let at = |ms: i64| (1_800_000_000_000 + ms) as u64;
        TraceMember {
            name: format!("m{n}"),
            id: id(n),
            path,
            from: from.map(|n| format!("m{n}")),
            from_id: from.map(id),
            arrived_unix_ms: after.map(at),
            durable_unix_ms: after.map(at),
        }
    }

    fn tree_rows(members: Vec<TraceMember>) -> Vec<String> {
        let trace = Trace {
            key: "k".into(),
            dot: "x".into(),
            writer: "m1".into(),
            writer_id: NodeId::from_bytes([1; 32]),
            written_unix_ms: 1_800_000_000_000,
            members,
        };
        delivery_tree_rows(&trace).into_iter().map(|row| row.join(" | ")).collect()
    }

    #[test]
    fn the_trace_tree_lists_each_member_below_the_member_that_sent_it_the_write() {
        let rows = tree_rows(vec![
            member(1, TracePath::Local, None, Some(2)),
            member(2, TracePath::Pushed, Some(1), Some(41)),
            member(3, TracePath::Synced, Some(2), Some(94)),
            member(6, TracePath::Relayed, Some(3), Some(120)),
            member(4, TracePath::Pushed, Some(1), Some(-3_600_000)),
            member(5, TracePath::Lacks, None, None),
        ]);
        assert_eq!(
            rows,
            [
                "m1 | 2 ms | written",
                "├ m2 | 41 ms | pushed by m1",
                "│ ╰ m3 | 94 ms | fetched from m2",
                "│   ╰ m6 | 120 ms | relayed by m3",
                "╰ m4 | -1h00m | pushed by m1",
                "m5 | – | does not have it",
            ]
        );
    }

    #[test]
    fn the_trace_tree_includes_members_whose_sender_is_unlisted_or_in_a_cycle() {
        let gone = tree_rows(vec![member(3, TracePath::Transferred, Some(9), Some(5))]);
        assert_eq!(gone, ["m3 | 5 ms | by state transfer from m9"]);
        let circle = tree_rows(vec![
            member(2, TracePath::Synced, Some(3), Some(5)),
            member(3, TracePath::Synced, Some(2), Some(6)),
        ]);
        assert_eq!(circle, ["m2 | 5 ms | fetched from m3", "╰ m3 | 6 ms | fetched from m2"]);
    }
}
