//! Puts, gets, lists and removes files.
//!
//! [`chinwag_node::files`] has the rules for names and pins, and [`chinwag_api::file`] the format. The
//! operations here move the bytes: they stream, so a transfer holds a few chunks in memory regardless of the
//! file's size.

mod adopt;
mod blobs;
mod collection;
mod copies;
mod download;
mod pipeline;
mod put;
mod reception;
mod room;
pub(super) mod scan;
mod spool;
mod unreplicated;

pub(crate) use adopt::{adopt, delete_unindexed, unnamed_bytes};
pub(crate) use blobs::{check_blob_disk, repair as repair_blobs};
pub(crate) use collection::delayed_collection;
pub(crate) use copies::recount;
pub(crate) use download::Download;
pub(crate) use put::Put;
pub(crate) use reception::count_owned_chunks;
pub(crate) use scan::named_files;
pub(crate) use unreplicated::{known_copies, unreplicated};

use crate::engine::{Engine, State};
use crate::ops::keys::key::parse_pattern;
use crate::ops::keys::reader::{self, Scope};
use crate::ops::keys::write::commit;
use crate::roster::Names;
use blobs::FileLabel;
use chinwag_api::file::normalize_name;
use chinwag_api::{
    BlobHash, Failure, FileGetQuery, FileInfo, FilePutQuery, FileRemoveQuery, FileRemoved, FileStored, Files,
    FilesQuery, Kind,
};
use chinwag_base::limits::REMOVED_FILE_TTL_MS;
use chinwag_base::{FileAttributes, FileName, WallTime};
use chinwag_dht::RecordKey;
use chinwag_gossip::Wait;
use chinwag_node::Node;
use chinwag_node::files::{self, FileVersion};
use chinwag_os::clock;
use chinwag_os::hints::quote;
use std::sync::Arc;
use std::time::Duration;

/// How long a change of a name waits for the online members, so that a command that follows on one of them
/// sees the change.
const NAME_TIMEOUT: Duration = Duration::from_secs(5);

/// Lists the named files, or the removed ones.
pub(crate) async fn list(state: &State, query: FilesQuery) -> Result<Files, Failure> {
    let (mut listed, versions) = list_versions(state, &query).await?;
    if query.copies {
        copies::count(state, &versions, &mut listed.files, copies::TIMEOUT).await;
    }
    Ok(listed)
}

/// Lists the files without their copies, and also returns their versions in the same order.
async fn list_versions(state: &State, query: &FilesQuery) -> Result<(Files, Vec<FileVersion>), Failure> {
    let engine = state.read_engine().await?;
    let pattern = parse_pattern(query.pattern.as_deref().map(normalize_name).as_deref())?;
    let removed = query.removed;
    let hidden = engine.hidden_files();
    let prefix = pattern.prefix().to_owned();
    let visit = move |(listed, all): &mut (Files, Vec<FileVersion>),
                      node: &Node,
                      names: &Names,
                      found: &[FileName]| {
        let replica = reader::read(node, names, Scope::Files)?;
        let versions_of = if removed { files::removed_versions } else { files::versions };
        let matching = found.iter().filter(|name| pattern.matches(name.as_str()));
        let mut versions = Vec::from_iter(matching.flat_map(|name| versions_of(replica, name)));
        if removed {
            let hidden = hidden.versions(node);
            versions.retain(|file| !hidden.has_version(file.pin));
        }
        all.extend(versions.iter().cloned());
        let Files { files, offline } = describe(versions, node, names);
        listed.files.extend(files);
        listed.offline = offline;
        Ok(())
    };
    let empty = Files { files: Vec::new(), offline: Vec::new() };
    let (mut listed, mut versions) = scan::names(&engine, &prefix, (empty, Vec::new()), visit).await?;
    // The keys have another order, because `a.txt/` sorts before `a/`.
    listed.files.sort_by(|one, other| one.name.cmp(&other.name));
    versions.sort_by(|one, other| one.name.as_str().cmp(other.name.as_str()));
    Ok((listed, versions))
}

/// Lists all named files with their copies, and names those of the `full` members that lack a chunk. That may
/// take `timeout`, or as long as for [`list`].
pub(crate) async fn check_copies(
    state: &State,
    full: &[String],
    timeout: Duration,
) -> Result<(Vec<FileInfo>, Vec<String>), Failure> {
    let (Files { mut files, .. }, versions) = list_versions(state, &FilesQuery::default()).await?;
    let lacking = copies::count(state, &versions, &mut files, timeout.max(copies::TIMEOUT)).await;
    // All owners lack the chunks of a file that is unavailable, whatever their room.
    let are_available = files.iter().all(|file| file.copies.is_some_and(|copies| copies > 0));
    let lacking = full.iter().filter(|name| are_available && lacking.contains(*name)).cloned().collect();
    Ok((files, lacking))
}

/// Lists the files of one name, newest first; at least one.
pub(crate) async fn versions(state: &State, name: &str) -> Result<Files, Failure> {
    let engine = state.read_engine().await?;
    let name = parse_name(name)?;
    let wanted = name.clone();
    let listed = engine.query(move |node, names, _| {
        let replica = reader::read(node, names, Scope::File(&wanted));
        replica.map(|replica| describe(files::versions(replica, &wanted), node, names))
    });
    let listed = listed.await??;
    if listed.files.is_empty() {
        return Err(no_such_file(&engine, name).await?);
    }
    Ok(listed)
}

/// Starts to read the file with this hash, or the newest file of this name.
pub(crate) async fn get(
    state: &Arc<State>,
    name_or_hash: &str,
    query: FileGetQuery,
) -> Result<Download, Failure> {
    if let Ok(hash) = name_or_hash.parse::<BlobHash>() {
        check_not_hidden(&*state.read_engine().await?, hash).await?;
        return Download::begin(state, hash, FileLabel::LookUp, query).await;
    }
    let hash = versions(state, name_or_hash).await?.files[0].hash;
    Download::begin(state, hash, FileLabel::Name(name_or_hash.to_owned()), query).await
}

/// Refuses the hash of a file, or of a local chunk, that only versions from before this member's join have.
pub(crate) async fn check_not_hidden(engine: &Engine, hash: BlobHash) -> Result<(), Failure> {
    let hidden = engine.hidden_files();
    let is_hidden = engine.query(move |node, _, _| {
        let local = node.dht().store().get(&RecordKey::Blob(hash).id(), clock::wall());
        let pins = local.map(|entry| entry.pins.clone()).unwrap_or_default();
        hidden.versions(node).has_blob(hash, &pins)
    });
    match is_hidden.await? {
        true => Err(Failure::new(Kind::NoSuchKey, format!("no such file: {hash}")).hint("chinwag file ls")),
        false => Ok(()),
    }
}

/// Removes the files of one name, after the [barrier](crate::ops::keys::barrier).
pub(crate) async fn remove(
    state: &State,
    name: &str,
    query: FileRemoveQuery,
) -> Result<FileRemoved, Failure> {
    let engine = state.read_engine().await?;
    let name = parse_name(name)?;
    let behind = crate::ops::keys::barrier::pass_for_removal(state, None).await?.behind;
    let plan = if query.purge { files::purge } else { files::remove };
    let mut has_removed = false;
    let mut lacking = Vec::new();

    loop {
        let wanted = name.clone();
        let planned = engine.query(move |node, names, _| {
            // A file that was put since a loss can be removed, although its name is inconclusive afterwards.
            let replica = match has_removed {
                true => reader::unchecked(node),
                false => reader::read(node, names, Scope::File(&wanted))?,
            };
            Ok::<_, Failure>((plan(replica, &wanted), offline_names(node, names)))
        });
        let failed = move |failure: Failure| if has_removed { failure.after_write() } else { failure };
        let (ops, mut offline) = planned.await.map_err(|error| failed(error.into()))??;

        if !ops.is_empty() {
            lacking = commit(state, ops, Wait::Online, Some(NAME_TIMEOUT)).await.map_err(failed)?.lacking;
            has_removed = true;
        } else if has_removed {
            offline.extend(
                crate::ops::keys::write::summarize_members(state, lacking)
                    .await
                    .into_iter()
                    .map(|member| member.name),
            );
            offline.sort();
            offline.dedup();
            let until = (!query.purge).then(|| clock::wall().plus_ms(REMOVED_FILE_TTL_MS).unix_ms());
            let delay = if query.purge { delayed_collection(&engine).await.map_err(failed)? } else { None };
            let delayed_by = delay.map(|(_, names)| names).unwrap_or_default();
            return Ok(FileRemoved {
                name: name.into(),
                restorable_until_unix_ms: until,
                offline,
                delayed_by,
                behind,
            });
        } else if behind.is_empty() {
            return Err(no_such_file(&engine, name).await?);
        } else {
            return Err(Failure::behind(&format!("no file {name} here"), &behind));
        }
    }
}

/// Brings back the file of this name that was removed last, or the removed file with this hash.
/// Each of its blobs is put again, because the owners may release the old pin at any time.
pub(crate) async fn restore(
    state: &Arc<State>,
    name_or_hash: &str,
    query: FilePutQuery,
) -> Result<FileStored, Failure> {
    let engine = state.read_engine().await?;
    crate::ops::keys::barrier::pass(state, query.timeout_ms.map(Duration::from_millis)).await?;
    let hash: Option<BlobHash> = name_or_hash.parse().ok();
    let name: Option<FileName> = normalize_name(name_or_hash).parse().ok();

    let hidden = engine.hidden_files();
    let removed = engine.query(move |node, names, _| {
        let scope = name.as_ref().filter(|_| hash.is_none()).map_or(Scope::All, Scope::File);
        let hidden = hidden.versions(node);
        reader::read(node, names, scope).map(|replica| {
            let mut candidates = match hash {
                Some(_) => files::list_removed(replica),
                None => files::removed_versions(replica, &name?),
            };
            candidates.retain(|file| !hidden.has_version(file.pin));
            candidates.into_iter().find(|file| hash.is_none_or(|hash| file.hash == hash))
        })
    });

    let Some(file) = removed.await?? else {
        return Err(Failure::new(Kind::NoSuchKey, format!("no removed file to restore: {name_or_hash}"))
            .because(if is_hash_prefix(name_or_hash) {
                "no removed file has this name, and it is too short for a hash"
            } else {
                "a removed file is kept for a week, unless it is purged, and only for the members of that time"
            })
            .hint("chinwag file ls --removed    lists them; give a name, or all 64 digits of a hash"));
    };

    put_again(state, &file, query).await.map_err(explain_reclaimed)?.finish().await
}

/// Reads each chunk of `file` and stores it with a new pin. The result is ready to be finished.
async fn put_again(state: &Arc<State>, file: &FileVersion, query: FilePutQuery) -> Result<Put, Failure> {
    let FileAttributes { folder, mode, modified_unix_s } = file.attributes;
    let query = FilePutQuery { folder, mode, modified_unix_s, ..query };
    let from_start = FileGetQuery { offset: None, timeout_ms: query.timeout_ms };
    let mut download = Download::begin(state, file.hash, FileLabel::LookUp, from_start).await?;
    // The same chunks give the same hash.
    let mut put = Put::begin(state, file.name.as_str(), query).await?;
    while let Some(chunk) = download.next_chunk().await? {
        put.add_chunk(chunk).await?;
    }
    Ok(put)
}

fn is_hash_prefix(text: &str) -> bool {
    (4..64).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn explain_reclaimed(failure: Failure) -> Failure {
    match failure.kind {
        Kind::NoSuchKey => failure.because("members delete removed files early when they need the space"),
        _ => failure,
    }
}

fn parse_name(text: &str) -> Result<FileName, Failure> {
    normalize_name(text)
        .parse::<FileName>()
        .map_err(|why| Failure::new(Kind::BadRequest, format!("invalid file name: {text}")).caused_by(why))
}

/// The error for a name without a file. It says whether the file was removed,
/// or may be known to offline members only.
async fn no_such_file(engine: &Engine, name: FileName) -> Result<Failure, Failure> {
    let hidden = engine.hidden_files();
    let failure = engine.query(move |node, names, _| {
        let failure = Failure::new(Kind::NoSuchKey, format!("no such file: {name}"));
        let offline = offline_names(node, names);
        let removed = files::removed_versions(reader::unchecked(node), &name);
        if removed.iter().any(|file| !hidden.versions(node).has_version(file.pin)) {
            return failure
                .because("it was removed")
                .hint(format!("chinwag file restore {}", quote(name.as_str())));
        }
        if offline.is_empty() {
            return failure.hint("chinwag file ls");
        }
        failure
            .because(format!("offline, perhaps with further files: {}", offline.join(", ")))
            .hint("chinwag file ls")
    });
    Ok(failure.await?)
}

fn describe(versions: Vec<FileVersion>, node: &Node, names: &Names) -> Files {
    let info = |file: FileVersion| FileInfo {
        name: file.name.into(),
        hash: file.hash,
        bytes: file.size,
        attributes: file.attributes,
        copies: None,
        held_by: Vec::new(),
        held_offline_by: Vec::new(),
        only_here: false,
        by: names.label(&file.by),
        added_unix_ms: file.added.unix_ms(),
        expires_unix_ms: file.expires.map(WallTime::unix_ms),
    };
    Files { files: versions.into_iter().map(info).collect(), offline: offline_names(node, names) }
}

fn offline_names(node: &Node, names: &Names) -> Vec<String> {
    let mut offline: Vec<String> =
        node.dht().unavailable_members().map(|member| names.label(&member)).collect();
    offline.sort();
    offline
}
