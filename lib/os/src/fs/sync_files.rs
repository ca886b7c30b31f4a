//! Makes many new files durable, and waits for the disk only once.
//!
//! On Linux and Windows the fsync of one file covers no other file. So the fsyncs run side by side, and the
//! system joins their flushes. Linux's `syncfs` would be one call, but it also waits for all that other
//! programs have written, and on FUSE it reaches no disk.
//!
//! On Apple's systems a plain fsync only passes a file to the drive, and one full flush then covers all of
//! them. git does the same with `core.fsyncMethod=batch`.

use super::sync_dir;
use std::fs::File;
use std::io;
use std::path::Path;

/// Makes the `files` and their names in `dir` durable, and returns the files. Each file's fsync begins as
/// soon as the iterator has written that file.
///
/// # Errors
/// The first error of the iterator or of an fsync. Then none of the files is known to be durable.
pub fn sync_files(dir: &Path, files: impl Iterator<Item = io::Result<File>>) -> io::Result<Vec<File>> {
    #[cfg(target_vendor = "apple")]
    {
        let files = files.collect::<io::Result<Vec<File>>>()?;
        for file in &files {
            rustix::fs::fsync(file)?;
        }
        // The standard library makes this a full flush.
        sync_dir(dir)?;
        Ok(files)
    }
    #[cfg(not(target_vendor = "apple"))]
    std::thread::scope(|scope| {
        let mut syncs = Vec::new();
        for file in files {
            let file = file?;
            let sync = move || file.sync_data().map(|()| file);
            syncs.push(std::thread::Builder::new().name("fsync".into()).spawn_scoped(scope, sync)?);
        }
        sync_dir(dir)?;
        syncs.into_iter().map(|sync| sync.join().expect("a result, because an fsync doesn't panic")).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_files_are_returned_unless_one_fails() {
        let dir = tempfile::tempdir().unwrap();
        let create = |name: &str| File::create(dir.path().join(name));
        assert_eq!(sync_files(dir.path(), ["a", "b"].into_iter().map(create)).unwrap().len(), 2);
        assert!(sync_files(dir.path(), ["c", "missing/d"].into_iter().map(create)).is_err());
    }
}
