//! The symbolic links that a command follows, and the files that it takes for planted.
//!
//! - Root follows no link of another user. Only a directory on the way may be such a link, and only to a
//!   directory of that user, such as a home on another disk.
//! - macOS lets a user make a hard link to any file, and so does Linux without `fs.protected_hardlinks`. There
//!   root opens no file with several names in a directory that another user than its owner can write.
//! - On Unix, any user can plant a name in a sticky directory that all may write, such as `/tmp`. There no
//!   user follows a link, or writes a file or a pipe, unless it belongs to that user, to root or to the
//!   directory's owner. Linux has much the same rule in `fs.protected_symlinks` and `fs.protected_regular`.
//!   But the kernel applies that only to the links that it follows itself, and to an open that may create.

#[cfg_attr(unix, path = "links/unix.rs")]
#[cfg_attr(windows, path = "links/windows.rs")]
mod imp;

#[cfg(unix)]
pub(super) use imp::{check_hard_link, check_owner_in_shared_dir};

use super::{Location, OpenDir};
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::path::Path;

/// The most symbolic links on the way to a file, as on Linux.
pub(super) const LINKS_MAX: usize = 40;

/// Like [`File::open`], for a path that a user has named.
///
/// # Errors
/// `PermissionDenied` for a link that another user may have planted.
pub fn open_input(path: &Path) -> io::Result<File> {
    imp::open_input(path)
}

pub(super) fn open_dir(path: &Path) -> io::Result<OpenDir> {
    imp::open_dir(path)
}

pub(super) fn resolve(path: &Path) -> io::Result<Location> {
    imp::resolve(path)
}

/// The directory and the last name of `path`. A path such as `a/`, `a/.` or `..` can only be a directory, so
/// its last name is the `.` in that directory.
pub(super) fn split(path: &Path) -> (&Path, &OsStr) {
    let text = path.as_os_str().as_encoded_bytes();
    match (path.parent(), path.file_name()) {
        (Some(dir), Some(name)) if text.ends_with(name.as_encoded_bytes()) => (dir, name),
        _ => (path, OsStr::new(".")),
    }
}

fn refusal(link: &Path) -> io::Error {
    let why = format!("root follows no link of another user: {}", link.display());
    io::Error::new(io::ErrorKind::PermissionDenied, why)
}

fn too_many_links() -> io::Error {
    io::Error::other("too many levels of symbolic links")
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use super::*;
    use crate::fs::{open_private, private_options, replace, replace_keeping_access};
    use std::fs;
    use std::os::fd::AsRawFd as _;
    use std::os::unix::fs::{PermissionsExt as _, lchown, symlink};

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
                Location::resolve(&at(path)).unwrap_err().kind(),
                io::ErrorKind::PermissionDenied,
                "{path}"
            );
        }
        lchown(at("etc"), OTHER_USER, None).unwrap();
        assert_eq!(Location::resolve(&at("own/file")).unwrap().path(), at("own/file"));
    }

    #[test]
    #[ignore = "needs root"]
    fn as_root_a_shared_directory_has_only_entries_of_the_user_and_of_its_owner() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o1777)).unwrap();
        fs::write(at("file"), "").unwrap();
        fs::create_dir(at("home")).unwrap();
        plant("home", &at("link"));
        let open = |path: &str| Location::resolve(&at(path))?.open_to_write();
        open("file").expect("a file of one's own");

        lchown(at("file"), OTHER_USER, None).unwrap();
        lchown(at("home"), OTHER_USER, None).unwrap();
        for path in ["file", "link/file"] {
            let error = open(path).unwrap_err().to_string();
            assert!(error.ends_with("user 1000, in a directory that all users may write"), "{error}");
        }
        open_input(&at("file")).expect("a read gives nothing away");

        lchown(dir.path(), OTHER_USER, None).unwrap();
        open("file").expect("a file of the directory's owner");
        open("link/file").expect("a link of the directory's owner");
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
    #[ignore = "needs root"]
    fn as_root_a_hard_link_is_foreign_where_another_user_could_have_made_it() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        fs::create_dir(at("home")).unwrap();
        fs::set_permissions(at("home"), fs::Permissions::from_mode(0o755)).unwrap();
        fs::write(at("secret"), "root's").unwrap();
        fs::write(at("home/single"), "root's").unwrap();
        fs::hard_link(at("secret"), at("home/link")).unwrap();
        let is_foreign = |name: &str| {
            let location = Location::resolve(&at(name)).unwrap();
            imp::may_be_foreign_link(&location, &File::open(at(name)).unwrap()).unwrap()
        };
        assert!(!is_foreign("home/link"), "only root can write the directory");

        lchown(at("home"), OTHER_USER, None).unwrap();
        assert_eq!(["home/link", "home/single"].map(is_foreign), [true, false]);
        lchown(at("secret"), OTHER_USER, None).unwrap();
        assert!(!is_foreign("home/link"), "the user's own file");
        fs::set_permissions(at("home"), fs::Permissions::from_mode(0o775)).unwrap();
        assert!(is_foreign("home/link"), "the group can write the directory too");
    }

    #[test]
    fn a_loop_of_links_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let link = dir.path().join("loop");
        symlink("loop", &link).unwrap();
        assert!(Location::resolve(&link).is_err());
        assert!(OpenDir::open(&link).is_err());
    }

    #[test]
    fn a_pipe_can_be_opened_by_its_descriptor() {
        let (_reader, writer) = io::pipe().unwrap();
        let path = format!("/dev/fd/{}", writer.as_raw_fd());
        assert!(Location::resolve(Path::new(&path)).unwrap().open_to_write().unwrap().is_some());
        private_options().write(true).open(path).unwrap();
    }

    #[test]
    fn a_removed_file_can_be_read_by_its_descriptor() {
        let file = tempfile::tempfile().unwrap();
        open_input(Path::new(&format!("/dev/fd/{}", file.as_raw_fd()))).unwrap();
    }

    #[test]
    fn two_dots_after_a_link_lead_to_the_parent_of_its_target() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("a/b")).unwrap();
        symlink("a/b", dir.path().join("link")).unwrap();
        Location::resolve(&dir.path().join("link/../file")).unwrap().create_file(0o600).unwrap();
        assert!(dir.path().join("a/file").exists());
    }

    #[test]
    fn a_path_with_a_final_slash_never_names_a_file() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("file"), "").unwrap();
        for path in ["file/", "file/.", "missing/"] {
            assert!(Location::resolve(&dir.path().join(path)).is_err(), "{path}");
        }
    }
}
