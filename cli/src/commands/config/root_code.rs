use crate::context::Context;
use crate::daemon;
use crate::exit::Abort;
use chinwag_api::lines::read_failure;
use chinwag_api::{Exit, Failure, Kind, Schema};
use chinwag_base::{OverlayName, RootCode};
use crossterm::terminal;
use serde::Serialize;
use std::io::{self, BufRead, IsTerminal as _};
use std::path::Path;

/// Far more than a root code with spaces between its groups.
const LINE_BYTES_MAX: u64 = 4_096;

/// Show the overlay's root code
///
/// With the root code, `chinwag evict --root` evicts any member from any machine, even the only admin.
/// `chinwag init` shows it once. This command works only if the root key is on this disk: after
/// `chinwag init --keep-root`, or if the daemon has created the overlay unattended.
/// Write the code down, then remove the key: a thief of this machine could use it too.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  chinwag config root-code\n  chinwag config root-code --remove  # asks for the code"
)]
pub(super) struct RootCodeArgs {
    /// Delete the root key from this machine's disk. The code must be typed on standard input
    #[arg(long)]
    remove: bool,
}

/// The output of `config root-code --json`.
#[derive(Debug, Serialize)]
struct Root {
    overlay: OverlayName,
    code: String,
}

impl Schema for Root {
    const SCHEMA: &'static str = "chinwag.root/1";
}

impl RootCodeArgs {
    pub(super) fn run(self, context: &mut Context, data: &Path) -> Result<Exit, Abort> {
        let (overlay, code) = daemon::root(data)?;
        if self.remove {
            let typed: RootCode = read_code(context)?.parse().map_err(|e| {
                Failure::new(Kind::BadRequest, format!("{e}")).because("the root key is still on this disk")
            })?;
            if typed.0.id() != code.0.id() {
                return Err(Failure::new(
                    Kind::BadRequest,
                    format!("this is not the root code of {overlay}"),
                )
                .into());
            }

            daemon::remove_root(data)?;
            context.out.done(&format!("the root key of {overlay} is no longer on this machine"))?;
            return Ok(Exit::Yes);
        }

        let root = Root { code: code.to_string(), overlay };
        if !context.out.json(&root)? {
            let Root { overlay, code } = &root;
            context.out.note(&format!("The root code of {overlay}. It evicts every member:"))?;
            context.out.line(code)?;
            let remove = context.out.localize_hint("chinwag config root-code --remove");
            context
                .out
                .note(&format!("Once you have it on paper, delete the key from this machine: {remove}"))?;
        }
        Ok(Exit::Yes)
    }
}

/// Reads a root code from standard input, which keeps the code out of the shell's history.
/// A terminal doesn't echo it.
pub(crate) fn read_code(context: &mut Context) -> Result<String, Abort> {
    let code = if io::stdin().is_terminal() {
        // Enable raw mode before the prompt, or input that follows the prompt at once would be echoed.
        terminal::enable_raw_mode()?;
        let typed =
            context.out.message("Root code (not shown):\r").map(|()| read_raw_line(io::stdin().lock()));
        terminal::disable_raw_mode()?;
        typed??.ok_or_else(|| Failure::new(Kind::Refused, "cancelled; nothing was done"))?
    } else {
        read_piped_line(io::stdin().lock()).map_err(|error| read_failure("standard input", &error))?
    };
    Ok(require_code(&code)?)
}

/// Reads the first line. The wrong file may have no newline, or no text; the parser of the code refuses it.
fn read_piped_line(input: impl BufRead) -> io::Result<String> {
    let mut line = Vec::new();
    input.take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
    Ok(String::from_utf8_lossy_owned(line))
}

/// Trims the line that was read, and fails if it is empty.
fn require_code(line: &str) -> Result<String, Failure> {
    match line.trim() {
        "" => Err(Failure::new(Kind::BadRequest, "no root code was given")
            .because("it is read from the first line of standard input")
            .hint("type it when asked in a terminal, or pipe it into the command")),
        code => Ok(code.to_owned()),
    }
}

/// Reads a line from a terminal in raw mode, which leaves line editing and Ctrl-C to the program.
/// `None` if it is cancelled.
fn read_raw_line(input: impl BufRead) -> io::Result<Option<String>> {
    const CTRL_C: u8 = 0x03;
    const CTRL_D: u8 = 0x04;
    const BACKSPACE: u8 = 0x08;
    const CTRL_U: u8 = 0x15;
    const DELETE: u8 = 0x7f;
    let mut line = String::new();
    for byte in input.bytes() {
        match byte? {
            b'\r' | b'\n' => return Ok(Some(line)),
            CTRL_C | CTRL_D => break,
            BACKSPACE | DELETE => _ = line.pop(),
            CTRL_U => line.clear(),
            byte => line.push(char::from(byte)),
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_line_is_reported_as_a_missing_code() {
        assert_eq!(require_code(" \n").unwrap_err().message, "no root code was given");
        assert_eq!(require_code("cwroot\n").unwrap(), "cwroot");
    }

    #[test]
    fn endless_binary_input_is_read_only_up_to_a_bound() {
        let line = read_piped_line(io::BufReader::new(io::repeat(0xff))).unwrap();
        assert!(line.chars().count() as u64 == LINE_BYTES_MAX && line.parse::<RootCode>().is_err());
        assert_eq!(read_piped_line(&b"cwroot\nmore"[..]).unwrap(), "cwroot\n");
    }

    #[test]
    fn the_root_code_prompt_supports_editing_and_cancelling() {
        let read = |typed: &str| read_raw_line(typed.as_bytes()).unwrap();
        assert_eq!(read("wrong\x15cwrooz\x7ft\rnext").as_deref(), Some("cwroot"));
        assert_eq!([read("cwroot\x03\r"), read("\x04"), read("cwroot")], [None, None, None]);
    }
}
