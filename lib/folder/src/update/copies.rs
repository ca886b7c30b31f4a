//! The expiry of the files that updates have replaced or removed.
//!
//! Each path's newest copy stays for a week, because it may be the last one after a mistaken put. Older
//! copies together take at most the largest size that the folder has had in that week, so a failed dump that
//! makes the folder tiny doesn't delete the good one. Both give way if an update needs their room, or the
//! disk has too little left for a daemon's chunks. An edit is in no list, and always stays.

use crate::target::Target;
use chinwag_base::BlobHash;
use chinwag_base::limits::REMOVED_FILE_TTL_MS;
use chinwag_os::fs as os;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// The extension of the list beside each directory of copies. Its first line is the folder's size.
const LIST: &str = "copies";
/// The room that a file takes besides its bytes.
pub(super) const FILE_OVERHEAD_BYTES: u64 = 4_096;

/// A file that a get had written, by its path in a directory of copies.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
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

    pub(super) fn hash(&self) -> BlobHash {
        self.hash
    }
}

/// One line for each copy.
pub(super) fn encode(copies: &[KeptCopy]) -> String {
    copies.iter().filter_map(|copy| Some(serde_json::to_string(copy).ok()? + "\n")).collect()
}

/// Skips the other lines, such as one that a kill has cut short.
pub(super) fn decode(text: &str) -> impl Iterator<Item = KeptCopy> {
    text.lines().filter_map(|line| serde_json::from_str(line).ok())
}

/// The copies in one hidden folder.
pub(super) struct Copies {
    /// The newest list is first.
    lists: Vec<CopyList>,
}

/// The copies of one update.
struct CopyList {
    at: SystemTime,
    dir: PathBuf,
    /// The size of the folder before that update.
    folder_bytes: u64,
    copies: Vec<KeptCopy>,
    is_saved: bool,
}

impl Copies {
    pub(super) fn read(hidden: &Path) -> io::Result<Self> {
        let lists = hidden.read_dir()?.flatten().filter_map(|file| CopyList::read(&file.path()));
        let mut copies = Copies { lists: lists.collect() };
        copies.sort();
        Ok(copies)
    }

    fn sort(&mut self) {
        self.lists.sort_by(|a, b| (b.at, &b.dir).cmp(&(a.at, &a.dir)));
    }

    pub(super) fn in_dir(&self, dir: &Path) -> &[KeptCopy] {
        self.lists.iter().find(|list| list.dir == dir).map_or(&[], |list| &list.copies)
    }

    /// Lists the copies that an update has moved to `dir` at the time `at`. The list stays in memory until
    /// [`Copies::save`], so that its copies can make room on a disk that is too full for it.
    pub(super) fn insert(&mut self, dir: &Path, at: SystemTime, folder_bytes: u64, copies: Vec<KeptCopy>) {
        // An interrupted update may have saved the list with the size of an earlier version.
        let saved = self.lists.iter().find(|list| list.dir == dir);
        let folder_bytes = saved.map_or(folder_bytes, |list| list.folder_bytes);
        self.lists.retain(|list| list.dir != dir);
        self.lists.push(CopyList { at, dir: dir.to_owned(), folder_bytes, copies, is_saved: false });
        self.sort();
    }

    pub(super) fn save(&mut self) -> io::Result<()> {
        self.lists.iter_mut().filter(|list| !list.is_saved).try_for_each(CopyList::save)
    }

    /// The room that all copies take.
    pub(super) fn bytes(&self) -> u64 {
        self.lists.iter().flat_map(|list| &list.copies).map(|copy| copy.bytes).sum()
    }

    /// Deletes the copies that have expired, and then others until `missing_bytes` are freed. Returns the
    /// number of deleted files.
    pub(super) fn clean(&mut self, folder_bytes: u64, missing_bytes: u64) -> u64 {
        let mut count = 0;
        let chosen = choose(&self.lists, folder_bytes, missing_bytes);
        let mut deleted = vec![BTreeSet::new(); self.lists.len()];
        for (number, path) in chosen {
            deleted[number].insert(path.clone());
        }
        for (mut list, deleted) in std::mem::take(&mut self.lists).into_iter().zip(deleted) {
            if deleted.is_empty() && !list.has_expired() {
                self.lists.push(list);
                continue;
            }
            // Copies that this user may not delete must not fail the update.
            count += list.delete(&deleted);
            if list.copies.is_empty() {
                list.remove();
            } else {
                let _ = list.save();
                self.lists.push(list);
            }
        }
        count
    }
}

/// The copies to delete, each after the number of its list. The newest list is first.
fn choose(lists: &[CopyList], folder_bytes: u64, missing_bytes: u64) -> BTreeSet<(usize, &PathBuf)> {
    let recent = lists.iter().filter(|list| !list.has_expired());
    let largest_bytes = recent.map(|list| list.folder_bytes).fold(folder_bytes, u64::max);
    let mut seen = BTreeSet::new();
    let mut ranked = Vec::new();
    let mut older = Vec::new();
    for (number, list) in lists.iter().enumerate() {
        for copy in &list.copies {
            let is_newest = seen.insert(&copy.path);
            if is_newest || list.has_expired() {
                ranked.push((!list.has_expired(), is_newest, Reverse(number), &copy.path, copy.bytes));
            } else {
                older.push((number, copy));
            }
        }
    }
    // A good dump may fill the bound by itself, so the error messages of later attempts would displace it.
    // Versions below half of the largest size therefore get only the room that the others leave.
    older.sort_by_key(|(number, _)| lists[*number].folder_bytes < largest_bytes / 2);
    let mut older_bytes = 0;
    for (number, copy) in older {
        older_bytes += copy.bytes;
        ranked.push((older_bytes <= largest_bytes, false, Reverse(number), &copy.path, copy.bytes));
    }
    ranked.sort();
    let mut freed_bytes = 0;
    ranked.retain(|(may_stay, .., bytes)| {
        let is_deleted = !may_stay || freed_bytes < missing_bytes;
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
        let folder_bytes = text.lines().next().and_then(|line| line.parse().ok()).unwrap_or(0);
        // The user, or an interrupted update, may have deleted some.
        let copies = decode(&text).filter(|copy| dir.join(&copy.path).symlink_metadata().is_ok()).collect();
        Some(CopyList {
            at: path.metadata().ok()?.modified().ok()?,
            dir,
            folder_bytes,
            copies,
            is_saved: true,
        })
    }

    /// Replaces the list's file atomically, because a copy that is in no list never expires. The file's time
    /// is that of the update.
    fn save(&mut self) -> io::Result<()> {
        let temporary = self.dir.with_file_name("list.new");
        let mut file = File::create(&temporary)?;
        file.write_all(format!("{}\n{}", self.folder_bytes, encode(&self.copies)).as_bytes())?;
        file.set_modified(self.at)?;
        file.sync_all()?;
        drop(file);
        os::rename(temporary, self.dir.with_extension(LIST))?;
        self.is_saved = true;
        Ok(())
    }

    fn has_expired(&self) -> bool {
        self.at.elapsed().is_ok_and(|age| age > Duration::from_millis(REMOVED_FILE_TTL_MS))
    }

    /// Takes `paths` off the list, and returns the number of files that it has deleted.
    fn delete(&mut self, paths: &BTreeSet<PathBuf>) -> u64 {
        let Ok(moved) = Target::open(&self.dir) else { return 0 };
        let mut count = 0;
        for copy in self.copies.extract_if(.., |copy| paths.contains(&copy.path)) {
            // A program may have written to a file after its move.
            if moved.hash(&copy.path) == Some(copy.hash) {
                let parent = copy.path.with_file_name("");
                let removed = moved.make_writable(&parent).and_then(|()| moved.remove(&copy.path));
                count += u64::from(removed.is_ok());
            }
        }
        count
    }

    /// Removes the list's file, and the directories that have no edit.
    fn remove(self) {
        let _ = Target::open(&self.dir).and_then(|moved| remove_empty_dirs(&moved, Path::new("")));
        let _ = fs::remove_file(self.dir.with_extension(LIST));
    }
}

fn remove_empty_dirs(moved: &Target, path: &Path) -> io::Result<()> {
    let children = moved.children(path)?;
    moved.make_writable(path)?;
    children.iter().for_each(|child| _ = remove_empty_dirs(moved, child));
    moved.locate(path).and_then(|(dir, name)| dir.remove_dir(name))
}

/// Hashes the files and links among `paths`. Returns those that a get has written, and the others.
pub(super) fn split_edits<'p>(
    root: &Target,
    paths: impl IntoIterator<Item = &'p PathBuf>,
    was_written: impl Fn(&KeptCopy) -> bool,
) -> (Vec<KeptCopy>, Vec<PathBuf>) {
    let mut copies = Vec::new();
    let mut edited = Vec::new();
    for path in paths {
        let len = match root.metadata(path) {
            Ok(None) => continue,
            Ok(Some(about)) if about.is_dir() => continue,
            Ok(Some(about)) if about.is_file() => about.len(),
            // A link has no length in an archive. Anything else has no hash, and so counts as an edit.
            _ => 0,
        };
        match root.hash(path).map(|hash| KeptCopy::new(path.clone(), len, hash)) {
            Some(copy) if was_written(&copy) => copies.push(copy),
            _ => edited.push(path.clone()),
        }
    }
    (copies, edited)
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
            folder_bytes: 0,
            copies: names.iter().map(copy).collect(),
            is_saved: true,
        };
        let lists = [list(&["log"]), list(&["log"]), list(&["log", "photo"])];
        let chosen = choose(&lists, folder_bytes, missing_bytes);
        Vec::from_iter(chosen.iter().map(|(number, path)| format!("{}{number}", path.display()))).join(" ")
    }

    #[test]
    fn the_folders_size_bounds_the_older_copies_and_not_the_newest() {
        assert_eq!([20, 10, 0].map(|bytes| deleted(bytes, 0)), ["", "log2", "log1 log2"]);
    }

    /// The copies that stay after updates have replaced dumps of these sizes, the newest first.
    fn kept_dumps(sizes: &[u64], folder_bytes: u64) -> Vec<u64> {
        let list = |&bytes: &u64| CopyList {
            at: SystemTime::now(),
            dir: PathBuf::new(),
            folder_bytes: bytes,
            copies: vec![KeptCopy { path: "dump".into(), bytes, hash: BlobHash::of(b"") }],
            is_saved: true,
        };
        let lists = Vec::from_iter(sizes.iter().map(list));
        let deleted = Vec::from_iter(choose(&lists, folder_bytes, 0).into_iter().map(|(number, _)| number));
        (0..sizes.len()).filter(|number| !deleted.contains(number)).map(|number| sizes[number]).collect()
    }

    #[test]
    fn the_last_good_dump_outlasts_any_number_of_failed_ones() {
        assert_eq!(kept_dumps(&[1, 100], 1), [1, 100]);
        assert_eq!(kept_dumps(&[1, 2, 3, 100], 1), [1, 100]);
        assert_eq!(kept_dumps(&[1, 2, 90, 100], 1), [1, 90]);
        assert_eq!(kept_dumps(&[1, 2, 90], 100), [1, 2, 90]);
    }

    #[test]
    fn the_newest_copies_give_way_last() {
        let expected = ["log2", "log1 log2", "log1 log2 photo2", "log0 log1 log2 photo2"];
        assert_eq!([1, 20, 21, 41].map(|bytes| deleted(20, bytes)), expected);
    }
}
