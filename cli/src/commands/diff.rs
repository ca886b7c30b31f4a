use crate::complete;
use crate::context::Context;
use crate::exit::Abort;
use crate::render::text::{Align, count, thousands};
use chinwag_api::{Diff, Exit};
use chinwag_base::key::printable;
use clap::builder::NonEmptyStringValueParser;

/// The most keys that the text output lists; `--json` lists up to a thousand.
const KEYS_SHOWN_MAX: usize = 20;

/// Show which writes a member and this daemon lack of each other
///
/// Compares the clocks that both exchanged last, and sends nothing. The member may have received more since. Exits 1 if the
/// two differ.
#[derive(Debug, clap::Args)]
pub(crate) struct DiffArgs {
    /// The name or the id of a member, or enough of it
    #[arg(value_name = "MEMBER", add = complete::members(), value_parser = NonEmptyStringValueParser::new())]
    member: String,
}

impl DiffArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let diff = context.client()?.diff(&self.member).await?;
        let exit = if diff.in_sync { Exit::Yes } else { Exit::No };
        if context.out.json(&diff)? {
            return Ok(exit);
        }
        for line in summary(&diff) {
            context.out.line(&line)?;
        }
        let rows: Vec<Vec<String>> = diff
            .keys
            .iter()
            .take(KEYS_SHOWN_MAX)
            .map(|key| vec![printable(&key.key).into_owned(), thousands(key.writes)])
            .collect();
        if rows.is_empty() {
            return Ok(exit);
        }
        context.out.table(&[("KEY", Align::Left), ("WRITES", Align::Right)], &rows, |_| None)?;
        match diff.keys.len().saturating_sub(KEYS_SHOWN_MAX) as u64 + diff.more_keys {
            0 => {}
            more => context.out.line(&format!("… and {} more", count(more, "key")))?,
        }
        Ok(exit)
    }
}

fn summary(diff: &Diff) -> Vec<String> {
    let name = printable(&diff.name);
    if diff.in_sync {
        return vec![format!("{name} has the same state as this daemon: digest {:#}", diff.digest)];
    }
    if !diff.clock_known {
        return vec![format!("{name} has not reported its state yet; try again in a moment")];
    }
    let mut lines = Vec::new();
    match diff.they_lack {
        0 => lines.push(format!("{name} lacks nothing")),
        n => lines.push(format!("{name} may lack {}", count(n, "write"))),
    }
    if diff.beyond_log > 0 {
        let n = count(diff.beyond_log, "write");
        lines.push(format!("{n} of them are no longer in the log; it will receive them by state transfer"));
    }
    for writer in &diff.we_lack {
        let is = if writer.writes == 1 { "is" } else { "are" };
        let writes = count(writer.writes, "write");
        lines.push(format!("{writes} by {} {is} missing here", printable(&writer.name)));
    }
    if diff.we_may_lack_more {
        lines.push("more are missing here; the member reports them once these have arrived".to_owned());
    }
    if diff.they_lack == 0 && diff.we_lack.is_empty() {
        lines.push(
            "both have the same writes and a different state: run chinwag check, and report this".to_owned(),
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
            keys: Vec::new(),
            more_keys: 0,
            beyond_log: 0,
            we_lack: Vec::new(),
            we_may_lack_more: false,
        }
    }

    #[test]
    fn a_diff_shows_missing_writes_in_both_directions() {
        let alpha = DiffWriter { name: "alpha".into(), id: diff().id, writes: 1 };
        let both = Diff { they_lack: 1_204, beyond_log: 4, we_lack: vec![alpha], ..diff() };
        assert_eq!(
            summary(&both),
            [
                "gamma may lack 1,204 writes",
                "4 writes of them are no longer in the log; it will receive them by state transfer",
                "1 write by alpha is missing here",
            ]
        );
        assert_eq!(summary(&Diff { in_sync: true, ..diff() }).len(), 1);
        assert!(summary(&Diff { clock_known: false, ..diff() })[0].contains("not reported"));
        assert!(summary(&diff())[1].contains("report this"), "equal clocks and unequal state");
    }
}
