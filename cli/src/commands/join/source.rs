//! Reads the invite for `chinwag join`: from its arguments, a file, a pipe or the terminal.

use crate::daemon;
use chinwag_api::lines::read_failure;
use chinwag_api::{Failure, Kind};
use chinwag_base::key::printable;
use std::io::{self, BufRead, IsTerminal as _, Write as _};
use std::path::Path;

/// The most bytes that are read from standard input: twice the longest invite.
const INPUT_BYTES_MAX: u64 = 4_096;

/// The text of the invite that the command's arguments `words` name.
pub(super) fn read(words: &[String]) -> Result<String, Failure> {
    let argument = words.join(" ");
    if let Some(path) = argument.strip_prefix('@') {
        daemon::config::check_expanded(Path::new(path)).map_err(|why| Failure::new(Kind::BadRequest, why))?;
        // A planted invite would make this machine a member of another user's overlay.
        let text = daemon::read_checked(Path::new(path))
            .map_err(|refusal| refusal.hint("if you trust that invite, pipe it into `chinwag join -`"))?;
        return require_text(text, &printable(path));
    }
    if !words.is_empty() && argument != "-" {
        return Ok(argument);
    }

    let stdin = io::stdin();
    let text = if stdin.is_terminal() { ask() } else { read_until_complete(stdin.lock()) };
    require_text(text, "standard input")
}

fn ask() -> io::Result<String> {
    // A failure to print the prompt doesn't matter.
    let _ = write!(io::stderr(), "Invite: ");
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    Ok(line)
}

/// Reads lines until they are an invite, because a mail program may have broken it, and a pipe may stay open.
fn read_until_complete(input: impl BufRead) -> io::Result<String> {
    let mut input = input.take(INPUT_BYTES_MAX);
    let mut text = String::new();
    while input.read_line(&mut text)? > 0 && daemon::parse_invite(&text).is_err() {}
    Ok(text)
}

fn require_text(text: io::Result<String>, source: &str) -> Result<String, Failure> {
    match text.map_err(|error| read_failure(source, &error))?.trim() {
        "" => Err(Failure::new(Kind::BadRequest, format!("there is no invite in {source}"))
            .hint("`chinwag invite` on an admin's machine prints one")),
        text => Ok(text.to_owned()),
    }
}
