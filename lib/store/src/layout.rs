//! The names of the files in a data directory. `data_dir.rs` has a table of their contents.

use chinwag_base::WallTime;
use std::fmt;
use std::path::{Path, PathBuf};

/// The format of release 0.3.0, the first one. Lower formats are refused.
pub(crate) const FIRST_FORMAT: u64 = 11;

/// The prefix of the directory with the data of a member that has left.
pub(crate) const ARCHIVE_PREFIX: &str = "left-";
/// The prefix of the directory with the services, snapshots and undo files of an earlier overlay.
pub(crate) const OLD_OVERLAY: &str = "overlay-before-join";
pub(crate) const SALVAGED_PREFIX: &str = "store-salvaged-";
pub(crate) const REPLACED_PREFIX: &str = "replaced-";
/// The part of a damaged database's name before its number, as in `store-damaged-1.redb`.
pub(crate) const ASIDE: &str = "-damaged-";
/// The extension of the marker of an unfinished repair.
pub(crate) const REPAIRING: &str = "repairing";

/// A file of the data directory. It displays its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DataFile {
    Lock,
    /// The node's key, from which its id derives.
    IdentityKey,
    /// The overlay's root key. Only the founder may have it.
    RootKey,
    /// The Kademlia gateway's key, separate from the node's because external clients see it.
    GatewayKey,
    Credentials,
    /// The name under which the member joined.
    Name,
    /// Marks a directory whose key a copy of it has taken over.
    Superseded,
    Members,
    /// The database of the replicated state.
    Store,
    /// The database of the DHT's records.
    Records,
    Services,
    Events,
    History,
    LastSeen,
    Matrix,
    Past,
    Ages,
    /// The values that state transfers have replaced on the day of this time.
    Replaced(WallTime),
}

impl fmt::Display for DataFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self {
            DataFile::Lock => "lock",
            DataFile::IdentityKey => "identity.key",
            DataFile::RootKey => "root.key",
            DataFile::GatewayKey => "gateway.key",
            DataFile::Credentials => "overlay.toml",
            DataFile::Name => "name",
            DataFile::Superseded => "superseded",
            DataFile::Members => "members",
            DataFile::Store => "store.redb",
            DataFile::Records => "records.redb",
            DataFile::Services => "services.json",
            DataFile::Events => "events.jsonl",
            DataFile::History => "history",
            DataFile::LastSeen => "last-seen",
            DataFile::Matrix => "matrix",
            DataFile::Past => "past",
            DataFile::Ages => "ages",
            DataFile::Replaced(at) => return write!(f, "{REPLACED_PREFIX}{}.jsonl", date(*at)),
        };
        f.write_str(name)
    }
}

fn date(at: WallTime) -> String {
    let at = i64::try_from(at.unix_ms()).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    at.unwrap_or_default().strftime("%Y-%m-%d").to_string()
}

/// A kind of file of which a data directory may have any number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileGroup {
    /// All files with a secret, also those of earlier memberships.
    Keys,
    /// The directories with the data of members that have left.
    Archives,
    /// The directories with the files of earlier overlays, which a join has set aside.
    OldOverlays,
    /// The databases that a repair has set aside.
    Damaged,
    /// The markers of the repairs that wait for the peers to return what was lost.
    Repairs,
    /// The states that could be read in damaged stores.
    Salvaged,
}

impl FileGroup {
    pub(crate) fn paths_in(self, dir: &Path) -> Vec<PathBuf> {
        match self {
            FileGroup::Keys => matching_paths(dir, "", ".key"),
            FileGroup::Archives => matching_paths(dir, ARCHIVE_PREFIX, ""),
            FileGroup::OldOverlays => matching_paths(dir, OLD_OVERLAY, ""),
            FileGroup::Damaged => {
                let mut paths = matching_paths(dir, &format!("store{ASIDE}"), ".redb");
                paths.extend(matching_paths(dir, &format!("records{ASIDE}"), ".redb"));
                paths
            }
            FileGroup::Repairs => matching_paths(dir, "", &format!(".{REPAIRING}")),
            FileGroup::Salvaged => matching_paths(dir, SALVAGED_PREFIX, ".redb"),
        }
    }
}

/// The paths in `dir` whose names have this prefix and suffix, sorted. Empty if `dir` can't be read.
pub(crate) fn matching_paths(dir: &Path, prefix: &str, suffix: &str) -> Vec<PathBuf> {
    let entries = dir.read_dir().into_iter().flatten().flatten();
    let mut names: Vec<String> = entries.filter_map(|entry| entry.file_name().into_string().ok()).collect();
    names.retain(|name| name.starts_with(prefix) && name.ends_with(suffix));
    names.sort();
    names.iter().map(|name| dir.join(name)).collect()
}

/// Whether a file is missing or has no bytes. Other errors are left to the code that opens the file.
pub(crate) fn is_missing_or_empty(path: &Path) -> bool {
    match std::fs::metadata(path) {
        Ok(meta) => meta.len() == 0,
        Err(error) => error.kind() == std::io::ErrorKind::NotFound,
    }
}

/// The path of the journal of the database at `store`.
pub(crate) fn journal_path(store: &Path) -> PathBuf {
    store.with_extension("journal")
}

pub(crate) fn dir_of(path: &Path) -> &Path {
    path.parent().expect("a directory, because the path is that of a file")
}
