use super::{LINKS_MAX, refusal, split, too_many_links};
use crate::User;
use crate::fs::{Access, Location, OpenDir};
use std::fs::{self, File, Metadata};
use std::io;
use std::path::{Path, PathBuf};

pub(super) fn open_dir(path: &Path) -> io::Result<OpenDir> {
    let start = if path.is_empty() { Path::new(".") } else { path };
    let handle = cap_std::fs::Dir::open_ambient_dir(start, cap_std::ambient_authority());
    // The error of Windows for a file differs between its versions.
    let handle =
        handle.map_err(|error| if start.is_file() { io::ErrorKind::NotADirectory.into() } else { error })?;
    Ok(OpenDir::new(handle.into_std_file(), path.to_owned()))
}

pub(super) fn resolve(path: &Path) -> io::Result<Location> {
    Location::resolve_parent(&follow(path)?)
}

pub(super) fn open_input(path: &Path) -> io::Result<File> {
    File::open(follow(path)?)
}

/// The path at the end of a chain of symbolic links.
fn follow(path: &Path) -> io::Result<PathBuf> {
    let mut path = path.to_owned();
    for _ in 0..=LINKS_MAX {
        let Some(link) = path.symlink_metadata().ok().filter(Metadata::is_symlink) else { return Ok(path) };
        if User::current().is_superuser() && !Access::of(&path, &link)?.owner().is_superuser() {
            return Err(refusal(&path));
        }
        let (dir, _) = split(&path);
        path = dir.join(fs::read_link(&path)?);
    }
    Err(too_many_links())
}
