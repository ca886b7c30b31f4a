//! Keeps the files that were removed before this member joined from its clients.
//!
//! [`FirstSync`] has the rules. This module takes that record at the end of a join, and stores it.

use chinwag_base::{Digest, WallTime};
use chinwag_node::Node;
use chinwag_node::files::{FirstSync, HiddenVersions};
use chinwag_os::lock;
use chinwag_os::task::spawn_blocking;
use chinwag_store::{Credentials, DataDir};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

#[derive(Clone)]
pub(crate) struct HiddenFiles(Arc<Mutex<Inner>>);

struct Inner {
    dir: PathBuf,
    joined_at: WallTime,
    membership: Membership,
    /// The last result, and the digest of its files. A scan for each get would be slow with many files.
    cached: Option<(Digest, Arc<HiddenVersions>)>,
}

enum Membership {
    /// The overlay had no files before this member.
    Founder,
    /// The member waits for the keys or for the list of members.
    Joining,
    Joined(FirstSync),
}

impl HiddenFiles {
    pub(super) fn open(data_dir: &DataDir, credentials: Option<&Credentials>) -> Self {
        let membership = match credentials.is_some_and(|credentials| credentials.grant.is_by_root()) {
            true => Membership::Founder,
            false => Membership::Joined(data_dir.first_sync().unwrap_or_default()),
        };
        let dir = data_dir.path().to_owned();
        let inner = Inner { dir, joined_at: data_dir.joined_at(), membership, cached: None };
        HiddenFiles(Arc::new(Mutex::new(inner)))
    }

    /// Notices the start and the end of a join.
    pub(super) fn on_turn(&self, node: &Node) {
        if !node.is_recovered() {
            return;
        }
        let mut inner = lock(&self.0);
        if node.gossip().replica().loss().is_newcomer() {
            inner.membership = Membership::Joining;
        } else if matches!(inner.membership, Membership::Joining) && node.membership().knows_all_members() {
            let first_sync = FirstSync::of(node);
            save(DataDir::unlocked(&inner.dir), first_sync.clone());
            inner.membership = Membership::Joined(first_sync);
            inner.cached = None;
        }
    }

    pub(crate) fn versions(&self, node: &Node) -> Arc<HiddenVersions> {
        let mut inner = lock(&self.0);
        let replica = node.gossip().replica();
        let digest = replica.files_digest();
        if let Some((cached_digest, versions)) = &inner.cached
            && *cached_digest == digest
        {
            return versions.clone();
        }
        let versions = Arc::new(match &inner.membership {
            Membership::Founder => HiddenVersions::default(),
            Membership::Joining => FirstSync::of(node).hidden_versions(replica, inner.joined_at),
            Membership::Joined(first_sync) => first_sync.hidden_versions(replica, inner.joined_at),
        });
        inner.cached = Some((digest, versions.clone()));
        versions
    }
}

/// Stores the record in the background. Without the file, a later process judges by timestamps alone.
fn save(data_dir: DataDir, first_sync: FirstSync) {
    drop(spawn_blocking(move || {
        if let Err(error) = data_dir.save_first_sync(&first_sync) {
            tracing::debug!(target: "chinwag::store", %error, "cannot store the record of the first sync");
        }
    }));
}
