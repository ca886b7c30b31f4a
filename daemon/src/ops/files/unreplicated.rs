//! Finds the files that aren't known to have a second copy.

use super::named_files;
use crate::engine::Engine;
use crate::engine::file_copies::{FileCopies, Storers};
use crate::ops::keys::reader;
use chinwag_api::{Failure, UnreplicatedFiles};
use chinwag_os::clock;
use std::cmp::Reverse;
use tokio::sync::MutexGuard;

/// Locks the known copies, after it has read the names of the files again if they have changed.
pub(crate) async fn known_copies(engine: &Engine) -> Result<(MutexGuard<'_, FileCopies>, Storers), Failure> {
    // The lock comes first, or a scan could miss the name of a put whose copies are recorded, and drop those.
    let mut copies = engine.file_copies().lock().await;
    let found = engine.query(|node, _, _| {
        // Until the keys are loaded, the node has no files.
        let digest = node.is_recovered().then(|| reader::unchecked(node).files_digest());
        (digest, Storers::of(node))
    });
    let (digest, members) = found.await?;
    if let Some(digest) = digest.filter(|digest| !copies.has_scanned(*digest)) {
        copies.set_named(digest, named_files(engine).await?);
    }
    Ok((copies, members))
}

pub(crate) async fn unreplicated(engine: &Engine) -> Result<Option<UnreplicatedFiles>, Failure> {
    let (copies, members) = known_copies(engine).await?;
    let mut files = copies.unreplicated(&members, clock::wall());
    files.sort_unstable_by_key(|file| (Reverse(file.added), &file.name));
    let names = files.iter().take(UnreplicatedFiles::NAMES_MAX).map(|file| file.name.to_string()).collect();
    Ok((!files.is_empty()).then_some(UnreplicatedFiles { count: files.len() as u64, names }))
}
