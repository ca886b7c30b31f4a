//! Progress bars, on a terminal only.

use crate::context::Context;
use chinwag_base::key::printable;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};
use std::io::IsTerminal as _;

const BYTES_TEMPLATE: &str = "{bar:30} {binary_bytes}/{binary_total_bytes} {binary_bytes_per_sec} {eta} left";
const BYTE_COUNTER_TEMPLATE: &str = "{spinner} {binary_bytes} {binary_bytes_per_sec}";
const MESSAGE_TEMPLATE: &str = "{spinner} {msg}";
const CELLS_TEMPLATE: &str = "{bar:30} {human_pos}/{human_len} values from {msg}";

/// Creates a progress bar for `bytes` bytes, or a counter if the total is unknown.
pub(crate) fn bytes_bar(is_seen: bool, bytes: Option<u64>) -> ProgressBar {
    bar(is_seen, bytes, if bytes.is_some() { BYTES_TEMPLATE } else { BYTE_COUNTER_TEMPLATE })
}

/// Creates a progress bar for a state transfer from the member `from`.
pub(crate) fn cells_bar(context: &Context, from: &str) -> ProgressBar {
    bar(are_bars_seen(context), Some(0), CELLS_TEMPLATE).with_message(printable(from).into_owned())
}

pub(crate) fn spinner_with_message(context: &Context) -> ProgressBar {
    bar(are_bars_seen(context), None, MESSAGE_TEMPLATE)
}

pub(crate) fn are_bars_seen(context: &Context) -> bool {
    !context.out.is_json() && std::io::stderr().is_terminal()
}

fn bar(is_seen: bool, len: Option<u64>, template: &str) -> ProgressBar {
    let target = if is_seen { ProgressDrawTarget::stderr() } else { ProgressDrawTarget::hidden() };
    let style = ProgressStyle::with_template(template).expect("a style, because all templates are tested");
    ProgressBar::with_draw_target(len, target).with_style(style).with_finish(ProgressFinish::AndClear)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_progress_template_parses() {
        for template in [BYTES_TEMPLATE, BYTE_COUNTER_TEMPLATE, CELLS_TEMPLATE, MESSAGE_TEMPLATE] {
            assert!(ProgressStyle::with_template(template).is_ok(), "{template}");
        }
    }
}
