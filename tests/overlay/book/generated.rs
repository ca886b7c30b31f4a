//! Generates the references of events, settings and commands from the code, and compares them with the book.

use super::manual_dir;
use chinwag_api::event::{EventKind, EventRule, Field, Sharing};
use chinwag_daemon::Config;
use chinwag_harness::book::is_blessing;
use chinwag_harness::{process, program};
use clap::{Arg, ArgAction, Args as _, Command};
use regex_lite::{Captures, Regex};

#[test]
fn events_reference_matches_the_table_of_events() {
    let page = std::fs::read_to_string(manual_dir().join("reference/events.md")).unwrap();
    let (introduction, _) = page.split_once("| event |").unwrap();
    let rows: String = EventKind::ALL.iter().copied().map(event_row).collect();
    let head =
        "| event | area | level | when | shared fields | private fields |\n|---|---|---|---|---|---|\n";
    check_generated_page("reference/events.md", &format!("{introduction}{head}{rows}"));
}

fn event_row(kind: EventKind) -> String {
    let row = kind.declaration();
    let area = row.area.target().trim_start_matches("chinwag::");
    let levels = Vec::from_iter(row.levels.iter().map(|level| level.as_str())).join(", ");
    let mut when = row.doc.trim().to_owned();
    let ended = Vec::from_iter(kind.ends().map(|warning| format!("`{warning}`")));
    if !ended.is_empty() {
        when += &format!(" It ends {}.", ended.join(" or "));
    }
    if kind.has(EventRule::RunsHook) {
        when += " It runs `--on-member`.";
    }
    let names =
        |fields: Vec<&Field>| Vec::from_iter(fields.iter().map(|it| format!("`{}`", it.name()))).join(" ");
    let (shared, private) = row.fields.iter().partition(|field| field.is_shared());
    let shared = if row.sharing == Sharing::Private { "not shared".to_owned() } else { names(shared) };
    format!("| `{kind}` | {area} | {levels} | {when} | {shared} | {} |\n", names(private))
}

#[test]
fn settings_reference_matches_the_flags() {
    let command = Config::augment_args(Command::default());
    let rows: String = command.get_arguments().filter(|flag| !flag.is_hide_set()).map(setting_row).collect();
    let table = format!(
        "This table is generated from `chinwag daemon --help`.\n\n\
         | setting | value | default | meaning |\n|---|---|---|---|\n{rows}"
    );
    check_generated_section("reference/settings.md", "All settings", &table);
}

fn setting_row(flag: &Arg) -> String {
    let help = flag.get_help().unwrap().to_string();
    // The help describes a default that is no fixed value, such as "a tenth of the disk".
    let (meaning, described_default) = help.split_once(" [default: ").unwrap_or((&help, "none"));
    let default = match flag.get_default_values() {
        [value] if !value.is_empty() => format!("`{}`", value.display()),
        _ => quote_flags(described_default.trim_end_matches(']')),
    };
    format!("| `{}` | {} | {default} | {} |\n", flag.get_id(), setting_values(flag), quote_flags(meaning))
}

/// The words that a setting takes, or else the name of its value.
fn setting_values(flag: &Arg) -> String {
    if matches!(flag.get_action(), ArgAction::SetTrue) {
        return "`on`, `off`".to_owned();
    }
    let words =
        Vec::from_iter(flag.get_possible_values().iter().map(|word| format!("`{}`", word.get_name())));
    if words.is_empty() { flag.get_value_names().unwrap()[0].to_string() } else { words.join(", ") }
}

/// Marks the flags in a help text as code, because mdBook prints two hyphens as a dash.
fn quote_flags(help: &str) -> String {
    let flag = Regex::new(r"`[^`]*`|(--[a-z-]+)").unwrap();
    let quote = |found: &Captures<'_>| match found.get(1) {
        Some(flag) => format!("`{}`", flag.as_str()),
        None => found[0].to_owned(),
    };
    flag.replace_all(help, quote).into_owned()
}

#[test]
fn cli_reference_matches_the_help_output() {
    check_generated_page("reference/cli.md", &generate_cli_reference());
}

/// Checks the text between a heading of the second level and the next one.
pub(super) fn check_generated_section(page: &str, heading: &str, section: &str) {
    let text = std::fs::read_to_string(manual_dir().join(page)).unwrap();
    let heading = format!("\n## {heading}\n");
    let (before, rest) = text.split_once(&heading).unwrap();
    let after = rest.find("\n## ").map_or("", |next| &rest[next..]);
    check_generated_page(page, &format!("{before}{heading}\n{section}{after}"));
}

fn check_generated_page(page: &str, reference: &str) {
    let path = manual_dir().join(page);
    if is_blessing() {
        std::fs::write(&path, reference).unwrap();
        return;
    }
    let page = std::fs::read_to_string(&path).unwrap();
    let first = page.lines().zip(reference.lines()).find(|(page, output)| page != output);
    assert!(
        page == reference,
        "{} is out of date: CHINWAG_BLESS=1 cargo test-overlay reference_matches\n{first:#?}",
        path.display()
    );
}

/// Generates the command reference page from the help of every command.
fn generate_cli_reference() -> String {
    let mut page =
        "# Commands\n\nThis page is generated from `--help`. The global options are listed once, under `chinwag`.\n".to_owned();
    let mut waiting = vec![vec!["chinwag".to_owned()]];
    while let Some(words) = waiting.pop() {
        let help = help_text(&words);
        let help = help.replace("  -h, --help\n          Print help (see a summary with '-h')\n\n", "");
        let help = help.replace("Options:\nExamples:", "Examples:");
        page += &format!("\n## {}\n\n```text\n{}\n```\n", words.join(" "), help.trim_end());
        let commands = parse_subcommands(&help).into_iter().rev();
        waiting.extend(commands.map(|name| words.iter().cloned().chain([name]).collect()));
    }
    page
}

/// The output of a command's `--help`.
fn help_text(words: &[String]) -> String {
    let mut command = process::command(program());
    command.args(&words[1..]).arg("--help");
    let output = command.output().unwrap();
    assert!(output.status.success(), "{words:?}: {output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    text.lines().map(str::trim_end).collect::<Vec<_>>().join("\n")
}

/// The subcommands in a help text: the indented names under any heading that lists commands.
fn parse_subcommands(help: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut in_command_list = false;
    for line in help.lines() {
        if let Some(title) = line.strip_suffix(':').filter(|t| !t.starts_with(' ')) {
            in_command_list =
                !["Options", "Global options", "Arguments", "Usage", "Examples"].contains(&title);
        } else if let Some(name) =
            line.strip_prefix("  ").filter(|_| in_command_list).and_then(|l| l.split(' ').next())
        {
            // Skips continuation lines and examples.
            if name.starts_with(|c: char| c.is_ascii_lowercase()) && name != "help" {
                found.push(name.to_owned());
            }
        }
    }
    found
}

#[test]
fn subcommands_are_parsed_from_help_output() {
    let help = "About\n\nUsage: x [OPTIONS] <COMMAND>\n\nRun:\n  up       Run\n           on\n  lab      Lab\n\nOptions:\n  -n, --name <NAME>\n";
    assert_eq!(parse_subcommands(help), ["up", "lab"]);
    let nested =
        "Usage: x dht <COMMAND>\n\nCommands:\n  put   Put\n  help  Print\n\nArguments:\n  <KEY>  K\n";
    assert_eq!(parse_subcommands(nested), ["put"]);
}
