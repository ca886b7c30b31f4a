//! Runs every console block of both books with real daemons, and compares the output.
//!
//! `CHINWAG_BLESS=1 cargo test-overlay book` writes the actual output into the pages instead, and
//! regenerates the references of commands, settings, events and limits. Review the diff before you commit it.

mod commands;
mod generated;
mod limits;

use chinwag_harness::book::{BookPage, Mode, Runner, run_page};
use chinwag_harness::lan::Lan;
use chinwag_harness::repository;
use chinwag_harness::settings::has_programs;
use regex_lite::Regex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// Each reason for which a console block is skipped, with the expected number of such blocks.
/// Update it when you add one.
const NOT_RUN: [(&str, usize); 9] = [
    ("not run: it needs a DNS name", 1),
    ("not run: it needs a public address", 1),
    ("not run: it needs docker", 5),
    ("not run: it needs several networks", 2),
    ("not run: it needs systemd", 3),
    ("not run: it would need a malicious member", 1),
    ("not run: it would need a member that goes", 2),
    ("not run: the tour has a test of its own", 1),
    ("not run: what it finds depends on the machine", 3),
];
/// Minimum number of commands, so that a parser that finds none fails the test.
const COMMANDS_MIN: usize = 100;

/// The manual, which is for users.
fn manual_dir() -> PathBuf {
    repository().join("docs/src")
}

/// The design book, which is for contributors.
fn design_dir() -> PathBuf {
    repository().join("docs/design")
}

/// Defines one test per page, so that pages run in parallel and fail by name.
macro_rules! pages {
    ($($name:ident => $path:literal $(with $program:literal)?,)*) => {
        $(#[test]
        fn $name() {
            if has_programs(&[$($program)?]) {
                run_page(&repository().join($path), Runner::new());
            }
        })*
        const TESTED_PAGES: &[&str] = &[README, SERVICES, PROGRAMS, $($path),*];
    };
}

pages! {
    first_overlay => "docs/src/first-overlay.md",
    keys => "docs/src/keys.md",
    sharing_files => "docs/src/files.md" with "rsync",
    networks => "docs/src/networks.md",
    running => "docs/src/running.md",
    monitoring => "docs/src/monitoring.md" with "curl",
    members => "docs/src/members.md",
    troubleshooting => "docs/src/troubleshooting.md",
    settings => "docs/src/reference/settings.md",
    design_membership => "docs/design/membership.md",
    design_dht => "docs/design/dht.md",
    http => "docs/src/reference/http.md" with "curl",
}

/// `tests/commands` runs it.
const README: &str = "README.md";

/// The pages whose machines need networks of their own, and programs beside chinwag.
const SERVICES: &str = "docs/src/services.md";
const PROGRAMS: &str = "docs/src/programs.md";

#[test]
#[ignore = "slow"]
fn two_machines() {
    run_page_on_a_lan(SERVICES, &["curl", "dig", "haproxy", "prometheus", "python3"]);
}

#[test]
fn programs() {
    run_page_on_a_lan(PROGRAMS, &["age", "curl", "node", "python3", "ssh"]);
}

fn run_page_on_a_lan(page: &str, programs: &[&str]) {
    let Some(lan) = has_programs(programs).then(|| Lan::new(2)).flatten() else { return };
    let mut runner = Runner::new();
    for (machine, (name, address)) in
        [("ada", "192.168.1.10/24"), ("bob", "192.168.1.11/24")].into_iter().enumerate()
    {
        lan.address(machine, address);
        runner.place_in(name, &lan.machines[machine].command_prefix());
    }
    run_page(&repository().join(page), runner);
}

/// Every Markdown file of both books.
fn pages() -> Vec<PathBuf> {
    [files(&manual_dir(), "md"), files(&design_dir(), "md")].concat()
}

/// The Markdown files outside the books.
const GUIDES: [&str; 9] = [
    "README.md",
    "ARCHITECTURE.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "SECURITY.md",
    "examples/lesson.md",
    "verify/README.md",
    "verify/bench/README.md",
    "verify/sim/README.md",
];

/// The books' pages and the guides.
fn pages_with_guides() -> Vec<PathBuf> {
    let mut all = pages();
    all.extend(GUIDES.map(|name| repository().join(name)));
    all
}

/// Every file below `dir` with this extension.
fn files(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut dirs = vec![dir.to_owned()];
    while let Some(dir) = dirs.pop() {
        for entry in std::fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                dirs.push(path);
            } else if path.extension().is_some_and(|e| e == extension) {
                found.push(path);
            }
        }
    }
    found.sort();
    found
}

/// The targets of a page's links.
fn links(text: &str) -> Vec<String> {
    static LINK: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\]\(([^)\s]+)\)").unwrap());
    LINK.captures_iter(text).map(|found| found[1].to_owned()).collect()
}

/// The anchors of a page's headings, as mdBook makes them.
fn anchors(text: &str) -> Vec<String> {
    text.lines().filter(|line| line.starts_with('#')).map(anchor).collect()
}

fn anchor(heading: &str) -> String {
    let title = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = title.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    kept.collect::<String>().replace(' ', "-")
}

#[test]
fn every_console_block_of_the_book_is_run_or_counted_as_skipped() {
    let mut not_run: BTreeMap<String, usize> = BTreeMap::new();
    let mut commands_run = 0;

    let readme = repository().join("README.md");
    for path in pages().iter().chain([&readme]) {
        let page = BookPage::read(path);
        let short = path.strip_prefix(repository()).unwrap().to_str().unwrap();
        let mut runs = false;
        for block in &page.blocks {
            match &block.mode {
                Mode::NotRun(why) => *not_run.entry(why.clone()).or_default() += 1,
                _ => {
                    runs = true;
                    commands_run += block.steps.len();
                }
            }
        }
        assert!(
            !runs || TESTED_PAGES.contains(&short),
            "{short} has transcripts, and no test in `pages!` plays it"
        );
    }

    eprintln!("{commands_run} commands are played; blocks that are not: {not_run:#?}");
    let counted: Vec<(&str, usize)> = not_run.iter().map(|(why, n)| (why.as_str(), *n)).collect();
    assert_eq!(counted, NOT_RUN, "every skipped block must be counted in NOT_RUN");
    assert!(commands_run >= COMMANDS_MIN, "only {commands_run} commands are played");
}

#[test]
fn each_summary_lists_every_page_of_its_book() {
    for book in [manual_dir(), design_dir()] {
        let summary = std::fs::read_to_string(book.join("SUMMARY.md")).unwrap();
        let mut linked: Vec<PathBuf> = links(&summary).iter().map(|link| book.join(link)).collect();
        linked.sort();
        let mut all = files(&book, "md");
        all.retain(|path| !path.ends_with("SUMMARY.md"));
        assert_eq!(linked, all, "SUMMARY.md lists each page once");
    }
}

#[test]
fn all_links_resolve() {
    let mut dead = Vec::new();
    for path in pages_with_guides() {
        let text = std::fs::read_to_string(&path).unwrap();
        for link in links(&text).into_iter().filter(|link| !link.starts_with("http")) {
            if let Some(why) = link_error(&path, &text, &link) {
                dead.push(format!("{}: {link}: {why}", path.display()));
            }
        }
    }
    assert!(dead.is_empty(), "{dead:#?}");
}

fn link_error(from: &Path, text: &str, link: &str) -> Option<&'static str> {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = match file {
        "" => text.to_owned(),
        file => match std::fs::read(from.parent().unwrap().join(file)) {
            // The target may be a picture.
            Ok(bytes) => String::from_utf8_lossy_owned(bytes),
            Err(_) => return Some("no such file"),
        },
    };
    (!anchor.is_empty() && !anchors(&target).contains(&anchor.to_owned())).then_some("no such heading")
}

#[test]
fn readme_has_at_most_900_words_outside_code_blocks() {
    let text = std::fs::read_to_string(repository().join("README.md")).unwrap();
    let prose: String = text.split("```").step_by(2).collect();
    let words = prose.split_whitespace().filter(|word| word.contains(char::is_alphanumeric)).count();
    assert!(words <= 900, "the README has {words} words; move details to the book");
}

#[test]
fn dead_links_are_detected() {
    let page = manual_dir().join("install.md");
    assert_eq!(link_error(&page, "# A b\n", "#a-b"), None);
    assert!(link_error(&page, "# A b\n", "#a-c").is_some());
    assert_eq!(link_error(&page, "", "SUMMARY.md"), None);
    assert!(link_error(&page, "", "nowhere.md").is_some());
}

/// Catches file paths and limit names in the book that a move or a rename has made stale.
#[test]
fn every_file_and_every_limit_that_the_book_names_exists() {
    const VARIABLE_STARTS: [&str; 8] =
        ["CHINWAG_", "RUST_", "XDG_", "LC_", "DB_HOST", "GCONV_PATH", "NODE_OPTIONS", "PROMPT_COMMAND"];
    let file =
        Regex::new(r"`((?:cli|crdt|daemon|dht|examples|gossip|lib|membership|tests|verify)/[\w/.-]+)`")
            .unwrap();
    let limit = Regex::new(r"`([A-Z][A-Z0-9]+(?:_[A-Z0-9]+)+)`").unwrap();

    let topics =
        std::fs::read_dir(repository().join("base/src/limits")).unwrap().map(|it| it.unwrap().path());
    let sources =
        topics.chain(["base/src/version.rs", "lib/node/src/wire.rs"].map(|path| repository().join(path)));
    let limits: String = sources.map(|path| std::fs::read_to_string(path).unwrap()).collect();

    let mut files = 0;
    let mut named = 0;
    for path in pages_with_guides() {
        let text = std::fs::read_to_string(&path).unwrap();
        for found in file.captures_iter(&text) {
            assert!(repository().join(&found[1]).exists(), "{}: there is no {}", path.display(), &found[1]);
            files += 1;
        }

        // All other upper-case names are environment variables.
        let is_variable = |name: &str| VARIABLE_STARTS.iter().any(|it| name.starts_with(it));
        for found in limit.captures_iter(&text).filter(|found| !is_variable(&found[1])) {
            let declared = format!("pub const {}: ", &found[1]);
            assert!(limits.contains(&declared), "{}: there is no limit {}", path.display(), &found[1]);
            named += 1;
        }
    }

    assert!(files >= 20 && named >= 10, "{files} files, {named} limits");
}

/// Reference pages must list everything that the code defines.
#[test]
fn book_lists_all_routes_files_and_errors() {
    let read = |path: &str| std::fs::read_to_string(repository().join(path)).unwrap();
    let all = |text: &str, pattern: &str| -> BTreeSet<String> {
        Regex::new(pattern).unwrap().captures_iter(text).map(|found| found[1].to_owned()).collect()
    };
    let missing = |what: &str, names: BTreeSet<String>, page: &str, at_least: usize| {
        assert!(names.len() >= at_least, "only {} {what}: {names:?}", names.len());
        let text = read(page);
        let missing: Vec<&String> = names.iter().filter(|name| !text.contains(&format!("`{name}"))).collect();
        assert!(missing.is_empty(), "{page} lacks these {what}: {missing:?}");
    };

    // A path may have a method before it and a query after it, so any occurrence counts.
    let text = read("docs/src/reference/http.md");
    for path in all(&read("lib/api/src/paths.rs"), r#"pub const \w+: &str = "([^"]+)""#) {
        assert!(text.contains(&path), "docs/src/reference/http.md lacks {path}");
    }

    let layout = read("lib/store/src/layout.rs");
    missing("files", all(&layout, r#"\w+: +"([\w.-]+)", +S::"#), "docs/src/reference/formats.md", 30);

    // Each error kind must have a table row with its exit code and its HTTP status.
    for (kind, exit, status) in chinwag_api::Kind::TABLE {
        if kind == chinwag_api::Kind::Unknown {
            continue;
        }
        let name = serde_json::to_string(&kind).unwrap().replace('"', "");
        let row = format!("| `{name}` | {} | {} |", status, exit.code());
        assert!(text.contains(&row), "docs/src/reference/http.md lacks the row {row}");
    }
}
