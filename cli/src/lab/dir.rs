//! The directory of a lab, temporary unless `--dir` names one.

use crate::daemon;
use chinwag_api::runtime::Runtime;
use chinwag_api::{Failure, InitRequest, Kind};
use chinwag_os::fs::{create_private_dir, real_path, replace};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The most names that are tried for a temporary directory.
/// Only a killed lab with the same process id leaves a name taken.
const TEMPORARY_NAME_ATTEMPTS_MAX: u32 = 1_000;

/// A lab's directory, and the runtime directory of its daemons.
pub(crate) struct LabDir {
    dir: PathBuf,
    is_temporary: bool,
    pub(super) runtime: Runtime,
}

impl LabDir {
    /// Creates or opens `dir`, or else a temporary directory. With `private`, the daemons get a runtime
    /// directory of their own.
    pub(crate) fn new(dir: Option<&Path>, private: bool, runtime: &Runtime) -> Result<Self, Failure> {
        let (dir, is_temporary) = match dir {
            Some(dir) => {
                crate::daemon::check_utf8(dir)?;
                daemon::create_checked(dir)?;
                (real_path(dir).map_err(|e| io_failure("open", dir, &e))?, false)
            }
            None => (create_temporary_dir()?, true),
        };
        let runtime = if private { Runtime::at(dir.join("run")) } else { runtime.clone() };
        Ok(LabDir { dir, is_temporary, runtime })
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    /// The data directory of a daemon.
    pub(super) fn data(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    /// Whether a daemon belongs to an overlay from an earlier lab in the same directory.
    pub(super) fn has_credentials(&self, name: &str) -> bool {
        self.data(name).join("overlay.toml").exists()
    }

    /// Creates the overlay, unless an earlier lab in the same directory has created it.
    pub(super) fn init_overlay(&self, name: &str) -> Result<(), Failure> {
        if self.has_credentials(name) {
            return Ok(());
        }
        let overlay =
            "lab".parse().map_err(|_| Failure::new(Kind::Internal, "lab is not a valid overlay name"))?;
        self.write_default_config(name)?;
        let args = daemon::DaemonArgs { data: Some(self.data(name)), ..Default::default() };
        daemon::init_overlay(&args, InitRequest { keep_root: true, ..InitRequest::new(overlay) }).map(|_| ())
    }

    /// Writes a daemon's `config.toml` unless the file exists, so that `chinwag daemon --data DIR/NAME` runs
    /// the same daemon again.
    pub(super) fn write_default_config(&self, name: &str) -> Result<(), Failure> {
        let data = self.data(name);
        let path = data.join("config.toml");
        daemon::check_not_foreign(&data)?;
        daemon::create_checked(&data)?;
        if path.exists() {
            return Ok(());
        }
        let settings = format!("name = \"{name}\"\nlisten = [\"127.0.0.1:0\"]\n");
        replace(&path, settings.as_bytes()).map_err(|e| io_failure("write", &path, &e))
    }

    /// Whether a daemon still locks one of the lab's data directories, for example after `chinwag up --data`.
    fn is_in_use(&self) -> bool {
        let mut entries = fs::read_dir(&self.dir).into_iter().flatten().flatten();
        entries.any(|entry| daemon::lock_holder(&entry.path()).is_some())
    }
}

impl Drop for LabDir {
    fn drop(&mut self) {
        if self.is_temporary && !self.is_in_use() {
            // A failure is ignored, because the system cleans its temporary directory eventually.
            let _ = fs::remove_dir_all(&self.dir);
        }
    }
}

fn create_temporary_dir() -> Result<PathBuf, Failure> {
    let base = std::env::temp_dir();
    crate::daemon::check_utf8(&base)?;
    fs::create_dir_all(&base).map_err(|error| io_failure("make", &base, &error))?;
    let pid = std::process::id();
    for number in 0..TEMPORARY_NAME_ATTEMPTS_MAX {
        let dir = base.join(format!("chinwag-lab-{pid}-{number}"));
        // Not recursive, so that a directory of another user is an error.
        match create_private_dir(&dir) {
            Ok(()) => return real_path(&dir).map_err(|e| io_failure("open", &dir, &e)),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(io_failure("make", &dir, &error)),
        }
    }
    Err(Failure::new(Kind::Taken, format!("no free name for a directory in {}", base.display())))
}

pub(super) fn io_failure(what: &str, path: &Path, error: &io::Error) -> Failure {
    Failure::new(Kind::Permission, format!("cannot {what} {}", path.display())).because(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_os::fs::Access;

    #[test]
    fn a_temporary_lab_directory_is_private_and_removed_on_drop() {
        let runtime = Runtime::at("/nowhere");
        let lab_dir = LabDir::new(None, true, &runtime).unwrap();
        let dir = lab_dir.dir().to_owned();
        assert!(Access::of(&dir, &dir.metadata().unwrap()).unwrap().is_private());
        assert_eq!(lab_dir.runtime.path(), dir.join("run"));
        let other = LabDir::new(None, false, &runtime).unwrap();
        assert_ne!(other.dir(), dir);
        assert_eq!(other.runtime, runtime);
        drop(lab_dir);
        assert!(!dir.exists());
    }

    #[test]
    fn an_existing_config_is_not_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let lab_dir = LabDir::new(Some(dir.path()), true, &Runtime::at("/nowhere")).unwrap();
        lab_dir.write_default_config("alpha").unwrap();
        let path = lab_dir.data("alpha").join("config.toml");
        assert!(fs::read_to_string(&path).unwrap().starts_with("name = \"alpha\"\nlisten = "));
        fs::write(&path, "name = \"mine\"").unwrap();
        lab_dir.write_default_config("alpha").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "name = \"mine\"");
    }

    #[test]
    fn a_named_lab_directory_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let named = dir.path().join("a/b");
        drop(LabDir::new(Some(&named), true, &Runtime::at("/nowhere")).unwrap());
        assert!(named.exists());
    }
}
