//! Checks that each command, route and event that the book calls stable exists.

use crate::repo_root;
use chinwag_api::Index;
use chinwag_api::event::EventKind;

fn read(page: &str) -> String {
    std::fs::read_to_string(repo_root().join("docs/src/reference").join(page)).expect("the page exists")
}

/// The rows of the table under a heading of the page, each as the cells after its label.
fn table(heading: &str) -> Vec<Vec<String>> {
    let page = read("formats.md");
    let (_, rest) = page.split_once(&format!("\n### {heading}\n")).expect("the page has the heading");
    let (section, _) = rest.split_once("\n#").expect("another section follows");

    // The first two lines of a table are its head.
    let lines = section.lines().filter(|line| line.starts_with('|')).skip(2);
    let rows: Vec<_> = lines.map(|line| line.split('|').skip(2).map(str::to_owned).collect()).collect();
    assert!(!rows.is_empty(), "there is no table under {heading}");
    rows
}

/// The names in a cell, which commas separate.
fn names(cell: &str) -> impl Iterator<Item = &str> {
    cell.split(',').map(|name| name.trim().trim_matches('`')).filter(|name| !name.is_empty())
}

/// `cli_reference_matches_the_help_output` compares the reference with the program.
#[test]
fn each_stable_command_exists() {
    let reference = read("cli.md");
    for row in table("Commands") {
        for command in names(&row[0]) {
            assert!(
                reference.contains(&format!("\n## chinwag {command}\n")),
                "there is no command {command}"
            );
        }
    }
}

#[test]
fn each_stable_route_exists() {
    let endpoints = Index::all().endpoints;
    let routes: Vec<String> = endpoints.iter().map(|it| format!("{} {}", it.method, it.path)).collect();
    for row in table("Routes") {
        for route in names(&row[0]) {
            assert!(routes.iter().any(|known| known == route), "there is no route {route}");
        }
    }
}

#[test]
fn each_stable_event_exists_with_its_stable_fields() {
    for row in table("Events") {
        for event in names(&row[0]) {
            let kind = EventKind::from_name(event).unwrap_or_else(|| panic!("there is no event {event}"));
            let declared = kind.declaration().fields;
            for field in names(&row[1]) {
                assert!(declared.iter().any(|it| it.name() == field), "{event} has no field {field}");
            }
        }
    }
}
