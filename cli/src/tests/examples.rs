//! Checks that the commands in help texts, hints and the book exist as they are written.

use crate::args::Cli;
use crate::fixtures::without_variables;
use clap::CommandFactory as _;
use clap::error::ErrorKind;
use std::path::{Path, PathBuf};

/// Text that precedes a quoted command in Markdown.
const IN_PAGES: [&str; 4] = ["`", "$ ", "| ", "try: "];
/// Text that precedes a quoted command in Rust.
const IN_CODE: [&str; 5] = ["`", "hint(\"", "hint(format!(\"", "or: ", "], \""];
/// Text that ends a quoted command.
const ENDS: [&str; 14] = ["`", "\n", "   ", ", ", "; ", ": ", " |", " &", " >", " 2>", " <", " #", "$(", "…"];
/// Further ends in code: the end of a string literal, an interpolated value,
/// and a remark on where to run the command.
const ENDS_IN_CODE: [&str; 6] = ["\")", "\",", "\\`", "${", "{", " on another "];

/// Splits the command at the start of `text` into words, as a shell would.
fn words(text: &str) -> Vec<String> {
    let end = ENDS.iter().filter_map(|end| text.find(end)).min().unwrap_or(text.len());
    let mut words = vec![String::new()];
    let mut quote = None;
    for c in text[..end].chars() {
        match c {
            '\'' | '"' if quote.is_none() => quote = Some(c),
            _ if quote == Some(c) => quote = None,
            ' ' if quote.is_none() => words.push(String::new()),
            _ => words.last_mut().unwrap().push(c),
        }
    }
    words.retain(|word| !word.is_empty() && word != "\\");
    words
}

/// The command and all its subcommands, each with its full name.
fn tree(name: &str, command: &clap::Command) -> Vec<(String, clap::Command)> {
    let below = command.get_subcommands().flat_map(|sub| tree(&format!("{name} {}", sub.get_name()), sub));
    std::iter::once((name.to_owned(), command.clone())).chain(below).collect()
}

#[test]
fn every_command_has_an_example_that_parses() {
    for (name, command) in tree("chinwag", &Cli::command()) {
        let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        assert!(help.starts_with("Examples:\n") && help.contains(&name), "`{name}` has no example");
        for (at, _) in help.match_indices(" chinwag ") {
            let words = words(&help[at + 1..]);
            if let Err(error) = without_variables(Cli::command()).try_get_matches_from(&words) {
                panic!("the example {words:?} of `{name}`: {error}");
            }
        }
    }
}

/// Makes every argument accept any text, so that a placeholder such as `TIME` parses.
fn with_any_values(command: clap::Command) -> clap::Command {
    let any_value = |arg: clap::Arg| match arg.get_action().takes_values() {
        true => arg.value_parser(clap::value_parser!(String)),
        false => arg,
    };
    command.mut_args(any_value).mut_subcommands(with_any_values)
}

/// Returns each command in `text` that has an unknown subcommand, flag or argument.
/// Prose may omit required arguments.
fn unknown_commands(parser: &mut clap::Command, text: &str, starts: &[&str]) -> Vec<String> {
    let is_quoted = |at: usize| starts.iter().any(|start| text[..at].ends_with(start));
    let quoted =
        text.match_indices("chinwag ").filter(|(at, _)| is_quoted(*at)).map(|(at, _)| words(&text[at..]));
    let mut is_unknown = |words: &Vec<String>| {
        let kind = parser.try_get_matches_from_mut(words).err().map(|error| error.kind());
        matches!(kind, Some(ErrorKind::InvalidSubcommand | ErrorKind::UnknownArgument))
    };
    quoted.filter(|words| is_unknown(words)).map(|words| words.join(" ")).collect()
}

fn files(path: &Path) -> Vec<PathBuf> {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flat_map(|entry| files(&entry.unwrap().path())).collect(),
        Err(_) => vec![path.to_owned()],
    }
}

#[test]
fn every_command_that_the_book_or_a_hint_quotes_exists() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let places = [
        "README.md",
        "ARCHITECTURE.md",
        "SECURITY.md",
        "examples/lesson.md",
        "docs/src",
        "docs/design",
        "lib/api/src",
        "cli/src",
        "daemon/src",
    ];
    let mut parser = with_any_values(Cli::command());
    let mut unknown = Vec::new();
    for path in places.iter().flat_map(|place| files(&root.join(place))) {
        let is_test = path.iter().any(|part| part == "tests" || part == "tests.rs");
        let read = || std::fs::read_to_string(&path).unwrap();
        let found = match path.extension().and_then(|extension| extension.to_str()) {
            Some("md") => unknown_commands(&mut parser, &read(), &IN_PAGES),
            Some("rs" | "js") if !is_test => {
                let code = read().split("#[cfg(test)]").next().unwrap().to_owned();
                let code = ENDS_IN_CODE.iter().fold(code, |code, end| code.replace(end, "\n"));
                unknown_commands(&mut parser, &code, &IN_CODE)
            }
            _ => continue,
        };
        unknown.extend(found.iter().map(|command| format!("{}: {command}", path.display())));
    }
    assert!(unknown.is_empty(), "{unknown:#?}");
}

#[test]
fn a_stale_command_or_flag_in_a_page_is_found() {
    let page = "`chinwag set`, `chinwag set KEY 'a b' --ttl TIME`, `chinwag export` and\n$ chinwag dht put k v --w 3";
    let unknown = unknown_commands(&mut with_any_values(Cli::command()), page, &IN_PAGES);
    assert_eq!(unknown, ["chinwag export", "chinwag dht put k v --w 3"]);
}
