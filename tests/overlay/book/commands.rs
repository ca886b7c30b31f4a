//! Generates the reference of commands from the help of each.
//!
//! The help of `set`, `del` and `incr` has the same paragraphs on `--wait`. The page has such an option once, in
//! its last section.

use super::generated::check_generated_page;
use super::{anchor, manual_dir};
use chinwag_harness::{process, program};
use regex_lite::Regex;
use std::sync::LazyLock;

/// An option of only two commands is easier to read in place.
const SHARING_COMMANDS_MIN: usize = 3;

const INTRODUCTION: &str = "\
# Commands

This page is generated from `--help`. The global options are listed once, under `chinwag`. An option that three or more commands have in
common is described under [Shared options](#shared-options), and each of those commands links to it.
";

/// A command, such as `chinwag file put`, with its help.
struct Help {
    command: String,
    text: String,
}

/// An option whose help is the same in several commands.
struct SharedOption<'a> {
    flag: &'a str,
    text: &'a str,
    /// Their names, without the word `chinwag`.
    commands: Vec<&'a str>,
}

impl SharedOption<'_> {
    /// One flag can have several texts, so the heading also names the first command.
    fn heading(&self) -> String {
        format!("### `{}` of `{}` and others", self.flag, self.commands[0])
    }
}

#[test]
fn cli_reference_matches_the_help_output() {
    let helps = all_helps();
    let shared = shared_options(&helps);

    let mut page = INTRODUCTION.to_owned();
    for help in &helps {
        page += &command_section(help, &shared);
    }
    page += "\n## Shared options\n";
    for option in &shared {
        let commands = option.commands.join("`, `");
        let text = option.text.trim_end();
        page += &format!("\n{}\n\nFor `{commands}`:\n\n```text\n{text}\n```\n", option.heading());
    }
    check_generated_page(&manual_dir().join("reference/cli.md"), &page);
}

/// The help of a command, with links in place of its shared options.
fn command_section(help: &Help, shared: &[SharedOption<'_>]) -> String {
    let mut text = help.text.clone();
    let mut links = Vec::new();
    for (flag, own) in parse_options(&help.text) {
        if let Some(option) = shared.iter().find(|option| option.text == own) {
            text = text.replace(own, "");
            links.push(format!("[`{flag}`](#{})", anchor(&option.heading())));
        }
    }

    let text = text.replace("Options:\nExamples:", "Examples:");
    let mut section = format!("\n## {}\n\n```text\n{}\n```\n", help.command, text.trim_end());
    if !links.is_empty() {
        section += &format!("\nShared options: {}\n", links.join(", "));
    }
    section
}

/// The shared options, in the order of their first occurrence.
fn shared_options(helps: &[Help]) -> Vec<SharedOption<'_>> {
    let mut options: Vec<SharedOption<'_>> = Vec::new();
    for help in helps {
        let command = help.command.trim_start_matches("chinwag ");
        for (flag, text) in parse_options(&help.text) {
            match options.iter_mut().find(|option| option.text == text) {
                Some(option) => option.commands.push(command),
                None => options.push(SharedOption { flag, text, commands: vec![command] }),
            }
        }
    }
    options.retain(|option| option.commands.len() >= SHARING_COMMANDS_MIN);
    options
}

/// The help of the program, and of each of its commands and subcommands.
fn all_helps() -> Vec<Help> {
    let mut helps = Vec::new();
    let mut waiting = vec![vec!["chinwag".to_owned()]];
    while let Some(words) = waiting.pop() {
        let text = help_text(&words)
            .replace("  -h, --help\n          Print help (see a summary with '-h')\n\n", "")
            .replace("  -h, --help  Print help\n\n", "");
        let commands = parse_subcommands(&text).into_iter().rev();
        waiting.extend(commands.map(|name| words.iter().cloned().chain([name]).collect()));
        helps.push(Help { command: words.join(" "), text });
    }
    helps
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

/// Each option in a help text: its long flag, and all its lines with the empty one that follows.
fn parse_options(help: &str) -> Vec<(&str, &str)> {
    static OPTION: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"(?m)^(?:  -\w, | {6})(--[a-z-]+).*\n(?:(?: {10}.*)?\n)*").unwrap());
    let found = OPTION.captures_iter(help);
    found.map(|option| (option.get(1).unwrap().as_str(), option.get(0).unwrap().as_str())).collect()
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

#[test]
fn an_option_is_shared_only_if_all_its_paragraphs_are_equal() {
    let help = |command: &str, details: &str| Help {
        command: format!("chinwag {command}"),
        text: format!("Options:\n  -w, --wait\n          Wait\n\n          {details}\n\nExamples:"),
    };
    let helps = [help("a", "Long"), help("b", "Short"), help("c", "Long"), help("d", "Long")];
    let shared = shared_options(&helps);

    assert_eq!(Vec::from_iter(shared.iter().map(|option| option.commands.join(" "))), ["a c d"]);
    assert_eq!(
        command_section(&helps[2], &shared),
        "\n## chinwag c\n\n```text\nExamples:\n```\n\nShared options: [`--wait`](#--wait-of-a-and-others)\n"
    );
    assert_eq!(
        command_section(&helps[1], &shared),
        format!("\n## chinwag b\n\n```text\n{}\n```\n", helps[1].text)
    );
}
