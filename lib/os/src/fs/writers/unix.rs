use super::OtherWriter;
use crate::User;
use crate::fs::Access;
use crate::fs::imp::{is_descriptor_link, is_mount_root};
use crate::fs::links::LINKS_MAX;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Component, Path, PathBuf};

/// In a directory with this bit, only the owner of an entry may rename or remove it.
const STICKY: u32 = 0o1000;
/// The id under which Linux shows all users that this user namespace doesn't map.
const UNMAPPED_UID: u32 = 65_534;

pub(super) fn find_other_writer(path: &Path) -> io::Result<Option<OtherWriter>> {
    let mut checked = PathBuf::new();
    let mut rest = std::path::absolute(path)?;
    let mut links = 0;
    loop {
        let mut components = rest.components();
        // `checked` has no links, so its parent is the one that the kernel would find.
        match components.next() {
            None => return check_entry(&checked, &checked.metadata()?, false),
            Some(Component::CurDir) => {}
            Some(Component::ParentDir) => _ = checked.pop(),
            Some(name) => checked.push(name),
        }
        rest = components.as_path().to_owned();

        let metadata = checked.symlink_metadata()?;
        // The caller of this process has opened that file, as for `--config <(…)`.
        if is_descriptor_link(&checked) && !checked.is_dir() {
            return Ok(None);
        }
        if let Some(other) = check_entry(&checked, &metadata, metadata.is_dir())? {
            return Ok(Some(other));
        }

        if metadata.is_symlink() {
            links += 1;
            if links > LINKS_MAX {
                return Err(rustix::io::Errno::LOOP.into());
            }
            rest = fs::read_link(&checked)?.join(rest);
            checked.pop();
        }
    }
}

/// Checks one entry. The rules are milder for a parent, because the next entry in it is checked too.
fn check_entry(path: &Path, metadata: &Metadata, is_parent: bool) -> io::Result<Option<OtherWriter>> {
    let access = Access::of(path, metadata)?;
    let owner = access.owner();
    // An unmapped owner may be any user, so it doesn't pass for root where any user can create entries.
    let passes_for_root =
        owner.uid() == UNMAPPED_UID && is_root_unmapped() && (is_parent || !is_below_shared_dir(path));
    let is_roots = owner.is_superuser() || passes_for_root;
    if owner != User::current() && !is_roots {
        return Ok(Some(OtherWriter::Owner { path: path.to_owned(), owner }));
    }

    // The mode of a link has no effect, and a write to /dev/null doesn't change it.
    if !access.is_writable_by_all() || metadata.is_symlink() || metadata.file_type().is_char_device() {
        return Ok(None);
    }
    if metadata.is_dir() && (metadata.mode() & STICKY != 0 || is_roots && is_mount_point(path, metadata)) {
        return Ok((!is_parent).then(|| OtherWriter::SharedDir { path: path.to_owned() }));
    }
    Ok(Some(OtherWriter::AllUsers { path: path.to_owned(), access }))
}

/// Whether this process is in a user namespace that shows root's files with [`UNMAPPED_UID`].
fn is_root_unmapped() -> bool {
    let maps_root = |line: &str| line.split_whitespace().nth(1) == Some("0");
    let map = fs::read_to_string("/proc/self/uid_map");
    // The map of a nested namespace names the users of its parent, whose root may be another one.
    map.is_ok_and(|map| !map.lines().any(maps_root))
        || fs::metadata("/").is_ok_and(|root| root.uid() == UNMAPPED_UID)
}

/// Whether `path` is below a directory like `/tmp`.
fn is_below_shared_dir(path: &Path) -> bool {
    const SHARED: u32 = STICKY | 0o002;
    path.ancestors().filter_map(parent_metadata).any(|dir| dir.mode() & SHARED == SHARED)
}

fn is_mount_point(dir: &Path, metadata: &Metadata) -> bool {
    let has_own_device = parent_metadata(dir).is_some_and(|parent| parent.dev() != metadata.dev());
    has_own_device || File::open(dir).is_ok_and(|dir| is_mount_root(&dir))
}

fn parent_metadata(path: &Path) -> Option<Metadata> {
    path.parent()?.metadata().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::fd::AsRawFd as _;
    use std::os::unix::fs::{PermissionsExt as _, lchown, symlink};

    /// A directory with `parent/data/file`, and the link `links/data` to `parent/data`.
    struct Tree(tempfile::TempDir);

    impl Tree {
        fn new() -> Self {
            let tree = Tree(tempfile::tempdir().unwrap());
            crate::fs::create_private_dir_all(&tree.at("parent/data")).unwrap();
            crate::fs::create_private_dir(&tree.at("links")).unwrap();
            crate::fs::replace(&tree.at("parent/data/file"), b"").unwrap();
            symlink("../parent/./data/", tree.at("links/data")).unwrap();
            tree
        }

        fn at(&self, path: &str) -> PathBuf {
            self.0.path().canonicalize().unwrap().join(path)
        }

        fn chmod(&self, path: &str, mode: u32) {
            fs::set_permissions(self.at(path), fs::Permissions::from_mode(mode)).unwrap();
        }

        /// The entry for which `path` is refused.
        fn refused(&self, path: &str) -> Option<PathBuf> {
            let other = find_other_writer(&self.at(path)).unwrap()?;
            let (OtherWriter::Owner { path, .. }
            | OtherWriter::AllUsers { path, .. }
            | OtherWriter::SharedDir { path }) = other;
            Some(path)
        }
    }

    #[test]
    fn each_entry_on_the_way_may_be_written_by_a_group_but_not_by_all() {
        let tree = Tree::new();
        for entry in ["links", "parent", "parent/data", "parent/data/file"] {
            tree.chmod(entry, 0o777);
            assert_eq!(tree.refused("links/data/file"), Some(tree.at(entry)));
            tree.chmod(entry, 0o775);
            assert_eq!(tree.refused("links/data/file"), None);
        }
    }

    #[test]
    fn a_sticky_directory_passes_only_as_a_parent() {
        let tree = Tree::new();
        tree.chmod("parent", 0o1777);
        assert_eq!(tree.refused("parent/data"), None);
        for path in ["parent", "parent/.", "links/data/.."] {
            assert_eq!(tree.refused(path), Some(tree.at("parent")), "{path}");
        }
    }

    #[test]
    fn a_missing_path_and_a_loop_never_pass() {
        let tree = Tree::new();
        symlink("loop", tree.at("loop")).unwrap();
        assert!(find_other_writer(&tree.at("loop")).is_err());
        assert_eq!(find_other_writer(&tree.at("parent/new")).unwrap_err().kind(), io::ErrorKind::NotFound);
        tree.chmod("parent", 0o777);
        assert_eq!(tree.refused("parent/new"), Some(tree.at("parent")));
    }

    #[test]
    fn an_inherited_pipe_and_the_null_device_pass() {
        let (reader, _writer) = io::pipe().unwrap();
        for path in [format!("/dev/fd/{}", reader.as_raw_fd()), "/dev/null".to_owned()] {
            assert_eq!(find_other_writer(Path::new(&path)).unwrap(), None, "{path}");
        }
    }

    #[test]
    #[ignore = "needs root"]
    fn as_root_each_entry_of_another_user_is_refused() {
        let tree = Tree::new();
        for entry in ["links", "links/data", "parent", "parent/data", "parent/data/file"] {
            lchown(tree.at(entry), Some(1_000), None).unwrap();
            assert_eq!(tree.refused("links/data/file"), Some(tree.at(entry)));
            lchown(tree.at(entry), Some(0), None).unwrap();
        }
    }
}
