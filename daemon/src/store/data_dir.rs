//! A daemon's data directory: its key, its overlay's papers and its store.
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
//! | `gateway.key` | the Kademlia gateway's Ed25519 secret, if the gateway was ever opened | 0600 |
//! | `events.jsonl` | the latest events, for `chinwag logs` | 0600 |
//! | `history` | the state of each member in each minute of the last day | 0600 |
//! | `ages` | how long the values that expire have been here | 0600 |
//! | `snapshots` | all keys as they were, a file a day | 0600 |
//! | `left-*` | the data of a member that has left its overlay | 0700 |
//! | `unsent-ID.jsonl` | writes that this machine never sent before its eviction | 0600 |
//! | `config.toml` | settings, optional | |
//! | `port` | the last listening port | 0600 |
//! | `name` | the name that the daemon was last started with by a flag, if any | 0600 |
//! | `superseded` | the node's id, if a copy of this directory has taken its place | 0600 |
//! | `lock` | locked by the process that uses the directory | 0600 |
//!
//! Each file is written under a temporary name, synced and renamed, so a crash leaves either the old or the new content.
//! `history`, `events.jsonl` and `store.end` are written in place and never synced: damaged parts are ignored, and the daemon does
//! without them.

use crate::store::state::journal_path;
use chinwag_api::{Failure, Kind};
use chinwag_base::codec;
use chinwag_base::{Grant, Keypair, Name, NodeId, OverlayId, OverlayName, Role, RootCode, hex};
use chinwag_os::fs::{Access, create_private_dir, create_private_dir_all, open_private, replace, sync_dir};
use chinwag_os::lock;
use serde::{Deserialize, Serialize};
use std::fs::{self, File, TryLockError};
use std::io::{ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// How long the system may take to release the lock of a killed process.
const ENDING_MAX: Duration = Duration::from_millis(400);
/// Size limit of keys and papers. A grant takes less than a kilobyte, so a larger file is damaged.
const PAPERS_BYTES_MAX: u64 = 64 * 1024;
/// The start of the name of a directory with the data of a member that has left.
const ARCHIVE_PREFIX: &str = "left-";
/// The file that marks a directory whose copy has taken its place.
const SUPERSEDED: &str = "superseded";
/// The version of `overlay.toml`.
const PAPERS_FORMAT: u64 = 2;

/// The files that move to an archive when a member leaves, by the beginning of their names. The root key is among them: it may be the
/// only copy, so it is not erased.
const ARCHIVED: [&str; 11] = [
    "store.",
    "store-before-join.",
    "records.",
    "records-before-join.",
    "history",
    "ages",
    "snapshots",
    "replaced-",
    "unsent-",
    "root.key",
    "root-",
];

/// A data directory, locked by this process.
#[derive(Debug)]
pub struct DataDir {
    dir: PathBuf,
    /// The system releases the lock when the process ends, even after a crash.
    lock: Mutex<Option<File>>,
}

/// A node's membership papers: the overlay's name and the node's grant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Credentials {
    /// The overlay's name on this node.
    pub name: OverlayName,
    /// This node's grant. It contains the overlay's id.
    pub grant: Grant,
}

impl Credentials {
    /// The overlay.
    pub fn overlay(&self) -> OverlayId {
        self.grant.overlay()
    }

    /// The text of `overlay.toml`.
    pub(crate) fn to_text(&self) -> String {
        let file = PapersFile {
            format: PAPERS_FORMAT,
            name: self.name.clone(),
            id: self.overlay().to_string(),
            role: self.grant.role(),
            grant: hex::encode(&codec::encode(&self.grant)),
        };
        toml::to_string(&file).expect("strings encode, because TOML has them")
    }

    /// Parses the text of `overlay.toml`. The error describes the damage.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let file: PapersFile = toml::from_str(text).map_err(|e| e.message().to_owned())?;
        let bytes = hex::decode(&file.grant).ok_or("the grant is not hexadecimal")?;
        let grant: Grant = codec::decode::<{ PAPERS_BYTES_MAX as usize }, _>(&bytes)
            .map_err(|e| format!("the grant: {e}"))?;
        if grant.overlay().to_string() != file.id {
            return Err("the grant is for another overlay than the one named".into());
        }
        Ok(Credentials { name: file.name, grant })
    }
}

/// `overlay.toml`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct PapersFile {
    format: u64,
    name: OverlayName,
    id: String,
    role: Role,
    grant: String,
}

/// The format of an `overlay.toml` of any version; `None` if the text is no such file. Format 1 has no number.
fn papers_format(text: &str) -> Option<u64> {
    let file: toml::Table = text.parse().ok()?;
    match file.get("format") {
        Some(format) => format.as_integer()?.try_into().ok(),
        None => file.contains_key("grant").then_some(1),
    }
}

/// The error for a file of a data directory whose format is `found`, where this build reads only `ours`.
pub(crate) fn other_format(path: &Path, found: u64, ours: u64) -> Failure {
    let (version, hint) = if found > ours {
        ("a newer", "run the newer chinwagd again, or another data directory: --data DIR")
    } else {
        (
            "an older",
            "with the older programs run `chinwag export > FILE`; then start this one with a new directory \
             (--data DIR), found or join an overlay, and run `chinwag import FILE`",
        )
    };
    Failure::new(Kind::Storage, format!("{} was written by {version} chinwagd", path.display()))
        .because(format!("its format is {found}, this build reads {ours}"))
        .because("it has been left as it is")
        .hint(hint)
}

/// The default data directory: `$CHINWAG_DATA`, else `$XDG_DATA_HOME/chinwag`, else `~/.local/share/chinwag`.
///
/// # Errors
/// If `CHINWAG_DATA`, `XDG_DATA_HOME` and `HOME` are all unset.
pub fn default_dir() -> Result<PathBuf, Failure> {
    let var = |name: &str| std::env::var_os(name).filter(|v| !v.is_empty()).map(PathBuf::from);
    if let Some(dir) = var("CHINWAG_DATA") {
        return Ok(dir);
    }
    chinwag_os::dirs::data().ok_or_else(|| {
        Failure::new(Kind::BadRequest, "no data directory is set")
            .because(format!(
                "neither CHINWAG_DATA nor {} is set",
                chinwag_os::dirs::DATA_VARIABLES.join(" nor ")
            ))
            .hint("--data DIR")
    })
}

/// Checks that the path of a directory is UTF-8, also with the working directory and links resolved. The API and `--json`
/// have paths as text. The directory need not exist.
///
/// # Errors
/// A usage error if it is not.
pub fn check_utf8(dir: &Path) -> Result<(), Failure> {
    let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    let existing = dir.ancestors().find_map(|ancestor| ancestor.canonicalize().ok());
    match existing.iter().chain([&dir]).find(|path| path.to_str().is_none()) {
        None => Ok(()),
        Some(path) => {
            Err(Failure::new(Kind::BadRequest, format!("the path {} is not valid UTF-8", path.display()))
                .hint("use a directory whose path is UTF-8"))
        }
    }
}

/// The overlay to which the data directory `dir` belongs; `None` if it belongs to none or can't be read.
pub fn overlay_of(dir: &Path) -> Option<OverlayName> {
    DataDir::read_only(dir).credentials().ok().flatten().map(|credentials| credentials.name)
}

/// The root key of the overlay to which the data directory `dir` belongs.
///
/// # Errors
/// If it isn't there, or can't be read.
pub fn root_of(dir: &Path) -> Result<(OverlayName, RootCode), Failure> {
    let data_dir = DataDir::read_only(dir);
    let credentials = data_dir
        .credentials()?
        .ok_or_else(|| Failure::new(Kind::NoOverlay, "this daemon belongs to no overlay yet"))?;
    let root = data_dir.root()?.filter(|root| OverlayId::of_root(&root.id()) == credentials.overlay());
    let root = root.ok_or_else(|| {
        Failure::new(Kind::NotFound, format!("the root key of {} is not on this machine", credentials.name))
            .because("`chinwag init` has shown its code, and has kept it only with --keep-root")
    })?;
    Ok((credentials.name, RootCode(root)))
}

/// Deletes the root key from the data directory `dir`.
///
/// # Errors
/// If the disk refuses.
pub fn remove_root(dir: &Path) -> Result<(), Failure> {
    DataDir::read_only(dir).remove("root.key")
}

/// The default node name: the first label of the host name.
pub fn default_name() -> Name {
    let host = chinwag_os::host_name();
    let word: String = host
        .split('.')
        .next()
        .unwrap_or_default()
        .chars()
        .filter(|c| c.is_ascii_alphanumeric() || "-_".contains(*c))
        .skip_while(|c| !c.is_ascii_alphanumeric())
        .take(32)
        .collect();
    word.parse().unwrap_or_else(|_| "node".parse().expect("a name, because it is one plain word"))
}

impl DataDir {
    /// Opens and locks `dir`. Creates it with mode 0700 if it is missing.
    ///
    /// # Errors
    /// If another process holds the lock (the message contains its pid), the directory can't be created or written,
    /// or its path is not UTF-8.
    pub fn open(dir: &Path) -> Result<Self, Failure> {
        let failed = |what: &str, error: std::io::Error| {
            Failure::new(Kind::Permission, format!("cannot {what} {}", dir.display()))
                .because(error.to_string())
                .hint("use another directory: --data DIR")
        };
        check_utf8(dir)?;
        create_private_dir_all(dir).map_err(|e| failed("create", e))?;
        let dir = dir.canonicalize().map_err(|e| failed("open", e))?;
        let mut lock = open_private(&dir.join("lock")).map_err(|e| failed("write to", e))?;
        match try_lock_patiently(&lock) {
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
        Ok(DataDir { dir, lock: Mutex::new(Some(lock)) })
    }

    /// Opens `dir` read-only: creates no files and doesn't lock it.
    pub(crate) fn read_only(dir: &Path) -> Self {
        DataDir { dir: dir.to_owned(), lock: Mutex::new(None) }
    }

    /// The node's key, if there is one.
    pub(crate) fn identity(&self) -> Result<Option<Keypair>, Failure> {
        self.read_key("identity.key")
    }

    /// Gives the node another key, and with it another id. The old one stays in a file named after it.
    ///
    /// # Errors
    /// If a file can't be read or written.
    pub(crate) fn change_key(&self, key: &Keypair) -> Result<(), Failure> {
        if let Some(old) = self.identity()? {
            self.write_key(&format!("identity-{}.key", old.id()), &old)?;
        }
        self.write_key("identity.key", key)
    }

    /// The Kademlia gateway's key, if the gateway was ever opened.
    pub(crate) fn gateway_identity(&self) -> Result<Option<Keypair>, Failure> {
        self.read_key("gateway.key")
    }

    /// Releases the lock. This process must not write to the directory afterwards.
    pub(crate) fn release(&self) {
        lock(&self.lock).take();
    }

    /// Whether the directory was deleted under the running daemon.
    pub(crate) fn is_deleted(&self) -> bool {
        let lock = lock(&self.lock);
        lock.as_ref().is_some_and(chinwag_os::fs::is_deleted)
    }

    /// The directory.
    pub fn path(&self) -> &Path {
        &self.dir
    }

    /// The path of the store.
    pub fn store_path(&self) -> PathBuf {
        self.dir.join("store.redb")
    }

    /// Writes this node's papers and renames the store's files, so that the next engine starts with an empty store. An engine
    /// that has the store open isn't disturbed. The previous renamed file is replaced.
    ///
    /// # Errors
    /// If a file can't be written or renamed. The store keeps its name then, and there are no papers.
    pub(crate) fn save_credentials_without_store(&self, credentials: &Credentials) -> Result<(), Failure> {
        self.save_credentials(credentials)?;
        self.rename_store(&self.store_path(), &self.store_aside_path()).or_else(|failure| {
            self.remove_papers()?;
            Err(failure)
        })
    }

    /// Reverses [`DataDir::save_credentials_without_store`]. The papers go first: with them, the next start would send the old store's
    /// values to all members.
    ///
    /// # Errors
    /// If a file can't be removed or renamed.
    pub(crate) fn restore_store(&self) -> Result<(), Failure> {
        self.remove_papers()?;
        self.rename_store(&self.store_aside_path(), &self.store_path())
    }

    /// Renames the store and the DHT's records, so that the next engine starts without them. An engine that has them open isn't
    /// disturbed. Previously renamed files are replaced.
    ///
    /// # Errors
    /// If a file can't be renamed. Calling it again renames the rest.
    pub(crate) fn set_databases_aside(&self) -> Result<(), Failure> {
        if self.records_path().exists() {
            self.rename(&self.records_path(), &self.dir.join("records-before-join.redb"))?;
        }
        if self.store_path().exists() {
            self.rename_store(&self.store_path(), &self.store_aside_path())?;
        }
        Ok(())
    }

    /// Renames a store and its journal. On error both keep their names.
    fn rename_store(&self, from: &Path, to: &Path) -> Result<(), Failure> {
        self.rename(from, to)?;
        if !journal_path(from).exists() {
            return Ok(());
        }
        self.rename(&journal_path(from), &journal_path(to)).or_else(|failure| {
            self.rename(to, from)?;
            Err(failure)
        })
    }

    fn store_aside_path(&self) -> PathBuf {
        self.dir.join("store-before-join.redb")
    }

    fn remove_papers(&self) -> Result<(), Failure> {
        self.remove("overlay.toml")
    }

    fn remove(&self, file: &str) -> Result<(), Failure> {
        let path = self.dir.join(file);
        fs::remove_file(&path).and_then(|()| sync_dir(&self.dir)).map_err(|e| {
            Failure::new(Kind::Storage, format!("cannot remove {}", path.display())).because(e.to_string())
        })
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<(), Failure> {
        fs::rename(from, to).and_then(|()| sync_dir(&self.dir)).map_err(|e| {
            Failure::new(Kind::Storage, format!("cannot rename {} to {}", from.display(), to.display()))
                .because(e.to_string())
        })
    }

    /// The path of the DHT's records.
    pub fn records_path(&self) -> PathBuf {
        self.dir.join("records.redb")
    }

    /// The path of the members and the roll.
    pub(crate) fn members_path(&self) -> PathBuf {
        self.dir.join("members")
    }

    /// The path of the latest events.
    pub(crate) fn events_path(&self) -> PathBuf {
        self.dir.join("events.jsonl")
    }

    /// The directory to which [`DataDir::archive`] moves the data of the member `id`.
    pub(crate) fn archive_path(&self, id: NodeId) -> PathBuf {
        self.dir.join(format!("{ARCHIVE_PREFIX}{}", crate::store::convert::id_suffix(&id)))
    }

    /// A directory that [`DataDir::archive`] has made, if there is one.
    pub(crate) fn find_archive(&self) -> Option<PathBuf> {
        let mut entries = fs::read_dir(&self.dir).ok()?.filter_map(Result::ok);
        let archive = entries.find(|entry| entry.file_name().to_string_lossy().starts_with(ARCHIVE_PREFIX));
        archive.map(|entry| entry.path())
    }

    /// Moves the data of the member `id`, which has left its overlay, to a directory of its own, and erases its key. The next start
    /// is that of a new node. The store must be closed.
    ///
    /// # Errors
    /// If a file can't be moved or removed. The next start is then that of a member that has left, which can leave again.
    pub(crate) fn archive(&self, id: NodeId) -> Result<(), Failure> {
        let mut archive = self.archive_path(id);
        // After an interrupted attempt, the new empty store must not replace the archived one.
        while archive.exists() {
            archive.push("again");
        }
        create_private_dir(&archive).map_err(|e| {
            Failure::new(Kind::Storage, format!("cannot create {}", archive.display())).because(e.to_string())
        })?;
        let files = fs::read_dir(&self.dir).map_err(|e| {
            Failure::new(Kind::Storage, format!("cannot read {}", self.dir.display())).because(e.to_string())
        })?;
        let files: Vec<String> =
            files.flatten().filter_map(|file| file.file_name().into_string().ok()).collect();
        for file in &files {
            if ARCHIVED.iter().any(|prefix| file.starts_with(prefix)) {
                self.rename(&self.dir.join(file), &archive.join(file))?;
            } else if file.starts_with("identity-") {
                self.remove(file)?;
            }
        }
        let exists = |file: &&str| self.dir.join(file).exists();
        // The grant goes before the key: a key without a grant is a node on its own, but a grant without its key can't start.
        ["port", "overlay.toml", "identity.key", "members"]
            .into_iter()
            .filter(exists)
            .try_for_each(|file| self.remove(file))
    }

    /// The path of the ages of values that expire.
    pub(crate) fn ages_path(&self) -> PathBuf {
        self.dir.join("ages")
    }

    /// The path of the history.
    pub(crate) fn history_path(&self) -> PathBuf {
        self.dir.join("history")
    }

    /// The node's key. The first call creates it from `entropy`.
    ///
    /// # Errors
    /// If the file can't be read or written, is readable by other users, is not a key, or is missing in a member's home.
    pub fn keypair(&self, entropy: impl FnOnce() -> [u8; 32]) -> Result<Keypair, Failure> {
        if self.identity()?.is_none() && self.credentials()?.is_some() {
            return Err(Failure::new(
                Kind::Storage,
                format!("{} is missing", self.dir.join("identity.key").display()),
            )
            .because("the grant in overlay.toml is valid only with that key")
            .hint("restore it from a backup, or remove overlay.toml and join the overlay again"));
        }
        let key = self.key("identity.key", entropy)?;
        // A crash came between writing a new key and its grant: the old key is still a member, or evicted.
        if let Some(node) =
            self.credentials()?.map(|credentials| credentials.grant.node()).filter(|node| *node != key.id())
            && let Some(old) = self.read_key(&format!("identity-{node}.key"))?
        {
            self.write_key("identity.key", &old)?;
            return Ok(old);
        }
        Ok(key)
    }

    /// The Kademlia gateway's key, separate from the node's because external clients see it. The first call creates it from `entropy`.
    ///
    /// # Errors
    /// As [`DataDir::keypair`].
    pub(crate) fn gateway_keypair(&self, entropy: impl FnOnce() -> [u8; 32]) -> Result<Keypair, Failure> {
        self.key("gateway.key", entropy)
    }

    fn key(&self, file: &str, entropy: impl FnOnce() -> [u8; 32]) -> Result<Keypair, Failure> {
        match self.read_key(file)? {
            Some(key) => Ok(key),
            None => {
                let key = Keypair::from_secret(entropy());
                self.write_key(file, &key)?;
                Ok(key)
            }
        }
    }

    /// The overlay's root key, if this node founded the overlay.
    ///
    /// # Errors
    /// If the file exists but is unusable.
    pub fn root(&self) -> Result<Option<Keypair>, Failure> {
        self.read_key("root.key")
    }

    /// This node's papers; `None` before `init` and `join`.
    ///
    /// # Errors
    /// If the file exists but is unreadable or damaged.
    pub fn credentials(&self) -> Result<Option<Credentials>, Failure> {
        let path = self.dir.join("overlay.toml");
        let Some(text) = read_small(&path)? else { return Ok(None) };
        if let Some(found) = papers_format(&text).filter(|found| *found != PAPERS_FORMAT) {
            return Err(other_format(&path, found, PAPERS_FORMAT));
        }
        let damaged = |why: String| {
            Failure::new(Kind::Storage, format!("{} is damaged", path.display()))
                .because(why)
                .hint("restore it from a backup, or remove it and join the overlay again")
        };
        Credentials::parse(&text).map(Some).map_err(damaged)
    }

    /// Founds an overlay: creates its root key and signs an admin's grant for this node.
    ///
    /// # Errors
    /// If this node already belongs to an overlay, or a file can't be written.
    pub fn init_overlay(
        &self,
        name: OverlayName,
        keeps_root: bool,
        mut entropy: impl FnMut() -> [u8; 32],
    ) -> Result<(Credentials, RootCode), Failure> {
        if let Some(credentials) = self.credentials()? {
            return Err(Failure::new(
                Kind::HasOverlay,
                format!("this daemon already belongs to overlay {}", credentials.name),
            )
            .hint("found the new overlay in another directory: --data DIR"));
        }
        let key = self.keypair(&mut entropy)?;
        if let Some(old) = self.read_key("root.key")? {
            // The papers of this key's overlay were removed, or a crash came between writing the two files. The new overlay
            // needs a new root key, or it would accept all grants of the old one.
            self.write_key(&format!("root-{}.key", OverlayId::of_root(&old.id())), &old)?;
            self.remove("root.key")?;
        }
        let root = Keypair::from_secret(entropy());
        if keeps_root {
            self.write_key("root.key", &root)?;
        }
        let grant = Grant::by_root(&root, key.id(), Role::Admin);
        let credentials = Credentials { name, grant };
        self.save_credentials(&credentials)?;
        Ok((credentials, RootCode(root)))
    }

    /// Writes this node's papers.
    ///
    /// # Errors
    /// If the file can't be written.
    pub fn save_credentials(&self, credentials: &Credentials) -> Result<(), Failure> {
        self.write("overlay.toml", credentials.to_text().as_bytes())
    }

    /// Records that a newer process has this node's key. A start here would have a newer generation still, and stop that process
    /// in turn, so [`DataDir::check_not_superseded`] refuses it.
    ///
    /// # Errors
    /// If the key can't be read, or the file can't be written.
    pub(crate) fn mark_superseded(&self) -> Result<(), Failure> {
        let Some(key) = self.identity()? else { return Ok(()) };
        self.write(SUPERSEDED, format!("{}\n", key.id()).as_bytes())
    }

    /// # Errors
    /// If the directory is marked as superseded and still has the same key.
    pub(crate) fn check_not_superseded(&self) -> Result<(), Failure> {
        match (read_small(&self.dir.join(SUPERSEDED))?, self.identity()?) {
            (Some(id), Some(key)) if id.trim() == key.id().to_string() => Err(self.superseded()),
            _ => Ok(()),
        }
    }

    /// The error of a daemon whose key a newer process has.
    pub(crate) fn superseded(&self) -> Failure {
        let file = self.dir.join(SUPERSEDED);
        Failure::new(Kind::Superseded, "a newer process has taken over this node's key")
            .because(format!("{} was copied, and the copy was started", self.dir.display()))
            .because("one key is one member, so this copy does not run any more")
            .hint("make this machine a member of its own: chinwag join TOKEN --data NEW_DIR")
            .hint(format!("if the other copy is gone for good: rm {}", file.display()))
    }

    /// The last listening port. Reusing it keeps the addresses valid that other members have stored.
    pub(crate) fn last_port(&self) -> Option<u16> {
        read_small(&self.dir.join("port")).ok().flatten()?.trim().parse().ok().filter(|port| *port != 0)
    }

    /// Stores the port for the next start. Without it other members make one failed dial, so errors are ignored.
    pub(crate) fn save_port(&self, port: u16) {
        if self.last_port() != Some(port) {
            let _ = self.write("port", port.to_string().as_bytes());
        }
    }

    /// The name given to the daemon by a flag at an earlier start.
    pub(crate) fn last_name(&self) -> Option<Name> {
        read_small(&self.dir.join("name")).ok().flatten()?.trim().parse().ok()
    }

    /// Stores the name for starts without a flag. Errors are ignored: a disk that refuses this file refuses the store too.
    pub(crate) fn save_name(&self, name: &Name) {
        if self.last_name().as_ref() != Some(name) {
            let _ = self.write("name", format!("{name}\n").as_bytes());
        }
    }

    fn read_key(&self, file: &str) -> Result<Option<Keypair>, Failure> {
        let path = self.dir.join(file);
        let Some(text) = read_small(&path)? else { return Ok(None) };
        if let Some(access) =
            path.metadata().ok().map(|meta| Access::of(&meta)).filter(|access| !access.is_private())
        {
            return Err(Failure::new(
                Kind::Permission,
                format!("{} can be read by others ({access})", path.display()),
            )
            .because("a user who can read this key can impersonate this node")
            .hint(access.restrict_command(&path)));
        }
        let secret =
            hex::decode(text.trim()).and_then(|bytes| <[u8; 32]>::try_from(bytes).ok()).ok_or_else(|| {
                Failure::new(Kind::Storage, format!("{} is not a key", path.display()))
                    .because("a key file holds 64 hexadecimal digits")
                    .hint("restore it from a backup; with a new key this node is a new member")
            })?;
        Ok(Some(Keypair::from_secret(secret)))
    }

    fn write_key(&self, file: &str, key: &Keypair) -> Result<(), Failure> {
        self.write(file, format!("{}\n", hex::encode(&key.secret())).as_bytes())
    }

    fn write(&self, file: &str, bytes: &[u8]) -> Result<(), Failure> {
        let path = self.dir.join(file);
        replace(&path, bytes).and_then(|()| sync_dir(&self.dir)).map_err(|e| {
            Failure::new(Kind::Storage, format!("cannot write {}", path.display())).because(e.to_string())
        })
    }
}

/// Takes the lock; waits up to [`ENDING_MAX`] for a process that is ending.
fn try_lock_patiently(lock: &File) -> Result<(), TryLockError> {
    let give_up = Instant::now() + ENDING_MAX;
    loop {
        match lock.try_lock() {
            Err(TryLockError::WouldBlock) if Instant::now() < give_up => std::thread::sleep(ENDING_MAX / 20),
            other => return other,
        }
    }
}

fn read_small(path: &Path) -> Result<Option<String>, Failure> {
    let unreadable =
        |why: String| Failure::new(Kind::Storage, format!("cannot read {}", path.display())).because(why);
    let file = match File::open(path) {
        Ok(file) => file,
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(unreadable(e.to_string())),
    };
    let mut text = String::new();
    file.take(PAPERS_BYTES_MAX + 1).read_to_string(&mut text).map_err(|e| unreadable(e.to_string()))?;
    if text.len() as u64 > PAPERS_BYTES_MAX {
        return Err(unreadable(format!("the file is larger than {PAPERS_BYTES_MAX} bytes")));
    }
    Ok(Some(text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    fn entropy() -> impl FnMut() -> [u8; 32] {
        let mut n = 0;
        move || {
            n += 1;
            [n; 32]
        }
    }

    #[test]
    fn a_home_keeps_its_key_and_its_papers() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = DataDir::open(dir.path()).unwrap();
        assert_eq!(data_dir.credentials(), Ok(None));
        let (credentials, _) = data_dir.init_overlay("home".parse().unwrap(), true, entropy()).unwrap();
        let id = data_dir.keypair(|| panic!("the key is there")).unwrap().id();
        drop(data_dir);

        let data_dir = DataDir::open(dir.path()).unwrap();
        assert_eq!(data_dir.credentials(), Ok(Some(credentials.clone())));
        assert_eq!(credentials.grant.verify(credentials.overlay(), id), Ok(Role::Admin));
        let again = data_dir.init_overlay("other".parse().unwrap(), true, entropy()).unwrap_err();
        assert!(again.to_string().contains("already belongs to overlay home"), "{again}");
        for file in ["identity.key", "root.key", "overlay.toml", "lock"] {
            let mode = fs::metadata(dir.path().join(file)).unwrap().permissions().mode() & 0o777;
            assert_eq!(mode, 0o600, "{file}");
        }
    }

    #[test]
    fn a_store_is_set_aside_only_with_papers_and_comes_back_without_them() {
        let (dir, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (credentials, _) = DataDir::open(other.path())
            .unwrap()
            .init_overlay("home".parse().unwrap(), true, entropy())
            .unwrap();
        let data_dir = DataDir::open(dir.path()).unwrap();
        data_dir.save_credentials_without_store(&credentials).unwrap_err();
        assert_eq!(data_dir.credentials(), Ok(None), "there is no store to rename");

        fs::write(data_dir.store_path(), "keys").unwrap();
        let journal = journal_path(&data_dir.store_path());
        fs::write(&journal, "latest keys").unwrap();
        // A directory in the way of the temporary file stands for a full disk.
        let in_the_way = dir.path().join("overlay.toml.new");
        fs::create_dir(&in_the_way).unwrap();
        data_dir.save_credentials_without_store(&credentials).unwrap_err();
        assert_eq!(fs::read_to_string(data_dir.store_path()).unwrap(), "keys");
        fs::remove_dir(&in_the_way).unwrap();

        data_dir.save_credentials_without_store(&credentials).unwrap();
        assert!(!data_dir.store_path().exists() && data_dir.credentials() == Ok(Some(credentials)));
        fs::write(data_dir.store_path(), "the overlay's").unwrap();
        fs::write(&journal, "the overlay's").unwrap();
        data_dir.restore_store().unwrap();
        assert_eq!(fs::read_to_string(&journal).unwrap(), "latest keys");
        assert_eq!(data_dir.credentials(), Ok(None));
        assert_eq!(fs::read_to_string(data_dir.store_path()).unwrap(), "keys");
    }

    #[test]
    fn the_lost_key_of_a_member_is_not_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = DataDir::open(dir.path()).unwrap();
        data_dir.init_overlay("home".parse().unwrap(), true, entropy()).unwrap();
        fs::remove_file(dir.path().join("identity.key")).unwrap();
        let error = data_dir.keypair(|| [9; 32]).unwrap_err();
        assert!(error.message.ends_with("identity.key is missing"), "{error}");
        assert!(!dir.path().join("identity.key").exists());
    }

    #[test]
    fn a_second_process_is_refused_with_the_pid_of_the_first() {
        let dir = tempfile::tempdir().unwrap();
        let _home = DataDir::open(dir.path()).unwrap();
        // A second open file has a lock of its own, as in a second process.
        let error = DataDir::open(dir.path()).unwrap_err();
        assert!(error.to_string().contains(&format!("pid {}", std::process::id())), "{error}");
        assert_eq!(error.exit().code(), 4);
    }

    #[test]
    fn papers_of_another_format_are_not_called_damaged() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = DataDir::open(dir.path()).unwrap();
        for (text, says) in [("grant = \"00\"", "an older chinwagd"), ("format = 1000", "a newer chinwagd")] {
            fs::write(dir.path().join("overlay.toml"), text).unwrap();
            let error = data_dir.credentials().unwrap_err();
            assert!(error.message.contains(says), "{error}");
        }
    }

    #[test]
    fn a_superseded_home_is_refused_until_it_has_another_key() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = DataDir::open(dir.path()).unwrap();
        data_dir.keypair(|| [1; 32]).unwrap();
        assert_eq!(data_dir.check_not_superseded(), Ok(()));
        data_dir.mark_superseded().unwrap();
        assert_eq!(data_dir.check_not_superseded().unwrap_err().kind, Kind::Superseded);
        data_dir.change_key(&Keypair::from_secret([2; 32])).unwrap();
        assert_eq!(data_dir.check_not_superseded(), Ok(()));
    }

    #[test]
    fn damaged_files_are_reported_and_not_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = DataDir::open(dir.path()).unwrap();
        data_dir.init_overlay("home".parse().unwrap(), true, entropy()).unwrap();
        let credentials = dir.path().join("overlay.toml");
        for text in [
            "",
            "name = \"home\"",
            "nonsense",
            "format = 2\nname = \"home\"\nid = \"00\"\nrole = \"admin\"\ngrant = \"0\"\n",
        ] {
            fs::write(&credentials, text).unwrap();
            let error = data_dir.credentials().unwrap_err();
            assert!(error.to_string().contains("damaged"), "{error}");
            assert_eq!(fs::read_to_string(&credentials).unwrap(), text, "it is left as it was");
        }
        fs::write(dir.path().join("identity.key"), "zz").unwrap();
        assert!(data_dir.keypair(|| [1; 32]).unwrap_err().to_string().contains("not a key"));
        fs::set_permissions(dir.path().join("identity.key"), fs::Permissions::from_mode(0o644)).unwrap();
        assert!(data_dir.keypair(|| [1; 32]).unwrap_err().to_string().contains("mode 644"));
    }
}
