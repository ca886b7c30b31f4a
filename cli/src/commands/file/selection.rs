//! Commands on several files.

use crate::context::Context;
use crate::exit::Abort;
use chinwag_api::file::normalize_name;
use chinwag_api::{Client, Exit, Failure, FilesQuery, Kind, Pattern};
use futures::{StreamExt as _, stream};
use std::cell::Cell;

/// The small files that one command has on their way at once, so that they share the members' commits. It is a
/// quarter of the transfers that a daemon runs.
const OVERLAPPING_FILES_MAX: usize = chinwag_base::limits::FILE_TRANSFERS_MAX / 4;

/// The files that the arguments of a command select.
#[derive(Default)]
pub(super) struct Selection {
    /// Sorted, and each once.
    pub(super) names: Vec<String>,
    /// Whether a wildcard has selected any of them.
    pub(super) is_by_pattern: bool,
}

/// An argument without a wildcard is one name, whether its file exists or not. So is the name of a file,
/// whatever its characters. As in a shell, a wildcard doesn't match the dot of a hidden file:
/// any member can put a `.bashrc`.
///
/// # Errors
/// `no_such_key` if a pattern matches no file.
pub(super) async fn select(
    client: &Client,
    args: &[Pattern],
    with_removed: bool,
) -> Result<Selection, Failure> {
    let mut selection = Selection::default();
    for arg in args {
        if let Some(name) = single_name(client, arg).await? {
            selection.names.push(name);
            continue;
        }
        let mut found = list(client, arg.as_str(), with_removed).await?;
        found.retain(|name| !name.starts_with('.') || arg.prefix().starts_with('.'));
        if found.is_empty() {
            return Err(
                Failure::new(Kind::NoSuchKey, format!("no file matches {arg}")).hint("chinwag file ls")
            );
        }
        selection.names.extend(found);
        selection.is_by_pattern = true;
    }

    selection.names.sort();
    selection.names.dedup();
    Ok(selection)
}

/// The one name that `arg` means; `None` if it is a pattern.
async fn single_name(client: &Client, arg: &Pattern) -> Result<Option<String>, Failure> {
    let typed = normalize_name(arg.as_str());
    let literal = arg.literal().map(normalize_name);
    if literal.as_ref() == Some(&typed) {
        return Ok(literal);
    }
    // A removed file counts too, or the repetition of an `rm` would remove other files.
    match list(client, &Pattern::escape(&typed), true).await {
        Ok(found) if found.is_empty() => Ok(literal),
        Ok(_) => Ok(Some(typed)),
        // A member that has lost names can't list files, but may still have this one.
        Err(why) if why.kind == Kind::Inconclusive && literal.is_some() => Ok(literal),
        Err(why) => Err(why),
    }
}

async fn list(client: &Client, pattern: &str, with_removed: bool) -> Result<Vec<String>, Failure> {
    let query = FilesQuery { pattern: Some(pattern.to_owned()), ..FilesQuery::default() };
    let mut files = client.files(&query).await?.files;
    if with_removed {
        files.extend(client.files(&FilesQuery { removed: true, ..query }).await?.files);
    }
    Ok(files.into_iter().map(|file| file.name).collect())
}

/// Runs `action` on each item. A failure is printed and decides the exit code; the other items follow, unless
/// they would fail too. The last line then counts the items that have had the `outcome`, such as "stored".
pub(super) async fn for_each<T>(
    context: &mut Context,
    items: &[T],
    outcome: &str,
    action: impl AsyncFn(&mut Context, &T) -> Result<Exit, Abort>,
) -> Result<Exit, Abort> {
    let mut tally = Tally::default();
    for item in items {
        let result = action(context, item).await;
        tally.add(context, result)?;
        if tally.has_stopped {
            break;
        }
    }
    tally.finish(context, items.len(), outcome)
}

/// Like [`for_each`], but neighbours that `may_overlap` are sent at the same time. Their results are printed in
/// the order of the items.
pub(super) async fn for_each_overlapping<T, R>(
    context: &mut Context,
    items: &[T],
    outcome: &str,
    may_overlap: impl Fn(&T) -> bool,
    send: impl AsyncFn(&T) -> Result<R, Failure>,
    print: impl Fn(&mut Context, R) -> Result<Exit, Abort>,
) -> Result<Exit, Abort> {
    let mut tally = Tally::default();
    // The items that are on their way at a stop are awaited, because they may succeed.
    let has_stopped = Cell::new(false);
    for group in items.chunk_by(|one, next| may_overlap(one) && may_overlap(next)) {
        let started = group.iter().take_while(|_| !has_stopped.get());
        let mut results = stream::iter(started).map(|item| send(item)).buffered(OVERLAPPING_FILES_MAX);
        while let Some(sent) = results.next().await {
            let result = sent.map_err(Abort::from).and_then(|sent| print(context, sent));
            tally.add(context, result)?;
            has_stopped.set(tally.has_stopped);
        }
    }
    tally.finish(context, items.len(), outcome)
}

/// The results of a command's items so far.
struct Tally {
    exit: Exit,
    done: usize,
    /// Whether further items would fail too.
    has_stopped: bool,
}

impl Default for Tally {
    fn default() -> Self {
        Tally { exit: Exit::Yes, done: 0, has_stopped: false }
    }
}

impl Tally {
    fn add(&mut self, context: &mut Context, result: Result<Exit, Abort>) -> Result<(), Abort> {
        let exit = match result {
            Ok(exit) => {
                self.done += 1;
                exit
            }
            Err(Abort::Failure(failure)) => {
                self.done += usize::from(failure.kind == Kind::WaitNotMet);
                if !self.has_stopped || failure.exit() != self.exit {
                    context.out.failure(&failure)?;
                }
                failure.exit()
            }
            Err(abort) => return Err(abort),
        };
        if !self.has_stopped {
            self.has_stopped = matches!(exit, Exit::Unreachable | Exit::Interrupted);
            self.exit = if self.has_stopped { exit } else { self.exit.max(exit) };
        }
        Ok(())
    }

    fn finish(self, context: &mut Context, items: usize, outcome: &str) -> Result<Exit, Abort> {
        if items > 1 && self.done < items {
            context.out.note(&format!("{} of {items} files {outcome}.", self.done))?;
        }
        Ok(self.exit)
    }
}
