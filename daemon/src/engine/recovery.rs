//! Builds the node from the content of the data directory, and reports damage in it.

use super::services::Services;
use crate::config::{Config, ProfileName};
use crate::events::{LogEvent, Reporter};
use chinwag_api::file::manifest::Manifest;
use chinwag_api::{Failure, Kind};
use chinwag_base::{Generation, Grant, Keypair, Name, NodeId, Role};
use chinwag_crdt::Verifier;
use chinwag_gossip::Gossip;
use chinwag_membership::StoredMembers;
use chinwag_node::Node;
use chinwag_node::files::Children;
use chinwag_os::clock;
use chinwag_store::data_dir::{Credentials, DataDir};
use chinwag_store::dht::{self, default_storage_max};
use chinwag_store::state::LostRow;
use chinwag_store::{format, members};
use std::path::PathBuf;

/// Reads the files whose damage would stop a start, while another daemon may be using the directory. Nothing
/// is written. Of the databases, and of files that a start would convert first, only the format is checked.
pub(crate) fn check_files(config: &Config) -> Result<(), Failure> {
    format::check(&config.data)?;
    let data_dir = DataDir::read_only(&config.data);
    data_dir.check_not_superseded()?;
    if !format::is_outdated(&data_dir.services_path()) {
        Services::open(data_dir.services_path())?;
    }
    let Some(credentials) = data_dir.credentials()? else { return Ok(()) };
    check_grant(&credentials, data_dir.member_keypair(credentials.grant.node())?.id())?;
    if !format::is_outdated(&data_dir.members_path()) {
        members::read(&data_dir.members_path(), credentials.overlay())?;
    }
    if !config.open.is_empty() {
        data_dir.gateway_identity()?;
    }
    Ok(())
}

/// Reads the members file, or creates it at the first start in an overlay.
pub(super) fn stored_members(
    data_dir: &DataDir,
    credentials: &Credentials,
    reporter: &Reporter,
) -> Result<StoredMembers, Failure> {
    let path = data_dir.members_path();
    if let Some(members) = members::read(&path, credentials.overlay())? {
        return Ok(members);
    }
    let is_lost = !path.exists() && data_dir.last_port().is_some();
    if is_lost {
        let why = "the list of members is gone; until another member sends it, --wait cannot be met and evicted machines can connect";
        reporter.emit(LogEvent::MembersMissing { path: path.to_owned(), why });
    }
    let members = StoredMembers { is_partial: is_lost, ..StoredMembers::default() };
    members::write(&path, credentials.overlay(), &members).map_err(|e| {
        Failure::new(Kind::Storage, format!("cannot write {}", path.display())).because(e.to_string())
    })?;
    Ok(members)
}

/// Logs the `missing` files, and the blobs that the store of records has lost.
pub(super) fn log_losses(
    data_dir: &DataDir,
    missing: Vec<(PathBuf, &str)>,
    records: &dht::Opened,
    reporter: &Reporter,
) {
    let log_missing = |path: PathBuf, why: &str| {
        reporter.emit(LogEvent::StoreMissing { path, why: why.to_owned() });
    };
    for (path, why) in missing {
        log_missing(path, why);
    }
    if records.lost_blobs > 0 {
        let why =
            format!("the files of {} blobs are gone; their other owners send them again", records.lost_blobs);
        log_missing(data_dir.path().join("blobs"), &why);
    }
}

pub(super) fn thread_start_failure(error: std::io::Error) -> Failure {
    Failure::new(Kind::Storage, "cannot start the storage thread").because(error.to_string())
}

/// Returns one log event for each run of rows with the same damage, because a lost journal has thousands.
pub(super) fn lost_row_events(lost_rows: &[LostRow]) -> impl Iterator<Item = LogEvent> {
    lost_rows
        .chunk_by(|one, next| one.why == next.why)
        .map(|same| LogEvent::StoreRowsLost { rows: same.len(), why: same[0].why })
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
    keypair: &Keypair,
    (grant, has_overlay): (Grant, bool),
    name: &Name,
    generation: Generation,
    recovered: chinwag_node::Recovered,
    verifier: Verifier,
) -> (Node, impl FnOnce(chinwag_gossip::Recovered) -> Gossip + use<>) {
    let mut membership = chinwag_membership::Config::new(grant.overlay());
    // A node without a role doesn't even delete expired values. If its credentials are restored, the members
    // would refuse entries that are signed for no overlay.
    membership.has_overlay = has_overlay;
    membership.profile = match config.profile {
        ProfileName::Fast => chinwag_membership::Profile::Fast,
        ProfileName::Lan => chinwag_membership::Profile::Lan,
        ProfileName::Wan => chinwag_membership::Profile::Wan,
    };
    let mut dht = chinwag_dht::Config::default();
    dht.limits.blob_bytes_max = config
        .storage_max
        .unwrap_or_else(|| default_storage_max(&DataDir::read_only(&config.data).records_path()));
    if let Some(rings) = config.sparse_rings {
        membership.mesh_max = 0;
        membership.rings = rings.get();
    }
    membership.ignores_unknown_members = config.ignore_unknown_members;
    let me = chinwag_node::Identity {
        keypair: keypair.clone(),
        grant,
        name: name.clone(),
        generation,
        addresses: Vec::new(),
        host: config.host().cloned(),
        tags: config.tags.clone(),
    };
    Node::without_state(
        chinwag_node::Config {
            membership,
            gossip: chinwag_gossip::Config {
                log_bytes_max: config.history_max,
                checkpoint_rows: config.checkpoint_every,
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
