//! The command line of a value in Windows' `Run` key. See Microsoft's "Parsing C command-line arguments".
//!
//! Windows opens a console window for the command. So the command is `chinwag up`, which starts the daemon
//! without a console and exits, and the window closes again.

use super::{Job, text};
use std::io;
use std::path::PathBuf;

/// Windows ignores a longer command in a `Run` key. In UTF-16 code units, with the final zero.
const COMMAND_UNITS_MAX: usize = 260;

/// The command line that starts `job`.
///
/// # Errors
/// If a path has a control character or is not Unicode, or the line is too long.
pub fn render(job: &Job) -> io::Result<String> {
    let args: Vec<String> = job.args("up")?.into_iter().map(quote).collect();
    // The first word has no escapes, and a file's name has no quotes.
    let line = format!("\"{}\" {}", text(&job.program)?, args.join(" "));
    let units = line.encode_utf16().count();
    if units >= COMMAND_UNITS_MAX {
        let max = COMMAND_UNITS_MAX - 1;
        let why = format!("Windows runs at most {max} characters at login, and this has {units}: {line}");
        return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
    }
    Ok(line)
}

/// The program of a command line from [`render`].
pub fn program(line: &str) -> Option<PathBuf> {
    Some(line.strip_prefix('"')?.split_once('"')?.0.into())
}

/// Backslashes are literal, except before a quote, where each must be doubled.
fn quote(word: &str) -> String {
    if word.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') {
        return word.to_owned();
    }
    let double_last = |part: &str| format!("{part}{}", &part[part.trim_end_matches('\\').len()..]);
    format!("\"{}\"", word.split('"').map(double_last).collect::<Vec<_>>().join("\\\""))
}

#[cfg(test)]
mod tests {
    use super::super::tests::job;
    use super::*;

    #[test]
    fn paths_are_quoted_and_the_program_is_read_back() {
        let path = r"C:\Users\Zoë O'Neil\chinwag.exe";
        let line = render(&job(path, r"D:\100% $data")).unwrap();
        assert_eq!(line, r#""C:\Users\Zoë O'Neil\chinwag.exe" up --data "D:\100% $data""#);
        assert_eq!(program(&line), Some(path.into()));
    }

    #[test]
    fn backslashes_are_doubled_only_before_a_quote() {
        assert_eq!(quote(r"D:\"), r#""D:\\""#);
        assert_eq!(quote(r#"\\a\"b"#), r#""\\a\\\"b""#);
    }

    #[test]
    fn a_command_that_windows_would_ignore_is_refused() {
        let error = render(&job(r"C:\chinwag.exe", &"d".repeat(250))).unwrap_err();
        assert!(error.to_string().contains("at most 259 characters"), "{error}");
    }
}
