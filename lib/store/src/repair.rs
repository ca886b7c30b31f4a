//! Replaces a damaged database by a new one. The damaged files are set aside, and never deleted.
//!
//! | file | content |
//! |---|---|
//! | `store-damaged-N.building` | the new database while it is written; a crash leaves the old one in place |
//! | `store-damaged-N.next` | the complete new database; this name commits the replacement |
//! | `store-damaged-N.redb`, `.journal`, `.end` | the damaged files |
//! | `store.repairing` | exists until the peers have returned what was lost |
//!
//! `records.redb` has the same files. A start salvages what it can read ([`salvage_store`],
//! [`salvage_records`]). A daemon that stops has everything in memory, and loses nothing ([`rewrite_store`],
//! [`rewrite_records`]).

use super::data_dir::Credentials;
use super::state::{self, Content, salvage};
use super::{dht, matching_paths, salvaged};
use chinwag_api::{Failure, Kind};
use chinwag_base::{Generation, Key};
use chinwag_crdt::{Bundle, Checkpoint, Row, Verifier, salvage_log};
use chinwag_dht::Store;
use chinwag_gossip::Gossip;
use chinwag_os::clock;
use chinwag_os::fs::{open_private, rename, sync_dir};
use chinwag_os::hints::quote;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The part of a file's name between the database's name and the number.
const ASIDE: &str = "-damaged-";
/// The extensions of a database and of the files that belong to it.
const EXTENSIONS: [&str; 3] = ["redb", "journal", "end"];
const COMMITTED: &str = "next";
const REPAIRING: &str = "repairing";

/// Replaces the damaged or missing store at `path` by an incomplete one with the intact rows of its log. All
/// keys that can be read are [`salvaged`]. Returns the new path of the damaged file, and the keys whose rows
/// can't be read.
///
/// # Errors
/// If the disk fails or is full. The store is unchanged then, or the next start finishes the replacement.
pub fn salvage_store(path: &Path, credentials: Option<&Credentials>) -> Result<(PathBuf, Vec<Key>), Failure> {
    // A value may contain bytes that look like a row, and the journal may be from another overlay.
    let verifier = Verifier::default();
    let is_signed = |bundle: &Bundle| credentials.is_some_and(|it| verifier.verify(bundle, it.overlay()));
    let salvage::Salvaged { bundles, state, unreadable, generation } = salvage::read(path, is_signed)?;
    let own = state
        .clock()
        .replicas()
        .filter(|writer| credentials.is_some_and(|it| it.grant.node() == writer.node));
    let generation = own.map(|writer| writer.generation).fold(generation, Generation::max);
    let rows = salvage_log(bundles, clock::wall());
    if !state.is_empty() || !unreadable.keys.is_empty() {
        salvaged::save(dir_of(path), &state, unreadable.clone())?;
    }
    let aside = replace(path, |new| state::create(new, &Content { rows, generation, ..Content::default() }))?;
    begin_repair(path);
    Ok((aside, unreadable.keys.into_iter().collect()))
}

/// Replaces the damaged index of records at `path` by one with its intact rows.
/// Returns the new path of the damaged file. The errors are those of [`salvage_store`].
pub fn salvage_records(path: &Path) -> Result<PathBuf, Failure> {
    let entries = dht::salvage(path)?;
    let aside = replace(path, |new| dht::create(new, entries.iter()))?;
    begin_repair(path);
    Ok(aside)
}

/// Replaces the closed store at `path` by one with the state of `gossip`. Open invites are lost.
pub fn rewrite_store(path: &Path, gossip: &Gossip) -> Result<PathBuf, Failure> {
    let replica = gossip.replica();
    let mut logged: Vec<_> = replica.logged_after(0).collect();
    logged.dedup_by_key(|(position, _)| *position);
    let rows = logged.into_iter().filter_map(|(_, dot)| replica.bundle(dot).cloned()).map(Row::Bundle);
    let checkpoint: Checkpoint = replica.full_checkpoint();
    let rows: Vec<Row> = rows.collect();
    let content = Content {
        // Peers may still need these rows. The checkpoint includes them, so they end at its position.
        rows_after: checkpoint.position - rows.len() as u64,
        rows,
        checkpoint,
        acknowledged: gossip.acknowledged(),
        generation: replica.me().generation,
        ..Content::default()
    };
    replace(path, |new| state::create(new, &content))
}

/// Replaces the closed index of records at `path` by the one in memory.
pub fn rewrite_records(path: &Path, records: &Store) -> Result<PathBuf, Failure> {
    replace(path, |new| dht::create(new, records.entries()))
}

/// Calls `build` with the path for the new database, and then swaps the databases. Returns the path to which
/// the old one has moved.
fn replace(path: &Path, build: impl FnOnce(&Path) -> Result<(), Failure>) -> Result<PathBuf, Failure> {
    let stem = path.file_stem().unwrap_or_default().display();
    let paths = (1..).map(|number: u32| path.with_file_name(format!("{stem}{ASIDE}{number}.redb")));
    let aside = paths
        .into_iter()
        .find(|aside| EXTENSIONS.iter().all(|extension| !aside.with_extension(extension).exists()))
        .expect("a path, because the numbers don't end");
    let new = aside.with_extension("building");
    // A part of the new file would keep a full disk full.
    build(&new).inspect_err(|_| drop(fs::remove_file(&new)))?;
    rename(&new, aside.with_extension(COMMITTED)).map_err(|error| failure(path, &error))?;
    finish(dir_of(path))?;
    Ok(aside)
}

/// Completes the committed replacements in the data directory `dir`, also after a crash.
pub(super) fn finish(dir: &Path) -> Result<(), Failure> {
    for new in matching_paths(dir, "", &format!(".{COMMITTED}")) {
        let name = new.file_name().unwrap_or_default().to_string_lossy();
        let Some((stem, _)) = name.split_once(ASIDE) else { continue };
        let path = dir.join(stem).with_extension("redb");
        let swap = || {
            sync_dir(dir)?;
            for extension in EXTENSIONS.into_iter().filter(|it| path.with_extension(it).exists()) {
                rename(path.with_extension(extension), new.with_extension(extension))?;
            }
            // Otherwise a power cut could keep the next rename alone, which overwrites the damaged file.
            sync_dir(dir)?;
            rename(&new, &path)?;
            sync_dir(dir)
        };
        swap().map_err(|error| failure(&path, &error))?;
        if stem == "store" {
            // A start would warn of a missing journal.
            let _ = open_private(&state::journal_path(&path));
        }
    }
    Ok(())
}

/// Without the marker, new damage is only repaired instead of refused, so an error is ignored.
fn begin_repair(path: &Path) {
    let _ = open_private(&path.with_extension(REPAIRING)).and_then(|_| sync_dir(dir_of(path)));
}

/// Refuses to repair the `damage` of the database at `path` while its last repair is unfinished.
/// Such a disk is failing, and each round would lose more.
pub fn check_not_repairing(path: &Path, damage: &Failure) -> Result<(), Failure> {
    let marker = path.with_extension(REPAIRING);
    if !marker.exists() {
        return Ok(());
    }
    let message = format!("{} is damaged again, before its last damage was repaired", path.display());
    Err(Failure::new(Kind::Storage, message)
        .because(damage.because.join("; "))
        .because("it was not changed")
        .hint("check the disk, and copy the data directory to another one")
        .hint(format!("to repair it on this disk all the same: rm {}", quote(&marker))))
}

/// The markers of the unfinished repairs in the data directory `dir`. Removing one ends its repair.
pub fn unfinished(dir: &Path) -> Vec<PathBuf> {
    matching_paths(dir, "", &format!(".{REPAIRING}"))
}

/// The databases in the data directory `dir` that were set aside.
pub fn damaged_files(dir: &Path) -> Vec<PathBuf> {
    let stems = ["store", "records"].into_iter();
    stems.flat_map(|stem| matching_paths(dir, &format!("{stem}{ASIDE}"), ".redb")).collect()
}

fn dir_of(path: &Path) -> &Path {
    path.parent().expect("a directory, because the path is that of a file")
}

fn failure(path: &Path, error: &io::Error) -> Failure {
    Failure::new(Kind::Storage, format!("cannot replace the damaged {}", path.display()))
        .because(error.to_string())
        .hint("if the disk is full, free some space and start again")
}
