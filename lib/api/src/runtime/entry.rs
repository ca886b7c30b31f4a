//! The entry file by which clients find a running daemon, and the listing of all entries.

use super::{ENTRIES_MAX, ENTRY_BYTES_MAX, Runtime, RuntimeError};
use chinwag_base::{Address, Name, NodeId, OverlayId, OverlayName};
use chinwag_os::{process, socket};
use serde::{Deserialize, Serialize};
use std::io::Read as _;
use std::path::{Path, PathBuf};

/// The content of `NAME.json`, which describes a running daemon.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The daemon's name on this machine, which is also the file's stem.
    pub name: Name,
    /// The daemon's process id.
    pub pid: u32,
    /// The path of the daemon's API socket.
    pub socket: PathBuf,
    /// The daemon's data directory.
    pub data: PathBuf,
    /// The id of the daemon's overlay, if it has one.
    pub overlay: Option<OverlayId>,
    /// The name of the daemon's overlay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overlay_name: Option<OverlayName>,
    /// The node's id.
    pub id: NodeId,
    /// The addresses on which the daemon listens for members.
    pub addresses: Vec<Address>,
}

impl Entry {
    /// Returns the entry if its daemon is running, and else says in a few words why it is stale.
    pub(super) fn if_live(self) -> Result<Self, String> {
        if !process::is_running(self.pid) {
            return Err(format!("process {} is gone", self.pid));
        }
        if !socket::is_listening(&self.socket) {
            return Err("its socket refuses connections".to_owned());
        }
        Ok(self)
    }
}

/// The contents of a runtime directory.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Listing {
    /// The running daemons, sorted by name.
    pub live: Vec<Entry>,
    /// Files that don't describe a running daemon.
    pub stale: Vec<StaleFile>,
}

/// A file in the runtime directory that doesn't describe a running daemon.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StaleFile {
    /// The file's name.
    pub file: String,
    /// What is wrong with the file, in a few words.
    pub why: String,
}

impl Runtime {
    /// Lists this user's running daemons. A missing directory gives an empty listing.
    ///
    /// # Errors
    /// If the directory is not the user's own, or cannot be read. An invalid entry file is not an error.
    pub fn list(&self) -> Result<Listing, RuntimeError> {
        let mut listing = Listing::default();
        for path in self.files()? {
            let why = match read(&path).and_then(Entry::if_live) {
                Ok(entry) => {
                    listing.live.push(entry);
                    continue;
                }
                Err(why) => why,
            };
            let file = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            listing.stale.push(StaleFile { file, why });
        }
        Ok(listing)
    }

    /// The entry that the process `pid` has published, whether or not its socket accepts connections.
    ///
    /// # Errors
    /// If the directory is not the user's own, or cannot be read.
    pub fn entry_of(&self, pid: u32) -> Result<Option<Entry>, RuntimeError> {
        Ok(self.entries()?.into_iter().find(|entry| entry.pid == pid))
    }

    /// All valid entries, also those of daemons that have crashed.
    /// Unlike [`list`](Self::list), it wakes no daemon.
    ///
    /// # Errors
    /// If the directory is not the user's own, or cannot be read.
    pub fn entries(&self) -> Result<Vec<Entry>, RuntimeError> {
        Ok(self.files()?.iter().filter_map(|path| read(path).ok()).collect())
    }

    /// The `*.json` files, sorted.
    fn files(&self) -> Result<Vec<PathBuf>, RuntimeError> {
        if !self.check()? {
            return Ok(Vec::new());
        }
        let unread = |error| RuntimeError::Io { what: "read", path: self.path().to_owned(), error };
        let mut files: Vec<PathBuf> = std::fs::read_dir(self.path())
            .map_err(unread)?
            .filter_map(|found| found.ok().map(|f| f.path()))
            .filter(|path| path.extension().is_some_and(|e| e == "json"))
            .take(ENTRIES_MAX)
            .collect();
        files.sort();
        Ok(files)
    }
}

/// Reads one entry. The error says in a few words what is wrong with the file.
pub(super) fn read(path: &Path) -> Result<Entry, String> {
    let file = chinwag_os::fs::open_untrusted(path).map_err(|e| e.to_string())?;
    if !file.metadata().is_ok_and(|m| m.is_file()) {
        return Err("not a file".into());
    }
    let mut text = String::new();
    file.take(ENTRY_BYTES_MAX + 1).read_to_string(&mut text).map_err(|e| e.to_string())?;
    if text.len() as u64 > ENTRY_BYTES_MAX {
        return Err("too large".into());
    }
    let entry: Entry = serde_json::from_str(&text).map_err(|_| "not an entry of a daemon".to_owned())?;
    // A copied file would show one daemon under two names.
    if path.file_stem().is_none_or(|stem| stem != entry.name.as_str()) {
        return Err("its name differs from the file's name".into());
    }
    Ok(entry)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::to_json;
    use chinwag_os::socket::LocalListener;

    pub(crate) fn entry(name: &str, dir: &Path) -> Entry {
        Entry {
            name: name.parse().unwrap(),
            pid: std::process::id(),
            socket: dir.join(format!("{name}.sock")),
            data: dir.join("data"),
            overlay: None,
            overlay_name: None,
            id: NodeId::from_bytes([7; 32]),
            addresses: vec!["/ip4/127.0.0.1/tcp/7171".parse().unwrap()],
        }
    }

    fn runtime() -> (tempfile::TempDir, Runtime) {
        let dir = tempfile::tempdir().unwrap();
        let runtime = Runtime::at(dir.path().join("r"));
        runtime.create().unwrap();
        (dir, runtime)
    }

    #[tokio::test]
    async fn live_daemons_are_listed_and_other_files_are_stale() {
        let (_dir, runtime) = runtime();
        let at = runtime.path().to_owned();
        let write = |file: &str, text: &str| std::fs::write(at.join(file), text).unwrap();
        let alpha = entry("alpha", &at);
        let _listener = LocalListener::bind(&alpha.socket).unwrap();
        write("alpha.json", &to_json(&alpha));
        write("beta.json", &to_json(&entry("beta", &at)));
        write("copy.json", &to_json(&alpha));
        write("dead.json", &to_json(&Entry { pid: i32::MAX as u32, ..entry("dead", &at) }));
        write("empty.json", "");
        write("huge.json", &"x".repeat(ENTRY_BYTES_MAX as usize + 1));
        write("notes.txt", "not ours");
        std::fs::write(at.join("raw.json"), [0xff, 0xfe]).unwrap();
        std::fs::create_dir(at.join("folder.json")).unwrap();
        #[cfg(unix)]
        std::os::unix::fs::symlink(at.join("alpha.json"), at.join("link.json")).unwrap();

        let listing = runtime.list().unwrap();
        assert_eq!(listing.live, std::slice::from_ref(&alpha));
        let why: Vec<(&str, &str)> =
            listing.stale.iter().map(|p| (p.file.as_str(), p.why.as_str())).collect();
        assert_eq!(why.len(), 7 + usize::from(cfg!(unix)), "{why:?}");
        assert!(why.contains(&("beta.json", "its socket refuses connections")));
        assert!(why.contains(&("dead.json", "process 2147483647 is gone")));
        assert!(why.contains(&("copy.json", "its name differs from the file's name")));
        assert!(why.contains(&("huge.json", "too large")));
        assert!(why.contains(&("folder.json", "not a file")));
        assert_eq!(runtime.entry_of(alpha.pid).unwrap().map(|e| e.name), Some(alpha.name));
    }

    #[test]
    fn a_missing_directory_lists_no_daemons() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Runtime::at(dir.path().join("none")).list().unwrap(), Listing::default());
    }
}
