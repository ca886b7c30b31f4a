//! Counts the copies of files.
//!
//! A file has as many copies as its rarest blob. So this reads the manifests of all files, many in one step,
//! and asks the members for the blobs of a step in one census (`dht/src/census.rs`). The small files come
//! first, so that only the largest stay uncounted if the time ends.

use super::blobs::{FileLabel, FileSource, read_from_disk};
use crate::engine::file_copies::{Spread, Storers};
use crate::engine::{Engine, State, requests};
use chinwag_api::file::CHUNK_BYTES;
use chinwag_api::file::manifest::{Child, Manifest};
use chinwag_api::{BlobHash, Failure, FileInfo, Kind};
use chinwag_base::limits::CENSUS_BLOBS_MAX;
use chinwag_base::{Moment, NodeId};
use chinwag_dht::BlobCopies;
use chinwag_node::files::FileVersion;
use chinwag_os::clock;
use chinwag_os::task::spawn_blocking;
use futures::{StreamExt as _, stream};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::timeout;

/// The time for all files of a list. It is below the client's timeout.
pub(super) const TIMEOUT: Duration = Duration::from_secs(5);
/// A census ends this long before the count does, so that its certain results still count.
const CENSUS_MARGIN: Duration = Duration::from_millis(100);
/// The manifests in the first step. Their number doubles, so that a member that must fetch them on a slow link
/// counts at least some files.
const STEP_MANIFESTS_MIN: usize = 64;
/// The manifests of a step are all in memory.
const STEP_MANIFESTS_MAX: usize = 1_024;
/// The manifests that are fetched from other members at once.
const CONCURRENT_FETCHES: usize = 16;

/// Sets the copies and holders of the `files` whose owners answer in time. `versions` has them in the same order.
/// Returns the names of the members that lack a blob of these files, although they own it.
pub(super) async fn count(
    state: &State,
    versions: &[FileVersion],
    files: &mut [FileInfo],
    time: Duration,
) -> BTreeSet<String> {
    let Ok(engine) = state.member_engine().await else { return BTreeSet::new() };
    let count = Count::run_and_record(state, &engine, versions, time).await;
    let found = engine.query(|node, names, _| {
        let ids = node.membership().records().map(|record| record.id());
        (Storers::of(node), BTreeMap::from_iter(ids.map(|id| (id, names.label(&id)))))
    });
    let Ok((members, names)) = found.await else { return BTreeSet::new() };
    let named = |ids: &mut dyn Iterator<Item = &NodeId>| {
        BTreeSet::from_iter(ids.filter_map(|id| names.get(id)).cloned())
    };

    let known = engine.file_copies().lock().await;
    for ((file, version), tally) in files.iter_mut().zip(versions).zip(&count.files) {
        file.copies = tally.copies();
        if file.copies.is_some() {
            file.held_by = named(&mut tally.spread.holders().iter()).into_iter().collect();
            file.held_offline_by =
                named(&mut known.absent_holders(version, &members).iter()).into_iter().collect();
            file.only_here = file.copies == Some(1) && known.is_only_here(version, &members);
        }
    }
    named(&mut count.lacking.iter())
}

/// Counts the copies of these files only to remember them.
pub(crate) async fn recount(state: &State, engine: &Engine, versions: &[FileVersion]) {
    Count::run_and_record(state, engine, versions, TIMEOUT).await;
}

/// A count in progress.
struct Count {
    me: NodeId,
    files: Vec<Tally>,
    /// The manifests to read, the next one last.
    unread: Vec<Branch>,
    lacking: BTreeSet<NodeId>,
}

/// A manifest, and the position of its file in [`Count::files`].
#[derive(Clone, Copy)]
struct Branch {
    file: usize,
    manifest: Child,
}

/// The result for one file so far.
#[derive(Default)]
struct Tally {
    /// The manifests whose blobs aren't counted yet.
    open: usize,
    spread: Spread,
    is_uncertain: bool,
}

impl Tally {
    fn add(&mut self, me: NodeId, copies: &BlobCopies) {
        self.is_uncertain |= copies.is_uncertain;
        if !copies.is_uncertain {
            self.spread.add(me, &copies.holders);
        }
    }

    fn is_complete(&self) -> bool {
        self.open == 0 && !self.is_uncertain
    }

    fn copies(&self) -> Option<u64> {
        let fewest = self.spread.fewest().filter(|fewest| self.is_complete() || *fewest == 0)?;
        Some(fewest as u64)
    }
}

impl Count {
    fn new(me: NodeId, files: &[FileVersion]) -> Self {
        let root = |(file, version): (usize, &FileVersion)| Branch {
            file,
            manifest: Child { hash: version.hash, len: version.size },
        };
        let mut unread: Vec<Branch> = files.iter().enumerate().map(root).collect();
        unread.sort_by_key(|branch| Reverse(branch.manifest.len));
        let files = files.iter().map(|_| Tally { open: 1, ..Tally::default() }).collect();
        Count { me, files, unread, lacking: BTreeSet::new() }
    }

    /// Counts for up to `time`, and adds the complete results to the known copies.
    async fn run_and_record(state: &State, engine: &Engine, files: &[FileVersion], time: Duration) -> Self {
        let mut count = Count::new(engine.id(), files);
        // After an error or a timeout, the files that are finished keep their results.
        let _ =
            timeout(time, count.run(state, engine, clock::now() + time.saturating_sub(CENSUS_MARGIN))).await;

        if let Ok(members) = engine.query(|node, _, _| Storers::of(node)).await {
            let mut known = engine.file_copies().lock().await;
            for (file, tally) in files.iter().zip(&count.files).filter(|(_, tally)| tally.is_complete()) {
                known.on_census(file, &members, &tally.spread);
            }
        }
        count
    }

    async fn run(&mut self, state: &State, engine: &Engine, until: Moment) -> Result<(), Failure> {
        let mut step_len = STEP_MANIFESTS_MIN;
        while !self.unread.is_empty() {
            let step = self.next_step(step_len);
            step_len = (2 * step_len).min(STEP_MANIFESTS_MAX);
            let manifests = read_manifests(state, engine, &step).await?;
            let mut blobs = Vec::new();
            for (branch, manifest) in step.iter().zip(manifests) {
                self.add_manifest(*branch, manifest, &mut blobs);
            }

            for part in blobs.chunks(CENSUS_BLOBS_MAX) {
                let found = census(engine, part.iter().map(|(_, hash)| *hash).collect(), until).await?;
                for ((file, _), copies) in part.iter().zip(found) {
                    self.files[*file].add(self.me, &copies);
                    if !copies.is_uncertain {
                        self.lacking.extend(copies.lacking);
                    }
                }
            }
            for branch in step {
                self.files[branch.file].open -= 1;
            }
        }
        Ok(())
    }

    /// Takes up to `len` manifests, until their blobs fill a census.
    fn next_step(&mut self, len: usize) -> Vec<Branch> {
        let mut step = Vec::new();
        let mut blobs = 0;
        while step.len() < len
            && let Some(branch) = self.unread.last().copied()
        {
            blobs += 1 + branch.manifest.len.div_ceil(CHUNK_BYTES as u64);
            if blobs > CENSUS_BLOBS_MAX as u64 && !step.is_empty() {
                break;
            }
            step.push(branch);
            self.unread.pop();
        }
        step
    }

    /// Appends the manifest and its chunks to `blobs`, and notes the manifests below it as unread.
    fn add_manifest(
        &mut self,
        branch: Branch,
        manifest: Result<Manifest, Failure>,
        blobs: &mut Vec<(usize, BlobHash)>,
    ) {
        let file = branch.file;
        let manifest = match manifest {
            Ok(manifest) => manifest,
            Err(Failure { kind: Kind::NoSuchKey | Kind::Inconclusive, .. }) => {
                self.files[file].spread.add(self.me, &[]);
                return;
            }
            Err(_) => {
                self.files[file].is_uncertain = true;
                return;
            }
        };
        blobs.push((file, branch.manifest.hash));
        let children = manifest.children().iter();
        if manifest.height() == 0 {
            blobs.extend(children.map(|chunk| (file, chunk.hash)));
        } else {
            self.files[file].open += children.len();
            self.unread.extend(children.map(|child| Branch { file, manifest: *child }));
        }
    }
}

/// Reads the manifests of a step from this member's disk, and fetches those that it lacks.
async fn read_manifests(
    state: &State,
    engine: &Engine,
    step: &[Branch],
) -> Result<Vec<Result<Manifest, Failure>>, Failure> {
    let storage = engine.storage().clone();
    let hashes: Vec<BlobHash> = step.iter().map(|branch| branch.manifest.hash).collect();
    let read = spawn_blocking(move || {
        let read = |hash| Manifest::from_blob(&read_from_disk(&storage, hash).ok()??).ok();
        Vec::from_iter(hashes.into_iter().map(|hash| (hash, read(hash))))
    });
    let local = read.await.map_err(|panic| Failure::new(Kind::Internal, panic.to_string()))?;

    let fetches = local.into_iter().map(|(hash, local)| async move {
        match local {
            Some(manifest) => Ok(manifest),
            None => FileSource::new(hash, FileLabel::Hash, None).manifest(state, hash).await,
        }
    });
    Ok(stream::iter(Vec::from_iter(fetches)).buffered(CONCURRENT_FETCHES).collect().await)
}

async fn census(engine: &Engine, blobs: Vec<BlobHash>, until: Moment) -> Result<Vec<BlobCopies>, Failure> {
    let copies = engine.call(requests::census(blobs, until)).await?;
    copies.map_err(|why| Failure::new(Kind::Busy, "the copies cannot be counted now").caused_by(why))
}
