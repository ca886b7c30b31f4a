mod selection;
pub(super) mod undo;

use super::pattern::RULE;
use super::write::{self, FieldArgs, IfArgs, WaitArgs};
use crate::complete;
use crate::context::Context;
use crate::daemon::undo::is_one_type;
use crate::exit::Abort;
use crate::render::text;
use crate::render::value::{brief, key_path};
use chinwag_api::{
    CellKind, CellQuery, Client, Exit, Failure, Kind, Operation, Outcome, Pattern, Schema, WriteOp,
    WriteReply,
};
use chinwag_base::key::printable;
use chinwag_base::limits::BATCH_OPS_MAX;
use clap::ValueEnum as _;
use selection::Selection;
use serde::Serialize;
use std::path::Path;

/// The size of a batch that is repeated because another client keeps writing one of its keys. The daemon saves
/// a smaller batch sooner, so such a write is less likely to come between that and the delete.
const CONTENDED_BATCH_KEYS: usize = 256;

/// The most deleted keys that are listed on a terminal.
const LISTED_KEYS_MAX: usize = 20;

/// Delete keys
///
/// Saves the values first, and prints the command that undoes the delete. They are saved in a file in the
/// data directory, which keeps 100 such files for 30 days, up to 2 GiB in all. Files whose values
/// `chinwag history` also has are removed first.
///
/// `chinwag data snapshots` lists recent deletes, each with its undo.
///
/// If the keys why? and whys exist, `del 'why?'` deletes only the first, because the name of a key is no
/// pattern. A repetition would delete whys, so it is refused for as long as `chinwag history` remembers the
/// key why?. In a script, write 'why\?', which always means that one key.
///
/// A key that doesn't exist is not an error. Many keys are deleted in several writes; after an error, the
/// same command continues.
///
/// Just after a start, a waking or a reconnection, it first waits up to 3s for the writes that this member has
/// missed. If some are still missing, it deletes what it has and says so; with --wait the exit code is then 7.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag del greeting
  chinwag del lunch dinner --wait all
  chinwag del 'cache/*' --dry-run  # lists the keys, and deletes nothing
  chinwag del user/7 --field address")]
pub(crate) struct DelArgs {
    #[arg(required = true, value_name = "KEY", add = complete::keys())]
    #[arg(help = format!("Keys, or patterns with * or ? in quotes. {RULE}; to delete those, write 'cfg/*'"))]
    keys: Vec<Pattern>,
    #[command(flatten)]
    field: FieldArgs,
    /// Delete only this type, if several were written concurrently
    #[arg(long, value_enum, value_name = "TYPE")]
    kind: Option<Type>,
    /// List the keys that would be deleted, and delete nothing
    #[arg(long, conflicts_with_all = ["field", "kind", "condition"])]
    dry_run: bool,
    /// Don't save the values for an undo; they still stay in `chinwag history` and in snapshots
    #[arg(long)]
    no_undo: bool,
    #[command(flatten)]
    condition: IfArgs,
    #[command(flatten)]
    wait: WaitArgs,
}

/// The types of a cell.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Type {
    Register,
    Counter,
    Set,
    Flag,
    Map,
}

impl From<Type> for CellKind {
    fn from(kind: Type) -> Self {
        match kind {
            Type::Register => CellKind::Register,
            Type::Counter => CellKind::Counter,
            Type::Set => CellKind::Set,
            Type::Flag => CellKind::Flag,
            Type::Map => CellKind::Map,
        }
    }
}

/// The output of `del --json`: the replies to all writes as one, and the command that undoes them.
#[derive(Debug, Serialize)]
struct Deleted<'a> {
    #[serde(flatten)]
    reply: &'a WriteReply,
    #[serde(skip_serializing_if = "Option::is_none")]
    undo: Option<&'a str>,
}

impl Schema for Deleted<'_> {
    const SCHEMA: &'static str = WriteReply::SCHEMA;
}

impl DelArgs {
    pub(crate) async fn run(mut self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        // The daemon's own wait before a delete comes too late for the listing of keys.
        let needs_listing = self.keys.iter().any(|key| key.literal().is_none_or(|key| key.ends_with('/')));
        let behind = if needs_listing { client.barrier().await?.behind } else { Vec::new() };
        for key in &mut self.keys {
            if let Some(name) = selection::as_existing_name(&client, key).await? {
                context.out.note(&format!(
                    "{} is the name of a key, so it is not a pattern",
                    printable(key.as_str())
                ))?;
                *key = name;
            }
        }

        let is_partial = !self.field.field.is_empty() || self.kind.is_some();
        if (is_partial || self.condition.is_set()) && !self.is_one_key() {
            let message = "--field, --kind and --if apply to one key, not to several or to a pattern";
            return Err(Failure::new(Kind::BadRequest, message).into());
        }

        let selection = Selection::resolve(&client, &self.keys).await?;
        if self.dry_run {
            write::warn_if_behind(&mut context.out, &behind)?;
            return selection.print_existing(context, &client).await;
        }

        let mut done = None;
        let result = self.send(&client, &selection, &mut done).await;
        if let Some(reply) = &mut done {
            context.out.on_stored();
            add_behind(reply, behind);
            reply.met &= self.wait.wait.is_none() || reply.behind.is_empty();
        }

        let undo_file = done.as_mut().and_then(|reply| reply.undo_file.take());
        let command = undo_file.as_ref().map(|file| undo::format_command(&context.out, file));
        if let Some(reply) = &done
            && !context.out.json(&Deleted { reply, undo: command.as_deref() })?
        {
            self.print(context, &client, reply, &selection, undo_file.as_deref()).await?;
        }
        if let Some(command) = command {
            context.out.note(&format!("undo: {command}"))?;
        }

        result?;
        done.iter().try_for_each(|reply| self.wait.check_complete(&mut context.out, reply))?;
        Ok(Exit::Yes)
    }

    fn is_one_key(&self) -> bool {
        matches!(&self.keys[..], [key] if key.literal().is_some())
    }

    fn operations(&self, keys: &[(&str, Option<CellKind>)]) -> Vec<Operation> {
        let del = |key: &str, kind: Option<Type>| Operation {
            field: self.field.field.clone(),
            ..WriteOp::Del { key: key.to_owned(), kind: kind.map(CellKind::from) }.into()
        };
        let mut ops = Vec::new();
        for &(key, kind) in keys {
            if kind == Some(CellKind::Conflict) {
                // A pattern deletes all types of a key. For a named key, the daemon asks for `--kind`.
                ops.extend(Type::value_variants().iter().map(|kind| del(key, Some(*kind))));
            } else {
                ops.push(self.condition.clone().apply(del(key, self.kind)));
            }
        }
        if ops.is_empty() {
            // No key has the pattern's name, so this changes nothing.
            // With `--wait`, it waits until the members have the earlier deletes.
            ops.push(del(self.keys[0].as_str(), None));
        }
        ops
    }

    /// Deletes the selected keys in batches, and merges their replies into `done`.
    async fn send(
        &self,
        client: &Client,
        selection: &Selection,
        done: &mut Option<WriteReply>,
    ) -> Result<(), Failure> {
        let keys: Vec<(&str, Option<CellKind>)> = selection.keys().collect();
        let mut left = &keys[..];
        let mut size = BATCH_OPS_MAX;
        let failure = loop {
            let (batch, rest) = left.split_at(size.min(left.len()));
            let mut request = self.wait.request(self.operations(batch));
            request.undo = !self.no_undo;
            request.undo_file = done.as_ref().and_then(|done| done.undo_file.clone());
            // One unmet wait decides the exit code, so the remaining batches needn't time out too.
            if done.as_ref().is_some_and(|done| !done.met) {
                request.wait = None;
            }

            match write::send(client, &request).await {
                Ok(reply) => {
                    *done = Some(merge(done.take(), reply));
                    if rest.is_empty() {
                        return Ok(());
                    }
                    left = rest;
                    size = (2 * size).min(BATCH_OPS_MAX);
                }
                // Each field of a map counts towards the size of a write.
                Err(failure) if failure.kind == Kind::TooLarge && batch.len() > 1 => size = batch.len() / 2,
                Err(failure) if is_contended(&failure) && batch.len() > CONTENDED_BATCH_KEYS => {
                    size = CONTENDED_BATCH_KEYS;
                }
                Err(failure) => break failure,
            }
        };

        let failure = match failure.kind {
            _ if self.no_undo => failure,
            Kind::Storage | Kind::Busy => failure.hint("add --no-undo to delete without saving"),
            // Without a reply, the daemon may have applied the write.
            Kind::Gone | Kind::Timeout | Kind::Interrupted => {
                failure.hint("chinwag data snapshots    lists the undo, if anything was deleted")
            }
            _ => failure,
        };

        Err(match keys.len() {
            0 | 1 => failure,
            all => {
                let deleted = text::thousands((all - left.len()) as u64);
                failure.because(format!(
                    "{deleted} deleted; {} may be left",
                    text::count(left.len() as u64, "key")
                ))
            }
        })
    }

    async fn print(
        &self,
        context: &mut Context,
        client: &Client,
        reply: &WriteReply,
        selection: &Selection,
        undo_file: Option<&Path>,
    ) -> Result<(), Abort> {
        let out = &mut context.out;
        let (deleted, absent) = deleted_and_absent(reply, selection);

        let is_terminal = out.is_terminal();
        // The reply lacks the deleted values, so they are read from the undo file.
        let saved = match undo_file {
            Some(file) if is_terminal && self.kind.is_none() => undo::first_cells(file, LISTED_KEYS_MAX),
            _ => Vec::new(),
        };
        let describe = |key: &str| {
            let path = key_path(key, &self.field.field);
            match saved.iter().find(|cell| cell.key == key) {
                Some(cell) => format!("{path} deleted (was {})", brief(&cell.content)),
                None => format!("{path} deleted"),
            }
        };

        let summary = if self.is_one_key() {
            let key = self.keys[0].prefix();
            let path = key_path(key, &self.field.field);
            let kind = self.kind.map(CellKind::from);
            if deleted.is_empty() {
                match kind {
                    Some(kind) => format!("{path} has no {kind}"),
                    None => format!("{path} does not exist"),
                }
            } else if let Some(kind) = kind
                && undo_file.is_some_and(is_one_type)
            {
                // Only one type of the key is deleted, and the key still exists.
                format!("{path}: {kind} deleted")
            } else {
                describe(key)
            }
        } else {
            if is_terminal {
                for key in deleted.iter().take(LISTED_KEYS_MAX) {
                    out.line(&describe(key))?;
                }
                if deleted.len() > LISTED_KEYS_MAX {
                    let unlisted = deleted.len() - LISTED_KEYS_MAX;
                    out.line(&format!("and {} more", text::thousands(unlisted as u64)))?;
                }
            }
            for pattern in selection.unmatched() {
                out.line(&format!("no key matches {}", printable(pattern.as_str())))?;
            }
            for key in &absent {
                out.line(&format!("{} does not exist", printable(key)))?;
            }
            format!("{} deleted", text::count(deleted.len() as u64, "key"))
        };

        out.line(&format!("{summary} · {}", self.wait.format_replication(client, reply).await))?;
        self.suggest_similar_keys(context, client, &absent).await
    }

    /// Reads each of the `absent` keys, because the daemon's error for such a read suggests a similar key.
    async fn suggest_similar_keys(
        &self,
        context: &mut Context,
        client: &Client,
        absent: &[&str],
    ) -> Result<(), Abort> {
        for key in absent.iter().take(LISTED_KEYS_MAX) {
            if let Err(missing) = client.field(key, &self.field.field, &CellQuery::default()).await {
                for hint in &missing.tries {
                    context.out.note(&format!("try: {}", context.out.localize_hint(hint)))?;
                }
            }
        }
        Ok(())
    }
}

/// The keys that a reply reports as deleted, and the named keys that didn't exist.
fn deleted_and_absent<'a>(reply: &'a WriteReply, selection: &Selection) -> (Vec<&'a str>, Vec<&'a str>) {
    let mut deleted: Vec<&str> = Vec::new();
    let mut absent: Vec<&str> = Vec::new();
    for result in &reply.results {
        match result {
            Outcome::Del { key, changed: true } => deleted.push(key),
            // A pattern deletes every type of a key in conflict, also the types that it lacks. So only a
            // named key counts as absent.
            Outcome::Del { key, changed: false } if selection.is_named(key) => absent.push(key),
            _ => {}
        }
    }

    // A key in conflict has one result for each type.
    deleted.dedup();
    (deleted, absent)
}

/// Whether the daemon has deleted nothing, because the key of one operation keeps changing. After any other
/// `busy`, the write may have been applied.
fn is_contended(failure: &Failure) -> bool {
    failure.kind == Kind::Busy && failure.op.is_some()
}

/// Combines the replies to two batches. The batch that the fewest members have decides the counts.
fn merge(earlier: Option<WriteReply>, reply: WriteReply) -> WriteReply {
    let Some(mut all) = earlier else { return reply };
    if all.met && (!reply.met || reply.holders < all.holders) {
        all.met = reply.met;
        all.holders = reply.holders;
        all.of = reply.of;
        all.lacking = reply.lacking;
    }
    all.token = format!("{},{}", all.token, reply.token).into();
    all.after_ms += reply.after_ms;
    all.undo_file = all.undo_file.or(reply.undo_file);
    all.results.extend(reply.results);
    add_behind(&mut all, reply.behind);
    all
}

fn add_behind(reply: &mut WriteReply, behind: Vec<String>) {
    reply.behind.extend(behind);
    reply.behind.sort();
    reply.behind.dedup();
}
