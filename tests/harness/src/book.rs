//! Runs the console blocks of a Markdown page with real daemons, and compares their output.

mod matching;
mod page;
mod runner;

pub use matching::matches;
pub use page::{BookPage, Mode};
pub use runner::Runner;
use std::path::Path;

/// Whether `CHINWAG_BLESS=1` asks to rewrite the pages with the actual output.
pub fn is_blessing() -> bool {
    std::env::var_os("CHINWAG_BLESS").is_some_and(|v| v == "1")
}

/// Runs all blocks of a page in order, with one runner.
pub fn run_page(path: &Path, mut runner: Runner) {
    let page = BookPage::read(path);
    let mut mismatches = Vec::new();
    let mut failed = String::new();
    for block in page.blocks.iter().filter(|block| !matches!(block.mode, Mode::NotRun(_))) {
        for mismatch in runner.play(block) {
            failed += &format!(
                "{}:{}: $ {}\n--- expected:\n{}\n--- actual:\n{}\n",
                path.display(),
                mismatch.step.lines.0,
                mismatch.step.input.as_deref().unwrap_or("^C"),
                mismatch.step.output.join("\n"),
                mismatch.output.join("\n")
            );
            mismatches.push(mismatch);
            if !is_blessing() {
                // Stop at once, because later steps depend on the failed step.
                panic!("{failed}");
            }
        }
    }

    for watcher in runner.finish() {
        failed += &format!("{}: a watcher's output doesn't match:\n{watcher}\n", path.display());
    }

    if is_blessing() && !mismatches.is_empty() {
        let mut lines: Vec<String> = page.text.lines().map(str::to_owned).collect();
        for mismatch in mismatches.into_iter().rev() {
            lines.splice(mismatch.step.lines.0..mismatch.step.lines.1, mismatch.output);
        }
        std::fs::write(&page.path, lines.join("\n") + "\n").unwrap();
        eprintln!("blessed:\n{failed}");
        return;
    }
    assert!(failed.is_empty(), "{failed}");
}
