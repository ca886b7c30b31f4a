//! Each command names the same reason for a member that takes no chunks.

use super::*;
use chinwag_api::Room;
use chinwag_harness::process;

const REASONS: [(Room, &str, &str); 5] = [
    (Room::Full, "bob is full", "`chinwag config set storage_max SIZE`    on bob"),
    (Room::Metered, "bob is metered", "`chinwag config set metered off`    on bob"),
    (Room::StoresNothing, "bob is set to store no files", "`chinwag config set storage_max SIZE`    on bob"),
    (Room::DiskAbsent, "bob is without a disk", "`chinwag doctor`    on bob"),
    (Room::DiskFailing, "bob is unable to write", "`chinwag doctor`    on bob"),
];

fn remount(dir: &Path, mode: &str) {
    assert!(
        process::command("mount")
            .args(["-o", &format!("remount,{mode}")])
            .arg(dir)
            .status()
            .unwrap()
            .success()
    );
}

#[tokio::test]
async fn each_command_names_each_reason_and_the_copies_follow_when_it_ends() {
    for (room, reason, hint) in REASONS {
        let env = TestEnv::new();
        let [ada, bob] = env.overlay(["ada", "bob"]).await;
        let blobs = bob.data.join("blobs");
        let away = env.path().join("away");
        let disk = (room == Room::DiskFailing).then(|| Disk::mount(&blobs, "64m"));
        if matches!(disk, Some(None)) {
            continue;
        }
        let film = film(&env);
        if room != Room::StoresNothing {
            fs::write(env.path().join("first"), "first").unwrap();
            run_all(&env, "ada", &["file put first --wait all"]).await;
        }
        match room {
            Room::Full => run_all(&env, "bob", &["config set storage_max 1KiB", "restart"]).await,
            Room::Metered => run_all(&env, "bob", &["config set metered on"]).await,
            Room::StoresNothing => run_all(&env, "bob", &["config set storage_max 0", "restart"]).await,
            Room::DiskAbsent => fs::rename(&blobs, &away).unwrap(),
            _ => remount(&blobs, "ro"),
        }
        if room == Room::Metered {
            // No copy is missing yet.
            wait_for_output(&env, "-n ada doctor", reason).await;
        }
        // The first put succeeds too, although it may be the one that reveals the fault.
        run_all(&env, "ada", &["file put film"]).await;
        wait_for_output(&env, "-n ada status", reason).await;
        assert_eq!(ada.status().await.no_room.names(room), ["bob"]);
        assert!(ada.status().await.healthy);
        // A member that stores nothing is no owner, so a put doesn't ask it.
        let is_owner = room != Room::StoresNothing;
        for (line, code, has_reason, has_hint) in [
            ("file put film", 0, is_owner, false),
            ("file put film --wait all", if is_owner { 4 } else { 0 }, is_owner, is_owner),
            ("wait", 0, true, false),
            ("status", 0, true, true),
            ("doctor", 1, true, true),
            ("leave", 4, true, true),
        ] {
            let output = env.run(&format!("-n ada {line}")).await;
            let text = output.out + &output.err;
            assert_eq!(
                (output.code, text.contains(reason), text.contains(hint)),
                (code, has_reason, has_hint),
                "{room:?}, {line}: {text}"
            );
            assert!(
                REASONS.iter().all(|(other, reason, _)| *other == room || !text.contains(reason)),
                "{text}"
            );
        }
        match room {
            Room::Full | Room::StoresNothing => {
                run_all(&env, "bob", &["config set storage_max 1GiB", "restart"]).await
            }
            Room::Metered => run_all(&env, "bob", &["config set metered off"]).await,
            Room::DiskAbsent => {
                assert_eq!(bob.status().await.problems.len(), 1);
                assert!(!env.run("-n bob doctor").await.out.contains("storage_max"));
                fs::rename(&away, &blobs).unwrap();
            }
            _ => {
                wait_for_output(&env, "-n bob doctor", "mount it for writing").await;
                remount(&blobs, "rw");
            }
        }
        eventually("bob has the film", async || {
            ensure(blobs.exists() && chunks(&bob).len() >= 3, || format!("{room:?}"))
        })
        .await;
        wait_for_problem(&bob, None).await;
        run_all(&env, "ada", &["leave"]).await;
        assert_gets(&env, "bob", "film", &film).await;
    }
}

#[tokio::test]
async fn a_member_that_cannot_delete_a_purged_file_does_not_send_it_again() {
    let env = TestEnv::new();
    let [ada, bob] = env.overlay(["ada", "bob"]).await;
    let blobs = bob.data.join("blobs");
    let Some(_disk) = Disk::mount(&blobs, "64m") else { return };
    film(&env);
    fs::write(env.path().join("second"), "this put reveals the fault").unwrap();
    run_all(&env, "ada", &["file put film --wait all"]).await;
    remount(&blobs, "ro");
    run_all(&env, "ada", &["file put second"]).await;
    wait_for_output(&env, "-n ada status", "bob is unable to write").await;
    // Each wait makes Bob offer his chunks, as a regular comparison does.
    run_all(&env, "ada", &["file rm film --purge", "wait", "wait", "wait"]).await;
    assert_eq!((chunks(&ada).len(), chunks(&bob).len()), (2, 3));
    assert!(bob.events("handoff.done").is_empty());

    remount(&blobs, "rw");
    let names = |daemon| Vec::from_iter(chunks(daemon).iter().map(|it| it.file_name().unwrap().to_owned()));
    eventually("bob has caught up", async || ensure(names(&bob) == names(&ada), String::new)).await;
}
