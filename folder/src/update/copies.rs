//! The expiry of the files that updates have replaced or removed.
//!
//! Each path's newest copy stays for a week, because it may be the last one after a mistaken put. Older
//! copies together take at most the folder's size. Both give way if an update needs their room. An edit is in
//! no list, and always stays.

use crate::target::Target;
use chinwag_base::BlobHash;
use chinwag_base::limits::REMOVED_FILE_TTL_MS;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// The extension of the list beside each directory of copies.
const LIST: &str = "copies";
/// The room that a file takes besides its bytes.
pub(super) const FILE_OVERHEAD_BYTES: u64 = 4_096;

/// A file that a get had written, by its path in a directory of copies.
#[derive(Serialize, Deserialize)]
pub(super) struct KeptCopy {
    #[serde(with = "crate::any_path")]
    path: PathBuf,
    bytes: u64,
    hash: BlobHash,
}

impl KeptCopy {
    pub(super) fn new(path: PathBuf, len: u64, hash: BlobHash) -> Self {
        KeptCopy { path, bytes: len + FILE_OVERHEAD_BYTES, hash }
    }
}

/// Writes the list of the directory `dir`. The list's time is that of the update.
pub(super) fn write_list<'a>(
    dir: &Path,
    copies: impl Iterator<Item = &'a KeptCopy>,
    at: SystemTime,
) -> io::Result<()> {
    let lines: String = copies.filter_map(|copy| Some(serde_json::to_string(copy).ok()? + "\n")).collect();
    fs::write(dir.with_extension(LIST), lines)?;
    File::options().write(true).open(dir.with_extension(LIST))?.set_modified(at)
}

/// The copies of one update.
struct CopyList {
    at: SystemTime,
    dir: PathBuf,
    copies: Vec<KeptCopy>,
}

/// Deletes the copies in `hidden` that have expired, and then others until `missing_bytes` are freed.
pub(super) fn clean(hidden: &Path, folder_bytes: u64, missing_bytes: u64) -> io::Result<()> {
    let mut lists =
        Vec::from_iter(hidden.read_dir()?.flatten().filter_map(|file| CopyList::read(&file.path())));
    lists.sort_by(|a, b| (b.at, &b.dir).cmp(&(a.at, &a.dir)));
    let deleted = choose(&lists, folder_bytes, missing_bytes);
    for (number, list) in lists.iter().enumerate() {
        let (deleted, kept): (Vec<_>, Vec<_>) =
            list.copies.iter().partition(|copy| deleted.contains(&(number, &copy.path)));
        if !deleted.is_empty() || list.has_expired() {
            // Copies that this user may not delete must not fail the update.
            let _ = list.delete(&deleted, &kept);
        }
    }
    Ok(())
}

/// The copies to delete, each after the number of its list. The newest list is first.
fn choose(lists: &[CopyList], folder_bytes: u64, missing_bytes: u64) -> BTreeSet<(usize, &PathBuf)> {
    let mut seen = BTreeSet::new();
    let mut older_bytes = 0;
    let mut ranked = Vec::new();
    for (number, list) in lists.iter().enumerate() {
        for copy in &list.copies {
            let is_newest = seen.insert(&copy.path);
            older_bytes += if is_newest { 0 } else { copy.bytes };
            let may_stay = !list.has_expired() && (is_newest || older_bytes <= folder_bytes);
            ranked.push((may_stay, is_newest, Reverse(number), &copy.path, copy.bytes));
        }
    }
    ranked.sort();
    // No copy is given up for an update that would fail all the same.
    let can_help = missing_bytes <= ranked.iter().map(|(.., bytes)| bytes).sum();
    let mut freed_bytes = 0;
    ranked.retain(|(may_stay, .., bytes)| {
        let is_deleted = !may_stay || can_help && freed_bytes < missing_bytes;
        freed_bytes += bytes;
        is_deleted
    });
    ranked.into_iter().map(|(_, _, Reverse(number), path, _)| (number, path)).collect()
}

impl CopyList {
    fn read(path: &Path) -> Option<Self> {
        path.extension().filter(|extension| *extension == LIST)?;
        let dir = path.with_extension("");
        let text = fs::read_to_string(path).ok()?;
        let copies = text.lines().filter_map(|line| serde_json::from_str::<KeptCopy>(line).ok());
        // An interrupted update has listed more than it has moved.
        let copies = copies.filter(|copy| dir.join(&copy.path).symlink_metadata().is_ok()).collect();
        Some(CopyList { at: path.metadata().ok()?.modified().ok()?, dir, copies })
    }

    fn has_expired(&self) -> bool {
        self.at.elapsed().is_ok_and(|age| age > Duration::from_millis(REMOVED_FILE_TTL_MS))
    }

    fn delete(&self, deleted: &[&KeptCopy], kept: &[&KeptCopy]) -> io::Result<()> {
        let moved = Target::open(&self.dir)?;
        // A program may have written to a file after its move.
        for copy in deleted.iter().filter(|copy| moved.hash(&copy.path) == Some(copy.hash)) {
            let _ =
                moved.make_writable(&copy.path.with_file_name("")).and_then(|()| moved.remove(&copy.path));
        }
        if !kept.is_empty() {
            return write_list(&self.dir, kept.iter().copied(), self.at);
        }
        let _ = remove_empty_dirs(&moved, Path::new(""));
        fs::remove_file(self.dir.with_extension(LIST))
    }
}

fn remove_empty_dirs(moved: &Target, path: &Path) -> io::Result<()> {
    let children = moved.children(path)?;
    moved.make_writable(path)?;
    children.iter().for_each(|child| _ = remove_empty_dirs(moved, child));
    moved.locate(path).and_then(|(dir, name)| dir.remove_dir(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Of three updates, each has replaced `log`, and the oldest has removed `photo`. Each copy has 10 bytes.
    fn deleted(folder_bytes: u64, missing_bytes: u64) -> String {
        let copy = |name: &&str| KeptCopy { path: name.into(), bytes: 10, hash: BlobHash::of(b"") };
        let list = |names: &[&str]| CopyList {
            at: SystemTime::now(),
            dir: PathBuf::new(),
            copies: names.iter().map(copy).collect(),
        };
        let lists = [list(&["log"]), list(&["log"]), list(&["log", "photo"])];
        let chosen = choose(&lists, folder_bytes, missing_bytes);
        Vec::from_iter(chosen.iter().map(|(number, path)| format!("{}{number}", path.display()))).join(" ")
    }

    #[test]
    fn the_folders_size_bounds_the_older_copies_and_not_the_newest() {
        assert_eq!([20, 10, 0].map(|bytes| deleted(bytes, 0)), ["", "log2", "log1 log2"]);
    }

    #[test]
    fn the_newest_copies_give_way_last_and_only_if_that_helps() {
        assert_eq!([20, 21, 41].map(|bytes| deleted(20, bytes)), ["log1 log2", "log1 log2 photo2", ""]);
    }
}
