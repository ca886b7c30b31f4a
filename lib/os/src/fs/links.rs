//! The symbolic links that a write may follow.

use super::Access;
use crate::User;
use std::collections::BTreeSet;
use std::fs::{self, Metadata};
use std::io;
use std::path::{Path, PathBuf};

/// The most symbolic links in a chain, as on Linux.
pub(super) const LINKS_MAX: usize = 40;
/// The kernel's link behind `/dev/stdout`. In a user namespace it seems to belong to another user.
const OWN_PROCESS_LINK: &str = "/proc/self";

/// The path at the end of a chain of symbolic links, where a write to `path` belongs. It needn't exist. Open
/// it with [`private_options`](super::private_options), which check again if a link has appeared since.
///
/// # Errors
/// `PermissionDenied` if this process is root's, and a link of the chain is another user's. A directory on
/// the way may be another user's link only to a directory of that user, such as a home on another disk.
pub fn follow_links(path: &Path) -> io::Result<PathBuf> {
    let is_root = User::current().is_superuser();
    let mut path = path.to_owned();
    for _ in 0..=LINKS_MAX {
        if is_root {
            check_dir_links(dir_of(&path))?;
        }
        let Some(link) = link_metadata(&path) else { return Ok(path) };
        if is_root && !owner(&path, &link)?.is_superuser() {
            return Err(refusal(&path));
        }
        let target = fs::read_link(&path)?;
        if is_unnamed_pipe(&target) {
            return Ok(path);
        }
        path = dir_of(&path).join(target);
    }
    Err(io::Error::other("too many levels of symbolic links"))
}

/// Checks each link that the system follows on the way to `dir`, also those within the targets of links.
fn check_dir_links(dir: &Path) -> io::Result<()> {
    let mut unchecked = vec![dir.to_owned()];
    let mut checked = BTreeSet::new();
    while let Some(dir) = unchecked.pop() {
        // With a final slash or dot, the system would describe a link's target instead of the link.
        let dir: PathBuf = dir.components().collect();
        for path in dir.ancestors().filter(|path| checked.insert(path.to_path_buf())) {
            let Some(link) = link_metadata(path) else { continue };
            let link_owner = owner(path, &link)?;
            // This fails for a loop of links, so the search ends.
            let target_owner = owner(path, &path.metadata()?)?;
            if !link_owner.is_superuser() && link_owner != target_owner && path != Path::new(OWN_PROCESS_LINK)
            {
                return Err(refusal(path));
            }
            unchecked.push(dir_of(path).join(fs::read_link(path)?));
        }
    }
    Ok(())
}

/// Whether this is the target of a link in `/proc` that only the kernel can follow.
fn is_unnamed_pipe(target: &Path) -> bool {
    target.to_str().is_some_and(|target| target.starts_with("pipe:[") || target.starts_with("socket:["))
}

fn dir_of(path: &Path) -> &Path {
    path.parent().unwrap_or(Path::new(""))
}

fn link_metadata(path: &Path) -> Option<Metadata> {
    path.symlink_metadata().ok().filter(Metadata::is_symlink)
}

fn owner(path: &Path, metadata: &Metadata) -> io::Result<User> {
    Ok(Access::of(path, metadata)?.owner())
}

fn refusal(link: &Path) -> io::Error {
    let why = format!("root follows no link of another user: {}", link.display());
    io::Error::new(io::ErrorKind::PermissionDenied, why)
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use super::*;
    use crate::fs::{open_private, private_options, replace, replace_keeping_access};
    use std::os::unix::fs::{lchown, symlink};

    const OTHER_USER: Option<u32> = Some(1_000);

    fn plant(target: impl AsRef<Path>, link: &Path) {
        symlink(target, link).unwrap();
        lchown(link, OTHER_USER, None).unwrap();
    }

    #[test]
    #[ignore = "needs root"]
    fn as_root_no_write_follows_a_link_of_another_user() {
        let dir = tempfile::tempdir().unwrap();
        let [victim, own, planted] = ["victim", "own", "file.new"].map(|name| dir.path().join(name));
        fs::write(&victim, "root's").unwrap();
        symlink(&victim, &planted).unwrap();
        symlink(&planted, &own).unwrap();
        open_private(&own).expect("root's own links");
        lchown(&planted, OTHER_USER, None).unwrap();
        let results = [
            replace_keeping_access(&planted, b"new"),
            replace_keeping_access(&own, b"new"),
            open_private(&planted).map(drop),
            open_private(&own).map(drop),
            replace(&dir.path().join("file"), b"new"),
        ];
        assert_eq!(results.map(|result| result.unwrap_err().kind()), [io::ErrorKind::PermissionDenied; 5]);
        assert_eq!(fs::read(&victim).unwrap(), b"root's");
    }

    #[test]
    #[ignore = "needs root"]
    fn as_root_another_users_link_leads_only_to_a_directory_of_that_user() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        fs::create_dir_all(at("etc/app")).unwrap();
        plant("etc", &at("planted"));
        symlink("planted/", at("own")).unwrap();
        for path in ["planted/file", "planted/./file", "planted/app/file", "own/file"] {
            assert_eq!(
                follow_links(&at(path)).unwrap_err().kind(),
                io::ErrorKind::PermissionDenied,
                "{path}"
            );
        }
        lchown(at("etc"), OTHER_USER, None).unwrap();
        assert_eq!(follow_links(&at("own/file")).unwrap(), at("own/file"));
    }

    #[test]
    #[cfg(target_os = "linux")]
    #[ignore = "needs root"]
    fn as_root_no_open_follows_a_link_that_another_user_swaps_in_during_the_check() {
        use rustix::fs::{CWD, RenameFlags, renameat_with};
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        fs::write(at("victim"), "root's").unwrap();
        fs::write(at("file"), "").unwrap();
        plant(at("victim"), &at("link"));
        std::thread::scope(|scope| {
            let swapper = scope.spawn(|| {
                for _ in 0..20_000 {
                    renameat_with(CWD, at("file"), CWD, at("link"), RenameFlags::EXCHANGE).unwrap();
                }
            });
            while !swapper.is_finished() {
                let _ = private_options().write(true).truncate(true).open(at("file"));
            }
        });
        assert_eq!(fs::read(at("victim")).unwrap(), b"root's");
    }

    #[test]
    fn a_loop_of_links_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let link = dir.path().join("loop");
        symlink("loop", &link).unwrap();
        assert!(follow_links(&link).is_err());
        assert!(check_dir_links(&link).is_err());
    }

    #[test]
    fn a_pipe_can_be_opened_by_its_descriptor() {
        use std::os::fd::AsRawFd as _;
        let (_reader, writer) = io::pipe().unwrap();
        let path = follow_links(Path::new(&format!("/dev/fd/{}", writer.as_raw_fd()))).unwrap();
        private_options().write(true).open(path).unwrap();
    }
}
