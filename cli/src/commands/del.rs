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
    CellKind, CellQuery, Client, DeleteRequest, Exit, Failure, Kind, Operation, Outcome, Pattern, Schema,
    WriteOp, WriteReply, WriteRequest,
};
use chinwag_base::key::printable;
use selection::Selection;
use serde::Serialize;
use std::path::Path;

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

/// The output of `del --json`: the reply, and the command that undoes the delete.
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
        // The daemon's own wait before a delete comes too late for the guards, which look at the keys.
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

        let selection = Selection::check(&client, &self.keys).await?;
        if self.dry_run {
            write::warn_if_behind(&mut context.out, &behind)?;
            return selection.print_existing(context, &client).await;
        }

        let mut reply = self.send(&client, &selection).await.map_err(|failure| self.with_hint(failure))?;
        context.out.on_stored();
        let undo_file = reply.undo_file.take();
        let command = undo_file.as_ref().map(|file| undo::format_command(&context.out, file));
        if !context.out.json(&Deleted { reply: &reply, undo: command.as_deref() })? {
            self.print(context, &client, &reply, &selection, undo_file.as_deref()).await?;
        }
        if let Some(command) = command {
            context.out.note(&format!("undo: {command}"))?;
        }
        self.wait.check_complete(&mut context.out, &reply)?;
        Ok(Exit::Yes)
    }

    fn is_one_key(&self) -> bool {
        matches!(&self.keys[..], [key] if key.literal().is_some())
    }

    async fn send(&self, client: &Client, selection: &Selection) -> Result<WriteReply, Failure> {
        let undo = !self.no_undo;
        if self.is_one_key() {
            let key = self.keys[0].prefix().to_owned();
            let del = WriteOp::Del { key, kind: self.kind.map(CellKind::from) };
            let op =
                self.condition.clone().apply(Operation { field: self.field.field.clone(), ..del.into() });
            return write::send(client, &WriteRequest { undo, ..self.wait.request(vec![op]) }).await;
        }

        let WriteRequest { wait, timeout_ms, .. } = self.wait.request(Vec::new());
        let request = DeleteRequest { wait, timeout_ms, undo, ..selection.request() };
        tokio::select! {
            reply = client.delete(&request) => reply,
            () = chinwag_os::signal::ctrl_c() => {
                Err(Failure::new(Kind::Interrupted, "interrupted: some or all of the keys may be deleted"))
            }
        }
    }

    fn with_hint(&self, failure: Failure) -> Failure {
        match failure.kind {
            _ if self.no_undo => failure,
            Kind::Storage => failure.hint("add --no-undo to delete without saving"),
            // Without a reply, the daemon may have applied the write.
            Kind::Gone | Kind::Timeout | Kind::Interrupted => {
                failure.hint("chinwag data snapshots    lists the undo, if anything was deleted")
            }
            _ => failure,
        }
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
        let (deleted, absent) = deleted_and_absent(reply);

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
            for pattern in selection.unmatched(&deleted) {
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

/// The keys that a reply reports as deleted, and those that didn't exist.
fn deleted_and_absent(reply: &WriteReply) -> (Vec<&str>, Vec<&str>) {
    let mut deleted: Vec<&str> = Vec::new();
    let mut absent: Vec<&str> = Vec::new();
    for result in &reply.results {
        if let Outcome::Del { key, changed } = result {
            if *changed { &mut deleted } else { &mut absent }.push(key);
        }
    }
    (deleted, absent)
}
