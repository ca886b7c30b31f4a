//! Manual pages and suggested commands, which need the whole command line.

use crate::args::{Cli, Command};
use crate::commands;
use crate::fixtures::without_variables;
use crate::invocation::Invocation;
use chinwag_os::hints::quote;
use clap::{CommandFactory as _, Subcommand as _};
use std::collections::BTreeSet;

fn invocation(line: &str) -> Invocation {
    let matches = without_variables(Cli::command_with_grouped_help())
        .try_get_matches_from(line.split_whitespace())
        .unwrap();
    Invocation::new(&matches, Command::has_subcommand).installed_at("chinwag", "/opt/chinwag")
}

#[test]
fn a_suggestion_repeats_the_flags_that_chose_the_daemon() {
    for line in ["chinwag -n beta get x", "chinwag get x -n beta", "chinwag get --name=beta x"] {
        assert_eq!(invocation(line).localize_hint("chinwag get y"), "chinwag -n beta get y", "{line}");
    }
    let beta = invocation("chinwag -n beta status");
    assert_eq!(
        beta.localize_hint("chinwag data export -o FILE && chinwag up"),
        "chinwag -n beta data export -o FILE && chinwag -n beta up"
    );
    assert_eq!(
        beta.localize_hint("see who is up: chinwag members"),
        "see who is up: chinwag -n beta members"
    );
    assert_eq!(beta.localize_hint("chinwag lab 3"), "chinwag lab 3");
    assert_eq!(beta.localize_hint("chinwag -n alpha …"), "chinwag -n alpha …");
    assert_eq!(
        beta.localize_hint("`chinwag doctor` on another member"),
        "`chinwag doctor` on another member"
    );
    assert_eq!(
        beta.localize_hint("copy what `chinwag invite` printed"),
        "copy what `chinwag invite` printed"
    );
    assert_eq!(beta.localize_hint("sudo chinwag …"), "sudo /opt/chinwag …");

    let home = invocation("chinwag --overlay home get x");
    assert_eq!(home.localize_hint("chinwag members"), "chinwag --overlay home members");
    let data = invocation("chinwag init home --data a/b");
    assert_eq!(data.localize_hint("chinwag up && chinwag invite"), "chinwag up --data a/b && chinwag invite");
    assert_eq!(data.localize_hint("chinwag up --data DIR"), "chinwag up --data DIR");
    assert!(home.selects_daemon() && !data.selects_daemon(), "`home` is the overlay to found");
    assert_eq!(invocation("chinwag get x").localize_hint("chinwag get y"), "chinwag get y");
}

#[test]
#[cfg(unix)]
fn a_suggestion_works_with_a_name_that_begins_with_a_dash() {
    let beta = invocation("chinwag -n beta status");
    for (hint, expected) in [
        ("get '-x' --siblings", "get --siblings -- '-x'"),
        ("get k --field '-y' --back N", "get k --field='-y' --back N"),
        ("set '-x' --field f VALUE", "set --field f -- '-x' VALUE"),
        ("keys -l '-x'", "keys -l -- '-x'"),
        ("get '-x' > FILE", "get -- '-x' > FILE"),
        ("file get '-x' -o '-x'    replaces it", "file get -o='-x' -- '-x'    replaces it"),
        ("file put - --as '-x' < PATH", "file put - --as='-x' < PATH"),
    ] {
        let localized = beta.localize_hint(&format!("chinwag {hint}"));
        assert_eq!(localized, format!("chinwag -n beta {expected}"));
        assert_eq!(beta.localize_hint(&localized), localized, "a second pass changes nothing");
    }
}

#[test]
fn a_suggestion_names_the_stopped_daemon_whose_directory_was_given() {
    let data = tempfile::tempdir().unwrap();
    std::fs::write(data.path().join("config.toml"), "name = \"work\"").unwrap();
    let words = ["chinwag", "doctor", "--data", data.path().to_str().unwrap()];
    let matches = without_variables(Cli::command()).get_matches_from(words);
    let doctor = Invocation::new(&matches, Command::has_subcommand).installed_at("chinwag", "chinwag");
    assert_eq!(doctor.localize_hint("chinwag data import FILE"), "chinwag -n work data import FILE");
}

#[test]
fn a_users_text_is_never_rewritten_and_does_not_decide_the_daemon() {
    let work = invocation("chinwag init office -n work --data d");
    let texts = [
        "notes on rust.txt",
        "over there",
        "todo: chinwag down",
        "it's && chinwag up",
        "a --data b",
        "`",
        "\"",
        "chinwag",
    ];
    for text in texts.map(quote) {
        assert_eq!(
            work.localize_hint(&format!("chinwag file restore {text} && chinwag config set {text} --json")),
            format!(
                "chinwag -n work file restore {text} && chinwag -n work config --data d set {text} --json"
            )
        );
    }
    assert_eq!(work.localize_hint("chinwag -n chinwag status"), "chinwag -n chinwag status");
}

#[test]
fn prose_does_not_decide_which_commands_are_rewritten() {
    let work = invocation("chinwag -n work status");
    // `*` marks the commands that are for this daemon.
    for hint in [
        "abandon office on this machine, then join again: chinwag* down && mv a b",
        "run `chinwag invite` on an admin's machine, then here: chinwag* join TOKEN",
        "members that you don't know are there: chinwag* members",
        "chinwag* restart: startup sets damaged rows aside",
        "chinwag* evict ada, and then chinwag* invite",
        "upgrade chinwag on ada",
    ] {
        assert_eq!(work.localize_hint(&hint.replace('*', "")), hint.replace('*', " -n work"));
    }
}

#[test]
fn every_command_has_a_manual_page_with_its_help_text() {
    let dir = tempfile::tempdir().unwrap();
    let out = dir.path().join("man");
    commands::man::write(Cli::command(), &out).unwrap();
    let written: BTreeSet<String> = std::fs::read_dir(&out)
        .unwrap()
        .map(|file| file.unwrap().file_name().into_string().unwrap())
        .collect();
    let command = Cli::command();
    let shown = command.get_subcommands().filter(|sub| !sub.is_hide_set());
    for sub in shown {
        let page = format!("chinwag-{}.1", sub.get_name());
        assert!(written.contains(&page), "{page} is missing from {written:?}");
        let text = std::fs::read_to_string(out.join(&page)).unwrap();
        let about = sub.get_about().unwrap().to_string();
        let first = about.split(['-', '.', '\'']).next().unwrap();
        assert!(text.contains(first), "{first:?} is missing from {page}: {text}");
    }
    assert!(written.contains("chinwag.1"), "{written:?}");
    assert!(!written.contains("chinwag-man.1"), "a hidden command has none");
    let daemon = std::fs::read_to_string(out.join("chinwag-daemon.1")).unwrap();
    assert!(daemon.contains("CHINWAG_DATA"), "{daemon}");
}
