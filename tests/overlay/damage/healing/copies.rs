//! An owner keeps the chunks that a named or removed file may need.

use super::*;

/// Bob has the chunks of `film`, and is off while Ada runs `lines`. She is metered when he returns.
async fn overlay_after(env: &TestEnv, lines: &[&str]) -> ([Daemon; 2], Vec<u8>) {
    let [ada, mut bob] = env.overlay(["ada", "bob"]).await;
    fs::write(env.path().join("small"), "the first version of a day stays").unwrap();
    let film = film(env);
    env.run_all("ada", &["file put small --as film --wait all", "file put film --wait all"]).await;
    bob.shut_down().await;
    env.run_all("ada", lines).await;
    env.run_all("ada", &["config set metered on"]).await;
    bob.restart().await;
    wait_converged(&[&ada, &bob]).await;
    ([ada, bob], film)
}

#[tokio::test]
async fn a_returning_member_keeps_the_chunks_whose_new_pins_it_has_missed() {
    let histories: [(&[&str], &str); 3] = [
        (&["file put film", "file put film"], "film"),
        (&["file rm film", "file restore film", "file put film"], "film"),
        (&["file put film --as movie", "file rm film --purge"], "movie"),
    ];
    for (lines, name) in histories {
        let env = TestEnv::new();
        let ([mut ada, _bob], film) = overlay_after(&env, lines).await;
        // This waits for Bob's collection.
        env.run("-n bob wait").await.exits(0);
        ada.shut_down().await;
        env.assert_gets("bob", name, &film).await;
    }
}

#[tokio::test]
async fn an_unreachable_manifest_keeps_purged_chunks_until_it_returns_or_they_must_go() {
    for exit in ["return", "compact", "room"] {
        let env = TestEnv::new();
        fs::write(env.path().join("new"), "only Ada has this").unwrap();
        let [mut ada, bob] = env.overlay(["ada", "bob"]).await;
        film(&env);
        env.run_all("bob", &["file put film --wait all", "config set metered on"]).await;
        env.wait_for_output("-n ada status", "bob is metered").await;
        env.run_all("ada", &["file put new"]).await;
        ada.shut_down().await;
        env.run("-n bob file rm film --purge").await.exits(0).assert_stderr("new can't be reached");
        env.wait_for_output("-n bob doctor", "released chunks are kept").await;
        assert_eq!(chunks(&bob).len(), 3);
        match exit {
            "return" => ada.restart().await,
            "compact" => env.run_all("bob", &["data compact --chunks"]).await,
            _ => env.run_all("bob", &["config set storage_max 0", "restart"]).await,
        }
        eventually("the chunks are deleted", async || ensure(chunks(&bob).is_empty(), || exit.to_owned()))
            .await;
    }
}

#[tokio::test]
async fn a_mount_point_with_other_files_is_not_taken_for_the_disk() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = env.overlay(["ada", "bob"]).await;
    bob.shut_down().await;
    let film = film(&env);
    env.run_all("ada", &["file put film"]).await;
    ada.shut_down().await;
    // Like `mv blobs/* /usb`, which leaves hidden files behind.
    let moved = chunks(&ada);
    let on_disk = |chunk: &PathBuf| env.path().join(chunk.file_name().unwrap());
    moved.iter().for_each(|chunk| fs::rename(chunk, on_disk(chunk)).unwrap());
    for name in [".present".to_owned(), "0".repeat(64)] {
        fs::write(ada.data.join("blobs").join(name), "").unwrap();
    }
    ada.restart().await;
    ada.wait_for_problem(Some("blobs")).await;
    moved.iter().for_each(|chunk| fs::rename(on_disk(chunk), chunk).unwrap());
    ada.wait_for_problem(None).await;
    bob.restart().await;
    wait_converged(&[&ada, &bob]).await;
    env.run_all("ada", &["leave"]).await;
    env.assert_gets("bob", "film", &film).await;
}

/// The version that Bob has is deleted as a duplicate, and the last one with that content is removed.
#[tokio::test]
async fn a_returning_member_keeps_the_chunks_of_a_version_that_can_be_restored() {
    for mistake in ["file put small --as film", "file rm film"] {
        let env = TestEnv::new();
        let ([mut ada, _bob], film) = overlay_after(&env, &["file put film", "file put film", mistake]).await;
        // This waits for Bob's collection.
        env.run("-n bob wait").await.exits(0);
        ada.shut_down().await;
        env.run_all("bob", &["file restore film"]).await;
        env.assert_gets("bob", "film", &film).await;
    }
}

/// Bob learns of the film's new version while he is metered, so its manifest stays on Ada.
#[tokio::test]
async fn room_is_taken_from_a_removed_file_before_the_replaced_version_of_an_unreachable_one() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = env.overlay(["ada", "bob"]).await;
    let write = |name: &str, chunks: usize, seed| {
        fs::write(env.path().join(name), random_bytes(chunks * CHUNK_BYTES, seed)).unwrap();
    };
    write("film", 6, 1);
    write("junk", 6, 2);
    write("new", 4, 3);
    env.run_all("ada", &["file put film --wait all"]).await;
    let of_film = chunks(&bob);
    env.run_all("ada", &["file put junk --wait all"]).await;
    env.run_all("bob", &["config set metered on", "config set storage_max 6500KiB"]).await;
    env.wait_for_output("-n ada status", "bob is metered").await;
    write("film", 7, 1);
    env.run_all("ada", &["file put film", "set last yes --wait all"]).await;
    ada.shut_down().await;
    bob.shut_down().await;
    bob.restart().await;
    env.run_all("bob", &["file rm junk", "config set metered off"]).await;
    env.run("-n bob wait --online").await.exits(1).assert_stderr("no online member has all of: film");
    env.run_all("bob", &["file put new"]).await;
    assert!(of_film.iter().all(|chunk| chunk.exists()));
}

#[tokio::test]
async fn a_leave_hands_over_the_chunks_of_a_disk_that_was_mounted_over_old_ones() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = env.overlay(["ada", "bob"]).await;
    fs::write(env.path().join("first"), "first").unwrap();
    env.run_all("ada", &["file put first --wait all"]).await;
    let in_mount_point = chunks(&ada);
    bob.shut_down().await;
    let film = film(&env);
    env.run_all("ada", &["file put film"]).await;
    ada.shut_down().await;
    let only_on_disk: Vec<_> = chunks(&ada).into_iter().filter(|it| !in_mount_point.contains(it)).collect();
    let unmounted = |chunk: &PathBuf| env.path().join(chunk.file_name().unwrap());
    only_on_disk.iter().for_each(|chunk| fs::rename(chunk, unmounted(chunk)).unwrap());
    ada.restart().await;
    bob.restart().await;
    wait_converged(&[&ada, &bob]).await;
    only_on_disk.iter().for_each(|chunk| fs::rename(unmounted(chunk), chunk).unwrap());
    env.run_all("ada", &["leave"]).await;
    env.assert_gets("bob", "film", &film).await;
}

/// Flips a bit in each large chunk of the daemon, and returns these chunks with their right bytes.
fn damage_large_chunks(daemon: &Daemon) -> Vec<(PathBuf, Vec<u8>)> {
    let mut damaged = Vec::new();
    for chunk in chunks(daemon) {
        let intact = fs::read(&chunk).unwrap();
        if intact.len() == CHUNK_BYTES {
            fs::write(&chunk, [&[intact[0] ^ 1], &intact[1..]].concat()).unwrap();
            damaged.push((chunk, intact));
        }
    }
    damaged
}

#[tokio::test]
async fn damage_that_was_found_before_a_restart_is_repaired_when_another_copy_returns() {
    for is_found_by_daemon in [true, false] {
        let env = TestEnv::new();
        let [mut ada, mut bob] = env.overlay(["ada", "bob"]).await;
        film(&env);
        env.run_all("ada", &["file put film --wait all"]).await;
        ada.shut_down().await;
        let damaged = damage_large_chunks(&bob);
        if is_found_by_daemon {
            env.run("-n bob file get film -o copy").await.exits(7);
        }
        bob.shut_down().await;
        if !is_found_by_daemon {
            let check = format!("doctor --store --blobs --data {}", bob.data.display());
            assert!(env.run(&check).await.out.contains("a running daemon fetches them"));
        }
        bob.restart().await;
        ada.restart().await;
        env.run_all("ada", &["wait"]).await;
        assert!(damaged.iter().all(|(chunk, intact)| fs::read(chunk).unwrap() == *intact));
    }
}

#[tokio::test]
async fn one_put_from_the_original_repairs_all_damaged_chunks() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = env.overlay(["ada", "bob"]).await;
    // More chunks than a get requests at once.
    let film = random_bytes(30 * CHUNK_BYTES, 1);
    fs::write(env.path().join("film"), &film).unwrap();
    env.run_all("ada", &["file put film --wait all"]).await;
    // A running scrub would repair one copy from the other before both are damaged.
    ada.shut_down().await;
    bob.shut_down().await;
    let damaged = [damage_large_chunks(&ada), damage_large_chunks(&bob)].concat();
    ada.restart().await;
    bob.restart().await;
    wait_converged(&[&ada, &bob]).await;
    env.run("-n ada file get film -o copy").await.assert_stderr("put it again from the original");
    env.run_all("ada", &["file put film --wait all"]).await;
    assert!(damaged.iter().all(|(chunk, intact)| fs::read(chunk).unwrap() == *intact));
    ada.shut_down().await;
    env.assert_gets("bob", "film", &film).await;
}

#[tokio::test]
async fn a_repeated_put_repairs_damage_that_no_member_has_found() {
    for is_silent in [false, true] {
        let env = TestEnv::new();
        let mut daemons = env.overlay(["ada", "bob"]).await;
        film(&env);
        env.run_all("ada", &["file put film --wait all"]).await;
        let mut damaged = Vec::new();
        for daemon in &mut daemons {
            let times =
                Vec::from_iter(chunks(daemon).iter().map(|it| it.metadata().unwrap().modified().unwrap()));
            damaged.extend(damage_large_chunks(daemon));
            if is_silent {
                // A failing disk changes no mtime. After a restart, as after an hour, no earlier hash counts.
                for (chunk, time) in chunks(daemon).iter().zip(times) {
                    fs::File::options().write(true).open(chunk).unwrap().set_modified(time).unwrap();
                }
                daemon.shut_down().await;
                daemon.restart().await;
            }
        }
        wait_converged(&daemons.each_ref()).await;
        env.run_all("ada", &["file put film --wait all --timeout 30s"]).await;
        assert_eq!(damaged.len(), 2);
        assert!(damaged.iter().all(|(chunk, intact)| fs::read(chunk).unwrap() == *intact), "{is_silent}");
    }
}
