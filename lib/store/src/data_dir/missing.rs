//! Files of the data directory that should exist and don't.
//!
//! A start creates a missing database, and a running daemon keeps writing to a deleted one.
//! Without these checks, both would look like a daemon that never had the data.

use crate::data_dir::DataDir;
use crate::layout::{DataFile, is_missing_or_empty, journal_path};
use std::path::PathBuf;

/// The files of an earlier start that are now missing or empty, each with the consequence.
/// Call it before they are opened.
pub(crate) fn lost_files_at_start(data_dir: &DataDir, is_member: bool) -> Vec<(PathBuf, &'static str)> {
    let store = data_dir.file(DataFile::Store);
    let records = data_dir.file(DataFile::Records);
    let journal = journal_path(&store);
    let has_store = !is_missing_or_empty(&store);
    let had_store = has_store || journal.exists() || is_member && data_dir.has_listened();

    let mut lost = Vec::new();
    if had_store && !has_store {
        lost.push((
            store,
            "this daemon has run before, and its keys are gone; other members send those that they have",
        ));
    }
    // An empty journal is not reported: a full disk can cause that,
    // and the file `store.end` shows whether rows were lost.
    if has_store && !journal.exists() {
        lost.push((journal, "unless the daemon was stopped cleanly, its latest writes are gone; other members send those that they have"));
    }
    if had_store && is_missing_or_empty(&records) {
        lost.push((records, "the DHT records on this member are gone; their other owners send them again; the chunks of files in blobs are adopted"));
    }
    if !is_member && data_dir.file(DataFile::Members).exists() {
        let why =
            "this daemon was a member of an overlay, and now refuses writes; restore the file, or join again";
        lost.push((data_dir.path().join("overlay.toml"), why));
    }
    lost
}

impl DataDir {
    /// The files that a running daemon needs for its next start, and that have been deleted or emptied.
    /// [`DataFile::Lock`] stands for the whole directory.
    pub fn lost_files(&self, is_member: bool) -> Vec<DataFile> {
        let mut files = vec![DataFile::Store, DataFile::Records, DataFile::IdentityKey];
        if is_member {
            files.extend([DataFile::Credentials, DataFile::Members]);
        }
        files.retain(|file| is_missing_or_empty(&self.file(*file)));
        if self.is_deleted() {
            files.insert(0, DataFile::Lock);
        }
        files
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    const FILES: [&str; 6] =
        ["store.redb", "store.journal", "records.redb", "identity.key", "overlay.toml", "members"];

    fn data_dir() -> (tempfile::TempDir, DataDir) {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = DataDir::open(dir.path()).unwrap();
        assert_eq!(lost_files_at_start(&data_dir, true), [], "a first start misses nothing");
        FILES.iter().for_each(|file| fs::write(data_dir.path().join(file), "content").unwrap());
        assert_eq!((lost_files_at_start(&data_dir, true), data_dir.lost_files(true)), (vec![], vec![]));
        (dir, data_dir)
    }

    #[test]
    fn at_start_reports_each_lost_database() {
        for file in &FILES[..3] {
            let (_dir, data_dir) = data_dir();
            let path = data_dir.path().join(file);
            let named =
                || lost_files_at_start(&data_dir, true).into_iter().map(|(path, _)| path).collect::<Vec<_>>();
            fs::write(&path, "").unwrap();
            assert_eq!(named().contains(&path), file.ends_with(".redb"), "{file} is empty");
            fs::remove_file(&path).unwrap();
            assert_eq!(named(), std::slice::from_ref(&path));
        }
    }

    #[test]
    fn at_start_reports_the_missing_credentials_of_a_former_member() {
        let (_dir, data_dir) = data_dir();
        let [(path, _)] = &lost_files_at_start(&data_dir, false)[..] else { panic!("one file") };
        assert!(path.ends_with("overlay.toml"));
    }

    /// A lost journal is not reported, because commits then go to the database instead.
    #[test]
    fn while_running_reports_each_lost_file() {
        for file in FILES.into_iter().filter(|file| *file != "store.journal") {
            let (_dir, data_dir) = data_dir();
            let is_named = || data_dir.lost_files(true)[0].to_string() == file;
            fs::write(data_dir.path().join(file), "").unwrap();
            assert!(is_named(), "{file} is empty");
            fs::remove_file(data_dir.path().join(file)).unwrap();
            assert!(is_named(), "{file} is deleted");
        }
    }
}
