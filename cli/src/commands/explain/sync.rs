//! The second part of `explain`: the writes that a member and this daemon have not exchanged yet.

use crate::render::output::Output;
use crate::render::text::{Align, count, says, thousands};
use chinwag_api::english::by_number;
use chinwag_api::{Client, Diff, DiffKey, Failure, Kind, Member};
use chinwag_base::ReservedPrefix;
use chinwag_base::key::printable;

/// The most keys that the text output lists; `--json` lists up to a thousand.
const KEYS_SHOWN_MAX: usize = 20;

/// Compares the daemon with `member`. Returns `None` if the member is the daemon itself, or its writes are
/// unknown.
pub(super) async fn compare(client: &Client, member: &Member) -> Result<Option<Diff>, Failure> {
    if member.is_self || member.via.is_none() && member.behind.is_none() {
        return Ok(None);
    }
    match client.diff(&member.id.to_string()).await {
        Ok(diff) => Ok(Some(diff)),
        // The connection has closed since the member was listed.
        Err(failure) if failure.kind == Kind::Refused => Ok(None),
        Err(failure) => Err(failure),
    }
}

pub(super) fn print(out: &mut Output, diff: &Diff) -> std::io::Result<()> {
    for line in summary(diff) {
        out.line(&out.localize_hint(&line))?;
    }
    let keys = Vec::from_iter(diff.keys.chunk_by(|a, b| label(&a.key) == label(&b.key)));
    let row = |same: &&[DiffKey]| {
        vec![label(&same[0].key), thousands(same.iter().map(|key| key.writes).sum::<u64>())]
    };
    let rows = Vec::from_iter(keys.iter().take(KEYS_SHOWN_MAX).map(row));
    if rows.is_empty() {
        return Ok(());
    }
    out.table(&[("KEY", Align::Left), ("WRITES", Align::Right)], &rows, |_| None)?;
    match keys.len().saturating_sub(KEYS_SHOWN_MAX) as u64 + diff.more_keys {
        0 => Ok(()),
        more => out.line(&format!("… and {} more", count(more, "key"))),
    }
}

/// The key, or the file or service for which a reserved key stands.
fn label(key: &str) -> String {
    let key = printable(key);
    let rest = key.split_once('/').map_or("", |(_, rest)| rest);
    match (ReservedPrefix::of(&key), rest.rsplit_once('/'), rest.split_once('/')) {
        (Some(ReservedPrefix::Files), Some((name, _)), _) => format!("{name} (file)"),
        (Some(ReservedPrefix::Services), _, Some((_, name))) => format!("{name} (service)"),
        _ => key.into_owned(),
    }
}

fn summary(diff: &Diff) -> Vec<String> {
    let name = printable(&diff.name);
    if diff.in_sync {
        return vec![format!("{name} is in sync with this daemon (digest {:#})", diff.digest)];
    }
    if !diff.clock_known {
        return vec![format!("{name} has not reported its state yet; try again in a moment")];
    }

    let mut lines = Vec::new();
    let says = says(&diff.reported_by);
    match diff.they_lack {
        0 => lines.push(format!("{name} has all writes of this daemon{says}")),
        n if !diff.state.is_online() => {
            lines.push(format!("{name} has not confirmed {}{says}", count(n, "write")));
        }
        n => lines.push(format!("{name} may be missing {}", count(n, "write"))),
    }
    if diff.beyond_log > 0 {
        let n = thousands(diff.beyond_log);
        lines.push(format!(
            "the log no longer has {n} of them, so {name} will receive a full copy of the keys"
        ));
    }

    for writer in &diff.we_lack {
        let is = by_number(writer.writes, "is", "are");
        let writes = count(writer.writes, "write");
        lines.push(format!("{writes} by {} {is} missing here", printable(&writer.name)));
    }
    if diff.we_may_lack_more {
        lines.push("more are missing here; the member reports them once these have arrived".to_owned());
    }

    if diff.they_lack == 0 && diff.we_lack.is_empty() && diff.state.is_online() {
        lines.push(
            "both have the same writes but different values: run chinwag doctor --store, and report this"
                .to_owned(),
        );
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_api::{DiffWriter, MemberState};

    fn diff() -> Diff {
        Diff {
            name: "gamma".into(),
            id: chinwag_base::NodeId::from_bytes([3; 32]),
            state: MemberState::Alive,
            in_sync: false,
            clock_known: true,
            digest: Default::default(),
            their_digest: None,
            they_lack: 0,
            reported_by: None,
            keys: Vec::new(),
            more_keys: 0,
            beyond_log: 0,
            we_lack: Vec::new(),
            we_may_lack_more: false,
        }
    }

    #[test]
    fn files_and_services_are_listed_by_their_names() {
        let labels = ["cfg/a/b", "_files/a/b/006e", "_services/12D3/web"].map(label);
        assert_eq!(labels, ["cfg/a/b", "a/b (file)", "web (service)"]);
    }

    #[test]
    fn a_diff_shows_missing_writes_in_both_directions() {
        let alpha = DiffWriter { name: "alpha".into(), id: diff().id, writes: 1 };
        let both = Diff { they_lack: 1_204, beyond_log: 4, we_lack: vec![alpha], ..diff() };
        assert_eq!(
            summary(&both),
            [
                "gamma may be missing 1,204 writes",
                "the log no longer has 4 of them, so gamma will receive a full copy of the keys",
                "1 write by alpha is missing here",
            ]
        );
        assert_eq!(summary(&Diff { in_sync: true, ..diff() }).len(), 1);
        assert!(summary(&Diff { clock_known: false, ..diff() })[0].contains("not reported"));
        assert!(summary(&diff())[1].contains("report this"), "equal clocks and unequal state");
    }
}
