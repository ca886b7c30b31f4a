//! Terminal sessions as text: the commands and their expected output.
//!
//! ```text
//! $ chinwag get greting              what is typed; 'quotes' keep spaces in a word
//! a line of standard output          [..] stands for anything within the line
//! ! a line of standard error
//! ? 1                                the exit code, if it is not 0
//! ```
//!
//! Runs of spaces count as one, because the width of a table's columns depends on times and ports.

use crate::{CmdOutput, TestEnv, eventually};

const PROMPT: &str = "$ chinwag ";

/// Runs all commands of `session` and compares their output. A command that only shows the members is
/// repeated until it matches, because a busy machine may have caused a suspicion.
pub async fn assert_transcript(env: &TestEnv, session: &str) {
    let lines: Vec<String> =
        session.lines().map(str::trim).filter(|line| !line.is_empty()).map(str::to_owned).collect();
    for step in lines.chunk_by(|_, next| !next.starts_with(PROMPT)) {
        let args = words(step[0].strip_prefix(PROMPT).expect("a session begins with a command"));
        let expected = collapse_spaces(&step[1..]);
        let compare = async || {
            let actual = collapse_spaces(&render(&env.cli(&args).await));
            let assert = snapbox::Assert::new().normalize_paths(false);
            assert.try_eq(None, actual.into(), expected.as_str().into()).map_err(|diff| diff.to_string())
        };
        match args.last().map(String::as_str) {
            Some("status" | "members") => eventually(&step[0], compare).await,
            _ => compare().await.unwrap_or_else(|diff| panic!("{}{diff}", step[0])),
        }
    }
}

/// The lines as one text, with each run of spaces reduced to one.
fn collapse_spaces(lines: &[String]) -> String {
    lines.iter().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ") + "\n").collect()
}

/// Formats a command's output and exit code as lines of a transcript.
fn render(output: &CmdOutput) -> Vec<String> {
    let out = output.out.lines().map(str::to_owned);
    let err = output.err.lines().map(|line| format!("! {line}"));
    let code = (output.code != 0).then(|| format!("? {}", output.code));
    out.chain(err).chain(code).collect()
}

/// The words of a command line.
fn words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    for (number, piece) in line.split('\'').enumerate() {
        if number % 2 == 1 {
            words.push(piece.to_owned());
        } else {
            words.extend(piece.split_whitespace().map(str::to_owned));
        }
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_keep_spaces_in_a_word() {
        assert_eq!(words("set k 'a b' c"), ["set", "k", "a b", "c"]);
    }
}
