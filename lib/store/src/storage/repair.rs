//! Replaces damaged databases when the storage opens or closes, and reports that.
//!
//! Only a close writes a database from memory, because no commit runs beside it then. So a running daemon
//! repairs a database by closing its storage, and opening it again.

use crate::data_dir::DataDir;
use crate::database::verify;
use crate::error::{ErrorKind, StoreError};
use crate::format::FORMAT;
use crate::layout::DataFile;
use crate::repair::check_not_repairing;
use crate::{dht, state};
use chinwag_base::{Core as _, Key};
use chinwag_node::{Node, Output};
use chinwag_os::clock;
use chinwag_os::task::spawn_blocking;
use std::path::{Path, PathBuf};

/// A loss or a repair that the operator should know of. `kept` is the new path of a damaged file.
#[derive(Debug)]
pub enum Notice {
    /// A file of an earlier start is missing. `why` states the consequence.
    Missing { path: PathBuf, why: String },
    /// The list of members is missing, so the node starts with a partial one.
    MembersMissing { path: PathBuf },
    /// The journal has lost so many consecutive rows.
    RowsLost { rows: usize, why: &'static str },
    /// A damaged database was replaced by its intact rows. The rows of the `unreadable` keys were damaged.
    Replaced { path: PathBuf, why: String, kept: Option<PathBuf>, unreadable: Vec<Key> },
    /// A damaged database was written anew from memory.
    Rewritten { path: PathBuf, why: String, kept: Option<PathBuf> },
    /// A damaged database could not be written anew.
    NotRewritten(StoreError),
}

/// Replaces the damaged store by what can be read in it. `why` describes the damage.
pub(super) async fn replace_damaged_store(dir: &DataDir, why: String) -> Result<Notice, StoreError> {
    let path = dir.file(DataFile::Store);
    check_not_repairing(&path, &why)?;
    let (aside, unreadable) = salvage_store(dir).await?;
    Ok(Notice::Replaced { path, why, kept: if_exists(aside), unreadable })
}

/// Runs [`state::repair::salvage_store`] on a thread that may block.
pub(super) async fn salvage_store(dir: &DataDir) -> Result<(PathBuf, Vec<Key>), StoreError> {
    let path = dir.file(DataFile::Store);
    let grant = dir.credentials()?.map(|credentials| credentials.grant);
    let salvage = spawn_blocking(move || state::repair::salvage_store(&path, grant.as_ref()));
    salvage.await.map_err(|panic| {
        StoreError::new(ErrorKind::Internal, "the repair of the store panicked").caused_by(panic)
    })?
}

/// Opens the index of records, and replaces it first if it is damaged.
pub(super) fn open_records(dir: &DataDir, report: &impl Fn(Notice)) -> Result<dht::Opened, StoreError> {
    let path = dir.file(DataFile::Records);
    let why = match dht::open(&path) {
        Err(error) if error.kind == ErrorKind::Damaged => error.why(),
        opened => return opened,
    };
    check_not_repairing(&path, &why)?;
    let aside = dht::salvage(&path)?;
    report(Notice::Replaced { path: path.clone(), why, kept: if_exists(aside), unreadable: Vec::new() });
    match dht::open(&path) {
        // The callers take `Damaged` for damage of `store.redb`, and would replace that.
        Err(error) if error.kind == ErrorKind::Damaged => Err(StoreError { kind: ErrorKind::Other, ..error }),
        opened => opened,
    }
}

/// Writes each closed database that is damaged or deleted anew from `node`. Returns whether there was any.
/// If the stop `is_clean`, an intact store gets a checkpoint.
pub(super) fn finish_databases(
    dir: &DataDir,
    node: &mut Node,
    is_clean: bool,
    report: &impl Fn(Notice),
) -> bool {
    // The user has deleted or moved the whole directory, and may have started another daemon there.
    if dir.identity().is_ok_and(|key| key.is_none_or(|key| key.id() != node.membership().me())) {
        return false;
    }

    let mut has_rewritten = false;
    let store = dir.file(DataFile::Store);
    if let Err(damage) = verify(&store, FORMAT) {
        let result = state::repair::rewrite_store(&store, node.gossip());
        has_rewritten |= report_rewrite(store, &damage, result, report);
    } else if is_clean {
        write_last_checkpoint(&store, node);
    }

    let records = dir.file(DataFile::Records);
    if let Err(damage) = verify(&records, FORMAT) {
        let result = dht::rewrite(&records, node.dht().store());
        has_rewritten |= report_rewrite(records, &damage, result, report);
    }
    has_rewritten
}

/// Gives each changed key a row of its own, so that a flipped bit costs one key and not a whole row of the
/// log. This follows the check, because a commit on damaged pages can abort the process, whose memory is then
/// the only good copy.
fn write_last_checkpoint(store: &Path, node: &mut Node) {
    let generation = node.gossip().replica().me().generation;
    // The result of a running checkpoint has not reached the node, so this one includes its cells.
    let why = crate::disk::other("the store was closed");
    node.handle(clock::now(), chinwag_gossip::Input::CheckpointFailed { why }.into());
    node.handle(clock::now(), chinwag_gossip::Input::RequestCheckpoint.into());
    while node.gossip().is_copying_checkpoint() {
        node.handle(clock::now(), chinwag_gossip::Input::RequestCheckpoint.into());
    }
    while let Some(output) = node.poll_output() {
        if let Output::Checkpoint { checkpoint, cut } = output {
            // After a failure the log still has each write.
            if let Err(error) = state::write_last_checkpoint(store, generation, &checkpoint, cut) {
                tracing::debug!(target: "chinwag::store", %error, "cannot write the last checkpoint");
            }
        }
    }
}

/// Returns whether the database was written anew.
fn report_rewrite(
    path: PathBuf,
    damage: &StoreError,
    result: Result<PathBuf, StoreError>,
    report: &impl Fn(Notice),
) -> bool {
    match result {
        Ok(aside) => {
            report(Notice::Rewritten { path, why: damage.why(), kept: if_exists(aside) });
            true
        }
        Err(error) => {
            report(Notice::NotRewritten(error));
            false
        }
    }
}

fn if_exists(path: PathBuf) -> Option<PathBuf> {
    path.exists().then_some(path)
}
