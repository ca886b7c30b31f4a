//! The ways to give an invite to `chinwag join` that keep it out of the list of processes.

use chinwag_harness::settings::has_programs;
use chinwag_harness::{CmdOutput, TestEnv, run_to_exit};

async fn sh(env: &TestEnv, script: &str) -> CmdOutput {
    let mut command = env.command("sh");
    command.args(["-ec", script]);
    run_to_exit(command).await
}

#[tokio::test]
async fn an_invite_with_several_uses_is_printed_alone_and_read_from_a_file_a_pipe_or_the_terminal() {
    let env = TestEnv::new();
    let _ada = env.start_founder("ada").await;
    let invite = env.run("invite --uses 4").await.exits(0).assert_stderr("Type `chinwag join` on each");
    assert!(invite.out.trim().starts_with("cw2home-"), "{invite:?}");
    std::fs::write(env.path().join("invite"), invite.out).unwrap();

    let mut joins = vec![
        ("bob", "chinwag -n bob join @invite"),
        ("cleo", "fold -w 20 invite | chinwag -n cleo join -"),
        ("dora", "chinwag -n dora join <invite"),
    ];
    if has_programs(&["script"]) {
        joins.push((
            "eve",
            "script -qec 'chinwag -n eve join --autostart off' typed <invite; grep Invite: typed",
        ));
    }
    for (name, script) in joins {
        let daemon = env.start(name).await;
        let output = sh(&env, script).await;
        assert!(output.code == 0 && daemon.status().await.overlay.is_some(), "{output:?}");
    }
}

#[tokio::test]
async fn a_missing_or_unsafe_invite_fails_before_a_daemon_starts() {
    let env = TestEnv::new();
    for (script, code, error) in [
        ("chinwag join </dev/null", 2, "there is no invite in standard input"),
        ("yes | chinwag join -", 2, "error: "),
        (": >empty; chinwag join @empty", 2, "there is no invite in empty"),
        ("chinwag join @missing", 2, "cannot read missing"),
        ("chmod 777 . empty; chinwag join @empty", 4, "another user could write to it"),
    ] {
        sh(&env, script).await.exits(code).assert_stderr(error);
    }
    assert!(!env.path().join(".local").exists());
}
