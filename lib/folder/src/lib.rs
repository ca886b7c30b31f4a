//! Packs a local folder as one archive, and creates or updates a local copy from such an archive.
//!
//! | command | begin with |
//! |---|---|
//! | `file put` | [`pack()`] for a folder, [`source::SourceFile`] for each file |
//! | `file get` | [`unpack()`], and then [`remember`] |
//! | `file get --update` | [`Update`] |
//!
//! The crate knows no daemon: its caller stores and fetches the bytes. Chunks and manifests are defined in
//! [`chinwag_api::file`].
//!
//! # Trust
//!
//! Any member can store an archive, so each entry is checked before the first is written. No path and no link
//! may lead out of the folder, and no local link is followed. An update keeps what it replaces.
//!
//! # Format
//!
//! The archive is a tar file in GNU's format.
//! The first entry is the folder itself. Each directory precedes its entries, which are sorted by name, so an
//! unchanged folder gives the same bytes. There are only files, directories and symbolic links, and no
//! owners. Times are whole seconds.

mod exclusion;
mod pack;
pub mod source;
mod target;
mod unpack;
mod update;

pub use exclusion::is_own_name;
pub use pack::pack;
pub use unpack::unpack;
pub use update::{StoredFile, Update, UpdateOptions, remember, was_fetched};

use chinwag_base::BlobHash;
use chinwag_os::fs::entry_name;
use serde::{Deserialize, Serialize};
use std::io::{self, Read};
use std::path::{Component, Path, PathBuf};

const UNSUPPORTED_TYPE: &str = "it is not a file, a folder or a symbolic link";

/// The most levels of directories. Removing a tree takes a file descriptor for each level, and macOS has 256.
const DEPTH_MAX: usize = 128;

/// A file, a directory or a link of an archive.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    /// The path in the folder; empty for the folder itself.
    #[serde(with = "any_path")]
    path: PathBuf,
    content: Content,
    /// Whether it is a link to a directory of the archive. Windows has a kind of link for that.
    links_to_dir: bool,
    mode: u32,
    modified_unix_s: u64,
    /// The [`file_hash`] or the [`link_hash`], once the archive has been read.
    hash: Option<BlobHash>,
    /// The offsets of its headers, and of a file's bytes, in that archive.
    start: u64,
    offset: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Content {
    Dir,
    File {
        len: u64,
    },
    Link {
        #[serde(with = "any_path")]
        target: PathBuf,
    },
}

impl Entry {
    fn new(path: PathBuf, content: Content, mode: u32, modified_unix_s: u64) -> Self {
        Entry { path, content, links_to_dir: false, mode, modified_unix_s, hash: None, start: 0, offset: 0 }
    }

    /// The offset of the next entry.
    fn end(&self) -> u64 {
        self.offset + self.len().next_multiple_of(pack::BLOCK_BYTES)
    }

    /// The path in the folder to which a link leads.
    fn linked_path(&self) -> Option<PathBuf> {
        let Content::Link { target } = &self.content else { return None };
        let ups = target.components().filter(|part| *part == Component::ParentDir).count();
        let names = target.components().filter(|part| matches!(part, Component::Normal(_)));
        Some(self.path.ancestors().nth(ups + 1)?.components().chain(names).collect())
    }

    fn is_dir(&self) -> bool {
        self.content == Content::Dir
    }

    /// The length of a file; 0 for other entries.
    fn len(&self) -> u64 {
        if let Content::File { len } = self.content { len } else { 0 }
    }
}

/// serde's own encoding of a path refuses one that isn't Unicode.
mod any_path {
    use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer};
    use std::ffi::OsString;
    use std::path::{Path, PathBuf};

    pub(super) fn serialize<S: Serializer>(path: &Path, to: S) -> Result<S::Ok, S::Error> {
        path.to_str().ok_or(path.as_os_str()).serialize(to)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<PathBuf, D::Error> {
        Ok(Result::<PathBuf, OsString>::deserialize(from)?.unwrap_or_else(PathBuf::from))
    }
}

fn file_hash(bytes: impl Read) -> io::Result<BlobHash> {
    Ok(BlobHash::from_bytes(blake3::Hasher::new().update_reader(bytes)?.finalize().into()))
}

/// No file has the hash of a link.
fn link_hash(target: &Path) -> BlobHash {
    BlobHash::from_bytes(blake3::derive_key("chinwag symbolic link", target.as_os_str().as_encoded_bytes()))
}

/// Like [`Path::join`], but without a final separator if `inner` is empty.
fn below(root: &Path, inner: &Path) -> PathBuf {
    root.components().chain(inner.components()).collect()
}

fn check_depth(inner: &Path) -> io::Result<()> {
    match inner.components().count() <= DEPTH_MAX {
        true => Ok(()),
        false => Err(io::Error::other(format!("it is more than {DEPTH_MAX} folders deep"))),
    }
}

/// Checks that a link stays within the folder. `link` is its path in the folder.
///
/// `..` may only begin the target, where it passes real directories. After a name, which may be another link,
/// it could lead anywhere.
fn check_link(link: &Path, target: &Path) -> io::Result<()> {
    let parts = || target.components().filter(|part| *part != Component::CurDir);
    let ups = parts().take_while(|part| *part == Component::ParentDir).count();
    // On Windows a name such as `C:` would begin a new path.
    let is_name =
        |part| matches!(part, Component::Normal(name) if entry_name(name.as_encoded_bytes()).is_some());
    if ups < link.components().count() && parts().skip(ups).all(is_name) {
        return Ok(());
    }
    let why = format!("its link to {} may lead out of the folder", target.display());
    Err(io::Error::new(io::ErrorKind::Unsupported, why))
}

#[cfg(test)]
mod tests;
