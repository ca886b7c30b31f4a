//! The second day of a folder: repeated puts, and what a put leaves out or refuses.

use chinwag_api::file::CHUNK_BYTES;
use chinwag_harness::random::random_bytes;
use chinwag_harness::settings::{can_run, has_programs};
use chinwag_harness::transcript::assert_transcript;
use chinwag_harness::{CmdOutput, LOOPBACK, TestEnv, ensure, eventually};
use std::fs;
use std::os::unix::fs::{MetadataExt as _, symlink};

const PHOTO_BYTES: usize = 300_000;

pub(super) fn write(env: &TestEnv, path: &str, bytes: impl AsRef<[u8]>) {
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

pub(super) async fn shell(env: &TestEnv, script: &str) -> CmdOutput {
    let mut command = env.command("sh");
    command.args(["-ec", script]);
    chinwag_harness::run_to_exit(command).await
}

#[tokio::test]
async fn a_repeated_put_costs_the_change() {
    let env = TestEnv::new();
    let [ada, bob] = env.overlay(["ada", "bob"]).await;
    write_photos(&env);
    let first = env.run("-n ada file put photos --json").await.exits(0).json();
    assert!(first["sent_bytes"].is_null(), "{first}");

    let cost_of = async |change: &str| {
        shell(&env, change).await.exits(0);
        let put = env.run("-n ada file put photos --wait all --json").await.exits(0).json();
        shell(&env, "rm -rf copy; chinwag -n bob file get photos -o copy; diff -r photos copy")
            .await
            .exits(0);
        put["sent_bytes"].as_u64().unwrap() as usize
    };
    assert_eq!(cost_of("true").await, 0);
    for change in
        ["echo new >photos/00.txt", "rm photos/10.jpg", "printf x | dd of=photos/13.jpg conv=notrunc"]
    {
        let cost = cost_of(change).await;
        // A removal changes no chunk but the manifest, if the folder's time stays within its second.
        assert!(cost > 0 && cost < 2 * PHOTO_BYTES, "{change}: {cost}");
    }

    let restored = env.run("-n bob file restore photos --json").await.exits(0).json();
    assert_eq!((&restored["sent_bytes"], &restored["replaced_put_by"]), (&0.into(), &"ada".into()));
    assert!(!bob.wait_for_events("file.received", 1).await.is_empty() && ada.status().await.healthy);
}

#[tokio::test]
async fn the_daemons_read_no_unchanged_bytes_for_a_repeated_put() {
    const BYTES: usize = 12_000_000;
    let env = TestEnv::new();
    let daemons = env.overlay(["ada", "bob"]).await;
    (10..30).for_each(|n| write(&env, &format!("app/{n}"), random_bytes(BYTES / 20, n)));
    write(&env, "film", random_bytes(BYTES, 1));
    write(&env, "app/video", random_bytes(BYTES / 2, 2));
    let put = "chinwag -n ada file put app film --wait all";
    shell(&env, put).await.exits(0);

    let bytes_read = |n: usize| -> usize {
        let counters = fs::read_to_string(format!("/proc/{}/io", daemons[n].pid())).unwrap();
        counters.split_whitespace().nth(1).unwrap().parse().unwrap()
    };
    let edit_with_same_size_and_time =
        "touch -r app/video time; truncate -s -3 app/video; printf end >>app/video; touch -r time app/video";
    for change in ["true", "echo new >app/20.txt", "echo new >app/video.txt", edit_with_same_size_and_time] {
        let before = [0, 1].map(bytes_read);
        shell(&env, &format!("{change}; {put}")).await.exits(0);
        let bytes = [0, 1].map(|n| bytes_read(n) - before[n]);
        assert!(bytes.iter().all(|bytes| *bytes < 2 * BYTES / 10), "{change}: {bytes:?}");
    }
    let get = "mkdir out; chinwag -n bob file get app film -o out; diff -r app out/app; cmp film out/film";
    shell(&env, get).await.exits(0);
}

#[tokio::test]
async fn a_get_changes_neither_an_existing_folder_nor_the_edits_that_were_kept_beside_it() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    write(&env, "notes/todo", "theirs");
    write(&env, "out/notes/todo", "mine");
    write(&env, "out/.notes.replaced/1/notes/todo", "my earlier edit");
    env.run("file put notes").await.exits(0);
    let session = "
        $ chinwag file get notes -o out
        ! error: out/notes exists already
        ! try: chinwag file get notes -o NEW_PATH or rename the old one first
        ? 4";
    assert_transcript(&env, session).await;

    shell(&env, "mv out/notes out/old; chinwag file get notes -o out").await.exits(0);
    assert_eq!(read(&env, "out/notes/todo"), "theirs");
    assert_eq!(read(&env, "out/old/todo"), "mine");
    assert_eq!(read(&env, "out/.notes.replaced/1/notes/todo"), "my earlier edit");
}

#[tokio::test]
async fn own_files_are_not_shared_and_excluded_ones_are_not_written() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    let own = [".notes.replaced/lock", ".vimrc.previous~", ".chinwag-0123456789abcdef.part"];
    for path in ["main", ".env", ".git/HEAD", "old/.env"].into_iter().chain(own) {
        write(&env, &format!("app/{path}"), "mine");
    }
    env.run("file put app/.notes.replaced --as x").await.exits(2);
    env.run("file put app").await.exits(0);
    let shared = shell(&env, "chinwag file get app -o - | tar -t | xargs").await.exits(0).out;
    assert_eq!(shared, "app/ app/.env app/.git app/.git/HEAD app/main app/old app/old/.env\n");

    env.run("file get app -o copy --exclude .env --exclude .git/").await.exits(0);
    assert_eq!(shell(&env, "find copy -type f").await.exits(0).out, "copy/main\n");
}

#[tokio::test]
async fn a_folder_arrives_within_the_umask_and_with_a_name_that_is_not_unicode() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    write(&env, "app/main", "1");
    shell(&env, r"echo 1 >app/$(printf 'caf\351'); chmod 644 app/*; chinwag file put app").await.exits(0);
    shell(&env, "umask 077; chinwag file get app -o copy; diff -r app copy").await.exits(0);
    assert_eq!(env.path().join("copy/main").metadata().unwrap().mode() & 0o777, 0o600);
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
    let put = env.run("file put project --exclude *.tmp").await.exits(1);
    put.assert_stderr(
        "! left out project/.venv/python3: its link to /usr/bin/python3 may lead out of the folder",
    );
    env.run("file put project --exclude *.tmp --exclude python3").await.exits(0);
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
async fn the_key_of_a_member_of_another_overlay_on_this_machine_is_refused() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    let mut running = env.start_founder("work").await;
    shell(
        &env,
        "chinwag -n club init club --keep-root --data club --listen 127.0.0.1:0; chinwag -n club down",
    )
    .await
    .exits(0);
    for key in [running.data.join("identity.key"), env.path().join("club/root.key")] {
        write(&env, "backup/copy", fs::read(&key).unwrap());
        let original = format!("file put {}", key.display());
        for command in
            [&original, "file put backup", "file put backup/copy", "file put - --as k <backup/copy"]
        {
            shell(&env, &format!("chinwag -n ada {command}")).await.exits(4).assert_stderr("secret key");
        }
    }

    // No list has the directory of this member once it is stopped.
    running.shut_down().await;
    symlink(running.data.join("identity.key"), env.path().join("link")).unwrap();
    env.run("-n ada file put link").await.exits(4).assert_stderr("secret key");
    assert_eq!(env.run("-n ada file ls --json").await.json()["files"], serde_json::json!([]));
}

#[tokio::test]
async fn new_entries_inherit_the_group_and_the_default_acl_of_their_directory() {
    if !has_programs(&["setfacl"]) || !can_run("f=$(mktemp); chgrp 4321 $f; code=$?; rm $f; exit $code") {
        return;
    }
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    let script = r#"mkdir shared; chgrp 4321 shared; chmod g+s shared; setfacl -dm u:1234:rwx shared
        (umask 0; mkdir dir; echo 1 >dir/a); chinwag file put dir; chinwag file get dir -o shared
        cd shared; mkdir mine; echo 1 >mine/a
        test "$(cd dir; getfacl . a)" = "$(cd mine; getfacl . a)""#;
    shell(&env, script).await.exits(0);
}

#[tokio::test]
async fn a_member_that_lacks_chunks_is_not_in_sync_and_logs_the_file_once() {
    let env = TestEnv::new();
    let [ada, mut bob] = env.overlay(["ada", "bob"]).await;
    bob.shut_down().await;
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
    assert_eq!(fs::read(&own).unwrap(), b"mine");
    env.run(&format!("{get} -o .bashrc")).await.exits(0);
    assert_eq!(fs::read(&own).unwrap(), b"theirs");
}
