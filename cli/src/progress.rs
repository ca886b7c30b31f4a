//! Progress bars, on a terminal only.

use crate::context::Context;
use chinwag_base::key::printable;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};
use std::io::IsTerminal as _;

const BYTES: &str = "{bar:30} {binary_bytes}/{binary_total_bytes} {binary_bytes_per_sec} {eta} left";
const COUNT: &str = "{spinner} {binary_bytes} {binary_bytes_per_sec}";
const MESSAGE: &str = "{spinner} {msg}";
const CELLS: &str = "{bar:30} {human_pos}/{human_len} cells from {msg}";

/// Creates a progress bar for `bytes` bytes, or a counter if the total is unknown. It is hidden without a terminal.
pub(crate) fn of_bytes(context: &Context, bytes: Option<u64>) -> ProgressBar {
    bar(context, bytes, if bytes.is_some() { BYTES } else { COUNT })
}

/// Creates a progress bar for a state transfer from the member `from`.
pub(crate) fn of_cells(context: &Context, from: &str) -> ProgressBar {
    bar(context, Some(0), CELLS).with_message(printable(from).into_owned())
}

/// A spinner with a message.
pub(crate) fn of_message(context: &Context) -> ProgressBar {
    bar(context, None, MESSAGE)
}

fn bar(context: &Context, len: Option<u64>, template: &str) -> ProgressBar {
    let seen = !context.out.is_json() && std::io::stderr().is_terminal();
    let target = if seen { ProgressDrawTarget::stderr() } else { ProgressDrawTarget::hidden() };
    let style = ProgressStyle::with_template(template).expect("a style, because all templates are tested");
    ProgressBar::with_draw_target(len, target).with_style(style).with_finish(ProgressFinish::AndClear)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_progress_template_parses() {
        for template in [BYTES, COUNT, CELLS, MESSAGE] {
            assert!(ProgressStyle::with_template(template).is_ok(), "{template}");
        }
    }
}
