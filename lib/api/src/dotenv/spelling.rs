//! The spellings of one value: how to read each, which readers disagree, and which one to write.

use super::Reason;
use super::readers::{BASH, COMPOSE, NODE, NONE, NPM, PYTHON, Readers, SH};
use std::borrow::Cow;

pub(super) const BLANKS: [char; 2] = [' ', '\t'];

/// A value that was read.
#[derive(Debug)]
pub(super) struct Value<'a> {
    pub(super) text: Cow<'a, str>,
    /// The readers that may get another value from its spelling, or none.
    pub(super) differing: Readers,
}

/// The reason why a spelling has no value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mistake {
    NoClosingQuote,
    /// It has `$NAME`, `${…}`, `$(…)` or `$$` outside single quotes.
    Reference,
    /// It has a backtick outside single quotes, which is a command for a shell and a quote for Node.
    Backtick,
}

/// Reads a value without quotes, whose comment and blanks are removed.
pub(super) fn read_bare(text: &str) -> Result<Value<'_>, Mistake> {
    let mut differing = NONE;
    for (at, c) in text.char_indices() {
        differing |= match c {
            '$' => after_dollar(&text[at + 1..])?,
            '`' => return Err(Mistake::Backtick),
            '#' => NODE | NPM,
            '~' => (SH | BASH).when(at == 0 || text[..at].ends_with(':')),
            ' ' | '\t' | '\\' | '"' | '\'' | ';' | '&' | '|' | '<' | '>' | '(' | ')' => SH | BASH,
            _ => NONE,
        };
    }
    // These readers trim more than blanks, such as a no-break space that was pasted from a web page.
    let is_space = |c: char| c.is_whitespace() || c.is_control() || c == '\u{feff}';
    differing |= (COMPOSE | NPM | PYTHON).when(text.starts_with(is_space) || text.ends_with(is_space));
    Ok(Value { text: text.into(), differing })
}

/// If `text` begins with a quote, reads that value. Returns it with the text after its closing quote.
pub(super) fn read_quoted(text: &str) -> Option<Result<(Value<'_>, &str), Mistake>> {
    match text.split_at_checked(1)? {
        ("'", rest) => Some(read_single_quoted(rest)),
        ("\"", rest) => Some(read_double_quoted(rest)),
        _ => None,
    }
}

fn read_single_quoted(text: &str) -> Result<(Value<'_>, &str), Mistake> {
    let (value, rest) = text.split_once('\'').ok_or(Mistake::NoClosingQuote)?;
    let differing = in_any_quotes(value)
        | PYTHON.when(value.contains(r"\\"))
        | (COMPOSE | NPM | PYTHON).when(value.ends_with('\\'));
    Ok((Value { text: value.into(), differing }, rest))
}

fn read_double_quoted(text: &str) -> Result<(Value<'_>, &str), Mistake> {
    let mut value = String::new();
    let mut differing = NONE;
    let mut chars = text.chars();
    loop {
        match chars.next().ok_or(Mistake::NoClosingQuote)? {
            '"' => break,
            '`' => return Err(Mistake::Backtick),
            '\\' => {
                let escaped = chars.next().ok_or(Mistake::NoClosingQuote)?;
                let (meaning, readers) = escape(escaped);
                match meaning {
                    Some(meaning) => value.push(meaning),
                    None => value.extend(['\\', escaped]),
                }
                differing |= readers;
            }
            '$' => {
                differing |= after_dollar(chars.as_str())?;
                value.push('$');
            }
            plain => value.push(plain),
        }
    }

    let rest = chars.as_str();
    differing |= in_any_quotes(&text[..text.len() - rest.len()]);
    Ok((Value { text: value.into(), differing }, rest))
}

/// The meaning of a backslash and `escaped` within double quotes, and the readers for which it has another.
/// Without a meaning, both characters stay.
fn escape(escaped: char) -> (Option<char>, Readers) {
    match escaped {
        '\\' | '"' => (Some(escaped), NODE | NPM),
        '$' => (Some('$'), NODE | NPM | PYTHON),
        '`' => (Some('`'), COMPOSE | NODE | NPM | PYTHON),
        'n' => (Some('\n'), SH | BASH),
        'r' => (Some('\r'), SH | BASH | NODE),
        't' => (Some('\t'), SH | BASH | NODE | NPM),
        'a' | 'b' | 'f' | 'v' => (None, COMPOSE | PYTHON),
        '0' => (None, COMPOSE),
        '\'' => (None, PYTHON),
        '\n' => (None, SH | BASH),
        _ => (None, NONE),
    }
}

/// The readers that expand a `$` before `rest`, outside single quotes.
fn after_dollar(rest: &str) -> Result<Readers, Mistake> {
    match rest.chars().next() {
        Some('a'..='z' | 'A'..='Z' | '_' | '{' | '(' | '$') => Err(Mistake::Reference),
        // `$5` is a price or a part of a password: a `.env` file has no arguments.
        Some('0'..='9' | '-' | '?' | '!' | '#' | '@' | '*' | '[') => Ok(SH | BASH),
        _ => Ok(NONE),
    }
}

/// The readers that change `spelled` within either kind of quotes.
fn in_any_quotes(spelled: &str) -> Readers {
    let has_braces = spelled.split_once("${").is_some_and(|(_, rest)| rest.contains('}'));
    PYTHON.when(has_braces) | (NODE | NPM | PYTHON).when(spelled.contains('\r'))
}

/// Spells `value` for all readers if that is possible, and otherwise for the shells and Compose.
pub(super) fn write(value: &str) -> Result<String, Reason> {
    if value.contains('`') && value.contains(['\'', '\\']) {
        return Err(Reason::Backtick);
    }
    let unescaped = format!("\"{value}\"");
    if !value.contains(['$', '"', '\\', '`']) {
        return Ok(unescaped);
    }
    // Compose reads a final backslash as an escape of the closing quote.
    if !value.contains('\'') && !value.ends_with('\\') {
        return Ok(format!("'{value}'"));
    }
    // No reader takes the `\` in `C:\Users\O'Brien` or the `$` in `^it's$` for a sign.
    if let Ok((read, "")) = read_double_quoted(&unescaped[1..])
        && read.differing == NONE
    {
        return Ok(unescaped);
    }

    // Node ends the value at its first `"`, escaped or not, and parses the further lines.
    let further_lines = value.split_once('"').and_then(|(_, rest)| rest.split_once('\n'));
    if further_lines.is_some_and(|(_, lines)| lines.contains('=')) {
        return Err(Reason::FurtherVariables);
    }

    let mut spelled = String::from('"');
    for c in value.chars() {
        if matches!(c, '\\' | '"' | '$') {
            spelled.push('\\');
        }
        spelled.push(c);
    }
    spelled.push('"');
    // npm's dotenv takes the closing quote for an escaped one, and would end the value in the next line. The
    // quote in this comment ends it here.
    if value.ends_with('\\') {
        spelled.push_str(" # \"");
    }
    Ok(spelled)
}
