//! The second day of a folder: repeated puts, `file get --update`, and what a put leaves out or refuses.

mod following;
mod random_trees;

use crate::dht::records::random_bytes;
use crate::files::folders::entries;
use chinwag_api::file::CHUNK_BYTES;
use chinwag_harness::transcript::assert_transcript;
use chinwag_harness::{CmdOutput, LOOPBACK, TestEnv, ensure, eventually};
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::process::Stdio;
use std::time::{Duration, SystemTime};

const PHOTO_BYTES: usize = 300_000;

fn write(env: &TestEnv, path: &str, bytes: impl AsRef<[u8]>) {
    let path = env.path().join(path);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, bytes).unwrap();
}

fn read(env: &TestEnv, path: &str) -> String {
    fs::read_to_string(env.path().join(path)).unwrap()
}

fn write_photos(env: &TestEnv) {
    (10..20).for_each(|n| write(env, &format!("photos/{n}.jpg"), random_bytes(PHOTO_BYTES, n)));
}

async fn shell(env: &TestEnv, script: &str) -> CmdOutput {
    let mut command = env.command("sh");
    command.args(["-ec", script]);
    chinwag_harness::run_to_exit(command).await
}

#[tokio::test]
async fn a_repeated_put_and_an_update_cost_the_change_whatever_the_umask() {
    let env = TestEnv::new();
    let [ada, bob] = env.overlay(["ada", "bob"]).await;
    write_photos(&env);
    let first = env.run("-n ada file put photos --json").await.exits(0).json();
    assert!(first["sent_bytes"].is_null(), "{first}");
    shell(&env, "umask 077; mkdir out; chinwag -n bob file get photos -o out; echo mine >out/photos/15.txt")
        .await
        .exits(0);
    let inode = || {
        env.path()
            .join("out/photos/19.jpg")
            .metadata()
            .map(|it| (it.ino(), it.ctime_nsec(), it.mode()))
            .unwrap()
    };
    let before = inode();
    assert_eq!(before.2 & 0o777, 0o600);

    let cost_of = async |change: &str| {
        shell(&env, change).await.exits(0);
        let put = env.run("-n ada file put photos --wait all --json").await.exits(0).json();
        let got = shell(&env, "umask 077; chinwag -n bob file get photos -o out --update --json")
            .await
            .exits(0)
            .json();
        shell(&env, "diff -r photos out/photos -x 15.txt -x 10.jpg").await.exits(0);
        [&put["sent_bytes"], &got["update"]["fetched_bytes"]].map(|bytes| bytes.as_u64().unwrap() as usize)
    };
    assert_eq!(cost_of("true").await, [0, 0]);
    for change in
        ["echo new >photos/00.txt", "rm photos/10.jpg", "printf x | dd of=photos/13.jpg conv=notrunc"]
    {
        let costs = cost_of(change).await;
        // A removal changes no chunk but the manifest, if the folder's time stays within its second.
        assert!(costs[0] > 0 && costs.iter().all(|cost| *cost < 2 * PHOTO_BYTES), "{change}: {costs:?}");
    }
    assert_eq!(inode(), before, "an unchanged file isn't touched");

    let restored = env.run("-n bob file restore photos --json").await.exits(0).json();
    assert_eq!((&restored["sent_bytes"], &restored["replaced_put_by"]), (&0.into(), &"ada".into()));
    assert!(!bob.wait_for_events("file.received", 1).await.is_empty() && ada.status().await.healthy);
}

#[tokio::test]
async fn an_update_keeps_what_it_replaces_and_only_known_files_expire() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    ["edited", "gone", "plain"].iter().for_each(|name| write(&env, &format!("notes/{name}"), name));
    shell(&env, "mkdir out; chinwag file put notes; chinwag file get notes -o out; rm notes/gone")
        .await
        .exits(0);
    ["notes/edited", "notes/plain", "notes/new/file", "out/notes/edited", "out/notes/mine"]
        .iter()
        .for_each(|path| write(&env, path, path));
    let session = "
        $ chinwag file put notes
        notes [..] · on 1 of 1 member after [..]
        ! It replaces an older file. To undo: chinwag file restore notes
        $ chinwag file get notes -o out
        ! error: out/notes exists already
        ! try: chinwag file get notes -o out/notes --update keeps what it replaces
        ! or: chinwag file get notes -o NEW_PATH
        ? 4
        $ chinwag file get notes -o elsewhere --update
        ! error: elsewhere is neither a directory nor a path that ends with notes
        ! try: mkdir elsewhere
        ? 2
        $ chinwag file get notes -o out --update --delete --dry-run
        added notes/new/file
        replaced notes/edited
        replaced notes/plain
        removed notes/gone
        removed notes/mine
        ! out/notes [..] · 1 would be added, 2 would be replaced, 2 would be removed after [..]
        ! ! notes/edited may have a local edit
        ! ! notes/mine may have a local edit
        $ chinwag file get notes -o out/notes --update
        ! out/notes [..] · 1 added, 2 replaced after [..]
        ! 2 local files are not in the shared folder; --delete removes them
        ! ! notes/edited may have a local edit; it is kept in out/.notes.replaced/[..]
        ! The unedited file is in out/.notes.replaced/[..] for up to a week
        $ chinwag file get notes -o out --update --delete
        ! out/notes [..] · 2 removed after [..]
        ! ! notes/mine may have a local edit; it is kept in out/.notes.replaced/[..]
        ! The unedited file is in out/.notes.replaced/[..] for up to a week
        $ chinwag file get notes -o out --update
        ! out/notes [..] · up to date after [..]";
    assert_transcript(&env, session).await;
    let hidden = env.path().join("out/.notes.replaced");
    assert_eq!(hidden.metadata().unwrap().mode() & 0o777, 0o700);
    let kept = async || {
        shell(&env, "diff -r notes out/notes; cd out/.notes.replaced; basename -a */notes/* | sort | xargs")
            .await
            .exits(0)
            .out
    };
    assert_eq!(kept().await, "edited gone mine plain\n");
    let long_ago = SystemTime::now() - Duration::from_secs(8 * 24 * 3_600);
    entries(&hidden)
        .iter()
        .for_each(|name| File::open(hidden.join(name)).unwrap().set_modified(long_ago).unwrap());
    env.run("file get notes -o out --update").await.exits(0);
    assert_eq!(kept().await, "edited mine\n");
}

#[tokio::test]
async fn an_update_creates_no_second_copy_inside_the_first() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    write(&env, "notes/a", "a");
    shell(&env, "chinwag file put notes; chinwag file get notes -o work").await.exits(0);
    let session = "
        $ chinwag file get notes -o work --update
        ! error: --update would create a new folder notes inside [..]/work
        ! try: chinwag file get notes -o [..]/notes --update after you have renamed it to notes
        ! or: chinwag file get notes -o work/notes --update creates it inside
        ? 2
        $ chinwag file get notes -o work/notes --update
        ! work/notes [..] · 1 added after [..]
        $ chinwag file get notes -o work --update
        ! work/notes [..] · up to date after [..]";
    assert_transcript(&env, session).await;
    shell(&env, "cd notes; chinwag file get notes --update").await.exits(2);
    shell(&env, "mkdir work/deep; cd work/deep; chinwag file get notes --update").await.exits(2);
    assert!(!env.path().join("notes/notes").exists());
}

#[tokio::test]
async fn a_single_file_is_updated_by_its_changed_chunks_and_keeps_its_mode() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    let mut bytes = random_bytes(3 * CHUNK_BYTES, 1);
    write(&env, "out/disk.img", &bytes);
    let copy = env.path().join("out/disk.img");
    fs::set_permissions(&copy, Permissions::from_mode(0o640)).unwrap();
    bytes[CHUNK_BYTES] ^= 1;
    write(&env, "disk.img", &bytes);
    env.run("file put disk.img").await.exits(0);
    let got = env.run("file get disk.img -o out --update --json").await.exits(0).json();
    assert_eq!(got["update"]["fetched_bytes"], CHUNK_BYTES);
    assert!(fs::read(&copy).unwrap() == bytes && copy.metadata().unwrap().mode() & 0o777 == 0o640);

    // Any member can put a file with the name of a local folder.
    env.run("file put disk.img --as out").await.exits(0);
    env.run("file get out --update --delete").await.exits(4).assert_stderr("out is a file, and this is none");
}

#[tokio::test]
async fn a_folder_above_half_of_the_room_can_be_changed() {
    let env = TestEnv::new();
    let [_ada, _bob] =
        env.overlay_with(["ada", "bob"], &["--listen", LOOPBACK, "--storage-max", "4MiB"]).await;
    write_photos(&env);
    env.run("-n ada file put photos --wait all").await.exits(0);
    for n in 10..13 {
        fs::remove_file(env.path().join(format!("photos/{n}.jpg"))).unwrap();
        env.run("-n ada file put photos --wait all").await.exits(0);
    }
    shell(&env, "chinwag -n bob file get photos -o copy; diff -r photos copy").await.exits(0);
}

#[tokio::test]
async fn a_member_with_room_for_one_version_has_the_next_one_after_a_wait() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    let flags = ["--listen", LOOPBACK, "--storage-max", "3MiB"];
    let _bob = env.start_with("bob", &flags, &["--join", &ada.invite().await]).await;
    for seed in [1, 2] {
        write(&env, "film", random_bytes(5 * CHUNK_BYTES, seed));
        shell(&env, "chinwag -n ada file put film; chinwag -n ada wait").await.exits(0);
    }
    ada.kill_9();
    shell(&env, "chinwag -n bob file get film -o copy; cmp film copy").await.exits(0);
}

#[tokio::test]
async fn a_project_arrives_without_its_outside_links_and_is_not_writable_by_all() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    ["main.py", "main.tmp", ".venv/pyvenv.cfg"]
        .iter()
        .for_each(|name| write(&env, &format!("project/{name}"), name));
    shell(&env, "chmod -R 777 project").await.exits(0);
    symlink("/usr/bin/python3", env.path().join("project/.venv/python3")).unwrap();
    let put = env.run("file put project --exclude *.tmp").await.exits(0);
    put.assert_stderr(
        "! left out project/.venv/python3: its link to /usr/bin/python3 may lead out of the folder",
    );
    let listed =
        shell(&env, "chinwag file get project -o copy; find copy ! -perm -002 | sort | xargs").await.exits(0);
    assert_eq!(listed.out, "copy copy/.venv copy/.venv/pyvenv.cfg copy/main.py\n");
}

#[tokio::test]
async fn a_secret_key_is_refused_under_any_name_and_a_checksum_is_not() {
    let env = TestEnv::new();
    let [ada, bob] = env.overlay(["ada", "bob"]).await;
    env.run("-n ada config token").await.exits(0);
    let checksum = format!("{}\n", chinwag_api::BlobHash::of(b"a release"));
    let key_files = [ada.data.join("identity.key"), bob.data.join("identity.key"), ada.data.join("http.key")];
    let texts = key_files.iter().map(|path| (fs::read_to_string(path).unwrap(), 4));
    for (text, code) in texts.chain([(checksum, 0)]) {
        write(&env, "backup/safe/copy", text);
        for command in [
            "file put backup",
            "file put backup/safe/copy",
            "set k - <backup/safe/copy",
            "dht put k - <backup/safe/copy",
        ] {
            let output = shell(&env, &format!("chinwag -n ada {command}")).await.exits(code);
            assert_eq!(output.err.contains("is a daemon's secret key"), code != 0, "{output:?}");
        }
        assert!(code == 0 || bob.status().await.dht.unwrap().records == 0, "a chunk has left");
    }
}

#[tokio::test]
async fn a_watch_runs_its_command_after_each_put() {
    let env = TestEnv::new();
    let [_ada, _bob] = env.overlay(["ada", "bob"]).await;
    write(&env, "out/keep", "");
    let mut watch = tokio::process::Command::from(env.chinwag());
    watch.args("-n bob watch --file notes -- chinwag file get notes --update -o out".split(' '));
    let _watch = watch.stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true).spawn().unwrap();
    for text in ["milk", "milk and bread"] {
        write(&env, "notes/todo", text);
        env.run("-n ada file put notes").await.exits(0);
        let has_followed =
            || env.path().join("out/notes/todo").exists() && read(&env, "out/notes/todo") == text;
        eventually("bob follows the folder", async || ensure(has_followed(), || text.to_owned())).await;
    }
}

#[tokio::test]
async fn a_member_that_lacks_chunks_is_not_in_sync_and_logs_the_file_once() {
    let env = TestEnv::new();
    let [ada, mut bob] = env.overlay(["ada", "bob"]).await;
    bob.terminate();
    bob.wait_exit().await;
    let film = random_bytes(3 * CHUNK_BYTES, 1);
    write(&env, "film", &film);
    env.run("-n ada file put film").await.exits(0);
    // One chunk can't be read for now, so it arrives late.
    let key = chinwag_dht::RecordKey::Blob(chinwag_api::BlobHash::of(&film[..CHUNK_BYTES]));
    let chunk = ada.data.join("blobs").join(key.id().to_string());
    let aside = env.path().join("chunk");
    fs::rename(&chunk, &aside).unwrap();
    symlink(&chunk, &chunk).unwrap();
    bob.restart().await;
    let text = "bob is receiving film: 1.0 MiB of 1.5 MiB";
    for line in ["-n ada status", "-n bob status", "-n ada top --once"] {
        eventually(line, async || {
            let output = env.run(line).await;
            ensure(output.out.contains(text) && (output.code == 1) == line.contains("top"), || {
                format!("{output:?}")
            })
        })
        .await;
    }
    assert!(bob.events("file.received").is_empty());
    fs::rename(&aside, &chunk).unwrap();
    env.run("-n ada wait").await.exits(0);
    assert_eq!(bob.wait_for_events("file.received", 1).await.len(), 1);
    eventually("the reception ends", async || ensure(ada.status().await.receiving.is_empty(), String::new))
        .await;
}

#[tokio::test]
async fn a_get_by_hash_writes_only_to_a_name_that_was_typed() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    let own = env.path().join(".bashrc");
    fs::write(&own, "mine").unwrap();
    fs::write(env.path().join("content"), "theirs").unwrap();
    let stored = env.run("file put content --as .bashrc --json").await.exits(0).json();
    let get = format!("file get {}", stored["hash"].as_str().unwrap());
    env.run(&get).await.exits(0);
    for flags in ["--update", "--update -o ."] {
        env.run(&format!("{get} {flags}")).await.exits(2).assert_stderr("its name is .bashrc");
    }
    assert_eq!(fs::read(&own).unwrap(), b"mine");
    env.run(&format!("{get} --update -o .bashrc")).await.exits(0);
    assert_eq!(fs::read(&own).unwrap(), b"theirs");
}
