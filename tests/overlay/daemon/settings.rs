//! `chinwag config`, and the settings that `up`, `init` and `join` save.

use chinwag_harness::disk::Tmpfs;
use chinwag_harness::{KillOnDrop, TestEnv, ensure, eventually};
use std::fs;

/// The value and the source of a setting, by `chinwag config show`.
async fn shown(env: &TestEnv, data: &str, name: &str) -> (String, String) {
    let reply = env.run(&format!("config show {name} --data {data} --json")).await.exits(0).json();
    let field = |field: &str| reply["settings"][0][field].as_str().unwrap().to_owned();
    (field("value"), field("source"))
}

fn pair(value: &str, source: &str) -> (String, String) {
    (value.to_owned(), source.to_owned())
}

#[tokio::test]
async fn config_edits_the_file_of_a_stopped_daemon() {
    let env = TestEnv::new();
    env.run("config set mdns off --data ada").await.exits(0).assert_stderr("not running. To start it: ");
    let file = env.data_dir("ada").join("config.toml");
    fs::write(&file, format!("# mine\n{}", fs::read_to_string(&file).unwrap())).unwrap();
    env.run("config set mdns maybe --data ada").await.exits(2).assert_stderr("`mdns`: expected on or off");
    env.run("config set msdn off --data ada").await.exits(2).assert_stderr("there is no setting `msdn`");
    env.run("-n bob config set mdns on --data ada").await.exits(3);
    assert_eq!(fs::read_to_string(&file).unwrap(), "# mine\nmdns = false\n");
    assert_eq!(shown(&env, "ada", "mdns").await, pair("off", "file"));

    let mut show = env.chinwag();
    let output = show.env("CHINWAG_MDNS", "on").args(["config", "show", "--data", "ada", "--json"]).output();
    let output = String::from_utf8(output.unwrap().stdout).unwrap();
    assert!(output.contains(r#"{"name":"mdns","value":"on","source":"environment"}"#), "{output}");

    env.run("config unset mdns --data ada").await.exits(0);
    assert_eq!(fs::read_to_string(&file).unwrap(), "# mine\n");
    assert_eq!(shown(&env, "ada", "mdns").await, pair("on", "default"));
}

#[tokio::test]
async fn the_automatic_checkpoint_interval_has_a_word_that_can_be_set() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    assert_eq!(env.run("config show checkpoint_every").await.exits(0).out, "auto\n");
    for value in ["64", "auto"] {
        env.run(&format!("config set checkpoint_every {value}")).await.exits(0);
        ada.shut_down().await;
        ada.restart().await;
        assert_eq!(shown(&env, "ada", "checkpoint_every").await, pair(value, "file"));
    }
    env.run("config set checkpoint_every often").await.exits(2).assert_stderr("expected auto, or 64 to");
}

#[tokio::test]
async fn a_running_daemon_applies_tags_at_once_and_other_settings_after_a_restart() {
    let env = TestEnv::new();
    let [mut alpha] = env.overlay(["alpha"]).await;
    assert_eq!(env.run("config set tags.role db").await.exits(0).err, "The change is in effect.\n");
    eventually("the tag is announced", async || {
        let tags = alpha.member("alpha").await.ok_or("no member")?.tags;
        ensure(tags.get("role").is_some_and(|role| role == "db"), || format!("{tags:?}"))
    })
    .await;
    env.run("config set relay off").await.exits(0).assert_stderr("Changing relay needs a restart");
    env.run("config set listen 1")
        .await
        .exits(0)
        .assert_stderr("--listen on the running daemon's command line");
    assert_eq!(shown(&env, "alpha", "relay").await, pair("on", "default"));
    assert_eq!(shown(&env, "alpha", "listen").await, pair("127.0.0.1:0", "flag"));

    alpha.kill_9();
    alpha.restart().await;
    assert_eq!(shown(&env, "alpha", "relay").await, pair("off", "file"));

    fs::write(alpha.data.join("config.toml"), "relay = 3\n").unwrap();
    env.run("config show").await.exits(0).assert_stderr("would not start again");
    assert!(alpha.client.reload_config().await.is_err());
    env.run("config set relay off").await.exits(0);
    assert_eq!(alpha.client.config().await.unwrap().invalid, None);
}

#[tokio::test]
async fn an_address_that_cannot_be_bound_is_refused_unless_it_is_saved_already() {
    let env = TestEnv::new();
    let _guard = KillOnDrop(&env);
    env.run("-n ada init home --data ada --listen 127.0.0.1:0").await.exits(0);
    let file = env.data_dir("ada").join("config.toml");
    let valid = fs::read_to_string(&file).unwrap();
    // RFC 5737 reserves this address for documentation.
    let bad = "203.0.113.9:7171";
    let why = "does not have the address 203.0.113.9";
    for command in ["config set listen", "up --data ada --listen"] {
        env.run(&format!("{command} {bad}")).await.exits(4).assert_stderr(why);
        assert_eq!(fs::read_to_string(&file).unwrap(), valid);
    }
    fs::write(&file, valid.replace("127.0.0.1:0", bad)).unwrap();
    env.run("restart").await.exits(0);
    assert!(env.run("status").await.exits(0).out.contains(why));
    // Another unusable address doesn't hide that of the command.
    env.run("config set http 203.0.113.9:8500").await.exits(4).assert_stderr("(`http`)");
    env.run("down").await.exits(0);

    env.run("up --data ada").await.exits(0).assert_stderr(why);
    env.run("down").await.exits(0);
    env.run(&format!("config --data ada set listen {bad}")).await.exits(4).assert_stderr(why);
    for setting in ["listen", "open", "http"] {
        env.run(&format!("up --data ada --{setting} {bad}")).await.exits(4).assert_stderr(why);
    }
}

#[tokio::test]
async fn a_failed_start_is_shown_until_a_start_succeeds() {
    let env = TestEnv::new();
    let _guard = KillOnDrop(&env);
    env.run("-n ada init home --data ada --listen 127.0.0.1:0 --no-start").await.exits(0);
    let mut up = env.chinwag();
    let output = up.env("CHINWAG_HTTP", "203.0.113.9:8500").args(["up", "--data", "ada"]).output().unwrap();
    assert_eq!(output.status.code(), Some(4), "{output:?}");
    let doctor = env.run("doctor --data ada").await.exits(1);
    assert!(doctor.out.contains("cannot listen on"), "{doctor:?}");
    env.run("up --data ada").await.exits(0);
    env.run("down").await.exits(0);
    assert!(!env.run("status").await.exits(3).err.contains("cannot listen on"));

    let output = up.output().unwrap();
    assert_eq!(output.status.code(), Some(4), "{output:?}");
    env.run("status").await.exits(3).assert_stderr("cannot listen on").assert_stderr("CHINWAG_HTTP");
}

#[tokio::test]
async fn restart_refuses_an_invalid_file_and_starts_a_stopped_member() {
    let env = TestEnv::new();
    let _guard = KillOnDrop(&env);
    env.run("-n ada init home --data ada --listen 127.0.0.1:0").await.exits(0);
    let file = env.data_dir("ada").join("config.toml");
    let valid = fs::read_to_string(&file).unwrap();
    fs::write(&file, format!("{valid}relay = \n")).unwrap();
    env.run("restart").await.exits(2).assert_stderr("config.toml:").assert_stderr("try: correct ");
    env.run("down").await.exits(0);

    let output = env.run("status").await.exits(3).assert_stderr("ada, a member of home, is stopped");
    assert!(output.err.contains("config.toml:") && !output.err.contains("init NAME"), "{output:?}");

    fs::write(&file, valid).unwrap();
    env.run("-n bob restart").await.exits(3);
    assert!(env.run("--overlay home restart").await.exits(0).out.starts_with("✓ ada is running"));
}

#[tokio::test]
async fn commands_for_a_stopped_default_member_never_reach_another_daemon() {
    let env = TestEnv::new();
    let _guard = KillOnDrop(&env);
    env.run("-n ada init home --listen 127.0.0.1:0").await.exits(0);
    env.run("-n bob init work --data bob --listen 127.0.0.1:0").await.exits(0);
    env.run("down").await.exits(0);

    for line in ["set secret value", "status", "invite", "down", "leave --force"] {
        let output = env.run(line).await.exits(3);
        output.assert_stderr("ada, a member of home, is stopped").assert_stderr("one that runs: bob");
    }
    env.run("-n bob get secret").await.exits(1);
    env.run("--overlay work get secret").await.exits(1);
    assert!(env.run("logs").await.exits(0).out.contains("name=ada"));
    env.run("config set tags.role db").await.exits(0);
    assert!(env.run("restart").await.exits(0).out.starts_with("✓ ada is running"));
    assert_eq!(env.run("members --json").await.exits(0).json()["members"][0]["tags"]["role"], "db");
}

#[tokio::test]
async fn a_daemon_in_another_runtime_directory_is_never_called_stopped() {
    let env = TestEnv::new();
    let _guard = KillOnDrop(&env);
    env.run("-n ada init home --listen 127.0.0.1:0").await.exits(0);
    let pid = env.run("status --json").await.json()["pid"].clone();
    let run_elsewhere = async |line: &str| {
        let mut command = env.chinwag();
        command.env("CHINWAG_RUNTIME_DIR", env.path().join("elsewhere")).args(line.split(' '));
        let output = chinwag_harness::run_to_exit(command).await;
        let text = format!("{}{}", output.out, output.err);
        assert!(text.contains(&format!("(pid {pid})")), "{line}: {output:?}");
        for claim in ["is stopped", "daemon is not running", "no daemon", "try: chinwag up"] {
            assert!(!text.contains(claim), "{line}: {output:?}");
        }
        output
    };

    for line in ["status", "-n ada get k", "restart", "down", "doctor --store", "doctor --reach", "logs -f"] {
        run_elsewhere(line).await.exits(3).assert_stderr("CHINWAG_RUNTIME_DIR");
    }
    for line in ["logs", "config show", "config set relay off"] {
        run_elsewhere(line).await.exits(0);
    }
    for line in ["doctor", "autostart status"] {
        run_elsewhere(line).await.exits(1);
    }
}

#[tokio::test]
async fn init_join_and_up_save_their_flags() {
    let env = TestEnv::new();
    let _guard = KillOnDrop(&env);
    let init = env.run("-n ada init home --data ada --listen 127.0.0.1:0 --tags a=1").await.exits(0);
    init.assert_stderr("Saved name, listen and tags in ");
    let token = env.run("invite --json").await.exits(0).json()["token"].as_str().unwrap().to_owned();
    let join =
        env.run(&format!("-n bob join {token} --data bob --listen 127.0.0.1:0 --mdns off")).await.exits(0);
    join.assert_stderr("Saved name, listen and mdns in ");
    assert_eq!(shown(&env, "bob", "mdns").await, pair("off", "file"));

    let up = env.run("up --data ada --tags b=2 --relay off").await.exits(0);
    up.assert_stderr("Saved relay and tags in ").assert_stderr("Changing relay needs a restart");
    assert_eq!(shown(&env, "ada", "tags").await, pair("a=1,b=2", "file"));
    env.run("up --data ada --name cy --relay on").await.exits(4);
    env.run("-n ada down").await.exits(0);

    // A start that fails saves nothing, so the next one works.
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let line = format!("up --data ada --listen {}", taken.local_addr().unwrap());
    env.run(&line).await.exits(4).assert_stderr("is taken");
    assert!(env.run("up --data ada").await.exits(0).out.starts_with("✓ ada is running"));
    assert_eq!(shown(&env, "ada", "relay").await, pair("off", "file"));
    assert_eq!(shown(&env, "ada", "listen").await, pair("127.0.0.1:0", "file"));
}

/// A flag of `chinwag daemon` lasts for one run, so it stands for a host name that changes.
#[tokio::test]
async fn a_member_keeps_the_name_under_which_it_joined() {
    let env = TestEnv::new();
    let flags = ["--listen", "127.0.0.1:0"];
    let ada = env.start_with("ada", &flags, &["--init", "home"]).await;
    let bob = env.start_with("bob", &flags, &["--join", &ada.invite().await]).await;
    let cy = env.start("cy").await;
    let dee = env.start("dee").await;
    env.run(&format!("-n cy join {}", ada.invite().await)).await.exits(0);
    env.run("-n dee init work").await.exits(0);
    env.run("-n eve init work --data eve --no-start").await.exits(0);
    fs::remove_file(env.data_dir("eve").join("config.toml")).unwrap();

    env.run("-n bob leave").await.exits(0);
    for mut daemon in [ada, cy, dee] {
        daemon.kill_9();
    }
    for name in ["ada", "cy", "dee", "eve"] {
        assert_eq!(shown(&env, name, "name").await, pair(name, "default"));
    }
    assert!(!bob.data.join("name").exists(), "a node that has left starts anew");
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_full_disk_leaves_the_file_as_it_was() {
    let env = TestEnv::new();
    let data = env.data_dir("ada");
    let Some(_disk) = Tmpfs::mount(&data, "128k") else { return };
    fs::write(data.join("config.toml"), "mdns = false\n").unwrap();
    fs::write(data.join("filler"), vec![0; 256 * 1024]).unwrap_err();
    env.run("config set relay off --data ada").await.exits(4).assert_stderr("free some disk space");
    assert_eq!(fs::read_to_string(data.join("config.toml")).unwrap(), "mdns = false\n");
    assert_eq!(data.read_dir().unwrap().count(), 2, "no temporary file is left");
}
