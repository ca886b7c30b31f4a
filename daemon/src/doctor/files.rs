//! Checks that each file has more than one copy.

use crate::engine::State;
use crate::ops::files;
use chinwag_api::{FileInfo, Files, FilesQuery, Finding};

const CHECK: &str = "files";
/// The maximum number of files that one finding names.
const LISTED_FILES_MAX: usize = 5;

/// Returns nothing if there are no files, or if the node doesn't answer, which other checks report.
pub(super) async fn examine(state: &State) -> Vec<Finding> {
    if state.try_engine().is_none_or(|engine| engine.check_responsive().is_err()) {
        return Vec::new();
    }
    let listed = files::list(state, FilesQuery { copies: true, ..FilesQuery::default() }).await;
    listed.map_or_else(|_| Vec::new(), |listed| findings(&listed))
}

fn findings(Files { files, offline }: &Files) -> Vec<Finding> {
    let (single_hint, missing_hint) = match offline.join(", ") {
        none if none.is_empty() => (
            "add a member, or raise storage_max on a full one".to_owned(),
            "put it again from the original".to_owned(),
        ),
        names => (format!("start {names}"), format!("start {names}")),
    };
    let mut findings = Vec::new();
    if let Some(names) = names(files, Some(0)) {
        findings.push(Finding::bad(CHECK, format!("no complete copy online: {names}"), missing_hint));
    }
    if let Some(names) = names(files, Some(1)) {
        findings.push(Finding::warning(CHECK, format!("a single copy online: {names}"), single_hint));
    }
    if let Some(names) = names(files, None) {
        findings.push(Finding::unknown(CHECK, format!("the copies were not counted in time: {names}")));
    }
    if findings.is_empty() && !files.is_empty() {
        findings.push(Finding::good(CHECK, "each has at least two copies online"));
    }
    findings
}

/// Names the first files that have this number of copies; `None` if none has.
fn names(files: &[FileInfo], copies: Option<u64>) -> Option<String> {
    let names: Vec<&str> =
        files.iter().filter(|file| file.copies == copies).map(|file| file.name.as_str()).collect();
    match names.len() {
        0 => None,
        1..=LISTED_FILES_MAX => Some(names.join(", ")),
        all => Some(format!("{} and {} more", names[..LISTED_FILES_MAX].join(", "), all - LISTED_FILES_MAX)),
    }
}
