//! Commands on several files.

use crate::context::Context;
use crate::exit::Abort;
use chinwag_api::file::normalize_name;
use chinwag_api::{Client, Exit, Failure, FilesQuery, Kind, Pattern};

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
    let mut exit = Exit::Yes;
    let mut done = 0;
    for item in items {
        match action(context, item).await {
            Ok(ended) => {
                done += 1;
                exit = exit.max(ended);
            }
            Err(Abort::Failure(failure)) => {
                context.out.failure(&failure)?;
                done += usize::from(failure.kind == Kind::WaitNotMet);
                if matches!(failure.exit(), Exit::Unreachable | Exit::Interrupted) {
                    exit = failure.exit();
                    break;
                }
                exit = exit.max(failure.exit());
            }
            Err(abort) => return Err(abort),
        }
    }

    if items.len() > 1 && done < items.len() {
        context.out.note(&format!("{done} of {} files {outcome}.", items.len()))?;
    }
    Ok(exit)
}
