//! Each command names the same reason for a member that takes no chunks.
//!
//! In each test bob stops taking chunks, and ada puts a film. Once the reason has ended, bob gets his copy.

use super::*;
use chinwag_api::{Exit, Room};
use chinwag_harness::process;

/// Why bob takes no chunks, and what ada's commands print about it.
struct Reason {
    room: Room,
    text: &'static str,
    hint: &'static str,
}

const FULL: Reason =
    Reason { room: Room::Full, text: "bob is full", hint: "`chinwag config set storage_max SIZE`    on bob" };
const METERED: Reason = Reason {
    room: Room::Metered,
    text: "bob is metered",
    hint: "`chinwag config set metered off`    on bob",
};
const STORES_NOTHING: Reason = Reason {
    room: Room::StoresNothing,
    text: "bob is set to store no files",
    hint: "`chinwag config set storage_max SIZE`    on bob",
};
const DISK_ABSENT: Reason =
    Reason { room: Room::DiskAbsent, text: "bob is without a disk", hint: "`chinwag doctor`    on bob" };
const DISK_FAILING: Reason =
    Reason { room: Room::DiskFailing, text: "bob is unable to write", hint: "`chinwag doctor`    on bob" };

/// How much of a [`Reason`] a command prints.
#[derive(Clone, Copy, PartialEq)]
enum Prints {
    Nothing,
    Text,
    TextAndHint,
}

#[tokio::test]
async fn commands_name_a_full_member() {
    let env = TestEnv::new();
    let [ada, bob] = env.overlay(["ada", "bob"]).await;
    put_on_both(&env).await;
    env.run_all("bob", &["config set storage_max 1KiB", "restart"]).await;

    let film = put_film(&env, &ada, &FULL).await;
    assert_puts_name(&env, &FULL).await;
    assert_other_commands_name(&env, &FULL).await;

    env.run_all("bob", &["config set storage_max 1GiB", "restart"]).await;
    assert_bob_gets_a_copy(&env, &bob, &film).await;
}

#[tokio::test]
async fn commands_name_a_metered_member() {
    let env = TestEnv::new();
    let [ada, bob] = env.overlay(["ada", "bob"]).await;
    put_on_both(&env).await;
    env.run_all("bob", &["config set metered on"]).await;
    // No copy is missing yet.
    env.wait_for_output("-n ada doctor", METERED.text).await;

    let film = put_film(&env, &ada, &METERED).await;
    assert_puts_name(&env, &METERED).await;
    assert_other_commands_name(&env, &METERED).await;

    env.run_all("bob", &["config set metered off"]).await;
    assert_bob_gets_a_copy(&env, &bob, &film).await;
}

#[tokio::test]
async fn a_metered_member_fails_a_wait_only_while_something_has_no_second_copy() {
    let env = TestEnv::new();
    let [mut ada, _bob, mut pi] = env.overlay(["ada", "bob", "pi"]).await;
    let put = async |member: &str, name: &str| {
        fs::write(env.path().join(name), name).unwrap();
        env.run_all(member, &[&format!("file put {name}"), &format!("dht put {name} v")]).await;
    };
    put("ada", "on-all").await;
    env.run_all("ada", &["wait"]).await;
    env.run_all("bob", &["config set metered on"]).await;
    for member in ["ada", "pi"] {
        env.wait_for_output(&format!("-n {member} status"), METERED.text).await;
    }
    put("ada", "not-on-bob").await;
    for member in ["ada", "bob", "pi"] {
        let met = env.run(&format!("-n {member} wait")).await.exits(0);
        assert!(!met.err.contains("missing"), "{met:?}");
    }

    ada.shut_down().await;
    pi.shut_down().await;
    put("bob", "only-on-bob").await;
    ada.restart().await;
    pi.restart().await;
    env.run("-n ada wait").await.exits(1).assert_stderr(METERED.text);
    env.run_all("bob", &["config set metered off"]).await;
    env.wait_for_output("-n ada wait", "converged on 3 of 3").await;
}

#[tokio::test]
async fn commands_other_than_put_name_a_member_that_stores_nothing() {
    let env = TestEnv::new();
    let [ada, bob] = env.overlay(["ada", "bob"]).await;
    env.run_all("bob", &["config set storage_max 0", "restart"]).await;

    let film = put_film(&env, &ada, &STORES_NOTHING).await;
    // A member that stores nothing is no owner, so a put doesn't ask it.
    for line in ["file put film", "file put film --wait all"] {
        assert_command(&env, line, Exit::Yes, Prints::Nothing, &STORES_NOTHING).await;
    }
    assert_other_commands_name(&env, &STORES_NOTHING).await;

    env.run_all("bob", &["config set storage_max 1GiB", "restart"]).await;
    assert_bob_gets_a_copy(&env, &bob, &film).await;
}

#[tokio::test]
async fn commands_name_a_member_whose_disk_is_absent() {
    let env = TestEnv::new();
    let [ada, bob] = env.overlay(["ada", "bob"]).await;
    let blobs = bob.data.join("blobs");
    let away = env.path().join("away");
    put_on_both(&env).await;
    fs::rename(&blobs, &away).unwrap();

    let film = put_film(&env, &ada, &DISK_ABSENT).await;
    assert_puts_name(&env, &DISK_ABSENT).await;
    assert_other_commands_name(&env, &DISK_ABSENT).await;
    assert_eq!(bob.status().await.problems.len(), 1);
    assert!(!env.run("-n bob doctor").await.out.contains("storage_max"));

    fs::rename(&away, &blobs).unwrap();
    assert_bob_gets_a_copy(&env, &bob, &film).await;
}

#[tokio::test]
async fn commands_name_a_member_whose_disk_refuses_writes() {
    let env = TestEnv::new();
    let [ada, bob] = env.overlay(["ada", "bob"]).await;
    let blobs = bob.data.join("blobs");
    let Some(_disk) = Tmpfs::mount(&blobs, "64m") else { return };
    put_on_both(&env).await;
    remount(&blobs, "ro");

    let film = put_film(&env, &ada, &DISK_FAILING).await;
    assert_puts_name(&env, &DISK_FAILING).await;
    assert_other_commands_name(&env, &DISK_FAILING).await;
    env.wait_for_output("-n bob doctor", "mount it for writing").await;

    remount(&blobs, "rw");
    assert_bob_gets_a_copy(&env, &bob, &film).await;
}

#[tokio::test]
async fn a_member_that_cannot_delete_a_purged_file_does_not_send_it_again() {
    let env = TestEnv::new();
    let [ada, bob] = env.overlay(["ada", "bob"]).await;
    let blobs = bob.data.join("blobs");
    let Some(_disk) = Tmpfs::mount(&blobs, "64m") else { return };
    film(&env);
    fs::write(env.path().join("second"), "this put reveals the fault").unwrap();
    env.run_all("ada", &["file put film --wait all"]).await;
    remount(&blobs, "ro");
    env.run_all("ada", &["file put second"]).await;
    env.wait_for_output("-n ada status", "bob is unable to write").await;
    // Each wait makes Bob offer his chunks, as a regular comparison does.
    env.run_all("ada", &["file rm film --purge"]).await;
    for _ in 0..3 {
        env.run("-n ada wait").await.exits(1).assert_stderr("bob is unable to write");
    }
    assert_eq!((chunks(&ada).len(), chunks(&bob).len()), (2, 3));
    assert!(bob.events("handoff.done").is_empty());

    remount(&blobs, "rw");
    let names = |daemon| Vec::from_iter(chunks(daemon).iter().map(|it| it.file_name().unwrap().to_owned()));
    eventually("bob has caught up", async || ensure(names(&bob) == names(&ada), String::new)).await;
}

async fn put_on_both(env: &TestEnv) {
    fs::write(env.path().join("first"), "first").unwrap();
    env.run_all("ada", &["file put first --wait all"]).await;
}

/// Puts a film on ada, and waits until she knows why bob takes none of it. Returns the film's bytes.
async fn put_film(env: &TestEnv, ada: &Daemon, reason: &Reason) -> Vec<u8> {
    let film = film(env);
    // This put succeeds, although it may be the one that reveals the fault.
    env.run_all("ada", &["file put film"]).await;
    env.wait_for_output("-n ada status", reason.text).await;
    assert_eq!(ada.status().await.no_room.names(reason.room), ["bob"]);
    assert!(ada.status().await.healthy);
    film
}

async fn assert_puts_name(env: &TestEnv, reason: &Reason) {
    assert_command(env, "file put film", Exit::Yes, Prints::Text, reason).await;
    assert_command(env, "file put film --wait all", Exit::Refused, Prints::TextAndHint, reason).await;
}

async fn assert_other_commands_name(env: &TestEnv, reason: &Reason) {
    // A member that stores nothing is no owner, so it lacks no copy.
    let exit = if reason.room == Room::StoresNothing { Exit::Yes } else { Exit::No };
    assert_command(env, "wait", exit, Prints::Text, reason).await;
    assert_command(env, "wait --keys", Exit::Yes, Prints::Nothing, reason).await;
    assert_command(env, "status", Exit::Yes, Prints::TextAndHint, reason).await;
    assert_command(env, "doctor", Exit::No, Prints::TextAndHint, reason).await;
    assert_command(env, "leave", Exit::Refused, Prints::TextAndHint, reason).await;
}

/// Runs a command on ada. It must name no reason other than `reason`.
async fn assert_command(env: &TestEnv, line: &str, exit: Exit, prints: Prints, reason: &Reason) {
    let output = env.run(&format!("-n ada {line}")).await;
    let text = output.out + &output.err;
    assert_eq!(output.code, i32::from(exit.code()), "{line}: {text}");
    assert_eq!(text.contains(reason.text), prints != Prints::Nothing, "{line}: {text}");
    assert_eq!(text.contains(reason.hint), prints == Prints::TextAndHint, "{line}: {text}");
    for other in [FULL, METERED, STORES_NOTHING, DISK_ABSENT, DISK_FAILING] {
        if other.room != reason.room {
            assert!(!text.contains(other.text), "{line}: {text}");
        }
    }
}

async fn assert_bob_gets_a_copy(env: &TestEnv, bob: &Daemon, film: &[u8]) {
    let blobs = bob.data.join("blobs");
    eventually("bob has the film", async || ensure(blobs.exists() && chunks(bob).len() >= 3, String::new))
        .await;
    bob.wait_for_problem(None).await;
    // Without ada, the film can only come from bob's own disk.
    env.run_all("ada", &["leave"]).await;
    env.assert_gets("bob", "film", film).await;
}

fn remount(dir: &Path, mode: &str) {
    let options = format!("remount,{mode}");
    let status = process::command("mount").args(["-o", &options]).arg(dir).status().unwrap();
    assert!(status.success());
}
