use crate::commands::del::undo;
use crate::commands::document::Format;
use crate::commands::write::WaitArgs;
use crate::context::Context;
use crate::daemon::undo::RECORD_PREFIX;
use crate::duration::to_ms;
use crate::exit::Abort;
use crate::input;
use crate::render::output::Output;
use crate::render::text;
use crate::render::time::past_moment;
use crate::render::value::summary;
use chinwag_api::{
    Client, Existing, Exit, Failure, ImportFormat, ImportQuery, Imported, KeyList, Kind, ReplacedKey,
    SkipReason,
};
use chinwag_base::key::printable;
use chinwag_base::limits::CELL_JSON_BYTES_MAX;
use std::path::PathBuf;

/// Import keys from an export of chinwag or Consul, a JSON object or a .env file
///
/// The whole file is verified first. If it is damaged, truncated or empty, nothing is written and the exit
/// code is 1. Lines without a `checksum`, such as those written by hand, are counted as not verified. An
/// unknown field is an error, and so is a line without content, such as an empty set.
///
/// With --format the file has plain names and values. The nesting of a JSON object becomes `/`, and a value
/// that is no string is stored as it is spelled. Nothing in a .env file is expanded, so a reference such as
/// $NAME outside single quotes is a mistake. A mistake anywhere in such a file writes nothing. The keys below
/// the prefix that the file lacks are named, and stay.
///
/// Keys are written in batches. A key that already exists is an error, unless --existing says otherwise. The
/// first error ends the import and names its line, and earlier batches stay written. To continue, run it
/// again with `--existing skip`, or with `--existing overwrite` if the file has sets or maps of more than 256
/// values, which may have been written in part.
///
/// Overwritten values are saved first, in a file that can be imported again. Their keys are named with their
/// writers, other members' newest writes first.
///
/// A counter counts once, however many members import it. Its key is skipped if the line may include increments
/// that this member lacks, because they would count twice when they arrive. An export names its increments.
/// Any other line with a counter is written only while all members are in sync.
///
/// A value with a --ttl gets the time that it has left, or is omitted if it has expired. Values written with
/// --ephemeral are skipped, and so are keys that another client writes during the import. A key that was in
/// conflict gets all its values again. From Consul, flags other than 0 are skipped, and so are keys and
/// values beyond chinwag's limits. If anything is skipped, its key is listed and the exit code is 1.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  chinwag data import keys.jsonl --existing skip\n  chinwag data import .env --format env --prefix cfg/\n  consul kv export app/ | chinwag data import"
)]
pub(crate) struct ImportArgs {
    /// The file to import [default: standard input]
    file: Option<PathBuf>,
    /// The file is no export, but has this format
    #[arg(long, value_enum, ignore_case = true, conflicts_with = "partial")]
    format: Option<Format>,
    /// With --format: write the names below this prefix, such as cfg/
    #[arg(long, requires = "format")]
    prefix: Option<String>,
    /// What to do with a key that already exists
    #[arg(long, value_enum, value_name = "WHAT", default_value_t)]
    existing: ExistingArg,
    /// Accept an export with missing lines, such as the output of grep or head
    #[arg(long)]
    partial: bool,
    /// After damage to this member's disk, don't wait for the members that may have these keys
    ///
    /// If one of them returns, its increments count twice, and its later writes may be undone.
    /// This also allows a line of more than 128 MiB or a million JSON values, which takes much memory.
    #[arg(long)]
    force: bool,
    /// Write counters although this member may lack some of their increments
    ///
    /// If such an increment arrives later, it counts twice.
    #[arg(long)]
    counters: bool,
    /// Show what would be imported, and write nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    wait: WaitArgs,
}

#[derive(Debug, Clone, Copy, Default, clap::ValueEnum)]
enum ExistingArg {
    /// End with an error
    #[default]
    Fail,
    /// Leave the key as it is
    Skip,
    /// Give the key the line's content
    Overwrite,
    /// Add the line's type beside the key's other types, as a conflict; skip a key that has this type
    AddType,
}

impl ImportArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        if let Some(file) = self.file.as_deref().filter(|file| undo::has_prefix(file, RECORD_PREFIX)) {
            let failure = Failure::new(Kind::BadRequest, "this undo file has a record of the DHT, not keys");
            return Err(failure.hint(format!("chinwag dht restore {}", text::argument(file))).into());
        }
        let client = context.client()?;
        let existing = match self.existing {
            ExistingArg::Fail => Existing::Fail,
            ExistingArg::Skip => Existing::Skip,
            ExistingArg::Overwrite => Existing::Overwrite,
            ExistingArg::AddType => Existing::AddType,
        };
        let format = self.format.map(|format| match format {
            Format::Json => ImportFormat::Json,
            Format::Env => ImportFormat::Env,
        });
        let query = ImportQuery {
            format,
            prefix: self.prefix.clone(),
            existing,
            partial: self.partial,
            undo: true,
            force: self.force,
            counters: self.counters,
            dry_run: self.dry_run,
            ..query(&self.wait)
        };
        let input = input::lines(self.file.as_deref(), CELL_JSON_BYTES_MAX, &mut context.out)?.into_input();
        let done = client.import(input, &query).await.map_err(|failure| self.with_hints(failure))?;
        if !query.dry_run {
            context.out.on_stored();
        }
        // The keys that were written exist, so a repetition must accept them.
        let existing = match self.existing {
            ExistingArg::Fail | ExistingArg::Skip => "skip",
            ExistingArg::Overwrite => "overwrite",
            ExistingArg::AddType => "add-type",
        };
        let again = format!("{} --existing {existing}", self.command());
        report(context, &client, &self.wait, &done, &again).await
    }

    /// This command with its file and flags, apart from `--existing` and the wait.
    fn command(&self) -> String {
        let file = self.file.as_ref().map_or_else(String::new, |file| format!(" {}", text::argument(file)));
        let format = self.format.map_or_else(String::new, |format| format!(" --format {format}"));
        let prefix = match &self.prefix {
            None => String::new(),
            Some(prefix) if prefix.starts_with('-') => format!(" --prefix={}", text::argument(prefix)),
            Some(prefix) => format!(" --prefix {}", text::argument(prefix)),
        };
        let partial = if self.partial { " --partial" } else { "" };
        let force = if self.force { " --force" } else { "" };
        let counters = if self.counters { " --counters" } else { "" };
        let dry_run = if self.dry_run { " --dry-run" } else { "" };
        format!("chinwag data import{file}{format}{prefix}{partial}{force}{counters}{dry_run}")
    }

    /// Adds this command's file and flags to the hints that suggest another import.
    fn with_hints(&self, mut failure: Failure) -> Failure {
        for hint in &mut failure.tries {
            *hint = hint.replacen("chinwag data import", &self.command(), 1);
        }
        match failure.kind {
            Kind::CheckFailed => failure
                .hint("--partial, to import the lines that are left; remove damaged ones first")
                .hint("jq -c 'del(.checksum)' FILE    if you have edited the file on purpose"),
            _ => failure,
        }
    }
}

/// A query with the values of `--wait` and `--timeout`.
pub(super) fn query(wait: &WaitArgs) -> ImportQuery {
    ImportQuery { wait: wait.wait, timeout_ms: wait.timeout.map(to_ms), ..ImportQuery::default() }
}

/// Prints the result of an import or a restore. Returns the exit code, which is 1 if any key was skipped.
/// `again` is the command that writes the keys which are left.
pub(super) async fn report(
    context: &mut Context,
    client: &Client,
    wait: &WaitArgs,
    done: &Imported,
    again: &str,
) -> Result<Exit, Abort> {
    let out = &mut context.out;
    if !out.json(done)? {
        print_changes(out, done)?;
        let mut line = format_counts(done);
        if let Some(reply) =
            done.replication.as_ref().filter(|_| done.imported > 0 && done.snapshot.is_none())
        {
            line += &format!(" · {}", wait.format_holders(client, reply).await);
        }
        out.line(&line)?;

        if done.kept.keys.len() > text::NAMED_MAX {
            done.kept.keys.iter().try_for_each(|key| out.note(&format!("kept: {}", printable(key))))?;
        }
        // Replacing values is the purpose of a restore, and a dry run has listed its changes.
        if done.snapshot.is_none() && done.replication.is_some() {
            print_replaced(out, done)?;
        }
        if let Some(file) = &done.undo_file {
            let import = out.localize_hint("chinwag data import");
            let file = text::argument(file);
            out.line(&format!("undo for the overwritten values: {import} {file} --existing overwrite"))?;
        }
        if !done.not_in_file.is_empty() {
            out.line(&format!("not in the file, and unchanged: {}", names(&done.not_in_file)))?;
        }
    }

    for note in &done.notes {
        let note = out.localize_hint(note);
        out.note(&format!("! {note}"))?;
    }
    if done.unverified > 0 {
        let lines = text::count(done.unverified, "line");
        out.note(&format!("{lines} not verified: the checksum is missing, or the line was reformatted"))?;
    }
    for (reason, keys) in &done.skipped {
        out.note(&format!("skipped {}: {}", describe(*reason), names(keys)))?;
        if *reason == SkipReason::Counter {
            let again = out.localize_hint(again);
            out.note("  they may include increments that this member lacks, which would count twice")?;
            out.note(&format!("  try: {} && {again}", out.localize_hint("chinwag wait")))?;
            out.note(&format!("   or: {again} --counters    if no other member has such increments"))?;
        }
    }

    done.replication.iter().try_for_each(|reply| wait.check_met(reply))?;
    Ok(if done.is_complete() { Exit::Yes } else { Exit::No })
}

fn print_changes(out: &mut Output, done: &Imported) -> Result<(), Abort> {
    for change in &done.changes {
        let present = change.present.as_ref().map_or_else(|| "absent".to_owned(), summary);
        out.line(&format!("{}: {present} → {}", printable(&change.key), summary(&change.wanted)))?;
    }
    let unlisted = done.imported.saturating_sub(done.changes.len() as u64);
    if done.replication.is_none() && unlisted > 0 {
        out.line(&format!("and {} more", text::thousands(unlisted)))?;
    }
    Ok(())
}

fn print_replaced(out: &mut Output, done: &Imported) -> Result<(), Abort> {
    let named = &done.replaced[..done.replaced.len().min(text::NAMED_MAX)];
    for ReplacedKey { key, written } in named {
        let write = written.as_ref().map_or_else(String::new, |write| {
            format!(", which {} wrote {}", printable(&write.origin), past_moment(write.at_unix_ms))
        });
        out.line(&format!("replaced {}{write}", printable(key)))?;
    }
    let unnamed = done.overwritten.saturating_sub(named.len() as u64);
    if !named.is_empty() && unnamed > 0 {
        out.line(&format!("and {} more", text::thousands(unnamed)))?;
    }
    Ok(())
}

/// Formats `3 keys imported (1 overwritten) · 2 unchanged · 1 value expired`.
fn format_counts(done: &Imported) -> String {
    let keys = text::count(done.imported, "key");
    let would_be = if done.replication.is_none() { "would be " } else { "" };
    let first = match (&done.snapshot, done.overwritten) {
        (Some(name), _) => format!("{keys} {would_be}restored from {name}"),
        (None, 0) => format!("{keys} {would_be}imported"),
        (None, overwritten) => {
            format!("{keys} {would_be}imported ({} overwritten)", text::thousands(overwritten))
        }
    };
    let others = [
        (done.unchanged, format!("{} unchanged", text::thousands(done.unchanged))),
        (done.kept.count, format!("{} kept ({})", text::thousands(done.kept.count), names(&done.kept))),
        (done.expired, format!("{} expired", text::count(done.expired, "value"))),
        (done.incomplete, format!("{} incomplete", text::count(done.incomplete, "key"))),
    ];
    others
        .into_iter()
        .filter(|(count, _)| *count > 0)
        .fold(first, |line, (_, part)| format!("{line} · {part}"))
}

fn names(list: &KeyList) -> String {
    text::first_names(&list.keys, list.count)
}

fn describe(reason: SkipReason) -> &'static str {
    #[warn(clippy::wildcard_enum_match_arm)]
    match reason {
        SkipReason::Ephemeral => "values written with --ephemeral",
        SkipReason::TooLarge => "values beyond what one daemon can write to a key",
        SkipReason::Changed => "keys that another client has changed meanwhile",
        SkipReason::InvalidKey => "keys that are too long or have control characters",
        SkipReason::Reserved => "keys that only the daemon writes",
        SkipReason::ConsulFlags => "Consul's flags, but not the values",
        SkipReason::Counter => "keys with a counter",
        _ => "other values",
    }
}
