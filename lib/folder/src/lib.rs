//! Packs a local folder as one archive, and creates a local copy from such an archive.
//!
//! | command | begin with |
//! |---|---|
//! | `file put` | [`pack()`] for a folder, [`source::SourceFile`] for each file |
//! | `file get` | [`unpack()`] |
//!
//! The crate knows no daemon: its caller stores and fetches the bytes. Chunks and manifests are defined in
//! [`chinwag_api::file`].
//!
//! # Trust
//!
//! Any member can store an archive, so each entry is checked before the first is written. No path and no link
//! may lead out of the folder, and no local link is followed.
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
mod tree;
mod unpack;

pub use exclusion::{Exclusions, Filter, Root, is_own_name};
pub use pack::{Omission, pack};
pub use unpack::unpack;

use chinwag_os::fs::entry_name;
use std::io;
use std::path::{Component, Path, PathBuf};

const UNSUPPORTED_TYPE: &str = "it is not a file, a folder or a symbolic link";

/// The most levels of directories. Removing a tree takes a file descriptor for each level, and macOS has 256.
const DEPTH_MAX: usize = 128;

/// The longest path or target of a link in an archive, with its final zero. Every path within [`DEPTH_MAX`]
/// fits, because no file system has a name of more than 255 characters of UTF-16, which are 765 bytes. The
/// system's own limit for a path doesn't apply, because each path is walked with directory handles.
const PATH_BYTES_MAX: usize = (DEPTH_MAX + 1) * 768;

/// A file, a directory or a link of an archive.
#[derive(Debug, Clone, PartialEq)]
struct Entry {
    /// The path in the folder; empty for the folder itself.
    path: PathBuf,
    content: Content,
    /// Whether it is a link to a directory of the archive. Windows has a kind of link for that.
    links_to_dir: bool,
    mode: u32,
    modified_unix_s: u64,
    /// The offset of a file's bytes in the archive, once that has been read.
    offset: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Content {
    Dir,
    File { len: u64 },
    Link { target: PathBuf },
}

impl Entry {
    fn new(path: PathBuf, content: Content, mode: u32, modified_unix_s: u64) -> Self {
        Entry { path, content, links_to_dir: false, mode, modified_unix_s, offset: 0 }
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
