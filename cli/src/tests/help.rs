//! Manual pages and suggested commands, which need the whole command line.

use crate::args::Cli;
use crate::commands;
use crate::invocation::Called;
use clap::CommandFactory as _;
use std::collections::BTreeSet;

fn called(line: &str) -> Called {
    let matches = Cli::grouped().try_get_matches_from(line.split_whitespace()).unwrap();
    Called::new(&matches).installed_at("chinwag", "/opt/chinwag")
}

#[test]
fn a_suggestion_repeats_the_flags_that_chose_the_daemon() {
    for line in ["chinwag -n beta get x", "chinwag get x -n beta", "chinwag get --name=beta x"] {
        assert_eq!(called(line).spell("chinwag get y"), "chinwag -n beta get y", "{line}");
    }
    let beta = called("chinwag -n beta status");
    assert_eq!(
        beta.spell("chinwag export > FILE && chinwag up"),
        "chinwag -n beta export > FILE && chinwag -n beta up"
    );
    assert_eq!(beta.spell("see who is up: chinwag members"), "see who is up: chinwag -n beta members");
    assert_eq!(beta.spell("chinwag lab 3"), "chinwag lab 3");
    assert_eq!(beta.spell("chinwag -n alpha …"), "chinwag -n alpha …");
    assert_eq!(beta.spell("chinwag doctor on another member"), "chinwag doctor on another member");
    assert_eq!(beta.spell("copy what `chinwag invite` printed"), "copy what `chinwag invite` printed");
    assert_eq!(beta.spell("sudo chinwag …"), "sudo /opt/chinwag …");

    let home = called("chinwag -o home get x");
    assert_eq!(home.spell("chinwag members"), "chinwag -o home members");
    let data = called("chinwag init home --data a/b");
    assert_eq!(data.spell("chinwag up -d && chinwag invite"), "chinwag up --data a/b -d && chinwag invite");
    assert_eq!(data.spell("chinwag up --data DIR -d"), "chinwag up --data DIR -d");
    assert!(home.chooses() && !data.chooses(), "`home` is the overlay to found");
    assert_eq!(called("chinwag get x").spell("chinwag get y"), "chinwag get y");
}

#[test]
fn every_command_has_a_page_that_says_what_its_help_says() {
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
    assert!(written.contains("chinwag.1") && written.contains("chinwagd.1"), "{written:?}");
    assert!(!written.contains("chinwag-man.1"), "a hidden command has none");
    let daemon = std::fs::read_to_string(out.join("chinwagd.1")).unwrap();
    assert!(daemon.contains("CHINWAG_DATA"), "{daemon}");
}
