mod command;
mod effect;
mod file;
mod outage;
mod values;

pub(super) use outage::OutageNotes;

use super::document::{CaseArg, Layout};
use super::pattern::PatternArg;
use crate::context::Context;
use crate::exit::{Abort, until_output_closed};
use crate::render::output::Tone;
use crate::render::text::UNKNOWN;
use crate::render::time::timestamp_ms;
use crate::render::value::{change_value, key_path, quoted_value, summary};
use chinwag_api::columns;
use chinwag_api::{AppliedOp, Change, Exit, Failure, Kind, Position, WatchItem, WatchQuery};
use chinwag_base::key::printable;
use effect::EffectArgs;
use std::time::Duration;

/// Print changes to keys, or act on them
///
/// Each line has the time, the change, the key, the value, the member that wrote it, and the delay until it
/// was visible here. A `merge` has the value that wins among concurrent ones, and the member whose write has
/// just arrived. If the daemon stops, the watch ends with exit code 3. If the daemon is evicted, it ends
/// with 4, and so does each kind of watch whose daemon joins another overlay.
///
/// With --json each change has a `position`, and --position continues from it without a gap. A daemon keeps
/// the last 4,096 changes since its start. If the position is older, the watch says so and shows the current
/// value of each key.
///
/// With --to or a COMMAND the watch acts on the current state instead: once at the start, and again a
/// moment after a new value. One command runs at a time, and a failed one is
/// repeated after 1 s, 2 s, and so on up to a minute. Such a watch waits for its daemon, and runs until a
/// signal or another overlay ends it together with its command. A command that asks at the terminal fails.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag watch
  chinwag watch cfg/ --current  # the values below cfg/, then their changes
  chinwag watch greeting --count 1  # waits for the next change
  chinwag watch dns/hosts --to /etc/dnsmasq.d/hosts -- systemctl reload dnsmasq
  chinwag watch cfg/ --format env --to app.env -- docker compose up -d
  chinwag watch cfg/ -- ./apply")]
pub(crate) struct WatchArgs {
    #[command(flatten)]
    pattern: PatternArg,
    /// Begin with the current value of each key, and miss no change in between
    #[arg(long, conflicts_with = "position")]
    current: bool,
    /// Exit after this many changes
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Continue after this `position` from an earlier watch with --json
    #[arg(long, value_name = "POSITION")]
    position: Option<String>,
    /// If the daemon stops, wait until it is back, and continue
    #[arg(long)]
    reconnect: bool,
    #[command(flatten)]
    effect: Option<EffectArgs>,
    #[command(flatten)]
    case: CaseArg,
}

/// The pause between two attempts to find a stopped daemon.
pub(super) const RECONNECT_DELAY: Duration = Duration::from_millis(250);

impl WatchArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        match self.effect {
            Some(effect) => effect.run(context, self.pattern.pattern.as_deref(), self.case).await,
            None => {
                Layout::of(None, self.case)?;
                let selection = context.selection.clone();
                until_output_closed(context.out.closed(), selection.in_same_overlay(self.print(context)))
                    .await
            }
        }
    }

    async fn print(self, context: &mut Context) -> Result<Exit, Abort> {
        let mut printer = WatchPrinter {
            left: self.count,
            position: self.position.clone().map(Position),
            widths: ColumnWidths::default(),
            has_begun: false,
            outage: OutageNotes::default(),
        };

        loop {
            let failure = match self.watch(context, &mut printer).await {
                Ok(()) => return Ok(Exit::Yes),
                Err(Abort::Failure(failure)) => failure,
                Err(end) => return Err(end),
            };

            // `--reconnect` applies only once the watch has begun,
            // so that a mistyped daemon name fails at once.
            let may_pass = is_away(&failure) || matches!(failure.kind, Kind::Inconclusive | Kind::NoOverlay);
            if !(self.reconnect && printer.has_begun && may_pass) {
                return Err(failure.into());
            }
            if is_away(&failure) {
                printer.outage.on_stopped(&mut context.out)?;
            }
            tokio::time::sleep(RECONNECT_DELAY).await;
        }
    }

    /// Prints changes until `--count` changes are printed or the daemon stops.
    async fn watch(&self, context: &mut Context, printer: &mut WatchPrinter) -> Result<(), Abort> {
        let client = context.client()?;
        let pattern = self.pattern.pattern.clone();
        let position = printer.position.clone();
        let mut watch =
            client.watch_with_query(&WatchQuery { pattern, position, current: self.current }).await?;
        if self.reconnect {
            context.selection.check_overlay(&client).await?;
        }
        while printer.left != Some(0) {
            let item = match watch.next().await {
                Ok(item) => item,
                Err(failure) => return Err(outage::explain(&client, failure).await.into()),
            };
            // An evicted daemon keeps the stream open when it joins, and sends a reset.
            if matches!(item, WatchItem::Reset(_)) {
                context.selection.check_overlay(&client).await?;
            }
            printer.show(context, item)?;
        }
        Ok(())
    }
}

/// Whether a stream has failed because its daemon is not running.
pub(super) fn is_away(failure: &Failure) -> bool {
    matches!(failure.kind, Kind::Gone | Kind::Unreachable | Kind::Leaving | Kind::Timeout)
}

/// Prints the items of a watch, and tracks the position in the daemon's stream of changes from which to
/// resume.
struct WatchPrinter {
    /// The number of changes left to print; `None` without `--count`.
    left: Option<u64>,
    /// The position in the daemon's stream of changes from which a reconnected watch continues.
    position: Option<Position>,
    /// The column widths. They only grow, so that the columns of a long watch stay aligned.
    widths: ColumnWidths,
    has_begun: bool,
    outage: OutageNotes,
}

impl WatchPrinter {
    fn show(&mut self, context: &mut Context, item: WatchItem) -> Result<(), Abort> {
        let out = &mut context.out;
        self.outage.on_answer(out)?;

        #[warn(clippy::wildcard_enum_match_arm)]
        match &item {
            WatchItem::Ready(ready) => {
                self.has_begun = true;
                self.position = ready.position.clone();
                out.json(ready)?;
                out.wait_for_reader()?;
            }
            WatchItem::Change(change) => {
                if !out.json(change)? {
                    let line = self.widths.line(change, &timestamp_ms(change.at_unix_ms));
                    out.line(&line)?;
                }
                // While the daemon resends all current cells (a reset), changes have no stream position;
                // keep the last.
                self.position = change.position.clone().or(self.position.take());
                self.left = self.left.map(|n| n - 1);
            }
            WatchItem::Cell(cell) => {
                self.has_begun = true;
                // The current values have an end, unlike the changes after `Ready`.
                out.run_ahead_of_reader();
                if !out.json(cell)? {
                    let key = printable(&cell.key);
                    let value = summary(&cell.content);
                    out.line(&format!("{:12}  now    {key}  {value}", ""))?;
                }
            }
            WatchItem::Reset(reset) => {
                out.json(reset)?;
                let text =
                    format!("changes are missing: {}; current values follow", printable(&reset.message));
                let text = out.paint_message(Tone::Warning, &text);
                out.note(&text)?;
            }
            // Skipped, like an event whose name the client doesn't know.
            _ => {}
        }
        Ok(())
    }
}

#[derive(Debug, Default)]
struct ColumnWidths {
    key: usize,
    value: usize,
    origin: usize,
}

impl ColumnWidths {
    /// The maximum width of a column. Longer text overflows its column.
    const MAX: usize = 40;

    fn line(&mut self, change: &Change, at: &str) -> String {
        let key = key_path(&change.key, &change.field);
        let value = change_value(&change.what);
        let origin = printable(if change.origin.is_empty() { UNKNOWN } else { &change.origin });

        let grow = |width: &mut usize, text: &str| *width = (*width).max(columns::width(text)).min(Self::MAX);
        grow(&mut self.key, &key);
        grow(&mut self.value, &value);
        grow(&mut self.origin, &origin);

        let key = columns::pad(&key, self.key);
        let value = columns::pad(&value, self.value);
        let origin = columns::pad(&origin, self.origin);
        let name = change.what.name();
        let mut line = format!("{at}  {name:<5}  {key}  {value}  {origin}  +{} ms", change.age_ms);

        let is_merge = matches!(change.what, AppliedOp::Merge { .. });
        // A merge shows the winning value, which may differ from the value that has just arrived. Its list
        // has both the concurrent values and the replaced ones, so the label must fit both.
        let label = if is_merge { "shown instead of" } else { "was" };
        let was = (!change.was.is_empty()).then(|| {
            format!("{label} {}", change.was.iter().map(quoted_value).collect::<Vec<_>>().join(", "))
        });
        let concurrent = change.concurrent.then(|| "in conflict".to_owned());
        let transfer = change.transferred_from.as_ref().map(|peer| {
            format!("by a state transfer from {}, which skips the writes between", printable(peer))
        });
        let notes: Vec<String> = was.into_iter().chain(concurrent).chain(transfer).collect();
        if !notes.is_empty() {
            line += &format!("  {}", notes.join("; "));
        }
        line
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watched_change_prints_as_one_line_with_aligned_columns() {
        let mut widths = ColumnWidths::default();
        let change = |what, was: &[&str], concurrent, age_ms| Change {
            age_ms,
            was: was.iter().map(|w| (*w).into()).collect(),
            concurrent,
            ..crate::fixtures::change("greeting", what, "gamma")
        };
        let set = change(AppliedOp::Set { value: "hello".into() }, &[], false, 0);
        assert_eq!(widths.line(&set, "T"), "T  set    greeting  \"hello\"  gamma  +0 ms");
        let merge = change(AppliedOp::Merge { value: "hi".into() }, &["hello"], true, 63);
        assert_eq!(
            widths.line(&merge, "T"),
            "T  merge  greeting  \"hi\"     gamma  +63 ms  shown instead of \"hello\"; in conflict"
        );
        let incr = change(
            AppliedOp::Incr { by: chinwag_api::Count(2), count: chinwag_api::Count(9) },
            &[],
            false,
            1,
        );
        assert_eq!(widths.line(&incr, "T"), "T  incr   greeting  9 (+2)   gamma  +1 ms");
    }
}
