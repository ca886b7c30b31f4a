//! Reads the lines of a `.env` file.

use super::readers::{BASH, COMPOSE, Differences, NODE, Readers, SH};
use super::spelling::{self, BLANKS, Mistake, Value};
use super::{WHOLE_FILE_HINT, names};
use crate::lines::at_line;
use crate::{Failure, KeyList, Kind};
use chinwag_base::limits::KEY_BYTES_MAX;
use std::borrow::Cow;
use std::collections::HashMap;

/// Receives the line, the name and the value of a variable. An error ends the reading.
type Take<'a> = dyn FnMut(u64, &str, String) -> Result<(), Failure> + 'a;

/// Passes the variables of `text` to `take`, in their order. Of a repeated name it passes only the last.
/// Returns sentences on the names that are repeated, and on the lines that some readers take differently.
///
/// # Errors
/// `bad_request` for the first mistake, with its line; `too_large` for more than `names_max` names.
pub fn parse(text: &str, names_max: usize, take: &mut Take<'_>) -> Result<Vec<String>, Failure> {
    // Only in a file that has no other line breaks is a CRLF within quotes not part of the value.
    let is_crlf = text.matches("\r\n").count() == text.matches('\n').count();
    let text = if is_crlf { Cow::Owned(text.replace("\r\n", "\n")) } else { Cow::Borrowed(text) };

    let mut occurrences = HashMap::<&str, Occurrences>::new();
    for_each_assignment(&text, |line, name, _| {
        let is_repeated = occurrences.contains_key(name);
        occurrences.insert(name, Occurrences { last_line: line, is_repeated });
        if occurrences.len() > names_max {
            return Err(Failure::new(Kind::TooLarge, format!("a .env file has at most {names_max} values"))
                .hint("split the file, and import each part"));
        }
        Ok(())
    })?;

    let mut repeated = KeyList::default();
    let mut differences = Differences::default();
    for_each_assignment(&text, |line, name, value| {
        let Occurrences { last_line, is_repeated } = occurrences[name];
        if line != last_line {
            return Ok(());
        }
        if is_repeated {
            repeated.push(&format!("{name} (line {line})"));
        }
        differences.add(value.differing, format_args!("{name} (line {line})"));
        take(line, name, value.text.into_owned())
    })?;

    let mut notes = Vec::new();
    if repeated.count > 0 {
        notes.push(format!("a repeated name takes its last value: {repeated}"));
    }
    notes.extend(differences.notes("may read this file differently from chinwag at"));
    Ok(notes)
}

#[derive(Clone, Copy)]
struct Occurrences {
    last_line: u64,
    is_repeated: bool,
}

fn for_each_assignment<'a>(
    text: &'a str,
    mut visit: impl FnMut(u64, &'a str, Value<'a>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut rest = text;
    let mut line = 1;
    while !rest.is_empty() {
        let (assignment, after) = statement(rest).map_err(|failure| at_line(line, failure))?;
        if let Some((name, value)) = assignment {
            visit(line, name, value)?;
        }
        line += rest[..rest.len() - after.len()].matches('\n').count() as u64;
        rest = after;
    }
    Ok(())
}

type Assignment<'a> = (&'a str, Value<'a>);

/// Reads an assignment, a comment or a blank line. Returns it with the text after it.
fn statement(text: &str) -> Result<(Option<Assignment<'_>>, &str), Failure> {
    // Concatenated files have a byte order mark at the start of each.
    let text = text.trim_start_matches([' ', '\t', '\u{feff}']);
    if text.starts_with(['#', '\r', '\n']) || text.is_empty() {
        return Ok((None, split_line(text)?.1));
    }

    let (name, after_sign) = split_name(text)?;
    let (mut value, rest) = split_value(name, after_sign)?;
    let before_sign = &text[..text.len() - after_sign.len() - 1];
    value.differing |= differing_on_layout(before_sign, name, after_sign, &value.text);
    Ok((Some((name, value)), rest))
}

/// The readers that are misled by the blanks or the `export` around a name.
fn differing_on_layout(before_sign: &str, name: &str, after_sign: &str, value: &str) -> Readers {
    let export = before_sign.trim_end_matches(BLANKS).trim_suffix(name);
    let spelled = after_sign.trim_start_matches(BLANKS);
    let is_bare = !spelled.starts_with(['"', '\'']);
    let is_missing = is_bare && value.is_empty();
    let has_blank_after_sign = after_sign.starts_with(BLANKS);

    // For a shell, a blank beside the sign makes the line a command.
    let is_command = before_sign.ends_with(BLANKS) || has_blank_after_sign && !is_missing;
    let has_brace_expansion = !export.is_empty() && is_bare && value.contains('{');
    // Node takes the next line for the value, or `export` for a part of the name.
    let takes_next_line = is_missing && has_blank_after_sign && !spelled.starts_with('#');
    let keeps_export = export.contains('\t') || !export.is_empty() && is_missing;
    (SH | BASH).when(is_command) | BASH.when(has_brace_expansion) | NODE.when(takes_next_line || keeps_export)
}

/// Returns the name before the equals sign, and the text after that sign.
fn split_name(text: &str) -> Result<(&str, &str), Failure> {
    let Some(sign) = text.find(['=', '\n']).filter(|at| text[*at..].starts_with('=')) else {
        return Err(mistake("NAME=VALUE is expected, and this line has no `=`"));
    };
    let name = text[..sign].trim_end_matches(BLANKS);
    let exported = name.strip_prefix("export").filter(|name| name.starts_with(BLANKS));
    let name = exported.unwrap_or(name).trim_start_matches(BLANKS);

    // The error doesn't show the name, which may be a line of a secret that lacks its quotes.
    if !names::is_variable(name) {
        return Err(mistake("the name before the `=` is no variable")
            .because(format!("a variable has {}", names::RULE))
            .hint(WHOLE_FILE_HINT));
    }
    if name.len() > KEY_BYTES_MAX {
        return Err(mistake(format!("a name has at most {KEY_BYTES_MAX} bytes")));
    }
    Ok((name, &text[sign + 1..]))
}

/// Returns the value that follows the equals sign, and the text after its last line.
fn split_value<'a>(name: &str, text: &'a str) -> Result<(Value<'a>, &'a str), Failure> {
    let Some(quoted) = spelling::read_quoted(text.trim_start_matches(BLANKS)) else {
        let (line, rest) = split_line(text)?;
        let spelled = without_comment(line);
        let mut value =
            spelling::read_bare(spelled.trim_matches(BLANKS)).map_err(|why| refusal(name, why))?;
        // Compose finds a comment only after a value and a space.
        let has_comment = spelled.len() < line.len();
        value.differing |= COMPOSE.when(has_comment && (value.text.is_empty() || !spelled.ends_with(' ')));
        return Ok((value, rest));
    };

    let (value, after_quote) = quoted.map_err(|why| refusal(name, why))?;
    let (line, rest) = split_line(after_quote)?;
    if !without_comment(line).trim_matches(BLANKS).is_empty() {
        let message =
            format!("text follows the closing quote of {name}; a quote may be missing or unescaped");
        return Err(mistake(message));
    }
    Ok((value, rest))
}

/// Returns the first line without its line break, and the text after it.
fn split_line(text: &str) -> Result<(&str, &str), Failure> {
    let (line, rest) = text.split_once('\n').unwrap_or((text, ""));
    let line = line.trim_end_matches('\r');
    // Otherwise a whole file with such line breaks would become one value.
    if line.contains('\r') {
        return Err(mistake("a line ends with CR alone; use LF or CRLF"));
    }
    Ok((line, rest))
}

/// A `#` begins a comment only after a blank, so a colour or a URL keeps it.
fn without_comment(line: &str) -> &str {
    let mut signs = line.match_indices('#').map(|(at, _)| at);
    let comment = signs.find(|at| line[..*at].ends_with(BLANKS));
    &line[..comment.unwrap_or(line.len())]
}

fn refusal(name: &str, why: Mistake) -> Failure {
    let (found, reason) = match why {
        Mistake::NoClosingQuote => return mistake(format!("the value of {name} has no closing quote")),
        Mistake::Reference => (
            "a $ outside single quotes",
            "some readers expand it as a reference, others keep it, and chinwag expands nothing",
        ),
        Mistake::Backtick => (
            "a backtick outside single quotes",
            "a shell runs it as a command, and Node may take it for a quote",
        ),
    };
    mistake(format!("the value of {name} has {found}"))
        .because(reason)
        .hint(format!("{name}='…'    in single quotes, with the very text that the program should get"))
        .hint(WHOLE_FILE_HINT)
}

fn mistake(message: impl Into<String>) -> Failure {
    Failure::new(Kind::BadRequest, message)
}
