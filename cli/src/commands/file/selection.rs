//! Commands on several files.

use crate::context::Context;
use crate::exit::Abort;
use chinwag_api::file::normalize_name;
use chinwag_api::{Client, Exit, Failure, FilesQuery, Kind, Pattern};

/// The names that the arguments select, each once. An argument without a wildcard is one name, whether its
/// file exists or not. As in a shell, a wildcard doesn't match the dot of a hidden file:
/// any member can put a `.bashrc`.
///
/// # Errors
/// `no_such_key` if a pattern matches no file.
pub(super) async fn names(
    client: &Client,
    args: &[Pattern],
    with_removed: bool,
) -> Result<Vec<String>, Failure> {
    let mut names = Vec::new();
    for arg in args {
        let before = names.len();
        names.extend(arg.literal().map(normalize_name));
        for removed in [false, true] {
            if arg.literal().is_none() && (with_removed || !removed) {
                let query = FilesQuery { pattern: Some(arg.to_string()), removed, copies: false };
                let found = client.files(&query).await?.files.into_iter().map(|file| file.name);
                names.extend(found.filter(|name| !name.starts_with('.') || arg.prefix().starts_with('.')));
            }
        }

        if names.len() == before {
            return Err(
                Failure::new(Kind::NoSuchKey, format!("no file matches {arg}")).hint("chinwag file ls")
            );
        }
    }

    names.sort();
    names.dedup();
    Ok(names)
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
