//! Generates the references of events and settings from the code, and compares them with the books.

use super::{design_dir, manual_dir};
use chinwag_api::event::{EventKind, EventRule, Field, Level, Sharing};
use chinwag_daemon::Config;
use chinwag_harness::book::is_blessing;
use clap::{Arg, ArgAction, Args as _, Command};
use regex_lite::{Captures, Regex};
use std::path::Path;

/// The manual has each event that the default log can show, and the design book has the others.
#[test]
fn events_reference_matches_the_table_of_events() {
    let is_shown = |kind: &EventKind| kind.declaration().levels.iter().any(|level| *level >= Level::Info);
    let (shown, hidden): (Vec<_>, Vec<_>) = EventKind::ALL.iter().copied().partition(is_shown);
    check_event_table(&manual_dir().join("reference/events.md"), &shown);
    check_event_table(&design_dir().join("events.md"), &hidden);
}

fn check_event_table(path: &Path, kinds: &[EventKind]) {
    let page = std::fs::read_to_string(path).unwrap();
    let (introduction, _) = page.split_once("| event |").unwrap();
    let rows: String = kinds.iter().copied().map(event_row).collect();
    let head =
        "| event | area | level | when | shared fields | private fields |\n|---|---|---|---|---|---|\n";
    check_generated_page(path, &format!("{introduction}{head}{rows}"));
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

/// Checks the text between a heading of the second level and the next one.
pub(super) fn check_generated_section(page: &str, heading: &str, section: &str) {
    let path = manual_dir().join(page);
    let text = std::fs::read_to_string(&path).unwrap();
    let heading = format!("\n## {heading}\n");
    let (before, rest) = text.split_once(&heading).unwrap();
    let after = rest.find("\n## ").map_or("", |next| &rest[next..]);
    check_generated_page(&path, &format!("{before}{heading}\n{section}{after}"));
}

pub(super) fn check_generated_page(path: &Path, reference: &str) {
    if is_blessing() {
        std::fs::write(path, reference).unwrap();
        return;
    }
    let page = std::fs::read_to_string(path).unwrap();
    let first = page.lines().zip(reference.lines()).find(|(page, output)| page != output);
    assert!(
        page == reference,
        "{} is out of date: CHINWAG_BLESS=1 cargo test-overlay reference_matches\n{first:#?}",
        path.display()
    );
}
