//! A daemon's data directory: its keys, its credentials and its databases.
//!
//! | file | content | mode |
//! |---|---|---|
//! | `identity.key` | the node's Ed25519 secret | 0600 |
//! | `root.key` | the overlay's root secret, if the founding node keeps it | 0600 |
//! | `overlay.toml` | the overlay's name and id, and this node's grant | 0600 |
//! | `members` | the members' signed records, and the evictions, leaves and later grants | 0600 |
//! | `store.redb` | replicated state, invites | 0600 |
//! | `store.journal` | the latest writes, until they move into `store.redb` | 0600 |
//! | `store.end` | how many writes the journal has | 0600 |
//! | `records.redb` | the DHT records that this node holds | 0600 |
//! | `blobs` | the bytes of those that are blobs, a file each | 0700 |
//! | `gateway.key` | the Kademlia gateway's Ed25519 secret, if the gateway was ever opened | 0600 |
//! | `services.json` | this member's services, with their checks | 0600 |
//! | `http.key` | the secret of the tokens for `--http`, once `chinwag config token` has run | 0600 |
//! | `events.jsonl` | the latest events, for `chinwag logs` | 0600 |
//! | `history` | the state of each member in each minute of the last day | 0600 |
//! | `past-arrivals` | the times at which late writes have arrived | 0600 |
//! | `last-seen` | the time at which each member was last seen | 0600 |
//! | `past` | the earlier values of keys, for `chinwag history` | 0600 |
//! | `ages` | how long the values that expire have been here | 0600 |
//! | `scrub` | how far the check of the blobs has come | 0600 |
//! | `*-damaged-*`, `*.repairing` | damaged databases, and the files of their repair: see `repair.rs` | 0600 |
//! | `store-salvaged-*` | the state of a damaged store, until it is restored: see `salvaged.rs` | 0600 |
//! | `snapshots` | all keys as they were, a file a day | 0600 |
//! | `replaced-*.jsonl` | values that a state transfer replaced; undo files | 0600 |
//! | `left-*` | the data of a member that has left its overlay | 0700 |
//! | `unsent-*` | keys from before `init`, `join` or a repair that the overlay lacks | 0600 |
//! | `config.toml` | settings, optional | |
//! | `name` | the name under which the member joined | 0600 |
//! | `port` | the last listening port | 0600 |
//! | `other-directories` | the CLI's list of the user's other data directories | 0600 |
//! | `superseded` | the node's id, if a copy of this directory has taken its place | 0600 |
//! | `migration*` | copies of files while they are converted: see `format.rs` | 0700 |
//! | `lock` | locked by the process that uses the directory | 0600 |
//!
//! Each file is written under a temporary name, synced and renamed, so a crash leaves either the old or the
//! new content. `history`, `past`, `events.jsonl` and `store.end` are written in place and never synced:
//! damaged parts are ignored, and the daemon does without them.

mod archive;
mod credentials;
mod defaults;
mod group_access;
mod http_tokens;
mod keys;

pub use credentials::{Credentials, overlay_of};
pub use defaults::default_dir;
pub use defaults::default_name;
pub use group_access::restrict_to_owner;
pub use http_tokens::{HttpTokens, TokenScope};
pub use keys::{remove_root, root_of};

use super::format;
use chinwag_api::{Failure, Kind};
use chinwag_os::fs::{create_private_dir_all, open_private, real_path, replace, sync_dir, try_lock};
use chinwag_os::lock;
use std::fs::{self, File, TryLockError};
use std::io::{ErrorKind, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// The time that the system may need to release the lock of a killed process.
const LOCK_TIMEOUT: Duration = Duration::from_millis(400);
/// The size limit of key files and `overlay.toml`.
/// A grant takes less than a kilobyte, so a larger file is damaged.
const SMALL_FILE_BYTES_MAX: u64 = 64 * 1024;
pub const UNREADABLE_HINT: &str = "check the file and its disk, or restore it from a backup";

/// A data directory, locked by this process.
#[derive(Debug)]
pub struct DataDir {
    dir: PathBuf,
    /// The locked file `lock`. The system releases the lock when the process ends, even after a crash.
    lock: Mutex<Option<File>>,
}

/// Checks that the path of a directory is UTF-8, also with the working directory and links resolved.
/// The API and `--json` have paths as text. The directory need not exist.
///
/// # Errors
/// A usage error if the path is not UTF-8.
pub fn check_utf8(dir: &Path) -> Result<(), Failure> {
    let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    let existing = dir.ancestors().find_map(|ancestor| real_path(ancestor).ok());
    match existing.iter().chain([&dir]).find(|path| path.to_str().is_none()) {
        None => Ok(()),
        Some(path) => {
            Err(Failure::new(Kind::BadRequest, format!("the path {} is not valid UTF-8", path.display()))
                .hint("use a directory whose path is UTF-8"))
        }
    }
}

impl DataDir {
    /// Opens and locks `dir`. Creates it with mode 0700 if it is missing,
    /// and converts the files of an older release.
    ///
    /// # Errors
    /// If another process holds the lock (the message contains its pid), the directory can't be created or
    /// written, its path is not UTF-8, or one of its files is newer, too old, or can't be converted.
    pub fn open(dir: &Path) -> Result<Self, Failure> {
        DataDir::open_after(dir, format::migrate)
    }

    /// As [`open`](Self::open), but converts no file: the daemon that starts next may be an older program,
    /// from an autostart entry.
    pub fn open_unconverted(dir: &Path) -> Result<Self, Failure> {
        DataDir::open_after(dir, format::recover)
    }

    fn open_after(dir: &Path, prepare: fn(&Path) -> Result<(), Failure>) -> Result<Self, Failure> {
        let failed = |what: &str, error: std::io::Error| {
            Failure::new(Kind::Permission, format!("cannot {what} {}", dir.display()))
                .because(error.to_string())
                .hint("use another directory: --data DIR")
        };
        check_utf8(dir)?;
        format::check_released(dir)?;
        create_private_dir_all(dir).map_err(|e| failed("create", e))?;
        let dir = real_path(dir).map_err(|e| failed("open", e))?;
        let mut lock = open_private(&dir.join("lock")).map_err(|e| failed("write to", e))?;
        match lock_with_timeout(&lock) {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let mut holder = String::new();
                let _ = (&mut lock).take(32).read_to_string(&mut holder);
                let holder = match holder.trim() {
                    "" => "another process".to_owned(),
                    pid => format!("the process with pid {pid}"),
                };
                return Err(Failure::new(Kind::Taken, format!("{} is in use by {holder}", dir.display()))
                    .because("a data directory serves one daemon at a time")
                    .hint("chinwag status")
                    .hint("another data directory for a second daemon: --data DIR"));
            }
            Err(TryLockError::Error(error)) => return Err(failed("lock", error)),
        }
        // The pid is only for the message above, so a failed write is ignored.
        let _ = lock.set_len(0).and_then(|()| write!(lock, "{}", std::process::id()));
        let data_dir = DataDir { dir, lock: Mutex::new(Some(lock)) };
        super::repair::finish(data_dir.path())?;
        prepare(data_dir.path())?;
        data_dir.finish_archive()?;
        Ok(data_dir)
    }

    /// Opens `dir` read-only: creates no files and doesn't lock it.
    pub fn read_only(dir: &Path) -> Self {
        DataDir { dir: dir.to_owned(), lock: Mutex::new(None) }
    }

    /// Releases the lock. This process must not write to the directory afterwards.
    pub fn release(&self) {
        lock(&self.lock).take();
    }

    /// Whether the directory was deleted under the running daemon.
    pub(crate) fn is_deleted(&self) -> bool {
        let lock = lock(&self.lock);
        lock.as_ref().is_some_and(chinwag_os::fs::is_deleted)
    }

    pub fn path(&self) -> &Path {
        &self.dir
    }

    /// The path of the replicated state.
    pub fn store_path(&self) -> PathBuf {
        self.dir.join("store.redb")
    }

    fn remove(&self, file: &str) -> Result<(), Failure> {
        let path = self.dir.join(file);
        fs::remove_file(&path).and_then(|()| sync_dir(&self.dir)).map_err(|e| {
            Failure::new(Kind::Storage, format!("cannot remove {}", path.display())).because(e.to_string())
        })
    }

    pub fn records_path(&self) -> PathBuf {
        self.dir.join("records.redb")
    }

    /// The path of the member list and the access list.
    pub fn members_path(&self) -> PathBuf {
        self.dir.join("members")
    }

    /// The path of this member's registrations of services.
    pub fn services_path(&self) -> PathBuf {
        self.dir.join("services.json")
    }

    pub fn events_path(&self) -> PathBuf {
        self.dir.join("events.jsonl")
    }

    /// The path of the earlier values of keys.
    pub fn past_path(&self) -> PathBuf {
        self.dir.join("past")
    }

    /// The path of the times at which members were last seen.
    pub fn last_seen_path(&self) -> PathBuf {
        self.dir.join("last-seen")
    }

    /// The path of the ages of values that expire.
    pub fn ages_path(&self) -> PathBuf {
        self.dir.join("ages")
    }

    /// The path of the file with the recorded liveness of each member.
    pub fn history_path(&self) -> PathBuf {
        self.dir.join("history")
    }

    /// The last listening port. Reusing it keeps the addresses valid that other members have stored.
    pub fn last_port(&self) -> Option<u16> {
        read_small(&self.dir.join("port")).ok().flatten()?.trim().parse().ok().filter(|port| *port != 0)
    }

    /// Stores the port for the next start. Without the stored port other members make one failed dial, so
    /// errors are ignored.
    pub fn save_port(&self, port: u16) {
        if self.last_port() != Some(port) {
            let _ = self.write("port", port.to_string().as_bytes());
        }
    }

    fn write(&self, file: &str, bytes: &[u8]) -> Result<(), Failure> {
        let path = self.dir.join(file);
        replace(&path, bytes).and_then(|()| sync_dir(&self.dir)).map_err(|e| {
            Failure::new(Kind::Storage, format!("cannot write {}", path.display())).because(e.to_string())
        })
    }
}

/// Takes the lock; waits up to [`LOCK_TIMEOUT`] for an exiting process to release it.
fn lock_with_timeout(lock: &File) -> Result<(), TryLockError> {
    let deadline = Instant::now() + LOCK_TIMEOUT;
    loop {
        match try_lock(lock) {
            Err(TryLockError::WouldBlock) if Instant::now() < deadline => {
                std::thread::sleep(LOCK_TIMEOUT / 20)
            }
            other => return other,
        }
    }
}

/// Reads a small text file; `None` if it is missing. Invalid UTF-8 is replaced, so that the file's parser
/// reports it like other damage, with the steps for that file.
fn read_small(path: &Path) -> Result<Option<String>, Failure> {
    let unreadable = |why: String| {
        let message = format!("cannot read {}", path.display());
        Failure::new(Kind::Storage, message).because(why).hint(UNREADABLE_HINT)
    };
    let file = match File::open(path) {
        Ok(file) => file,
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(unreadable(e.to_string())),
    };
    let mut bytes = Vec::new();
    file.take(SMALL_FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(|e| unreadable(e.to_string()))?;
    if bytes.len() as u64 > SMALL_FILE_BYTES_MAX {
        return Err(unreadable(format!("the file is larger than {SMALL_FILE_BYTES_MAX} bytes")));
    }
    Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
}

#[cfg(test)]
mod tests;
