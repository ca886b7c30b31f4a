use crate::context::Context;
use crate::exit::Abort;
use crate::render::text::{count, list};
use chinwag_api::{CompactQuery, Compacted, Exit, human};

/// Reclaim disk space
///
/// The store's file never shrinks by itself. This rewrites it, and keeps only the writes that other members
/// still need. Writes wait until it is done.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag data compact")]
pub(crate) struct CompactArgs {
    /// Also delete this member's chunks that belong to no known file; this cannot be undone
    #[arg(long)]
    chunks: bool,
    /// Also delete the files that have lost their names by damage, init or join; --chunks alone lists them
    #[arg(long, requires = "chunks")]
    force: bool,
}

impl CompactArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let compacted =
            context.client()?.compact(&CompactQuery { chunks: self.chunks, force: self.force }).await?;
        if !context.out.json(&compacted)? {
            context.out.line(&summary(&compacted))?;
        }
        Ok(Exit::Yes)
    }
}

fn summary(compacted: &Compacted) -> String {
    let Compacted { before_bytes, after_bytes, log_entries, log_for, chunk_bytes } = compacted;
    let before = human::size(*before_bytes);
    let after = human::size(*after_bytes);
    let size = match before_bytes.saturating_sub(*after_bytes) {
        0 => format!("the store has {after}, and nothing to free"),
        saved => format!("the store had {before}, and has {after}: {} freed", human::size(saved)),
    };
    let log = match (*log_entries, log_for.as_slice()) {
        (0, _) => "; its log is empty".to_owned(),
        (n, []) => format!("; {} of its log will be dropped in the next round", count(n, "write")),
        (n, names) => format!("; its log keeps {} for {}", count(n, "write"), list(names)),
    };
    let chunks = chunk_bytes.map(|bytes| format!("; {} of chunks deleted", human::size(bytes)));
    size + &log + &chunks.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_compaction_summary_shows_freed_bytes_and_retained_log_entries() {
        let of = |before_bytes, after_bytes, log_entries, log_for: &[&str]| {
            let log_for = log_for.iter().map(|name| (*name).to_owned()).collect();
            summary(&Compacted { before_bytes, after_bytes, log_entries, log_for, chunk_bytes: None })
        };
        assert_eq!(
            of(4 << 20, 1 << 20, 0, &[]),
            "the store had 4.0 MiB, and has 1.0 MiB: 3.0 MiB freed; its log is empty"
        );
        assert_eq!(
            of(1 << 20, 1 << 20, 2, &["beta", "gamma"]),
            "the store has 1.0 MiB, and nothing to free; its log keeps 2 writes for beta and gamma"
        );
    }
}
