//! A folder that is followed for long: what the disks read, and what stays the receiver's.

use super::{read, shell, write};
use crate::dht::records::random_bytes;
use crate::storage::full_disk::Disk;
use chinwag_harness::settings::{can_run, has_programs};
use chinwag_harness::{Daemon, TestEnv};
use std::fs;

const UPDATE: &str = "chinwag file get app -o out --update";

/// Puts the folder `app`, and gets it into `out`.
async fn follow(env: &TestEnv, script: &str) -> Daemon {
    let [ada] = env.overlay(["ada"]).await;
    shell(env, &format!("umask 022; mkdir -p app out; {script}; chinwag file put app; {UPDATE}"))
        .await
        .exits(0);
    ada
}

fn bytes_read(io_counters: &str) -> usize {
    io_counters.split_whitespace().nth(1).unwrap().parse().unwrap()
}

#[tokio::test]
async fn only_the_sender_reads_unchanged_bytes() {
    const BYTES: usize = 12_000_000;
    let env = TestEnv::new();
    let daemons = env.overlay(["ada", "bob"]).await;
    (10..30).for_each(|n| write(&env, &format!("app/{n}"), random_bytes(BYTES / 20, n)));
    write(&env, "film", random_bytes(BYTES, 1));
    write(&env, "app/video", random_bytes(BYTES / 2, 2));
    let put = "chinwag -n ada file put app film --wait all";
    // The counters of a shell include its ended children.
    let update = "chinwag -n bob file get app film -o out --update; cat /proc/$$/io";
    shell(&env, &format!("mkdir out; {put}; {update}; sleep 1.1; {update}")).await.exits(0);
    let by_daemons = || {
        daemons
            .each_ref()
            .map(|it| bytes_read(&fs::read_to_string(format!("/proc/{}/io", it.pid())).unwrap()))
    };
    for change in ["true", "echo new >app/20.txt", "echo new >app/video.txt"] {
        let before = by_daemons();
        shell(&env, &format!("{change}; {put}")).await.exits(0);
        let by_update = bytes_read(&shell(&env, update).await.exits(0).out);
        let bytes = [by_update, by_daemons()[0] - before[0], by_daemons()[1] - before[1]];
        assert!(bytes.iter().all(|bytes| *bytes < 2 * BYTES / 10), "{change}: {bytes:?}");
        shell(&env, "diff -r app out/app; cmp film out/film").await.exits(0);
    }
    let edit_end =
        "touch -r app/video time; truncate -s -3 app/video; printf end >>app/video; touch -r time app/video";
    shell(&env, &format!("{edit_end}; {put}; {update}; diff -r app out/app")).await.exits(0);
}

#[tokio::test]
async fn an_update_without_a_change_writes_nothing_in_the_target() {
    let env = TestEnv::new();
    let _ada = follow(&env, "mkdir app/dir; echo 1 >app/dir/a; touch -d yesterday app/dir").await;
    let list = r"find out/app -printf '%p %C@\n'";
    shell(&env, &format!("echo mine >out/app/dir/b; {list} >before; {UPDATE}; {list} | diff before -"))
        .await
        .exits(0);
}

#[tokio::test]
async fn a_small_disk_at_the_target_follows_a_growing_file_and_keeps_an_edit() {
    let env = TestEnv::new();
    write(&env, "out/keep", "");
    let Some(_disk) = Disk::mount(&env.path().join("out/app"), "8m") else { return };
    write(&env, "app/journal", random_bytes(2 << 20, 1));
    write(&env, "out/app/journal", "an edit");
    let _ada = follow(&env, "mkdir out/app/lost+found").await;
    for _ in 0..6 {
        let script = format!(
            "echo line >>app/journal; chinwag file put app; {UPDATE} --delete; cmp app/journal out/app/journal"
        );
        shell(&env, &script).await.exits(0);
    }
    shell(&env, "grep -rq 'an edit' out/app/.chinwag.replaced; test -d out/app/lost+found").await.exits(0);
}

#[tokio::test]
#[ignore = "slow"]
async fn hidden_copies_of_dated_dumps_leave_room_for_the_chunks_of_the_overlay() {
    let env = TestEnv::new();
    let Some(_disk) = Disk::mount(&env.data_dir("bob"), "48m") else { return };
    let [mut ada, _bob] = env.overlay(["ada", "bob"]).await;
    write(&env, "bob/in/dumps/notes", "an edit");
    let update = "-n bob file get dumps -o bob/in --update --delete";
    let mut report = String::new();
    for day in 10..32 {
        let _ = fs::remove_dir_all(env.path().join("dumps"));
        write(&env, &format!("dumps/{day}"), random_bytes(2 << 20, day));
        env.run("-n ada file put dumps").await.exits(0);
        report = env.run(update).await.exits(0).err;
    }
    assert!(report.contains("from bob/in/.dumps.replaced, which now takes"), "{report}");
    let kept = "cd bob/in/.dumps.replaced; ls */dumps/notes */dumps/30; test ! -e */dumps/10";
    shell(&env, kept).await.exits(0);
    write(&env, "letter", random_bytes(200_000, 1));
    shell(&env, "chinwag -n ada file put letter; chinwag -n ada wait").await.exits(0);
    ada.kill_9();
    shell(&env, "mkdir out; chinwag -n bob file get dumps letter -o out; diff -r dumps out/dumps")
        .await
        .exits(0);
}

#[tokio::test]
async fn an_update_on_a_disk_that_is_short_of_room_names_the_hidden_folder_and_promises_no_copy() {
    let env = TestEnv::new();
    let Some(_disk) = Disk::mount(&env.path().join("out"), "8m") else { return };
    let _ada = follow(&env, "echo 1 | tee app/edited >app/plain").await;
    write(&env, "out/app/edited", random_bytes(1 << 20, 1));
    let change = |text| format!("echo {text} | tee app/edited >app/plain; chinwag file put app; {UPDATE}");
    shell(&env, &change(2)).await.exits(0).assert_stderr("The unedited file is in");

    // An update that can't succeed gives up no copy.
    write(&env, "out/filler", vec![0; 4 << 20]);
    write(&env, "app/film", random_bytes(2 << 20, 2));
    shell(&env, &change(3))
        .await
        .exits(4)
        .assert_stderr("; the hidden folder out/.app.replaced takes 3.0 MiB");
    shell(&env, "grep -x 1 out/.app.replaced/*/app/plain; rm app/film").await.exits(0);

    let report = shell(&env, &change(4)).await.exits(0);
    assert!(!report.err.contains("for up to a week"), "{report:?}");
    report.assert_stderr("has deleted 3 unedited files from out/.app.replaced, which now takes 1.0 MiB");
    let repeated = shell(&env, UPDATE).await.exits(0);
    repeated.assert_stderr("! the disk is short of room, and out/.app.replaced takes 1.0 MiB");
}

#[tokio::test]
async fn a_folder_is_updated_although_its_parent_is_not_writable() {
    let unprivileged = "setpriv --bounding-set=-all --inh-caps=-all";
    if !can_run(&format!("{unprivileged} true")) {
        return;
    }
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    shell(&env, "mkdir -p app out/app; chmod 555 out").await.exits(0);
    for text in ["1", "2"] {
        write(&env, "app/a", text);
        shell(&env, &format!("chinwag file put app; {unprivileged} {UPDATE} --delete")).await.exits(0);
        assert_eq!(read(&env, "out/app/a"), text);
    }
}

#[tokio::test]
async fn excluded_and_own_files_are_neither_written_nor_deleted_nor_shared() {
    let env = TestEnv::new();
    let _ada = follow(&env, "mkdir app/old; echo theirs | tee app/.env app/main >app/old/a").await;
    let kept = [
        ".env",
        ".git/HEAD",
        "old/.env",
        ".notes.replaced/lock",
        ".vimrc.previous~",
        ".chinwag-0123456789abcdef.part",
    ];
    kept.iter().for_each(|path| write(&env, &format!("out/app/{path}"), "mine"));
    let excluded = "--exclude .env --exclude .git/";
    let script = format!("rm -r app/old; chinwag file put app >&2; {UPDATE} --delete {excluded} --json");
    let update = &shell(&env, &script).await.exits(0).json()["update"];
    assert_eq!(format!("{}{}", update["removed"], update["extra"]), r#"["app/old/a"][]"#);
    kept.iter().for_each(|path| assert_eq!(read(&env, &format!("out/app/{path}")), "mine"));

    let script = format!(
        "chinwag file put out >&2; chinwag file get out -o copy {excluded}; find copy -type f; chinwag file get out -o - | tar -t | grep -c ."
    );
    assert_eq!(shell(&env, &script).await.exits(0).out, "copy/app/main\n8\n");
    env.run("file put out/.app.replaced --as x").await.exits(2);
}

#[tokio::test]
async fn the_receivers_mode_stays_until_the_sender_changes_it_and_that_is_reported() {
    let env = TestEnv::new();
    let _ada = follow(&env, "echo 1 >app/a").await;
    let modes = "stat -c %a out/app out/app/a | xargs";
    let script = format!("chmod -R go= out/app; echo 2 >app/a; chinwag file put app >&2; {UPDATE}; {modes}");
    assert_eq!(shell(&env, &script).await.exits(0).out, "700 600\n");
    let stricter = format!("chmod 750 app; chmod 640 app/a; chinwag file put app >&2; {UPDATE}; {modes}");
    assert_eq!(shell(&env, &stricter).await.exits(0).assert_stderr("up to date").out, "700 600\n");
    // The umask withholds the group's new right to write.
    let script = format!(
        "umask 022; chmod 775 app; chinwag file put app >&2; {UPDATE} --dry-run; {modes}; {UPDATE}; {modes}"
    );
    let output = shell(&env, &script).await.exits(0).assert_stderr("· 1 given another mode");
    assert_eq!(output.out, "mode      app\n700 600\n705 600\n");
    let without_index = format!("rm out/.app.replaced/index; {UPDATE}; {modes}");
    assert_eq!(shell(&env, &without_index).await.exits(0).out, "705 600\n");
}

#[tokio::test]
async fn a_single_file_gets_a_stricter_mode_also_in_place_and_keeps_its_own_if_a_stream_was_put() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    let script = format!(
        "umask 022; mkdir out; echo empty >app; chinwag file put app >&2; {UPDATE}; chmod 750 out/app
        echo streamed | chinwag file put - --as app >&2; {UPDATE}; stat -c %a out/app"
    );
    assert_eq!(shell(&env, &script).await.exits(0).out, "750\n");
    if can_run("unshare --mount true") {
        let script = format!(
            "install -m 644 app outside; echo secret >app; chmod 600 app; chinwag file put app >&2
            unshare --mount sh -ec 'mount --bind outside out/app; {UPDATE}'; stat -c %a outside; cat outside"
        );
        assert_eq!(shell(&env, &script).await.exits(0).out, "600\nsecret\n");
    }
}

#[tokio::test]
async fn new_entries_inherit_the_group_and_the_default_acl_of_their_directory() {
    if !has_programs(&["setfacl"]) || !can_run("f=$(mktemp); chgrp 4321 $f; code=$?; rm $f; exit $code") {
        return;
    }
    let env = TestEnv::new();
    let _ada = follow(&env, "mkdir app/shared").await;
    let script = format!(
        "chgrp 4321 out/app/shared; chmod g+s out/app/shared; setfacl -dm u:1234:rwx out/app/shared
        (umask 0; mkdir app/shared/dir; echo 1 >app/shared/dir/a); chinwag file put app; {UPDATE}; {UPDATE}
        cd out/app/shared; mkdir mine; echo 1 >mine/a
        test \"$(cd dir; getfacl . a)\" = \"$(cd mine; getfacl . a)\""
    );
    shell(&env, &script).await.exits(0);
}

#[tokio::test]
async fn a_file_whose_name_is_not_unicode_is_not_taken_for_an_edit() {
    let env = TestEnv::new();
    let path = r"app/$(printf 'caf\351')";
    let _ada = follow(&env, &format!("echo 1 >{path}")).await;
    let script = format!(
        "echo 2 >{path}; chinwag file put app >&2; {UPDATE} --json; grep -q hash out/.app.replaced/*.copies"
    );
    assert_eq!(shell(&env, &script).await.exits(0).json()["update"]["edited"].to_string(), "[]");
}
