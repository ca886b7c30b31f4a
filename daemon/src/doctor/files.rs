//! Checks that each file has more than one copy, and that this member has room for more.

use crate::engine::{Engine, State};
use crate::ops::data::loss;
use crate::ops::dht::room::{no_room, room_of};
use crate::ops::files;
use crate::ops::monitoring::status::NodeStats;
use chinwag_api::english;
use chinwag_api::{Failure, FileInfo, Files, FilesQuery, Finding, Room, human};
use chinwag_node::files::FileVersion;

const CHECK: &str = "copies";
/// The maximum number of files that one finding names.
const LISTED_FILES_MAX: usize = 5;

/// Returns nothing if there are no files, or if the node doesn't answer, which other checks report.
pub(super) async fn examine(state: &State) -> Vec<Finding> {
    let Some(engine) = state.try_engine().filter(|engine| engine.check_responsive().is_ok()) else {
        return Vec::new();
    };
    // Outside an overlay no member is asked for copies, so each file would seem to have none.
    if engine.credentials().is_none() {
        return Vec::new();
    }
    let mut findings = lost_name_findings(state).await.unwrap_or_default();
    findings.extend(examine_copies(state, &engine).await);
    findings
}

/// Names the files that a damaged store had, and that this member lacks now.
async fn lost_name_findings(state: &State) -> Result<Vec<Finding>, Failure> {
    let finding = |FileVersion { name, hash, .. }| {
        let message = format!("the file {name} lost its name with a damaged store");
        Finding::warning(
            "names",
            message,
            format!("chinwag file get {hash}    and put it again with --as, unless you have put a newer one"),
        )
        .hint("if you need none of these files: chinwag data compact --chunks")
    };
    Ok(loss::list_lost_files(state).await?.into_iter().map(finding).collect())
}

async fn examine_copies(state: &State, engine: &Engine) -> Vec<Finding> {
    let Ok(listed) = files::list(state, FilesQuery { copies: true, ..FilesQuery::default() }).await else {
        return Vec::new();
    };
    let Ok(NodeStats { members, in_sync, .. }) = NodeStats::query(engine).await else { return Vec::new() };
    let is_alone = members.online() == 1 && in_sync.of > 1;

    let reasons = engine.query(no_room).await.unwrap_or_default().explain(state.name().as_str());
    let findings = findings(&listed, &reasons, in_sync.of == 1).into_iter();
    let mut findings: Vec<Finding> = findings.map(|finding| super::as_info_if(is_alone, finding)).collect();
    if state.config().storage_max != Some(0) && !listed.files.is_empty() {
        findings.extend(full_finding(engine).await);
    }

    findings.extend(unused_chunk_findings(engine, &listed).await);
    findings
}

/// The findings about chunks that take room although no listed file needs them.
async fn unused_chunk_findings(engine: &Engine, listed: &Files) -> Vec<Finding> {
    let mut findings = Vec::new();
    if let Ok(Some((bytes, names))) = files::delayed_collection(engine).await {
        let message = format!(
            "{} of released chunks are kept, because an unreachable file may have them: {}",
            human::size(bytes),
            english::list_first(&names, LISTED_FILES_MAX)
        );
        let hint = "start a member that has the file; until then they are deleted only for room, or by `data compact --chunks`";
        findings.push(Finding::info("chunks", message, hint));
    }

    if let Ok(bytes @ 1..) = engine.query(|node, _, _| files::unnamed_bytes(node)).await {
        let message = format!(
            "{} of chunks belong to no known file, and count towards storage_max",
            human::size(bytes)
        );
        let hint = match listed.offline.join(", ") {
            none if none.is_empty() => {
                "if no file is missing: chinwag data compact --chunks    deletes them".to_owned()
            }
            offline => format!("start {offline}, which may have the names of their files"),
        };
        findings.push(Finding::warning("chunks", message, hint));
    }
    findings
}

async fn full_finding(engine: &Engine) -> Option<Finding> {
    let stored = engine.query(|node, _, _| {
        let is_full = room_of(node, &node.membership().me()) == Room::Full;
        is_full.then(|| node.dht().store().bytes_on_disk() as u64)
    });
    let message =
        format!("this member stores {} of files, and has no room for more", human::size(stored.await.ok()??));
    Some(
        Finding::warning("room", message, "chinwag config set storage_max SIZE")
            .hint("free space on its disk"),
    )
}

/// The only member of an overlay can have no second copy, so a single one is no problem then.
fn findings(
    Files { files, offline }: &Files,
    no_room: &[(String, String)],
    is_only_member: bool,
) -> Vec<Finding> {
    let (single_hint, missing_hint) = match offline.join(", ") {
        none if none.is_empty() => ("add a member".to_owned(), "put it again from the original".to_owned()),
        names => (format!("start {names}"), format!("start {names}")),
    };

    let mut findings = Vec::new();
    if let Some(names) = names(files, Some(0)) {
        findings.push(Finding::bad(CHECK, format!("no complete copy online: {names}"), missing_hint));
    }

    if let Some(names) = names(files, Some(1)).filter(|_| !is_only_member) {
        let mut finding = Finding::warning(CHECK, format!("a single copy online: {names}"), single_hint);
        for (reason, hint) in no_room {
            finding.message += &format!("; {reason}");
            finding.tries.insert(0, hint.clone());
        }
        findings.push(finding);
    }

    if let Some(names) = names(files, None) {
        findings.push(Finding::unknown(CHECK, format!("the copies could not be counted: {names}")));
    }

    if findings.is_empty() && !files.is_empty() {
        let message = if is_only_member {
            "each file has one copy, on the only member"
        } else {
            "each file has at least two copies online"
        };
        findings.push(Finding::good(CHECK, message));
        findings.extend(no_room.iter().map(|(reason, hint)| Finding::info("room", reason, hint)));
    }
    findings
}

/// Names the first files that have this number of copies; `None` if none has.
fn names(files: &[FileInfo], copies: Option<u64>) -> Option<String> {
    let names: Vec<String> =
        files.iter().filter(|file| file.copies == copies).map(|file| file.name.clone()).collect();
    (!names.is_empty()).then(|| english::list_first(&names, LISTED_FILES_MAX))
}
