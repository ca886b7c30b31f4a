//! File locks on daemon names, which keep the names of a user's daemons unique.

use super::entry::read;
use super::{Entry, Runtime, RuntimeError, SUFFIX_MAX};
use crate::schema::to_json;
use chinwag_base::limits::NAME_BYTES_MAX;
use chinwag_base::{Digest, Name};
use chinwag_os::fs::{is_device_name, open_untrusted, private_options};
use chinwag_os::{process, socket};
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

/// This process's exclusive claim on a daemon name.
/// Dropping the claim frees the name, and removes the entry and the socket.
#[derive(Debug)]
pub struct Claim {
    name: Name,
    file: PathBuf,
    socket: PathBuf,
    /// The lock file, locked for as long as the claim lives. The operating system unlocks it whenever the
    /// process ends, so a dead process never keeps a name and a slow process never loses its name.
    _lock: File,
}

impl Runtime {
    /// Claims the name `wanted`, or the first free name of `wanted-2`, `wanted-3`, ….
    /// Removes stale files of that name, and creates the directory if it is missing.
    ///
    /// The file system decides which names are equal: on macOS and Windows `Ada` takes `ada` too.
    /// A name that Windows reserves for a device, such as `con`, counts as taken.
    ///
    /// # Errors
    /// If the directory is not usable, or all suffixes are taken.
    pub fn claim(&self, wanted: &Name) -> Result<Claim, RuntimeError> {
        self.create()?;
        // `con.a-2` is a device too, so a suffix alone doesn't help.
        let without_dots =
            wanted.as_str().replace('.', "-").parse().ok().filter(|_| is_device_name(wanted.as_str()));
        let names = (1..=SUFFIX_MAX).map(|number| suffixed(without_dots.as_ref().unwrap_or(wanted), number));
        for name in names.filter(|name| !is_device_name(name.as_str())) {
            if let Some(claim) = self.try_claim(name)? {
                return Ok(claim);
            }
        }
        Err(RuntimeError::Taken { name: wanted.to_string() })
    }

    fn try_claim(&self, name: Name) -> Result<Option<Claim>, RuntimeError> {
        let lock = self.path().join(format!(".{name}.lock"));
        let failed = |what, path: &Path, error| RuntimeError::Io { what, path: path.to_owned(), error };

        let held = private_options()
            .create(true)
            .truncate(false)
            .write(true)
            .open(&lock)
            .map_err(|error| failed("open", &lock, error))?;
        match held.try_lock() {
            Ok(()) => {}
            Err(std::fs::TryLockError::WouldBlock) => return Ok(None),
            Err(std::fs::TryLockError::Error(error)) => return Err(failed("lock", &lock, error)),
        }

        let file = self.path().join(format!("{name}.json"));
        let socket = self.socket_of(&name)?;
        // The lock is free, so the name's files are stale, unless a temp-file cleaner has deleted the lock
        // file of a running daemon.
        if read(&file).is_ok_and(|e| process::is_running(e.pid) && socket::is_listening(&e.socket)) {
            return Ok(None);
        }

        if is_foreign(&file) {
            return Err(failed("replace", &file, io::Error::other("it is not the entry of a daemon")));
        }
        for path in [&file, &socket] {
            remove(path).map_err(|error| failed("remove", path, error))?;
        }
        Ok(Some(Claim { name, file, socket, _lock: held }))
    }

    /// The socket path for this name: `NAME.sock`, or a hash of the name where that would be too long.
    fn socket_of(&self, name: &Name) -> Result<PathBuf, RuntimeError> {
        let hash = Digest::of("socket", name.as_str().as_bytes()).to_string();
        [format!("{name}.sock"), format!("{}.sock", &hash[..8])]
            .into_iter()
            .map(|file| self.path().join(file))
            .find(|path| path.as_os_str().len() <= socket::PATH_BYTES_MAX)
            .ok_or_else(|| RuntimeError::PathTooLong { path: self.path().to_owned() })
    }
}

impl Claim {
    /// The claimed name, possibly with a suffix.
    pub fn name(&self) -> &Name {
        &self.name
    }

    /// The socket path on which the daemon must listen.
    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// Whether the daemon's entry file exists, so that clients can find the daemon.
    pub fn is_published(&self) -> bool {
        self.file.exists()
    }

    /// Removes the entry, so that clients don't connect to a daemon that is shutting down.
    /// The name stays claimed.
    pub fn withdraw(&self) {
        let _ = remove(&self.file);
    }

    /// Writes or replaces the entry file atomically. Call this only once the socket listens, because a client
    /// that finds the entry connects at once.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn publish(&self, entry: &Entry) -> io::Result<()> {
        let draft = self.file.with_extension("draft");
        remove(&draft)?;
        let mut file = private_options().create_new(true).write(true).open(&draft)?;
        file.write_all(to_json(entry).as_bytes())?;
        file.write_all(b"\n")?;
        drop(file);
        chinwag_os::fs::rename(&draft, &self.file)
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        // Remove the entry first, so that no client connects to a socket that is about to be removed. Keep
        // the lock file: removing it while another process opens it would let two processes lock the same
        // name.
        let _ = remove(&self.file);
        let _ = remove(&self.socket);
    }
}

/// Whether a user has a file at the `path` of an entry. An entry begins with its schema, also that of another
/// release. A power cut may leave it empty, or with zeros.
fn is_foreign(path: &Path) -> bool {
    const START: &[u8] = br#"{"schema":"chinwag."#;
    let mut head = Vec::new();
    let _unreadable =
        open_untrusted(path).and_then(|file| file.take(START.len() as u64).read_to_end(&mut head));
    !START.starts_with(&head) && head.iter().any(|byte| *byte != 0)
}

fn remove(path: &Path) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Appends `-NUMBER` to the name, truncating the name to stay within the length limit.
/// Number 1 leaves the name unchanged.
fn suffixed(name: &Name, number: u32) -> Name {
    if number == 1 {
        return name.clone();
    }
    let suffix = format!("-{number}");
    let kept = name.as_str().len().min(NAME_BYTES_MAX - suffix.len());
    // A name is ASCII, so slicing at any byte is safe.
    format!("{}{suffix}", &name.as_str()[..kept])
        .parse()
        .expect("a name, because it starts as one, fits, and a suffix has a dash and digits only")
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::NodeId;
    use chinwag_os::socket::LocalListener;

    fn entry(claim: &Claim) -> Entry {
        Entry {
            name: claim.name().clone(),
            pid: std::process::id(),
            socket: claim.socket().to_owned(),
            data: "/d".into(),
            overlay: None,
            overlay_name: None,
            id: NodeId::from_bytes([7; 32]),
            addresses: Vec::new(),
        }
    }

    fn name(text: &str) -> Name {
        text.parse().unwrap()
    }

    #[tokio::test]
    async fn a_taken_name_gets_a_suffix_and_a_dropped_claim_frees_it() {
        let dir = tempfile::tempdir().unwrap();
        let runtime = Runtime::at(dir.path().join("r"));
        let first = runtime.claim(&name("alpha")).unwrap();
        let second = runtime.claim(&name("alpha")).unwrap();
        assert_eq!((first.name().as_str(), second.name().as_str()), ("alpha", "alpha-2"));

        let _listener = LocalListener::bind(first.socket()).unwrap();
        first.publish(&entry(&first)).unwrap();
        first.publish(&entry(&first)).unwrap();
        assert_eq!(runtime.list().unwrap().live, [entry(&first)]);

        first.withdraw();
        let listing = runtime.list().unwrap();
        assert!(listing.live.is_empty() && listing.stale.is_empty(), "{listing:?}");
        assert_eq!(runtime.claim(&name("alpha")).unwrap().name().as_str(), "alpha-3", "it stays taken");

        drop(first);
        assert!(runtime.list().unwrap().live.is_empty());
        assert_eq!(runtime.claim(&name("alpha")).unwrap().name().as_str(), "alpha");
    }

    #[test]
    fn a_claim_replaces_a_damaged_entry_but_not_a_users_file() {
        let dir = tempfile::tempdir().unwrap();
        let runtime = Runtime::at(dir.path().join("r"));
        drop(runtime.claim(&name("alpha")).unwrap());
        let file = runtime.path().join("alpha.json");
        for (text, is_ours) in [("", true), ("\0\0", true), (r#"{"sche"#, true), (r#"{"age":3}"#, false)] {
            std::fs::write(&file, text).unwrap();
            assert_eq!((runtime.claim(&name("alpha")).is_ok(), file.exists()), (is_ours, !is_ours), "{text}");
        }
    }

    #[tokio::test]
    async fn a_claim_removes_the_stale_files_of_a_dead_daemon() {
        let dir = tempfile::tempdir().unwrap();
        let runtime = Runtime::at(dir.path().join("r"));
        let claim = runtime.claim(&name("alpha")).unwrap();
        // Simulate `kill -9`: the lock is released, but the entry and the socket remain.
        drop(LocalListener::bind(claim.socket()).unwrap());
        claim.publish(&entry(&claim)).unwrap();
        let json = std::fs::read(runtime.path().join("alpha.json")).unwrap();
        let socket = claim.socket().to_owned();
        drop(claim);
        std::fs::write(runtime.path().join("alpha.json"), json).unwrap();
        drop(LocalListener::bind(&socket).unwrap());

        let claim = runtime.claim(&name("alpha")).unwrap();
        assert_eq!(claim.name().as_str(), "alpha");
        assert!(!socket.exists(), "free to listen on");
    }

    #[tokio::test]
    #[cfg(unix)]
    async fn socket_paths_stay_within_the_os_length_limit() {
        let dir = tempfile::tempdir().unwrap();
        let long = name(&"n".repeat(63));
        let deep = dir.path().join("d".repeat(socket::PATH_BYTES_MAX - dir.path().as_os_str().len() - 15));
        let claim = Runtime::at(&deep).claim(&long).unwrap();
        assert!(claim.socket().as_os_str().len() <= socket::PATH_BYTES_MAX);
        LocalListener::bind(claim.socket()).unwrap();
        let deeper = dir.path().join("d".repeat(socket::PATH_BYTES_MAX));
        assert!(matches!(Runtime::at(&deeper).claim(&long), Err(RuntimeError::PathTooLong { .. })));
    }

    #[tokio::test]
    async fn device_names_and_names_that_differ_in_case_get_files_of_their_own() {
        let dir = tempfile::tempdir().unwrap();
        let runtime = Runtime::at(dir.path().join("r"));
        let daemons = ["ada", "Ada", "con", "nul.home"].map(|wanted| {
            let claim = runtime.claim(&name(wanted)).unwrap();
            let listener = LocalListener::bind(claim.socket()).unwrap();
            claim.publish(&entry(&claim)).unwrap();
            (claim, listener)
        });
        assert_eq!(runtime.list().unwrap().live.len(), daemons.len());
    }

    #[test]
    fn a_suffixed_name_stays_within_the_length_limit() {
        assert_eq!(suffixed(&name("alpha"), 12).as_str(), "alpha-12");
        let long = suffixed(&name(&"n".repeat(63)), 99);
        assert_eq!(long.as_str().len(), 63);
        assert!(long.as_str().ends_with("-99"));
    }
}
