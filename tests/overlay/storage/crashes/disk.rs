//! A directory that behaves as a disk with a volatile cache, and needs no root.
//!
//! A preloaded library (`fsync.c`) hands each fsync to a thread of the test, which copies the file's bytes or
//! the directory's names. After a crash the directory is rebuilt from these copies.
//! POSIX promises no more, so this finds a missing fsync that ext4 forgives. Torn writes are not modelled.

use chinwag_harness::process;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};

/// The line that ends a disk's thread.
const END: &str = "end\n";
/// The library sends this instead of a path for a `syncfs`, which counts as one fsync of everything.
const ALL: &str = "all";

/// What a crash does to the changes that no fsync has covered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Loss {
    /// All are lost.
    Everything,
    /// The bytes of files are lost, and names are kept: the file system's journal has committed.
    Bytes,
    /// All are kept, as after `kill -9`.
    Nothing,
}

pub(super) struct Disk {
    socket: PathBuf,
    state: Arc<Mutex<State>>,
}

struct State {
    root: PathBuf,
    power: Power,
    ignores_fsync: bool,
    /// The synced bytes of each file, by inode.
    bytes: BTreeMap<u64, Vec<u8>>,
    /// The synced entries of each directory, by inode.
    names: BTreeMap<u64, Vec<Entry>>,
    /// An open file keeps its inode from being reused.
    open: BTreeMap<u64, File>,
}

enum Power {
    On,
    /// This many fsyncs still succeed.
    Failing(usize),
    /// No fsync returns. These callers wait.
    Stalled(Vec<UnixStream>),
    Off,
}

struct Entry {
    name: OsString,
    metadata: fs::Metadata,
}

/// Compiles the library once, and returns its path.
pub(super) fn library() -> &'static Path {
    static LIBRARY: OnceLock<PathBuf> = OnceLock::new();
    LIBRARY.get_or_init(|| {
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/storage/crashes/fsync.c");
        let library = Path::new(env!("CARGO_TARGET_TMPDIR")).join("fsync.so");
        // Another test process may be loading the library.
        let own = library.with_extension(std::process::id().to_string());
        assert!(
            process::build_tool("cc")
                .args(["-shared", "-fPIC", source, "-o"])
                .arg(&own)
                .status()
                .unwrap()
                .success()
        );
        fs::rename(own, &library).unwrap();
        library
    })
}

impl Disk {
    /// Creates the directory `root`, and serves the library's calls at `socket`.
    pub(super) fn create(root: &Path, socket: &Path) -> Self {
        fs::create_dir(root).unwrap();
        let root = root.canonicalize().unwrap();
        let (bytes, names, open) = Default::default();
        let state =
            Arc::new(Mutex::new(State { root, power: Power::On, ignores_fsync: false, bytes, names, open }));
        let listener = UnixListener::bind(socket).unwrap();
        let shared = state.clone();
        std::thread::spawn(move || {
            for caller in listener.incoming().flatten() {
                let mut line = String::new();
                let _ = BufReader::new(&caller).read_line(&mut line);
                if line == END {
                    return;
                }
                // An error means that the caller was killed.
                let _ = shared.lock().unwrap().on_fsync(caller, Path::new(line.trim_end()));
            }
        });
        Disk { socket: socket.to_owned(), state }
    }

    /// Lets `count` more fsyncs succeed, and all later ones wait.
    pub(super) fn stall_after(&self, count: usize) {
        self.state.lock().unwrap().power = Power::Failing(count);
    }

    /// From now on, an fsync that succeeds stores nothing.
    pub(super) fn ignore_fsync(&self) {
        self.state.lock().unwrap().ignores_fsync = true;
    }

    pub(super) fn is_stalled(&self) -> bool {
        matches!(self.state.lock().unwrap().power, Power::Stalled(_))
    }

    /// Kills each process that waits for an fsync, or calls it later.
    pub(super) fn turn_off(&self) {
        self.state.lock().unwrap().power = Power::Off;
    }

    /// Applies the `loss` to the directory, which no process may have open.
    pub(super) fn turn_on(&self, loss: Loss) {
        let mut state = self.state.lock().unwrap();
        state.power = Power::On;
        if loss == Loss::Nothing {
            return;
        }
        let root = state.root.clone();
        if loss == Loss::Bytes {
            state.sync_tree(&root, false);
        }
        let inode = root.metadata().unwrap().ino();
        fs::remove_dir_all(&root).unwrap();
        state.rebuild(&root, inode);
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = UnixStream::connect(&self.socket).and_then(|mut thread| thread.write_all(END.as_bytes()));
    }
}

impl State {
    fn on_fsync(&mut self, mut caller: UnixStream, file: &Path) -> io::Result<()> {
        let is_all = file == Path::new(ALL);
        if is_all || fs::read_link(file)?.starts_with(&self.root) {
            match &mut self.power {
                Power::On => {}
                Power::Failing(0) => {
                    self.power = Power::Stalled(vec![caller]);
                    return Ok(());
                }
                Power::Failing(count) => *count -= 1,
                Power::Stalled(callers) => {
                    callers.push(caller);
                    return Ok(());
                }
                Power::Off => return Ok(()),
            }
            match (self.ignores_fsync, is_all) {
                (true, _) => {}
                (false, true) => self.sync_tree(&self.root.clone(), true),
                (false, false) => self.sync(file)?,
            }
        }
        caller.write_all(b"y")
    }

    fn sync(&mut self, path: &Path) -> io::Result<()> {
        let metadata = self.hold(path)?;
        if metadata.is_dir() {
            let names: Vec<OsString> = fs::read_dir(path)?.flatten().map(|entry| entry.file_name()).collect();
            // Another thread may have renamed a file meanwhile.
            let entry = |name: OsString| Some(Entry { metadata: self.hold(&path.join(&name)).ok()?, name });
            let entries = names.into_iter().filter_map(entry).collect();
            self.names.insert(metadata.ino(), entries);
        } else {
            self.bytes.insert(metadata.ino(), fs::read(path)?);
        }
        Ok(())
    }

    fn hold(&mut self, path: &Path) -> io::Result<fs::Metadata> {
        let file = File::open(path)?;
        let metadata = file.metadata()?;
        self.open.insert(metadata.ino(), file);
        Ok(metadata)
    }

    fn sync_tree(&mut self, dir: &Path, with_bytes: bool) {
        self.sync(dir).unwrap();
        for path in fs::read_dir(dir).unwrap().flatten().map(|entry| entry.path()) {
            if path.is_dir() {
                self.sync_tree(&path, with_bytes);
            } else if with_bytes {
                // The daemon may have removed the file meanwhile.
                let _ = self.sync(&path);
            }
        }
    }

    fn rebuild(&self, dir: &Path, inode: u64) {
        fs::create_dir(dir).unwrap();
        for Entry { name, metadata } in self.names.get(&inode).into_iter().flatten() {
            let path = dir.join(name);
            if metadata.is_dir() {
                self.rebuild(&path, metadata.ino());
            } else {
                fs::write(&path, self.bytes.get(&metadata.ino()).map_or(&[][..], Vec::as_slice)).unwrap();
            }
            fs::set_permissions(path, metadata.permissions()).unwrap();
        }
    }
}
