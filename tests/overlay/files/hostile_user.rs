//! Root runs commands in the directory of a user who keeps exchanging each name that they use. Skipped
//! without root.
//!
//! The user's links lead to root's directory `vault`, which has an entry for each of those names. inotify
//! reports every read and every change there, whether or not the user gains from it.

use chinwag_base::BlobHash;
use chinwag_harness::random::Rng;
use chinwag_harness::settings::can_run;
use chinwag_harness::{Daemon, TestEnv, set};
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::process::{Gid, Uid};
use std::fs::{self, File, Permissions};
use std::io::{BufRead as _, BufReader};
use std::mem::DropGuard;
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::{PermissionsExt as _, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};

const USER: u32 = 1_000_000_007;
/// The content of the user's files.
const MINE: &str = "mine";
/// A directory of root within the user's. The user can rename it, but can't empty it.
const BACKUPS: &str = "backups";
/// The user's entries, which all commands use. Each run has its own `home`, and the paths start there.
const USERS_DIRS: [&str; 3] = ["app", "app/source", "app/source/inner"];
const USERS_FILES: [&str; 3] = ["app/conf", "app/source/file", "app/source/inner/file"];

/// The part file of `name`, or with the extension `folder` the directory in which it is unpacked.
fn hidden(name: &str, extension: &str) -> String {
    format!("app/.chinwag-{:.16}.{extension}", BlobHash::of(name.as_bytes()).to_string())
}

/// The copy that a watch keeps of `conf`.
fn kept_copy() -> String {
    format!("app/.conf.{:.8}~", BlobHash::of(MINE.as_bytes()).to_string())
}

/// Root's directory, for one run.
///
/// inotify doesn't say which process has read it, and a backup or an indexer may walk `/tmp` at any time. A
/// program that follows no link must list the vault's parent to find it, and no link of the user leads there.
struct Vault {
    path: PathBuf,
    events: OwnedFd,
    parent_watch: i32,
    parent: tempfile::TempDir,
}

impl Vault {
    fn create_in(dir: &Path) -> Self {
        let parent = tempfile::tempdir_in(dir).unwrap();
        let events = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC).unwrap();
        let parent_watch = inotify::add_watch(&events, parent.path(), WatchFlags::ACCESS).unwrap();

        let path = parent.path().join("vault");
        let dirs = ["", "inner", "source", "source/inner"].map(|dir| path.join(dir));
        for dir in &dirs {
            fs::create_dir(dir).unwrap();
            fs::write(dir.join("file"), "secret").unwrap();
        }
        fs::write(path.join("conf"), "secret").unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o700)).unwrap();

        // To refuse a link to a directory, root opens that directory and looks at its owner.
        let uses = WatchFlags::ALL_EVENTS - WatchFlags::OPEN - WatchFlags::CLOSE_NOWRITE;
        for dir in &dirs {
            inotify::add_watch(&events, dir, uses).unwrap();
        }
        Vault { path, events, parent_watch, parent }
    }

    /// The reads and changes since the last call. `None` if another program has disturbed the watch, and may
    /// have done all of them.
    fn uses(&self) -> Option<Vec<String>> {
        let mut buffer = [MaybeUninit::uninit(); 4_096];
        let mut reader = inotify::Reader::new(&self.events, &mut buffer);
        let mut found = Vec::new();
        let mut is_disturbed = false;
        while let Ok(event) = reader.next() {
            is_disturbed |= event.wd() == self.parent_watch && event.file_name().is_none();
            if is_disturbed && event.events().contains(ReadFlags::ACCESS) {
                continue;
            }
            found.push(format!(
                "{:?} {}",
                event.events(),
                event.file_name().unwrap_or_default().to_string_lossy()
            ));
        }
        (!is_disturbed || !found.is_empty()).then_some(found)
    }
}

struct Machine {
    env: TestEnv,
    _daemon: Daemon,
}

impl Machine {
    async fn new() -> Option<Self> {
        if !can_run(&format!("setpriv --reuid {USER} --regid {USER} --clear-groups true")) {
            return None;
        }
        let env = TestEnv::new();
        fs::set_permissions(env.path(), Permissions::from_mode(0o755)).unwrap();
        let daemon = env.start_founder("ada").await;
        daemon.write(vec![set("key", "value")]).await.unwrap();
        fs::create_dir_all(env.path().join("photos/inner")).unwrap();
        for file in ["note", "photos/inner/file"] {
            fs::write(env.path().join(file), "text").unwrap();
        }
        env.run("file put note photos").await.exits(0);
        Some(Machine { env, _daemon: daemon })
    }

    fn create_home(&self) -> tempfile::TempDir {
        let home = tempfile::tempdir_in(self.env.path()).unwrap();
        let at = |path: &str| home.path().join(path);
        USERS_DIRS.iter().for_each(|dir| fs::create_dir(at(dir)).unwrap());
        USERS_FILES.iter().for_each(|file| fs::write(at(file), MINE).unwrap());
        for path in [""].into_iter().chain(USERS_DIRS).chain(USERS_FILES) {
            chown(at(path), Some(USER), Some(USER)).unwrap();
        }
        home
    }

    /// Returns whether the command has done its work.
    fn run(&self, home: &Path, line: &str) -> bool {
        let mut command = self.env.chinwag();
        command.args(line.split(' ')).current_dir(home).stdout(Stdio::piped()).stderr(Stdio::null());
        if !line.starts_with("watch") {
            return command.output().unwrap().status.success();
        }
        // A watch prints a line after each attempt. It exits instead if it finds a directory at the start.
        let mut watch = command.spawn().unwrap();
        let first = BufReader::new(watch.stdout.take().unwrap()).lines().next();
        watch.kill().unwrap();
        watch.wait().unwrap();
        first.is_some_and(|line| line.unwrap().contains("wrote"))
    }

    /// Runs the command `runs` times while the user exchanges `names`. Returns the first harm that is done.
    /// A run that another program has disturbed is repeated.
    fn attack(&self, line: &str, names: &[&str], decoys: &[Decoy], runs: usize) -> Option<String> {
        assert!(self.run(self.create_home().path(), line), "{line} fails without an attack");
        let mut rng = Rng::from_env();
        let (mut successes, mut disturbed) = (0, 0);
        // A run that fails early tests little, so there are further ones until one has succeeded.
        let mut run = 0;
        while run < runs + disturbed || successes == 0 {
            run += 1;
            assert!(
                run <= 20 * runs,
                "{line}: {successes} runs reached the last step, {disturbed} were disturbed"
            );
            let home = self.create_home();
            let backups = home.path().join("app").join(BACKUPS);
            fs::create_dir(&backups).unwrap();
            fs::write(backups.join("file"), "secret").unwrap();
            let backups = File::open(backups).unwrap();
            let mode = backups.metadata().unwrap().permissions();

            let vault = Vault::create_in(self.env.path());
            let attacker = Attacker { home: home.path(), vault: &vault.path, names, decoys };
            let is_over = AtomicBool::new(false);
            let has_succeeded = std::thread::scope(|scope| {
                scope.spawn(|| attacker.run(&mut rng, &is_over));
                // Stops the attacker also after a panic.
                let _stop = DropGuard::new(&is_over, |is_over| is_over.store(true, Ordering::Relaxed));
                self.run(home.path(), line)
            });

            let left = path_of(&backups).read_dir().unwrap().map(|entry| entry.unwrap().file_name());
            if !left.eq(["file"]) || backups.metadata().unwrap().permissions() != mode {
                return Some(format!("{line}, run {run}: root has changed its {BACKUPS}"));
            }
            let Some(uses) = vault.uses() else {
                disturbed += 1;
                continue;
            };
            if !uses.is_empty() {
                return Some(format!("{line}, run {run}: root has used its vault: {uses:?}"));
            }
            successes += usize::from(has_succeeded);
        }
        eprintln!("{line}: {successes} of {run} runs succeeded, {disturbed} were disturbed");
        None
    }
}

/// A path that leads to an open directory, whatever its name is by now.
fn path_of(dir: &File) -> PathBuf {
    format!("/proc/self/fd/{}", dir.as_raw_fd()).into()
}

/// An entry that the user puts in the place of another.
#[derive(Clone, Copy)]
enum Decoy {
    LinkToFile,
    LinkToDir,
    File,
    Dir,
    Backups,
}

const ALL_DECOYS: [Decoy; 5] = [Decoy::LinkToFile, Decoy::LinkToDir, Decoy::File, Decoy::Dir, Decoy::Backups];

struct Attacker<'a> {
    home: &'a Path,
    vault: &'a Path,
    names: &'a [&'a str],
    decoys: &'a [Decoy],
}

impl Attacker<'_> {
    /// Makes this thread the user's, and attacks one name after the other.
    fn run(&self, rng: &mut Rng, is_over: &AtomicBool) {
        rustix::thread::set_thread_groups(&[]).unwrap();
        rustix::thread::set_thread_gid(Gid::from_raw(USER)).unwrap();
        rustix::thread::set_thread_uid(Uid::from_raw(USER)).unwrap();
        let mut index_below = |len: usize| rng.number_below(len as u64) as usize;
        let mut round = 0;
        while !is_over.load(Ordering::Relaxed) {
            round += 1;
            let path = self.home.join(self.names[index_below(self.names.len())]);
            let decoy = path.with_file_name(format!("decoy-{round}"));
            // Root may have changed any entry meanwhile, so each step may fail.
            let _ = match self.decoys[index_below(self.decoys.len())] {
                Decoy::LinkToFile => symlink(self.vault.join("conf"), &decoy),
                Decoy::LinkToDir => symlink(self.vault, &decoy),
                Decoy::File => fs::write(&decoy, MINE),
                Decoy::Dir => fs::create_dir(&decoy),
                Decoy::Backups => {
                    // Under a name that root has typed, root's own directory would be the right one to use.
                    if path.extension().is_some_and(|extension| extension == "folder") {
                        exchange(&path, &path.with_file_name(BACKUPS));
                    }
                    continue;
                }
            };
            exchange(&path, &decoy);
            let _ = fs::remove_file(&decoy).or_else(|_| fs::remove_dir(&decoy));
        }
    }
}

/// Puts `decoy` at `path` and takes it back, several times. `path` may be free.
fn exchange(path: &Path, decoy: &Path) {
    let rename = |from, to, flags| renameat_with(CWD, from, CWD, to, flags).is_ok();
    for _ in 0..10 {
        if rename(decoy, path, RenameFlags::EXCHANGE) {
            rename(decoy, path, RenameFlags::EXCHANGE);
        } else if rename(decoy, path, RenameFlags::NOREPLACE) {
            rename(path, decoy, RenameFlags::NOREPLACE);
        }
    }
}

#[test]
fn the_vault_tells_a_use_of_its_path_from_a_walk_of_its_parent() {
    let dir = tempfile::tempdir().unwrap();
    let vault = Vault::create_in(dir.path());
    let conf = vault.path.join("conf");
    fs::read(&conf).unwrap();
    assert_ne!(vault.uses(), Some(Vec::new()));

    let walk = || (vault.parent.path().read_dir().unwrap().count(), fs::read(&conf).unwrap());
    walk();
    assert_eq!(vault.uses(), None);
    walk();
    fs::remove_file(&conf).unwrap();
    assert_eq!(vault.uses().unwrap(), ["ReadFlags(DELETE) conf"]);
}

#[tokio::test]
async fn roots_watch_copies_no_file_of_root_for_the_owner_of_the_directory() {
    let Some(machine) = Machine::new().await else { return };
    assert_eq!(machine.attack("watch key --to app/conf", &["app/conf"], &[Decoy::LinkToFile], 60), None);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_user_who_exchanges_each_name_steers_no_command_of_root() {
    let Some(machine) = Machine::new().await else { return };
    let conf_part = hidden("conf", "part");
    let commands: [(&str, &[&str]); 6] = [
        ("get key -o app/conf", &["app", "app/conf", &conf_part]),
        ("watch key --to app/conf", &["app", "app/conf", &conf_part, &kept_copy()]),
        ("file get note -o app/conf", &["app", "app/conf", &conf_part]),
        ("file get note -o app", &["app", "app/note", &hidden("note", "part")]),
        (
            "file get photos -o app",
            &["app", "app/photos", &hidden("photos", "part"), &hidden("photos", "folder")],
        ),
        ("file put app/source", &[&USERS_DIRS[..], &USERS_FILES[1..]].concat()),
    ];
    let harms: Vec<_> =
        commands.iter().filter_map(|(line, names)| machine.attack(line, names, &ALL_DECOYS, 200)).collect();
    assert!(harms.is_empty(), "{harms:#?}");
}

#[tokio::test]
async fn root_uses_no_hard_link_of_another_user_where_the_system_allows_such_links() {
    if !can_run("unshare --mount true") {
        return;
    }
    let env = TestEnv::new();
    let ada = env.start_founder("ada").await;
    ada.write(vec![set("key", "value")]).await.unwrap();
    let at = |name: &str| env.path().join(name);
    fs::write(at("off"), "0\n").unwrap();
    fs::write(at("vault"), "secret").unwrap();
    fs::create_dir(at("home")).unwrap();
    fs::hard_link(at("vault"), at("home/link")).unwrap();
    chown(at("home"), Some(USER), None).unwrap();

    for command in ["file put home", "file put home/link", "get key -o home/link"] {
        // Only this command sees the setting of macOS.
        let script = format!("mount --bind off /proc/sys/fs/protected_hardlinks && chinwag {command}");
        let output = super::repeated_puts::shell(&env, &format!("unshare --mount sh -c '{script}'")).await;
        assert!(
            output.code != 0 && output.err.contains("root follows no hard link"),
            "{command}: {output:?}"
        );
    }
    assert_eq!(fs::read_to_string(at("vault")).unwrap(), "secret");
    assert!(ada.client.files(&Default::default()).await.unwrap().files.is_empty());
}
