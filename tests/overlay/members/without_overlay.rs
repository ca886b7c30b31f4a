//! A daemon without valid credentials: before `init` and `join`, after its eviction,
//! or after the loss of `overlay.toml`.

use chinwag_api::Kind;
use chinwag_harness::{
    Daemon, KillOnDrop, TestEnv, del, ensure, eventually, evict_request, register, set, wait_converged,
};
use std::fs;
use std::path::PathBuf;

#[tokio::test]
async fn a_daemon_without_an_overlay_refuses_every_write_and_opens_no_port() {
    let env = TestEnv::new();
    let solo = env.start("solo").await;
    fs::write(env.path().join("file"), r#"{"key":"k","kind":"register","value":"v"}"#).unwrap();
    for command in [
        "set k v",
        "incr n",
        "sadd s e",
        "data import file",
        "dht put k v",
        "file put file",
        "services add web --port 80",
    ] {
        let output = env.run(command).await.exits(4).assert_stderr("belongs to no overlay yet");
        output.assert_stderr("chinwag init NAME").assert_stderr("chinwag join TOKEN");
    }
    let status = solo.status().await;
    assert_eq!((status.keys, status.overlay, status.addresses), (0, None, vec![]));
    env.run("status").await.exits(0);
    env.run("init home").await.exits(0);
    env.run("set k v").await.exits(0);
    assert!(!solo.data.join("store-before-join.redb").exists(), "an unused store is not set aside");
}

/// The next boot starts the daemon again, and its old cron jobs still run.
#[tokio::test]
async fn a_daemon_that_has_left_is_not_the_first_member_and_denies_no_key() {
    let env = TestEnv::new();
    let [alpha, mut beta] = env.overlay(["alpha", "beta"]).await;
    alpha.write_everywhere(vec![set("lunch", "pizza")]).await;
    env.run("-n beta leave").await.exits(0);
    beta.wait_exit().await;
    beta.restart().await;

    for command in [
        "members --first --tag job=backup",
        "get lunch",
        "get lunch --all",
        "keys",
        "history",
        "history lunch",
        "data export",
        "dht get lunch",
        "dht ls",
        "file ls",
        "file get menu -o -",
    ] {
        let output = env.run(&format!("-n beta {command}")).await.exits(4);
        assert_eq!(output.assert_stderr("belongs to no overlay yet").out, "", "{command}");
    }
    for command in ["status", "members", "logs", "config show"] {
        env.run(&format!("-n beta {command}")).await.exits(0);
    }
    let doctor = env.run("-n beta doctor").await;
    assert!(doctor.out.contains("it belongs to no overlay"), "{doctor:?}");
}

/// Returns alpha, which runs, and beta, which has ended. Beta has two keys that alpha lacks: `own`, and
/// `relayed` by a third member. Alpha has deleted `old`, which beta still has.
async fn overlay_with_unsent_keys(env: &TestEnv) -> [Daemon; 2] {
    let [mut alpha, mut beta, gamma] = env.overlay(["alpha", "beta", "gamma"]).await;
    beta.write_everywhere(vec![set("sent", "1"), set("old", "1")]).await;
    alpha.kill_9();
    gamma.write(vec![set("relayed", "gamma's")]).await.unwrap();
    eventually("beta has gamma's key", async || beta.get("relayed").await.map_err(|e| e.to_string())).await;
    drop(gamma);
    beta.write(vec![set("own", "beta's")]).await.unwrap();
    beta.kill_9();
    alpha.restart().await;
    alpha.write(vec![del("old")]).await.unwrap();
    [alpha, beta]
}

/// The daemon's only file of unsent keys, and its keys.
fn unsent(daemon: &Daemon) -> (PathBuf, Vec<String>) {
    let files = fs::read_dir(&daemon.data).unwrap().map(|entry| entry.unwrap().path());
    let is_unsent = |path: &PathBuf| path.file_name().unwrap().to_str().unwrap().starts_with("unsent-");
    let [file] = files.filter(is_unsent).collect::<Vec<_>>().try_into().unwrap();
    let key = |line| chinwag_api::from_json::<chinwag_api::Cell>(str::as_bytes(line)).unwrap().key;
    let keys = fs::read_to_string(&file).unwrap().lines().map(key).collect();
    (file, keys)
}

/// Checks whether `join` and `doctor` name the file.
async fn assert_named(env: &TestEnv, token: &str, is_named: bool) {
    for command in [&format!("-n beta join {token}"), "-n beta doctor"] {
        let output = env.run(command).await;
        assert_eq!((output.out.clone() + &output.err).contains("/unsent-"), is_named, "{output:?}");
    }
}

#[tokio::test]
async fn a_join_after_lost_credentials_saves_the_keys_that_the_overlay_lacks_until_they_are_imported() {
    let env = TestEnv::new();
    let [alpha, mut beta] = overlay_with_unsent_keys(&env).await;
    fs::remove_file(beta.data.join("overlay.toml")).unwrap();
    beta.restart().await;
    let id = beta.status().await.id;
    assert_eq!(env.run("-n beta data export").await.exits(0).out.lines().count(), 4);
    assert_eq!(beta.write(vec![set("k", "v")]).await.unwrap_err().kind, Kind::NoOverlay);
    env.run("-n beta members --first --tag job=backup").await.exits(4).assert_stderr("belongs to no overlay");
    for command in ["-n beta status", "-n beta doctor"] {
        assert_eq!(env.run(command).await.exits(1).out.matches("overlay.toml is missing").count(), 1);
    }
    assert_eq!(beta.client.convergence(Default::default()).await.unwrap_err().kind, Kind::NoOverlay);

    let token = alpha.invite().await;
    env.run(&format!("-n beta join {token}"))
        .await
        .exits(0)
        .assert_stderr("2 keys with writes that the overlay doesn't have");
    let status = beta.status().await;
    assert!(status.healthy && status.id == id, "it is the same member: {status:?}");
    assert_eq!(beta.get("old").await.unwrap_err().kind, Kind::NoSuchKey);
    assert_eq!(beta.get("own").await.unwrap_err().kind, Kind::NoSuchKey);
    let (file, keys) = unsent(&beta);
    assert_eq!(keys, ["own", "relayed"]);
    assert!(!beta.data.join("records-before-join.redb").exists(), "its DHT records are still valid");

    // An import that leaves out a key doesn't count.
    beta.write(vec![set("own", "newer")]).await.unwrap();
    let import = format!("-n beta data import {} --existing", file.display());
    env.run(&format!("{import} skip")).await.exits(0);
    assert_eq!(beta.get("relayed").await, Ok(register("gamma's")));
    assert_named(&env, &token, true).await;
    env.run(&format!("{import} overwrite")).await.exits(0);
    assert_named(&env, &token, false).await;

    // A daemon that still runs has its credentials in memory.
    fs::remove_file(beta.data.join("overlay.toml")).unwrap();
    env.run(&format!("-n beta join {token}")).await.exits(0);
    assert!(beta.data.join("overlay.toml").exists());
}

/// A daemon first binds its port when it joins, so a port conflict ends the join after the keys were set
/// aside.
#[tokio::test]
async fn an_interrupted_join_loses_no_key_and_is_completed_later() {
    let env = TestEnv::new();
    let [alpha, beta] = overlay_with_unsent_keys(&env).await;
    fs::remove_file(beta.data.join("overlay.toml")).unwrap();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let mut beta = env.start_with("beta", &["--listen", &taken.local_addr().unwrap().to_string()], &[]).await;
    let token = alpha.invite().await;
    let join = async || env.run(&format!("-n beta join {token}")).await;

    // A directory in the way of a temporary file simulates a full disk. The daemon keeps running.
    let obstacle = beta.data.join("overlay.toml.new");
    fs::create_dir(&obstacle).unwrap();
    join().await.exits(4).assert_stderr("cannot write").assert_stderr("this machine's keys are in ");
    assert_eq!(beta.status().await.overlay, None);
    fs::remove_dir(&obstacle).unwrap();
    join().await.exits(4).assert_stderr("this machine's keys are in ");
    assert_eq!(unsent(&beta).1, ["old", "own", "relayed", "sent"]);

    beta.kill_9();
    drop(taken);
    beta.restart().await;
    beta.wait_for_events("keys.unsent", 1).await;
    let (file, keys) = unsent(&beta);
    assert_eq!(keys, ["own", "relayed"]);
    // A line that a person has removed stays removed.
    fs::write(&file, fs::read_to_string(&file).unwrap().split_once('\n').unwrap().1).unwrap();
    assert_named(&env, &token, true).await;
    assert_eq!(unsent(&beta).1, ["relayed"]);
    fs::remove_file(file).unwrap();
    assert_named(&env, &token, false).await;
}

#[tokio::test]
async fn the_join_flag_saves_the_keys_of_an_evicted_machine_with_or_without_its_credentials() {
    for loses_credentials in [false, true] {
        let env = TestEnv::new();
        let [alpha, mut beta] = overlay_with_unsent_keys(&env).await;
        let revoked = alpha.invite().await;
        evict_and_stop(&alpha, &mut beta).await;
        if loses_credentials {
            fs::remove_file(beta.data.join("overlay.toml")).unwrap();
        } else {
            // A restart with the old command line must not undo the eviction.
            fs::write(env.path().join("invite"), alpha.invite().await + "\n").unwrap();
            for invite in [revoked.as_str(), "@invite"] {
                let beta = env.start_with("beta", &["--listen", "127.0.0.1:0"], &["--join", invite]).await;
                assert_eq!(beta.get("own").await.unwrap_err().kind, Kind::NotMember);
            }
        }
        let beta =
            env.start_with("beta", &["--listen", "127.0.0.1:0"], &["--join", &alpha.invite().await]).await;
        beta.wait_for_events("keys.unsent", 1).await;
        assert_eq!(unsent(&beta).1, ["own", "relayed"]);
        assert_eq!(beta.get("sent").await, Ok(register("1")));
    }
}

/// Evicts `beta`, which has ended, and runs it until it has stored its eviction.
async fn evict_and_stop(alpha: &Daemon, beta: &mut Daemon) {
    alpha.client.evict(&evict_request("beta")).await.unwrap();
    beta.restart().await;
    eventually("beta learns of the eviction", async || {
        ensure(beta.get("own").await.is_err_and(|e| e.kind == Kind::NotMember), || "it is a member".into())
    })
    .await;
    beta.close_stdin();
    beta.wait_exit().await;
}

#[tokio::test]
async fn init_on_an_evicted_machine_saves_all_keys_and_keeps_its_services() {
    let env = TestEnv::new();
    let [alpha, mut beta] = overlay_with_unsent_keys(&env).await;
    evict_and_stop(&alpha, &mut beta).await;
    beta.restart().await;
    env.run("-n beta init other")
        .await
        .exits(0)
        .assert_stderr("4 keys with writes that the overlay doesn't have");
    assert_eq!(beta.status().await.keys, 0);
    assert!(beta.events("store.missing").is_empty());
    let (file, _) = unsent(&beta);
    env.cli(["-n", "beta", "data", "import", file.to_str().unwrap()]).await.exits(0);
    env.run("-n beta services add web --port 80").await.exits(0);

    // The same without a running daemon.
    beta.kill_9();
    fs::remove_file(beta.data.join("overlay.toml")).unwrap();
    env.run("init third --no-start --data beta")
        .await
        .exits(0)
        .assert_stderr("4 keys with writes that the overlay doesn't have");
    env.run("init again --no-start --data beta")
        .await
        .exits(4)
        .assert_stderr("already belongs to overlay third");
    beta.restart().await;
    assert_eq!(beta.status().await.keys, 0);
    beta.kill_9();
    fs::remove_file(beta.data.join("overlay.toml")).unwrap();
    beta.restart().await;
    env.run("-n beta init fourth").await.exits(0);
    eventually("the service is published again", async || {
        let output = env.run("-n beta services").await;
        ensure(output.out.contains("web"), || format!("{output:?}"))
    })
    .await;
}

/// An entry that is written meanwhile would be signed for no overlay, and the members would refuse it.
#[tokio::test]
async fn a_daemon_that_has_run_without_its_credentials_syncs_once_they_are_restored() {
    let env = TestEnv::new();
    let [alpha, mut beta] = env.overlay(["alpha", "beta"]).await;
    // The next process of beta deletes this value.
    env.run("-n beta set here yes --ephemeral --wait all").await.exits(0);
    beta.kill_9();
    let file = beta.data.join("overlay.toml");
    let backup = env.path().join("backup");
    fs::rename(&file, &backup).unwrap();
    beta.restart().await;
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    beta.kill_9();
    fs::rename(&backup, &file).unwrap();
    beta.restart().await;
    beta.write_everywhere(vec![set("k", "v")]).await;
    wait_converged(&[&alpha, &beta]).await;
    assert_eq!(alpha.get("here").await.unwrap_err().kind, Kind::NoSuchKey);
}

/// Creates the member `pi` with the key `lunch`, and takes its directory away like an unmounted disk.
/// Returns its credentials.
async fn unmount_member(env: &TestEnv) -> Vec<u8> {
    let mut pi = env.start_founder("pi").await;
    pi.write(vec![set("lunch", "pizza")]).await.unwrap();
    pi.shut_down().await;
    let credentials = fs::read(pi.data.join("overlay.toml")).unwrap();
    fs::rename(&pi.data, env.path().join("disk")).unwrap();
    credentials
}

/// Like a mount, this hides the running daemon's directory, and leaves its open files as they are.
fn mount_member(env: &TestEnv, pi: &Daemon) {
    // The daemon must not run while the path leads nowhere.
    pi.pause();
    fs::rename(&pi.data, env.path().join("hidden")).unwrap();
    fs::rename(env.path().join("disk"), &pi.data).unwrap();
    pi.resume();
}

#[tokio::test]
async fn init_and_join_do_not_replace_a_member_whose_disk_is_mounted_late() {
    let env = TestEnv::new();
    let credentials = unmount_member(&env).await;
    let pi = env.start("pi").await;
    mount_member(&env, &pi);
    let there = TestEnv::new();
    let alpha = there.start_founder("alpha").await;
    let token = alpha.invite().await;

    for command in ["init home", &format!("join {token}")] {
        let output = env.run(command).await.exits(4);
        output.assert_stderr("already has a member of overlay home").assert_stderr("chinwag restart");
    }
    assert_eq!(fs::read(pi.data.join("overlay.toml")).unwrap(), credentials);
    env.run("restart").await.exits(0);
    assert_eq!(pi.get("lunch").await, Ok(register("pizza")));

    // The refusal has not used up the invite.
    let _beta = there.start("beta").await;
    there.run(&format!("-n beta join {token}")).await.exits(0);
}

#[tokio::test]
async fn the_join_flag_does_not_replace_a_member_whose_disk_is_mounted_while_it_waits_for_its_invite() {
    let env = TestEnv::new();
    let credentials = unmount_member(&env).await;
    let mut pi = env.spawn("pi", &["--listen", "127.0.0.1:0"], &["--join", "@invite"]);
    pi.expect_ready().await;
    mount_member(&env, &pi);
    let there = TestEnv::new();
    let alpha = there.start_founder("alpha").await;
    fs::write(env.path().join("invite"), alpha.invite().await + "\n").unwrap();

    env.wait_for_output("-n pi status", "already has a member of overlay home").await;
    assert_eq!(fs::read(pi.data.join("overlay.toml")).unwrap(), credentials);
    pi.shut_down().await;
    pi.restart().await;
    assert_eq!(pi.get("lunch").await, Ok(register("pizza")));
}

/// A container selects its running daemon by data directory.
#[tokio::test]
async fn data_flag_selects_the_daemon_running_in_that_directory() {
    let env = TestEnv::new();
    let [alpha] = env.overlay(["alpha"]).await;
    let solo = env.start("solo").await;
    let data = solo.status().await.data.display().to_string();
    env.cli(["init", "other", "--data", &data]).await.exits(0);
    let overlay = solo.status().await.overlay.expect("the running daemon has made it");
    assert_eq!(overlay.name.as_str(), "other");

    let late = env.start("late").await;
    let data = late.status().await.data.display().to_string();
    env.cli(["join", "--data", &data, &alpha.invite().await]).await.exits(0);
    wait_converged(&[&alpha, &late]).await;
}

/// The runtime directory of a session disappears when its user logs out.
#[tokio::test]
async fn a_daemon_is_found_again_after_its_runtime_directory_was_deleted() {
    let env = TestEnv::new();
    let solo = env.start_founder("solo").await;
    // A running daemon could create the directory again before the command looks.
    solo.pause();
    std::fs::remove_dir_all(env.runtime()).unwrap();
    env.run("status").await.exits(3);
    solo.resume();
    eventually("the daemon is found", async || {
        let output = env.run("status").await;
        ensure(output.code == 0, || format!("{output:?}"))
    })
    .await;
    env.run("set k v").await.exits(0);
    env.run("down").await.exits(0);
}

#[tokio::test]
async fn a_deleted_data_directory_is_reported() {
    let env = TestEnv::new();
    let mut solo = env.start("solo").await;
    // A daemon that has just started still creates files.
    eventually("it is deleted", async || {
        std::fs::remove_dir_all(env.data_dir("solo")).map_err(|e| e.to_string())
    })
    .await;
    eventually("the daemon is not healthy", async || {
        let output = env.run("status").await;
        ensure(output.code == 1 && output.out.contains("the data directory was deleted"), || {
            format!("{output:?}")
        })
    })
    .await;
    solo.kill_9();
}

/// `init` and `join` create a new daemon beside the daemons of `chinwag lab`.
#[tokio::test]
async fn init_and_join_work_beside_daemons_of_another_overlay() {
    let env = TestEnv::new();
    let [alpha, _beta] = env.overlay(["alpha", "beta"]).await;
    env.run("status").await.exits(2).assert_stderr("2 daemons are running");
    let _guard = KillOnDrop(&env);
    env.run("-n ada init work").await.exits(0).assert_stderr("-n ada invite");
    env.run("-n alpha init work").await.exits(4).assert_stderr("already belongs to overlay");
    let there = TestEnv::new();
    there.overlay(["gamma", "delta"]).await;
    let output = there.run(&format!("-n eve join {}", alpha.invite().await)).await.exits(0);
    assert!(output.out.contains("joined"), "{output:?}");
    there.run("-n eve down").await.exits(0);
}

#[tokio::test]
async fn an_init_that_cannot_print_its_root_code_creates_no_overlay() {
    let env = TestEnv::new();
    let _running = env.start("running").await;
    let shell = async |line: String| {
        let mut command = env.command("sh");
        command.args(["-c", &line]);
        chinwag_harness::run_to_exit(command).await
    };
    for init in ["-n running init home", "init home --no-start --data stopped"] {
        for output in [">/dev/full", "--json >/dev/full"] {
            shell(format!("chinwag {init} {output}")).await.exits(2).assert_stderr("no overlay was created");
        }
        let created = env.run(&format!("{init} --json")).await.exits(0).json();
        let code: chinwag_base::RootCode = created["root"].as_str().unwrap().parse().unwrap();
        assert_eq!(created["overlay"]["id"], chinwag_base::OverlayId::of_root(&code.0.id()).to_string());
        // A second code could be mistaken for the overlay's.
        assert_eq!(env.run(init).await.exits(4).out, "");
    }
    assert!(["running", "stopped"].iter().all(|name| !env.data_dir(name).join("root.key").exists()));
}
