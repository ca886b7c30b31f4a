//! Commands on several files.

use crate::context::Context;
use crate::exit::Abort;
use chinwag_api::file::{CHUNK_BYTES, normalize_name};
use chinwag_api::{Client, Exit, Failure, FilesQuery, Kind, Pattern};
use chinwag_base::limits::FILE_TRANSFERS_MAX;
use futures::StreamExt as _;
use futures::stream::FuturesOrdered;
use std::collections::BTreeSet;

/// The files that one command has on their way at once, so that they share the members' commits. It leaves a
/// quarter of a daemon's transfers to other clients.
pub(super) const OVERLAPPING_FILES_MAX: usize = FILE_TRANSFERS_MAX / 4 * 3;
/// The bytes of those files, which then burden a slow link as much as one chunk.
const OVERLAPPING_BYTES_MAX: u64 = CHUNK_BYTES as u64;
/// A smaller file is complete before a progress bar is of any use.
const BAR_BYTES_MIN: u64 = OVERLAPPING_BYTES_MAX / 2;

/// The files that the arguments of a command select.
#[derive(Default)]
pub(super) struct Selection {
    /// Sorted, and each once.
    pub(super) names: Vec<String>,
    /// Whether a wildcard has selected any of them.
    pub(super) is_by_pattern: bool,
    /// The names whose leading dot only a wildcard has matched.
    pub(super) hidden: BTreeSet<String>,
}

/// An argument without a wildcard is one name, whether its file exists or not. So is the name of a file,
/// whatever its characters. A pattern selects what `file ls` lists for it.
///
/// # Errors
/// `no_such_key` if a pattern matches no file.
pub(super) async fn select(
    client: &Client,
    args: &[Pattern],
    with_removed: bool,
) -> Result<Selection, Failure> {
    let mut selection = Selection::default();
    let mut with_typed_dot = BTreeSet::new();
    for arg in args {
        if let Some(name) = single_name(client, arg).await? {
            with_typed_dot.insert(name.clone());
            selection.names.push(name);
            continue;
        }
        let found = list(client, arg.as_str(), with_removed).await?;
        if found.is_empty() {
            return Err(
                Failure::new(Kind::NoSuchKey, format!("no file matches {arg}")).hint("chinwag file ls")
            );
        }
        if arg.prefix().starts_with('.') {
            with_typed_dot.extend(found.iter().cloned());
        }
        selection.names.extend(found);
        selection.is_by_pattern = true;
    }

    selection.names.sort();
    selection.names.dedup();
    let is_hidden = |name: &&String| name.starts_with('.') && !with_typed_dot.contains(*name);
    selection.hidden = selection.names.iter().filter(is_hidden).cloned().collect();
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

/// Whether one of several files gets a progress bar. Such a file goes alone.
pub(super) fn needs_bar(bytes: Option<u64>) -> bool {
    bytes.is_none_or(|bytes| bytes > BAR_BYTES_MIN)
}

/// Runs `send` for each item, several at a time if their `bytes` are known and few, and prints the results in
/// the order of the items.
///
/// A failure is printed and decides the exit code; the other items follow, unless they would fail too. The last
/// line then counts the items that have had the `outcome`, such as "stored".
pub(super) async fn for_each<T, R>(
    context: &mut Context,
    items: &[T],
    outcome: &str,
    bytes: impl Fn(&T) -> Option<u64>,
    send: impl AsyncFn(&T) -> Result<R, Failure>,
    print: impl Fn(&mut Context, R) -> Result<Exit, Abort>,
) -> Result<Exit, Abort> {
    // A bar must not share the terminal with the lines of other files.
    let weight =
        |item| bytes(item).filter(|bytes| !needs_bar(Some(*bytes))).unwrap_or(OVERLAPPING_BYTES_MAX).max(1);
    let mut waiting = items.iter().map(|item| (item, weight(item))).peekable();
    let mut running = FuturesOrdered::new();
    let mut free_bytes = OVERLAPPING_BYTES_MAX;
    let mut tally = Tally::default();
    let send = &send;

    loop {
        while !tally.has_stopped
            && running.len() < OVERLAPPING_FILES_MAX
            && let Some((item, weight)) = waiting.next_if(|(_, weight)| *weight <= free_bytes)
        {
            free_bytes -= weight;
            running.push_back(async move { (send(item).await, weight) });
        }

        // The items that are on their way at a stop are awaited, because they may succeed.
        let Some((sent, weight)) = running.next().await else { break };
        free_bytes += weight;
        // A blocked output would let the other requests time out.
        if !running.is_empty() {
            context.out.run_ahead_of_reader();
        }
        let result = sent.map_err(Abort::from).and_then(|sent| print(context, sent));
        tally.add(context, result)?;
        if running.is_empty() {
            // The next item may draw a bar.
            context.out.wait_for_reader()?;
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::context::Global;
    use crate::render::output::Output;
    use chinwag_api::runtime::Runtime;
    use std::cell::RefCell;
    use std::io;
    use std::path::Path;
    use std::time::{Duration, Instant};

    struct Run {
        exit: Exit,
        /// For each item that was sent, the items that were on their way once it had begun.
        together: Vec<Vec<usize>>,
        printed: Vec<usize>,
    }

    /// Sends files of these sizes. Later ones finish sooner, and the daemon is gone for the one at `failing`.
    async fn run(sizes: &[Option<u64>], failing: Option<usize>) -> Run {
        let out = Output::from_writers(io::sink(), io::sink(), false);
        let mut context =
            Context::new(Global::default(), Runtime::at(Path::new("none")), None, out, Instant::now());
        let running = RefCell::new(Vec::new());
        let together = RefCell::new(Vec::new());
        let printed = RefCell::new(Vec::new());
        let send = async |index: &usize| {
            running.borrow_mut().push(*index);
            together.borrow_mut().push(running.borrow().clone());
            tokio::time::sleep(Duration::from_millis((sizes.len() - index) as u64)).await;
            running.borrow_mut().retain(|other| other != index);
            if failing == Some(*index) { Err(Failure::new(Kind::Gone, "gone")) } else { Ok(*index) }
        };
        let print = |_: &mut Context, index| {
            printed.borrow_mut().push(index);
            Ok(Exit::Yes)
        };
        let items = Vec::from_iter(0..sizes.len());
        let exit = for_each(&mut context, &items, "sent", |index| sizes[*index], send, print).await.unwrap();
        Run { exit, together: together.take(), printed: printed.take() }
    }

    #[tokio::test(start_paused = true)]
    async fn files_overlap_up_to_a_number_and_a_size_and_are_printed_in_order() {
        for (size, expected) in [(0, OVERLAPPING_FILES_MAX), (1_000, OVERLAPPING_FILES_MAX), (64 << 10, 8)] {
            let run = run(&[Some(size); 100], None).await;
            assert_eq!(run.together.iter().map(Vec::len).max(), Some(expected), "{size}");
            assert_eq!(run.printed, Vec::from_iter(0..100));
            assert_eq!(run.exit, Exit::Yes);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_file_and_one_of_unknown_size_go_alone() {
        let run =
            run(&[Some(0), Some(1), Some(BAR_BYTES_MIN + 1), Some(0), None, Some(1), Some(1)], None).await;
        assert_eq!(run.together, [&[0][..], &[0, 1], &[2], &[3], &[4], &[5], &[5, 6]]);
    }

    #[tokio::test(start_paused = true)]
    async fn no_file_begins_after_the_daemon_is_gone_and_the_running_ones_are_reported() {
        let run = run(&[Some(1); 100], Some(0)).await;
        assert_eq!(run.together.len(), OVERLAPPING_FILES_MAX);
        assert_eq!(run.printed, Vec::from_iter(1..OVERLAPPING_FILES_MAX));
        assert_eq!(run.exit, Exit::Unreachable);
    }
}
