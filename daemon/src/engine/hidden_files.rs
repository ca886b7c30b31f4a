//! Keeps the files that were removed before this member joined from its clients.
//!
//! [`FirstSync`] has the rules. This module takes that record at the end of a join, and stores it. It also
//! keeps the tag [`JOINED`](tag::JOINED) true, from which a leaving member learns what this one can restore.

use chinwag_base::{Digest, Tags, WallTime, tag};
use chinwag_node::Node;
use chinwag_node::files::{FileVersion, FirstSync, HiddenVersions, RemainingMembers, joined_in};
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
    /// Whether the tag is known to be later than the removals that the first sync has hidden.
    is_tag_checked: bool,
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
        let membership = match is_founder(credentials) {
            true => Membership::Founder,
            false => Membership::Joined(data_dir.first_sync().unwrap_or_default()),
        };
        let dir = data_dir.path().to_owned();
        let inner =
            Inner { dir, joined_at: data_dir.joined_at(), membership, is_tag_checked: false, cached: None };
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
            inner.is_tag_checked = false;
            inner.cached = None;
        }
    }

    /// Returns new tags for the node, if it hides a removal that is dated after its join. That removal was made
    /// during the join, or one of the two clocks is wrong.
    pub(super) fn corrected_tags(&self, node: &Node) -> Option<Tags> {
        if !node.is_recovered() || std::mem::replace(&mut lock(&self.0).is_tag_checked, true) {
            return None;
        }
        let shown_since = self.versions(node).last_removal()?.plus_ms(1);
        let tags = &node.membership().record().statement().tags;
        (joined_in(tags) < Some(shown_since)).then(|| with_join_time(tags, shown_since))
    }

    /// The removed versions that no member could restore after this one's leave.
    pub(crate) fn sole_versions(&self, node: &Node) -> Vec<FileVersion> {
        RemainingMembers::of(node).sole_versions(node.gossip().replica(), &self.versions(node))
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

/// The tags of a starting member: the operator's, and the time of its join.
pub(super) fn first_tags(tags: &Tags, data_dir: &DataDir, credentials: Option<&Credentials>) -> Tags {
    with_join_time(tags, if is_founder(credentials) { WallTime::default() } else { data_dir.joined_at() })
}

fn with_join_time(tags: &Tags, at: WallTime) -> Tags {
    let mut tags = tags.clone();
    tags.insert(tag::JOINED.to_owned(), at.unix_ms().to_string());
    tags
}

fn is_founder(credentials: Option<&Credentials>) -> bool {
    credentials.is_some_and(|credentials| credentials.grant.is_by_root())
}

/// Stores the record in the background. Without the file, a later process judges by timestamps alone.
fn save(data_dir: DataDir, first_sync: FirstSync) {
    drop(spawn_blocking(move || {
        if let Err(error) = data_dir.save_first_sync(&first_sync) {
            tracing::debug!(target: "chinwag::store", %error, "cannot store the record of the first sync");
        }
    }));
}
