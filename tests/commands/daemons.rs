//! The commands that start, stop and configure a daemon.

use chinwag_harness::transcript::assert_transcript;
use chinwag_harness::{KillOnDrop, TestEnv};

#[tokio::test]
async fn a_detached_daemon_keeps_its_keys_across_a_restart() {
    let env = TestEnv::new();
    let _guard = KillOnDrop(&env);
    env.run("-n ada init home --keep-root --no-start --listen 127.0.0.1:0").await.exits(0);
    env.run("up").await.exits(0);
    env.run("set k v").await.exits(0);
    let before = env.run("status --json").await.json();
    env.run("restart").await.exits(0);
    assert_ne!(env.run("status --json").await.json()["generation"], before["generation"]);
    assert_eq!(env.run("get k").await.exits(0).out, "v");
    env.run("down").await.exits(0);
    env.run("get k").await.exits(3);
}

#[tokio::test]
async fn a_running_daemon_follows_its_settings() {
    let env = TestEnv::new();
    let _guard = KillOnDrop(&env);
    env.run("-n ada init home --keep-root --no-start --listen 127.0.0.1:0").await.exits(0);
    env.run("up").await.exits(0);
    assert_transcript(
        &env,
        r#"
        $ chinwag config set metered on
        ✓ saved metered = on in [..]/config.toml
        ! The change is in effect.
        $ chinwag config show
        ...
        metered  file  on
        ...
        $ chinwag config unset metered
        ✓ removed metered from [..]/config.toml
        ! The change is in effect.
        "#,
    )
    .await;
    assert_eq!(env.run("config token").await.exits(0).out.trim().len(), 64);
    assert!(env.run("config root-code").await.exits(0).out.contains("cwroot-"));
}

/// No script can stand in for the `launchctl` of macOS, so this would change the user's login items.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn autostart_hands_the_daemon_to_the_service_manager() {
    let env = TestEnv::new();
    let _guard = KillOnDrop(&env);
    env.run("-n ada init home --keep-root --no-start --listen 127.0.0.1:0").await.exits(0);
    std::fs::create_dir(env.stubs()).unwrap();
    let script = chinwag_harness::repository().join("tests/harness/systemctl");
    std::os::unix::fs::symlink(script, env.stubs().join("systemctl")).unwrap();
    env.run("autostart on").await.exits(0);
    assert_eq!(env.run("autostart status --json").await.json()["managed"], true);
    env.run("autostart off").await.exits(0);
    assert!(env.run("autostart status").await.out.starts_with("autostart  off"));
}

#[tokio::test]
async fn completions_are_a_script_for_the_shell() {
    let env = TestEnv::new();
    assert!(env.run("completions bash").await.exits(0).out.contains("complete "));
}
