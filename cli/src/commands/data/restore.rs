use super::import;
use crate::commands::pattern::RULE;
use crate::commands::write::WaitArgs;
use crate::complete;
use crate::context::Context;
use crate::exit::Abort;
use crate::render::text;
use chinwag_api::{Existing, Exit, ImportQuery, Pattern};

/// Restore keys from a snapshot
///
/// Matching keys that were changed or deleted since the snapshot get their old values back, on all members.
/// Keys that are not in the snapshot are left alone, and so are keys that another client writes during the
/// restore.
///
/// The overwritten values are saved first, in a file for `chinwag data import`.
/// After an error, run the same command again to continue.
///
/// A counter counts once, however many members restore it. Increments that this member hasn't received yet add
/// to it. If the snapshot may include such increments, the key is skipped, because they would count twice.
///
/// A value with a --ttl gets the time that it has left, or is omitted if it has expired. Values written with
/// --ephemeral are skipped. A key that was in conflict gets all its values again.
/// If anything is skipped, its key is listed and the exit code is 1.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag data restore latest 'app/*' --dry-run
  chinwag data restore 2026-12-23 greeting")]
pub(crate) struct RestoreArgs {
    /// `latest`, `yesterday`, or the start of a name from `chinwag data snapshots`, such as 2026-12-23
    snapshot: String,
    #[arg(required = true, value_name = "PATTERN", add = complete::keys())]
    #[arg(help = format!("The keys to restore, such as cfg/mail or 'cfg/*'. {RULE}"))]
    patterns: Vec<Pattern>,
    /// What to do with a key that has another value now
    #[arg(long, value_enum, value_name = "WHAT", default_value_t)]
    existing: ExistingArg,
    /// After damage to this member's disk, don't wait for the members that may have these keys
    ///
    /// If one of them returns, its increments count twice, and its later writes may be undone.
    #[arg(long)]
    force: bool,
    /// Write counters although this member may lack some of their increments
    ///
    /// If such an increment arrives later, it counts twice.
    #[arg(long)]
    counters: bool,
    /// Show what would be restored, and write nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    wait: WaitArgs,
}

/// The value of `--existing`: what a restore does with a key that differs from the snapshot.
#[derive(Debug, Clone, Copy, Default, clap::ValueEnum)]
enum ExistingArg {
    /// Leave the key as it is, and restore only deleted keys
    Skip,
    /// Give the key its old value
    #[default]
    Overwrite,
}

impl RestoreArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        let query = ImportQuery {
            snapshot: Some(self.snapshot.clone()),
            pattern: Some(self.patterns.iter().map(Pattern::as_str).collect::<Vec<_>>().join("\n")),
            existing: match self.existing {
                ExistingArg::Skip => Existing::Skip,
                ExistingArg::Overwrite => Existing::Overwrite,
            },
            undo: true,
            force: self.force,
            counters: self.counters,
            dry_run: self.dry_run,
            ..import::query(&self.wait)
        };
        let done = client.import(std::io::empty(), &query).await?;
        if !query.dry_run {
            context.out.on_stored();
        }
        // `latest` may name a newer snapshot by the time that the command is repeated.
        let again = self.command(done.snapshot.as_deref().unwrap_or(&self.snapshot));
        import::report(context, &client, &self.wait, &done, &again).await
    }

    /// This command for the snapshot `name`, without the wait.
    fn command(&self, name: &str) -> String {
        let patterns: Vec<String> =
            self.patterns.iter().map(|pattern| text::argument(pattern.as_str())).collect();
        let existing = match self.existing {
            ExistingArg::Skip => " --existing skip",
            ExistingArg::Overwrite => "",
        };
        let force = if self.force { " --force" } else { "" };
        let dry_run = if self.dry_run { " --dry-run" } else { "" };
        format!(
            "chinwag data restore {} {}{existing}{force}{dry_run}",
            text::argument(name),
            patterns.join(" ")
        )
    }
}
