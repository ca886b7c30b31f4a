//! Builds the node from the content of the data directory, and reports damage in it.

use super::services::Services;
use crate::config::{Config, ProfileName};
use crate::data_dir::{check_not_superseded, store_failure};
use crate::events::LogEvent;
use chinwag_api::file::manifest::Manifest;
use chinwag_api::{Failure, Kind};
use chinwag_base::{Grant, Keypair, NodeId, Role};
use chinwag_crdt::Verifier;
use chinwag_gossip::Gossip;
use chinwag_node::Node;
use chinwag_node::files::Children;
use chinwag_os::clock;
use chinwag_store::{Credentials, DataDir, DataFile, Notice, format};

/// The number of unreadable keys that the log names.
const LOGGED_KEYS_MAX: usize = 10;
const MEMBERS_MISSING: &str = "the list of members is gone; until another member sends it, \
    --wait cannot be met and evicted machines can connect";

/// Reads the files whose damage would stop a start, while another daemon may be using the directory. Nothing
/// is written. Of the databases, and of files that a start would convert first, only the format is checked.
pub(crate) fn check_files(config: &Config) -> Result<(), Failure> {
    let outdated = format::check(&config.data).map_err(store_failure)?;
    let data_dir = DataDir::unlocked(&config.data);
    check_not_superseded(&data_dir)?;
    if !outdated.contains(&data_dir.file(DataFile::Services)) {
        Services::open(data_dir.path())?;
    }
    let Some(credentials) = data_dir.credentials().map_err(store_failure)? else { return Ok(()) };
    check_grant(
        &credentials,
        data_dir.member_keypair(credentials.grant.node()).map_err(store_failure)?.id(),
    )?;
    if !outdated.contains(&data_dir.file(DataFile::Members)) {
        data_dir.members(credentials.overlay()).map_err(store_failure)?;
    }
    if !config.open.is_empty() {
        data_dir.read_key(DataFile::GatewayKey).map_err(store_failure)?;
    }
    Ok(())
}

/// The event for a loss or a repair in the data directory.
pub(super) fn notice_event(notice: Notice) -> LogEvent {
    match notice {
        Notice::Missing { path, why } => LogEvent::StoreMissing { path, why },
        Notice::MembersMissing { path } => LogEvent::MembersMissing { path, why: MEMBERS_MISSING },
        Notice::RowsLost { rows, why } => LogEvent::StoreRowsLost { rows, why },
        Notice::Replaced { path, why, kept, unreadable } => {
            let first: Vec<String> =
                unreadable.iter().take(LOGGED_KEYS_MAX).map(ToString::to_string).collect();
            let unreadable = (!first.is_empty()).then(|| first.join(","));
            LogEvent::StoreReplaced { path, why, kept, unreadable }
        }
        Notice::Rewritten { path, why, kept } => LogEvent::StoreRewritten { path, why, kept },
        Notice::NotRewritten(error) => {
            LogEvent::StorageFailed { entries: None, why: store_failure(error).to_string() }
        }
    }
}

/// The grant with which the node runs.
pub(super) fn own_grant(credentials: Option<&Credentials>, keypair: &Keypair) -> Result<Grant, Failure> {
    let Some(credentials) = credentials else {
        // Without an overlay, a node is its own root and the only member. `build_node` gives it no role.
        return Ok(Grant::by_root(keypair, keypair.id(), Role::Member));
    };
    check_grant(credentials, keypair.id())?;
    Ok(credentials.grant.clone())
}

pub(crate) fn check_grant(credentials: &Credentials, id: NodeId) -> Result<(), Failure> {
    credentials.grant.verify(credentials.overlay(), id).map(|_| ()).map_err(|e| {
        // A grant never expires, and a removal is stored elsewhere, so one of the two files has changed.
        Failure::new(Kind::Storage, "identity.key or overlay.toml is damaged, or is another machine's")
            .because(format!("the grant for {} is invalid: {e}", credentials.name))
            .hint("restore both files from a backup")
            .hint("rename both files, join as a new member with chinwag join TOKEN, and evict the old member")
    })
}

pub(super) fn build_node(
    config: &Config,
    me: chinwag_node::Identity,
    has_overlay: bool,
    blob_bytes_default: usize,
    recovered: chinwag_node::Recovered,
    verifier: Verifier,
) -> (Node, impl FnOnce(chinwag_gossip::Recovered) -> Gossip + use<>) {
    let mut membership = chinwag_membership::Config::new(me.grant.overlay());
    // A node without a role doesn't even delete expired values. If its credentials are restored, the members
    // would refuse entries that are signed for no overlay.
    membership.has_overlay = has_overlay;
    membership.profile = match config.profile {
        ProfileName::Fast => chinwag_membership::Profile::Fast,
        ProfileName::Lan => chinwag_membership::Profile::Lan,
        ProfileName::Wan => chinwag_membership::Profile::Wan,
    };

    let mut dht = chinwag_dht::Config::default();
    dht.limits.blob_bytes_max = config.storage_max.unwrap_or(blob_bytes_default);
    if let Some(rings) = config.sparse_rings {
        membership.mesh_max = 0;
        membership.rings = rings.get();
    }
    membership.ignores_unknown_members = config.ignore_unknown_members;

    Node::without_state(
        chinwag_node::Config {
            membership,
            gossip: chinwag_gossip::Config {
                log_bytes_max: config.catch_up_max,
                checkpoint_rows: config.checkpoint_every.writes(),
                ..chinwag_gossip::Config::default()
            },
            dht,
            verifier,
            decode_manifest,
        },
        me,
        recovered,
        rand::random(),
        clock::now(),
    )
}

fn decode_manifest(blob: &[u8]) -> Option<Children> {
    let manifest = Manifest::from_blob(blob).ok()?;
    let hashes = manifest.children().iter().map(|child| child.hash).collect();
    Some(if manifest.height() == 0 { Children::Chunks(hashes) } else { Children::Manifests(hashes) })
}
