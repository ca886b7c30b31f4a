//! Input of commands: a value, or one JSON object a line, from a file or from standard input.

use crate::render::output::Output;
use chinwag_api::lines::{Lines, read_failure};
use chinwag_api::{Bytes, Failure, Kind};
use chinwag_base::key::printable;
use chinwag_base::limits::VALUE_BYTES_MAX;
use chinwag_os::fs::open_input;
use chinwag_os::stdio::{is_regular_file, stdin_file};
use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal as _, Read as _};
use std::path::Path;

/// Returns the bytes of a value argument. `-` reads the value from standard input, unchanged.
pub(crate) fn value(argument: &str, out: &mut Output) -> Result<Bytes, Failure> {
    if argument != "-" {
        return Ok(argument.into());
    }
    prompt(out);
    let mut bytes = Vec::new();
    let failed = |error: io::Error| read_failure("standard input", &error);
    let input = require_content(stdin_file().map_err(failed)?, "standard input", "'' in place of -")?;
    input.take(VALUE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes).map_err(failed)?;
    if bytes.len() > VALUE_BYTES_MAX {
        return Err(Failure::new(Kind::TooLarge, format!("a value has at most {VALUE_BYTES_MAX} bytes"))
            .hint("chinwag file put PATH"));
    }
    Ok(bytes.into())
}

/// Waits for the first bytes of the input `name`. `other_way` says how to store empty content on purpose.
///
/// # Errors
/// If the input is empty, and is not a regular file. That is how the failure of a pipe's writer looks.
pub(crate) fn require_content(input: File, name: &str, other_way: &str) -> Result<BufReader<File>, Failure> {
    let may_be_empty = is_regular_file(&input);
    let mut input = BufReader::new(input);
    if may_be_empty || !input.fill_buf().map_err(|error| read_failure(name, &error))?.is_empty() {
        return Ok(input);
    }
    Err(Failure::new(Kind::BadRequest, format!("{name} is empty, so nothing was stored"))
        .because("the command that writes it may have failed")
        .hint(format!("if empty content is meant: {other_way}")))
}

/// Prints a prompt if standard input is a terminal.
pub(crate) fn prompt(out: &mut Output) {
    if io::stdin().is_terminal() {
        // A failure to print the prompt doesn't matter.
        let _ = out.note("reading from the terminal; Ctrl-D ends the input");
    }
}

/// Opens the lines of `file`, or of standard input if `file` is `None` or `-`.
pub(crate) fn lines(
    file: Option<&Path>,
    line_bytes_max: usize,
    out: &mut Output,
) -> Result<Lines<Box<dyn BufRead + Send>>, Failure> {
    let Some(path) = file.filter(|file| *file != Path::new("-")) else {
        prompt(out);
        return Lines::new(Box::new(BufReader::new(io::stdin())), "standard input", line_bytes_max);
    };
    let name = printable(&path.to_string_lossy()).into_owned();
    let file = open_input(path).map_err(|e| read_failure(&name, &e))?;
    Lines::new(Box::new(BufReader::new(file)), &name, line_bytes_max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_for_an_unreadable_file_has_its_path() {
        let mut out = Output::from_writers(io::sink(), io::sink(), false);
        let dir = tempfile::tempdir().unwrap();
        let mut open = |path: &Path| lines(Some(path), 9, &mut out).map(drop);
        let missing = open(Path::new("/nowhere/x")).unwrap_err();
        assert_eq!((missing.kind, missing.message.as_str()), (Kind::BadRequest, "cannot read /nowhere/x"));
        let directory = open(dir.path()).unwrap_err();
        // Windows refuses to open a directory as a file, with "access denied" in the user's language.
        let reason = if cfg!(windows) { "os error 5" } else { "directory" };
        assert!(directory.because[0].contains(reason), "{directory}");
    }
}
