//! Writing changes to `config.toml`.

use super::change::{Action, Change};
use super::{document, file, setting_names};
use chinwag_api::{Failure, Kind};
use chinwag_base::copy_io_error;
use chinwag_os::fs::OpenDir;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

/// A completed edit of a configuration file.
#[derive(Debug)]
pub struct Edit {
    path: PathBuf,
    /// `None` if there was no file.
    before: Option<String>,
    after: String,
}

/// Applies all `changes` to the file at `path`, or none.
/// Creates the file and its directory if they are missing.
///
/// An invalid file accepts removals, so that its errors can be corrected one by one.
///
/// # Errors
/// If the result is invalid, or the file can't be read or written. The file is unchanged then.
pub fn edit(path: &Path, changes: &[Change]) -> Result<Edit, Failure> {
    let _lock = lock_dir_of(path)?;
    let (replacement, before) = file::open_to_edit(path)?;

    let mut text = before.clone().unwrap_or_default();
    for change in changes {
        let changed = document::apply(&text, change).map_err(|error| {
            let failure = file::parse(&text, path).err();
            failure
                .unwrap_or_else(|| Failure::new(Kind::BadRequest, error.message()))
                .because("the file is not valid TOML, so no command can change it")
                .hint("correct or delete that line in a text editor")
        })?;
        if changed == text && !setting_names().iter().any(|name| name == change.name()) {
            return Err(file::unknown_setting(change.name(), |name| format!("chinwag config unset {name}")));
        }
        text = changed;
    }

    if !changes.iter().all(|change| matches!(change.action(), Action::Unset | Action::UnsetTag(_))) {
        file::check(&text).map_err(|failure| {
            let earlier = file::parse(before.as_deref().unwrap_or_default(), path).err();
            let same = earlier.filter(|earlier| earlier.message.ends_with(&failure.message));
            same.unwrap_or(failure).because("the file was not changed")
        })?;
    }

    let edit = Edit { path: path.to_owned(), before, after: text };
    if edit.has_changed() {
        replacement.write(edit.after.as_bytes()).map_err(|e| write_failure(path, &e))?;
    }
    Ok(edit)
}

impl Edit {
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the file differs from what it was.
    pub fn has_changed(&self) -> bool {
        self.before.as_deref().unwrap_or_default() != self.after
    }

    /// Restores the file, unless it has been edited again since.
    ///
    /// # Errors
    /// If the file can't be read or written.
    pub fn undo(&self) -> Result<(), Failure> {
        let _lock = lock_dir_of(&self.path)?;
        let (replacement, present) = file::open_to_edit(&self.path)?;
        if !self.has_changed() || present.as_ref() != Some(&self.after) {
            return Ok(());
        }
        match &self.before {
            Some(text) => replacement.write(text.as_bytes()),
            None => replacement.remove(),
        }
        .map_err(|e| write_failure(&self.path, &e))
    }
}

/// Creates the file's directory, and locks it against concurrent edits. Returns `None` where directories have
/// no locks, as on Windows: of two simultaneous edits, one may be lost there.
fn lock_dir_of(path: &Path) -> Result<Option<File>, Failure> {
    let dir = path.parent().filter(|dir| !dir.is_empty()).unwrap_or(Path::new("."));
    let dir = OpenDir::create_all(dir, 0o700).map_err(|e| write_failure(path, &e))?;
    Ok(dir.at(".").open_to_read().ok().filter(|dir| dir.lock().is_ok()))
}

fn write_failure(path: &Path, error: &io::Error) -> Failure {
    let (kind, hint) = match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => (Kind::Storage, "free some disk space"),
        _ => (Kind::Permission, "check the permissions of the file and of its directory"),
    };
    Failure::new(kind, format!("cannot write {}", path.display())).caused_by(copy_io_error(error)).hint(hint)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    fn set(key: &str, value: &str) -> Change {
        Change::set(key, value).unwrap()
    }

    #[test]
    fn an_invalid_change_is_refused_with_the_name_and_the_allowed_values() {
        for (key, value, expected) in [
            ("mdns", "maybe", "`mdns`: expected on or off"),
            ("mdns", "", "`mdns`: expected on or off"),
            ("profile", "quick", "`profile`: expected one of fast, lan, wan"),
            ("listen", "7171,nowhere", "`listen`: expected PORT, IP"),
            ("catch-up-max", "1", "`catch_up_max`: expected 64KiB to 1GiB"),
            ("log", "loud", "`log`: not a log filter"),
            ("tags.role", "a b", "`tags`: a tag's value"),
            ("lisen", "1", "try: chinwag config set listen"),
            ("history_max", "1M", "try: chinwag config set catch_up_max"),
            ("lab", "on", "there is no setting `lab`"),
        ] {
            let error = Change::set(key, value).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    #[cfg(unix)]
    #[ignore = "needs root"]
    fn as_root_an_edit_creates_no_directory_behind_a_link_of_another_user() {
        let dir = tempfile::tempdir().unwrap();
        let link = dir.path().join("link");
        fs::create_dir(dir.path().join("etc")).unwrap();
        std::os::unix::fs::symlink("etc", &link).unwrap();
        std::os::unix::fs::lchown(&link, Some(1_000), None).unwrap();

        edit(&link.join("new/config.toml"), &[set("mdns", "off")]).unwrap_err();
        assert!(!dir.path().join("etc/new").exists());
    }

    #[test]
    fn a_refused_edit_leaves_the_file_as_it_was() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("config.toml");
        let many_tags: Vec<Change> = (0..17).map(|n| set(&format!("tags.t{n}"), "")).collect();
        for (text, changes, expected) in [
            ("mdns = true\n", vec![set("tags._zone", "a")], "reserved for chinwag: _zone"),
            ("mdns = true\n", many_tags, "at most 16 tags"),
            ("mdns = true\n", vec![Change::unset("mdsn")], "try: chinwag config unset mdns"),
            ("relay = 3\n", vec![set("mdns", "off")], "config.toml:1:9: invalid value for `relay`"),
            ("relay = \n", vec![Change::unset("relay")], "config.toml:1:9: "),
            ("relay = \n", vec![set("mdns", "off")], "try: correct or delete that line"),
        ] {
            fs::write(&path, text).unwrap();
            let error = edit(&path, &changes).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
            assert_eq!(fs::read_to_string(&path).unwrap(), text);
        }
    }

    #[test]
    fn a_port_needs_no_quotes() {
        let parse = |text| file::parse(text, Path::new("config.toml")).unwrap().listen;
        assert_eq!(parse("listen = [7171]"), parse("listen = ['7171']"));
    }

    #[test]
    fn an_invalid_file_can_be_corrected_key_by_key() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("config.toml");
        fs::write(&path, "lisen = 1\nrelay = 3\n").unwrap();
        edit(&path, &[Change::unset("lisen")]).unwrap();
        edit(&path, &[set("relay", "off")]).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "relay = false\n");
    }

    #[test]
    fn undo_restores_the_file_unless_it_was_edited_again() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("new/config.toml");
        let first = edit(&path, &[set("mdns", "off")]).unwrap();
        let second = edit(&path, &[set("relay", "off")]).unwrap();
        first.undo().unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "mdns = false\nrelay = false\n");
        second.undo().unwrap();
        first.undo().unwrap();
        assert!(!path.exists());
    }

    #[test]
    fn concurrent_edits_are_all_kept_where_directories_have_locks() {
        let dir = tempfile::tempdir().unwrap();
        let path = &dir.path().join("config.toml");
        if lock_dir_of(path).unwrap().is_none() {
            return;
        }
        std::thread::scope(|scope| {
            for n in 0..4 {
                scope.spawn(move || edit(path, &[set(&format!("tags.t{n}"), "")]).unwrap());
            }
        });
        assert_eq!(file::parse(&fs::read_to_string(path).unwrap(), path).unwrap().tags.len(), 4);
    }
}
