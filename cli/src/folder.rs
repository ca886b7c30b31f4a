//! A folder as one tar archive, in GNU's format.
//!
//! The first entry is the folder itself. Each directory precedes its entries, which are sorted by name, so an
//! unchanged folder gives the same bytes. There are only files, directories and symbolic links, and no
//! owners. Times are whole seconds.

mod pack;
mod unpack;

pub(crate) use pack::pack;
pub(crate) use unpack::unpack;

use chinwag_os::fs::entry_name;
use std::io;
use std::path::{Component, Path};

const UNSUPPORTED_TYPE: &str = "it is not a file, a folder or a symbolic link";

/// The most levels of directories. Removing a tree takes a file descriptor for each level, and macOS has 256.
const DEPTH_MAX: usize = 128;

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
    Err(io::Error::other(format!("its link to {} may lead out of the folder", target.display())))
}

#[cfg(test)]
mod tests;
