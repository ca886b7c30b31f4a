//! Measures how much of a file has arrived on this member.

use super::blobs::{FileLabel, FileSource};
use crate::engine::State;
use chinwag_api::Failure;
use chinwag_api::file::manifest::{Child, Manifest};
use chinwag_dht::{Reception, RecordKey};
use chinwag_node::files::FileVersion;
use std::collections::BTreeSet;

/// Sums the chunks and manifests of `file` that this member owns,
/// and those of them that it has with the file's pin.
///
/// # Errors
/// If a manifest is unavailable.
pub(crate) async fn count_owned_chunks(state: &State, file: &FileVersion) -> Result<Reception, Failure> {
    let engine = state.member_engine().await?;
    let source = FileSource::new(file.hash, FileLabel::Hash, None);
    let mut reception = Reception { pin: file.pin, bytes: 0, of_bytes: 0 };
    let mut manifests = vec![file.hash];
    // A chunk that repeats is stored once.
    let mut seen = BTreeSet::new();

    while let Some(hash) = manifests.pop() {
        let blob = source.blob(state, hash).await?;
        let manifest = Manifest::from_blob(&blob).map_err(|why| source.invalid(&why))?;
        let mut blobs = vec![Child { hash, len: blob.len() as u64 }];
        let unseen = manifest.children().iter().filter(|child| seen.insert(child.hash));
        match manifest.height() {
            0 => blobs.extend(unseen),
            _ => manifests.extend(unseen.map(|child| child.hash)),
        }

        let counted = engine.query(move |node, _, _| {
            let dht = node.dht();
            for chunk in blobs.iter().filter(|chunk| dht.owns(&RecordKey::Blob(chunk.hash))) {
                let is_here = dht.store().is_pinned(&RecordKey::Blob(chunk.hash).id(), reception.pin);
                reception.of_bytes += chunk.len;
                reception.bytes += if is_here { chunk.len } else { 0 };
            }
            reception
        });
        reception = counted.await?;
    }
    Ok(reception)
}
