//! Parses a page of the book into console blocks and their marks,
//! the HTML comments that say how to run a block.
//!
//! ```text
//! <!-- not run: docker -->     the block is skipped, for this reason
//! <!-- not run yet: dht -->    the block shows a planned feature
//! <!-- runs on -->             the last command keeps running after it has printed the expected output
//! <!-- watches -->             the last command keeps running, and prints its output during later blocks
//! ```
//!
//! In a block, `$` is the prompt of the reader's machine and `ada$` that of ada's; `^C` is Ctrl-C.
//! All other lines are expected output: a line `…` matches any lines, and `…` within a line matches any text.

use std::path::{Path, PathBuf};

/// The way a block is run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Mode {
    /// Each command runs until it exits.
    Foreground,
    /// The last command keeps running after it has printed the expected output.
    Background,
    /// The last command keeps running, and prints the expected output during later blocks.
    Watcher,
    /// The block is skipped, for this reason.
    NotRun(String),
}

/// One command and its expected output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// The machine's name; empty for the reader's own.
    pub machine: String,
    /// The command line; `None` for Ctrl-C.
    pub input: Option<String>,
    /// The expected output.
    pub output: Vec<String>,
    /// The range of the page's lines that hold `output`, counted from zero.
    pub lines: (usize, usize),
}

/// A console block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Block {
    pub mode: Mode,
    pub steps: Vec<Step>,
    /// The block's first line in the page, counted from one as editors do.
    pub line: usize,
}

/// A Markdown file and its console blocks.
#[derive(Debug)]
pub struct BookPage {
    pub path: PathBuf,
    pub text: String,
    pub blocks: Vec<Block>,
}

impl BookPage {
    pub fn read(path: &Path) -> Self {
        let text = std::fs::read_to_string(path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
        let blocks = blocks(&text).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
        BookPage { path: path.to_owned(), text, blocks }
    }
}

/// The allowed languages of code blocks. Only `console` blocks run, and only they may have a prompt.
const LANGUAGES: [&str; 9] = ["console", "text", "toml", "json", "rust", "rust,ignore", "ini", "yaml", "xml"];

/// The console blocks of a page.
pub(crate) fn blocks(text: &str) -> Result<Vec<Block>, String> {
    let mut blocks = Vec::new();
    let mut mark = None;
    let mut lines = text.lines().enumerate();
    while let Some((number, line)) = lines.next() {
        let at = |what: String| format!("line {}: {what}", number + 1);
        if let Some(language) = line.strip_prefix("```") {
            if !LANGUAGES.contains(&language) {
                return Err(at(format!("a block in `{language}`; there are {}", LANGUAGES.join(", "))));
            }
            let body: Vec<(usize, &str)> = lines.by_ref().take_while(|(_, line)| *line != "```").collect();
            if language == "console" {
                let mode = mark.take().unwrap_or(Mode::Foreground);
                blocks.push(Block { mode, steps: steps(&body).map_err(at)?, line: number + 1 });
            } else if body.iter().any(|(_, line)| line.starts_with("$ ")) {
                return Err(at(format!("a command in a block in `{language}`, which is never run")));
            }
        } else if let Some(comment) = line.strip_circumfix("<!-- ", " -->") {
            mark = Some(parse_mark(comment).ok_or_else(|| at(format!("unknown mark `{comment}`")))?);
        } else if mark.is_some() && !line.is_empty() {
            return Err(at("a mark without a block".into()));
        }
    }

    Ok(blocks)
}

fn parse_mark(mark: &str) -> Option<Mode> {
    match mark {
        "runs on" => Some(Mode::Background),
        "watches" => Some(Mode::Watcher),
        _ if mark.starts_with("not run: ") || mark.starts_with("not run yet: ") => {
            Some(Mode::NotRun(mark.to_owned()))
        }
        _ => None,
    }
}

fn steps(body: &[(usize, &str)]) -> Result<Vec<Step>, String> {
    let mut steps: Vec<Step> = Vec::new();
    let mut body = body.iter().peekable();
    while let Some((number, line)) = body.next() {
        if *line == "^C" {
            let machine = steps.last().map(|s| s.machine.clone()).unwrap_or_default();
            steps.push(Step { machine, input: None, output: Vec::new(), lines: (number + 1, number + 1) });
        } else if let Some((machine, input)) = split_prompt(line) {
            let mut input = input.to_owned();
            let mut end = number + 1;
            while input.ends_with('\\') {
                let (number, more) = body.next().ok_or("a line continuation at the end of a block")?;
                input = format!("{input}\n{more}");
                end = number + 1;
            }
            let machine = machine.to_owned();
            steps.push(Step { machine, input: Some(input), output: Vec::new(), lines: (end, end) });
        } else {
            let step = steps.last_mut().ok_or("output before the first command")?;
            step.output.push((*line).to_owned());
            step.lines.1 = number + 1;
        }
    }

    Ok(steps)
}

/// Splits a line with a prompt into the machine's name and the command line.
fn split_prompt(line: &str) -> Option<(&str, &str)> {
    let (machine, input) = line.split_once("$ ")?;
    machine.chars().all(|c| c.is_ascii_lowercase()).then_some((machine, input))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_is_parsed_into_commands_and_output() {
        let page = "# T\n\n```console\n$ a \\\n    b\nout\n\nada$ c\n```\n\n<!-- not run: docker -->\n```console\n$ d\n```\n";
        let found = blocks(page).unwrap();
        assert_eq!(found.len(), 2);
        let [a, c] = found[0].steps.as_slice() else { panic!("{found:?}") };
        assert_eq!((a.machine.as_str(), a.input.as_deref()), ("", Some("a \\\n    b")));
        assert_eq!((&a.output, a.lines), (&vec!["out".to_owned(), String::new()], (5, 7)));
        assert_eq!((c.machine.as_str(), c.input.as_deref(), c.lines), ("ada", Some("c"), (8, 8)));
        assert_eq!(found[0].mode, Mode::Foreground);
        assert_eq!(found[1].mode, Mode::NotRun("not run: docker".into()));
    }

    #[test]
    fn malformed_blocks_and_marks_are_rejected() {
        for bad in [
            "```sh\n$ rm\n```",
            "```text\n$ rm\n```",
            "<!-- not urn: x -->\n```console\n$ a\n```",
            "<!-- runs on -->\ntext\n```console\n$ a\n```",
            "```console\nout of nothing\n```",
            "```console\n$ a \\\n```",
        ] {
            assert!(blocks(bad).is_err(), "{bad}");
        }
    }
}
