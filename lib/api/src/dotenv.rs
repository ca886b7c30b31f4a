//! Keys as environment variables, and the `.env` file that holds them.
//!
//! ```text
//! # A comment
//! export HOST=db.home   # without quotes, a value ends at the line's end or at a comment
//! MOTTO='costs $5'      # single quotes have no escapes
//! NOTE="say \"hi\"\n"   # double quotes have \\ \" \$ \` \n \r \t; any other backslash stays
//! ```
//!
//! The format has no standard, and its common readers disagree: sh, bash, Docker Compose, Node's `--env-file`,
//! npm's dotenv and python-dotenv. So one rule decides: **a file that [`parse`] accepts comes back from the
//! [`Writer`] with the same names and values, for each of these readers.** A line for which that can't hold is
//! refused, or a note names it and the readers that differ. A byte order mark and CRLF are removed without a
//! note, because they are no part of what a person has written.
//!
//! Nothing is ever expanded, because a password may contain `$`. The crates for this format do expand.
//!
//! Any member can write a key, and a shell executes the file. So neither a value nor a name may run code. No
//! error and no note shows a value, which may be a secret.

mod names;
mod parser;
mod readers;
mod spelling;
#[cfg(test)]
mod tests;
mod variable;
mod writer;

pub use names::{Case, is_reserved};
pub use parser::parse;
pub use variable::{Environment, Reason, Source, Unfit, Variable, is_folder, variables};
pub use writer::Writer;

/// The command that keeps a file which no format can take apart without a loss.
pub const WHOLE_FILE_HINT: &str =
    "chinwag set KEY - <FILE    keeps any file as it is, for `watch KEY --to FILE`";
