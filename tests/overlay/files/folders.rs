//! Folders, the attributes of files, and commands on several files.

use chinwag_api::FilePutQuery;
use chinwag_harness::settings::is_long_run;
use chinwag_harness::transcript::assert_transcript;
use chinwag_harness::{TestEnv, ensure, eventually};
use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::Cursor;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::{Duration, UNIX_EPOCH};

fn create(path: &Path, text: &str, mode: u32) {
    fs::write(path, text).unwrap();
    File::open(path).unwrap().set_modified(UNIX_EPOCH + Duration::from_secs(1_500_000_000)).unwrap();
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

/// Creates a tree with `dirs` times 100 files, and links, empty folders, accents and the usual modes.
fn create_tree(root: &Path, dirs: usize) {
    for d in 0..dirs {
        let dir = root.join(format!("année {d}"));
        fs::create_dir_all(dir.join("empty")).unwrap();
        for f in 0..100 {
            let name =
                format!("{}{f}", ["résumé", "re\u{301}sume\u{301}", ".hidden", &"long".repeat(40)][f % 4]);
            create(
                &dir.join(name),
                &"text\n".repeat(d * f),
                [0o644, 0o600, 0o755, 0o700, 0o444, 0o604, 0o640][f % 7],
            );
        }
        let gone = format!("../année 0/{}", "x".repeat(120));
        for (name, target) in [("up", ".."), ("near", "résumé0"), ("dangling", gone.as_str())] {
            symlink(target, dir.join(name)).unwrap();
        }
        fs::set_permissions(dir, Permissions::from_mode([0o555, 0o755, 0o700, 0o750][d % 4])).unwrap();
    }
}

/// The mode, the time and the content or target of everything at and below `root`.
fn describe(root: &Path) -> BTreeMap<PathBuf, String> {
    let mut found = BTreeMap::new();
    let mut waiting = vec![root.to_owned()];
    while let Some(path) = waiting.pop() {
        let about = path.symlink_metadata().unwrap();
        if about.is_dir() {
            waiting.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
        }
        let text = match fs::read_link(&path) {
            Ok(target) => format!("-> {}", target.display()),
            Err(_) => format!(
                "{:o} {} {}",
                about.mode(),
                about.mtime(),
                fs::read_to_string(&path).unwrap_or_default()
            ),
        };
        found.insert(path.strip_prefix(root).unwrap().to_owned(), text);
    }
    found
}

fn entries(dir: &Path) -> Vec<String> {
    let mut names: Vec<_> =
        dir.read_dir().unwrap().map(|e| e.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

fn spawn(env: &TestEnv, line: &str) -> Child {
    env.chinwag().args(line.split(' ')).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap()
}

/// Kills a command as soon as `has_begun` holds. Returns false if the command has ended before.
fn kill_when(mut command: Child, has_begun: impl Fn() -> bool) -> bool {
    while !has_begun() && command.try_wait().unwrap().is_none() {
        std::thread::sleep(Duration::from_millis(1));
    }
    command.kill().unwrap();
    !command.wait().unwrap().success()
}

/// With `CHINWAG_LONG=1` the tree has 10,000 files.
#[tokio::test]
async fn a_tree_arrives_equal_after_a_kill_of_each_command() {
    let env = TestEnv::new();
    let [ada, _bob] = env.overlay(["ada", "bob"]).await;
    let [tree, out] = ["photos", "out"].map(|name| env.path().join(name));
    create_tree(&tree, if is_long_run() { 100 } else { 8 });
    fs::create_dir(&out).unwrap();
    let has_blobs = || ada.data.join("blobs").read_dir().is_ok_and(|mut blobs| blobs.next().is_some());
    let is_put_killed = kill_when(spawn(&env, "-n ada file put photos/"), has_blobs);
    env.run("-n ada file put photos/").await.exits(0);

    let is_unpacking = || entries(&out).iter().any(|name| name.ends_with(".folder"));
    let is_get_killed = kill_when(spawn(&env, "-n bob file get photos -o out"), is_unpacking);
    // A command may be done with the small tree before a busy machine kills it.
    assert!(is_put_killed && is_get_killed || !is_long_run());
    if !out.join("photos").exists() {
        let fetched = env.run("-n bob file get photos -o out --json").await.exits(0).json();
        assert_eq!(fetched["resumed_bytes"], fetched["bytes"]);
        assert_eq!(entries(&out), ["photos"]);
    }
    assert!(describe(&out.join("photos")) == describe(&tree));
    [tree, out].iter().for_each(|dir| chinwag_os::fs::remove_tree(dir).unwrap());
}

#[tokio::test]
async fn a_folder_is_not_merged_by_a_plain_get_and_a_forged_one_is_not_unpacked() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    for dir in ["notes", "out"] {
        fs::create_dir(env.path().join(dir)).unwrap();
    }
    create(&env.path().join("notes/todo"), "milk\n", 0o644);
    let mut forged = tar::Builder::new(Vec::new());
    forged.append_dir_all("evil", env.path().join("notes")).unwrap();
    let mut link = tar::Header::new_gnu();
    link.set_entry_type(tar::EntryType::Symlink);
    link.set_size(0);
    forged.append_link(&mut link, "evil/\u{1b}[2J", "/etc").unwrap();
    let query = FilePutQuery { folder: true, ..FilePutQuery::default() };
    ada.client.put_file("evil", Cursor::new(forged.into_inner().unwrap()), &query, drop).await.unwrap();
    env.run("file get evil -o out")
        .await
        .exits(4)
        .assert_stderr("its link to /etc may lead out of the folder")
        .assert_stderr("for the next attempt");
    let left = entries(&env.path().join("out"));
    assert!(matches!(&left[..], [download] if download.ends_with(".part")), "{left:?}");

    env.run("file put notes/.").await.exits(0);
    assert!(env.run("file ls notes/").await.exits(0).out.contains("\nnotes/ "));
    env.run("file get notes")
        .await
        .exits(4)
        .assert_stderr("notes exists already")
        .assert_stderr("-o NEW_PATH");
    env.run("file get notes -o notes/todo").await.exits(4).assert_stderr("exists already");
    env.run("file get notes -o notes/").await.exits(4).assert_stderr("exists already");
    env.run("get notes").await.exits(1).assert_stderr("a shared file has this name");
    env.run("rm notes").await.exits(0).assert_stderr("a shared file has this name");
    let own = env.run(&format!("file put {}", ada.data.display())).await.exits(2);
    assert!(
        own.err.contains("identity.key: it is a daemon's secret key") && !own.err.contains("tar"),
        "{}",
        own.err
    );
    env.run("file rm notes/").await.exits(0);
    let hash = env.run("file restore notes/ --json").await.exits(0).json()["hash"].clone();
    env.run(&format!("file get {} -o copy", hash.as_str().unwrap())).await.exits(0);
    assert_eq!(describe(&env.path().join("copy")), describe(&env.path().join("notes")));
}

#[tokio::test]
async fn several_files_keep_their_modes_and_times() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    for dir in ["in", "out"] {
        fs::create_dir(env.path().join(dir)).unwrap();
    }
    let files = [("a.key", 0o600), ("b.sh", 0o755), ("c.sh", 0o444), (".hidden", 0o644)];
    files.iter().for_each(|(name, mode)| create(&env.path().join("in").join(name), name, *mode));

    let session = "
        $ chinwag file put in/a.key out/a.key
        ! error: out/a.key needs another name
        ! another argument has the name a.key
        ! try: chinwag file put out/a.key --as NAME
        ? 2
        $ chinwag file put missing in/*
        a.key 5 B · on 1 of 1 member after [..]
        b.sh 4 B · on 1 of 1 member after [..]
        c.sh 4 B · on 1 of 1 member after [..]
        ! error: cannot put missing
        ! No such file or directory (os error 2)
        ! 3 of 4 files stored.
        ? 2
        $ chinwag file get *.sh -o in/a.key
        ! error: 2 files need a directory, and in/a.key is none
        ? 2
        $ chinwag file get b.sh -o out
        ! out/b.sh 4 B after [..]
        $ chinwag file get *.sh a.key c.sh -o out
        ! out/a.key 5 B after [..]
        ! error: out/b.sh exists already
        ! try: chinwag file get b.sh -o out/b.sh replaces it
        ! out/c.sh 4 B after [..]
        ! 2 of 3 files fetched.
        ? 4
        $ chinwag file put in/.hidden
        .hidden 7 B · on 1 of 1 member after [..]
        $ chinwag file get *den -o out
        ! error: skipped .hidden
        ! a wildcard fetches a name that begins with a dot only into a new or empty directory
        ! try: name such a file, or leave it out with --exclude
        ? 1
        $ chinwag file get .h* -o out
        ! out/.hidden 7 B after [..]
        $ chinwag file rm a.key *.pdf
        ! error: no file matches *.pdf
        ! try: chinwag file ls
        ? 1
        $ chinwag file rm a.key
        a.key removed
        ! To undo, until [..]
        $ chinwag file rm * --purge --yes
        .hidden purged
        a.key purged
        b.sh purged
        c.sh purged";
    assert_transcript(&env, session).await;

    for (name, _) in &files {
        assert_eq!(describe(&env.path().join("out").join(name)), describe(&env.path().join("in").join(name)));
    }
}

#[tokio::test]
async fn both_spellings_of_an_accent_name_one_file() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    let composed = "résumé";
    let decomposed = "re\u{301}sume\u{301}";
    ada.client.put_file(decomposed, &b"first"[..], &FilePutQuery::default(), drop).await.unwrap();
    for name in [composed, decomposed] {
        assert_eq!(env.run(&format!("file get {name} -o -")).await.exits(0).out, "first");
        assert_eq!(env.run(&format!("file ls {name}* --json")).await.json()["files"][0]["name"], composed);
        env.run(&format!("file rm {name}")).await.exits(0);
        env.run(&format!("file restore {name}")).await.exits(0);
    }
}

#[tokio::test]
async fn a_file_that_is_rewritten_during_its_put_is_not_stored() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    fs::create_dir(env.path().join("db")).unwrap();
    let path = env.path().join("db/ledger");

    for argument in ["db/ledger", "db"] {
        create(&path, &"x".repeat(8 << 20), 0o644);
        // The put reads a few chunks ahead, and then waits for the daemon.
        ada.pause();
        let put = spawn(&env, &format!("file put {argument}"));
        eventually("the put has read a chunk", async || {
            let io = fs::read_to_string(format!("/proc/{}/io", put.id())).unwrap();
            let read: u64 = io.split_whitespace().nth(1).unwrap().parse().unwrap();
            ensure(read > 512 << 10, || io)
        })
        .await;

        File::options().write(true).open(&path).unwrap().write_all_at(b"new", 0).unwrap();
        ada.resume();

        let output = put.wait_with_output().unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert!(
            !output.status.success() && error.contains("db/ledger: it changed while it was read"),
            "{error}"
        );
    }

    assert_eq!(env.run("file ls --json").await.json()["files"], serde_json::json!([]));
}
