//! Parses a `.env` file.
//!
//! ```text
//! # A comment
//! export HOST=db.home   # without quotes, a value ends at the line's end or at a comment
//! MOTTO='costs $5'      # single quotes have no escapes
//! NOTE="say \"hi\"\n"   # double quotes have \\ \" \$ \` \n \r \t; any other backslash stays
//! ```
//!
//! The format has no standard, so these rules follow the files that people write for a shell and for Docker
//! Compose. Unlike both, this parser never expands a variable, because a password may contain `$`. The crates
//! for this format do expand them.
//!
//! An error never shows a line, which may be part of a secret.

use super::{Entry, TakeEntry, count_line_breaks, mistake};
use chinwag_api::Failure;
use chinwag_base::limits::KEY_BYTES_MAX;
use std::borrow::Cow;

const BLANKS: [char; 2] = [' ', '\t'];

pub(super) fn parse(text: &str, take: &mut TakeEntry<'_>) -> Result<(), Failure> {
    // Only in a file that has no other line breaks is a CRLF within quotes not part of the value.
    let is_crlf = text.matches("\r\n").count() as u64 == count_line_breaks(text);
    let text = if is_crlf { Cow::Owned(text.replace("\r\n", "\n")) } else { Cow::Borrowed(text) };

    let mut rest = &*text;
    let mut line = 1;
    while !rest.is_empty() {
        let (variable, after) = statement(rest).map_err(|why| mistake(line, why))?;
        if let Some((name, value)) = variable {
            take(Entry { line, name, value })?;
        }
        line += count_line_breaks(&rest[..rest.len() - after.len()]);
        rest = after;
    }
    Ok(())
}

/// A name and its value.
type Variable<'a> = (&'a str, String);

/// Reads an assignment, a comment or a blank line. Returns it with the text after it.
fn statement(text: &str) -> Result<(Option<Variable<'_>>, &str), String> {
    // Concatenated files have a byte order mark at the start of each.
    let text = text.trim_start_matches([' ', '\t', '\u{feff}']);
    if text.starts_with(['#', '\r', '\n']) || text.is_empty() {
        return Ok((None, split_line(text)?.1));
    }

    let (name, after_sign) = split_name(text)?;
    let start = after_sign.trim_start_matches(BLANKS);
    let quoted = match start.as_bytes().first() {
        Some(b'"') => double_quoted(&start[1..]),
        Some(b'\'') => start[1..].split_once('\'').map(|(value, after)| (value.to_owned(), after)),
        _ => {
            let (line, rest) = split_line(after_sign)?;
            let value = without_comment(line).trim_matches(BLANKS);
            return Ok((Some((name, value.to_owned())), rest));
        }
    };

    let Some((value, after_quote)) = quoted else {
        return Err(format!("the value of {name} has no closing quote"));
    };
    let (line, rest) = split_line(after_quote)?;
    if !without_comment(line).trim_matches(BLANKS).is_empty() {
        return Err(format!("text follows the closing quote of {name}; a quote may be missing or unescaped"));
    }
    Ok((Some((name, value)), rest))
}

/// Returns the name before the equals sign, and the text after that sign.
fn split_name(text: &str) -> Result<(&str, &str), String> {
    let Some(sign) = text.find(['=', '\n']).filter(|at| text[*at..].starts_with('=')) else {
        return Err("NAME=VALUE is expected, and this line has no `=`".into());
    };
    let name = text[..sign].trim_end_matches(BLANKS);
    let exported = name.strip_prefix("export").filter(|name| name.starts_with(BLANKS));
    let name = exported.unwrap_or(name).trim_start_matches(BLANKS);

    let is_allowed = |c: char| c.is_alphanumeric() || matches!(c, '_' | '.' | '-');
    if name.is_empty() || !name.chars().all(is_allowed) {
        return Err("a name of letters, digits, `_`, `.` and `-` is expected before the `=`".into());
    }
    if name.len() > KEY_BYTES_MAX {
        return Err(format!("a name has at most {KEY_BYTES_MAX} bytes"));
    }
    Ok((name, &text[sign + 1..]))
}

/// Returns the first line without its line break, and the text after it.
fn split_line(text: &str) -> Result<(&str, &str), String> {
    let (line, rest) = text.split_once('\n').unwrap_or((text, ""));
    let line = line.trim_end_matches('\r');
    // Otherwise a whole file with such line breaks would become one value.
    if line.contains('\r') {
        return Err("a line ends with CR alone; use LF or CRLF".into());
    }
    Ok((line, rest))
}

/// A `#` begins a comment only after a blank, so a colour or a URL keeps it.
fn without_comment(line: &str) -> &str {
    let mut signs = line.match_indices('#').map(|(at, _)| at);
    let comment = signs.find(|at| line[..*at].ends_with(BLANKS));
    &line[..comment.unwrap_or(line.len())]
}

/// Returns the value, and the text after its closing quote; `None` if there is no such quote.
fn double_quoted(text: &str) -> Option<(String, &str)> {
    let mut value = String::new();
    let mut chars = text.chars();
    loop {
        match chars.next()? {
            '"' => return Some((value, chars.as_str())),
            '\\' => match chars.next()? {
                escaped @ ('\\' | '"' | '$' | '`') => value.push(escaped),
                'n' => value.push('\n'),
                'r' => value.push('\r'),
                't' => value.push('\t'),
                other => value.extend(['\\', other]),
            },
            plain => value.push(plain),
        }
    }
}
