//! What people type gives the same result as the clean form, or an error that names the cause.

use chinwag_harness::http::{get, post, send_request};
use chinwag_harness::{CmdOutput, KillOnDrop, TestEnv, register, run_to_exit};
use std::fs;

async fn shell(env: &TestEnv, script: &str) -> CmdOutput {
    let mut command = env.command("sh");
    command.args(["-c", script]);
    run_to_exit(command).await
}

#[tokio::test]
async fn an_invalid_variable_is_named() {
    let env = TestEnv::new();
    for (script, expected) in [
        ("CHINWAG_NAME= chinwag status", "the variable CHINWAG_NAME is empty"),
        ("CHINWAG_OVERLAY= chinwag get k", "the variable CHINWAG_OVERLAY is empty"),
        ("CHINWAG_DATA= chinwag get k", "the variable CHINWAG_DATA is empty"),
        ("CHINWAG_DATA= chinwag config show", "the variable CHINWAG_DATA is empty"),
        ("CHINWAG_CONFIG= chinwag config show", "the variable CHINWAG_CONFIG is empty"),
        ("CHINWAG_JOIN= chinwag daemon --check", "the variable CHINWAG_JOIN is empty"),
        ("CHINWAG_RUNTIME_DIR= chinwag status", "the variable CHINWAG_RUNTIME_DIR is empty"),
        ("CHINWAG_RUNTIME_DIR=run chinwag status", "CHINWAG_RUNTIME_DIR: expected an absolute path"),
        ("CHINWAG_MDNS=maybe chinwag daemon --check", "the variable CHINWAG_MDNS: expected on or off"),
        ("CHINWAG_LISTEN=1,x chinwag daemon --check", "the variable CHINWAG_LISTEN: expected PORT"),
        ("CHINWAG_PROFILE=x chinwag config show", "CHINWAG_PROFILE: expected one of fast, lan, wan"),
    ] {
        shell(&env, script).await.exits(2).assert_stderr(expected);
    }
    let refused = shell(&env, "CHINWAG_DATA= chinwag --json get k").await.exits(2);
    refused.assert_stderr(r#""message":"the variable CHINWAG_DATA is empty""#);

    let script = "CHINWAG_MDNS=False CHINWAG_PROFILE=WAN CHINWAG_RELAY= chinwag config show";
    for (setting, value) in [("mdns", "off\n"), ("Profile", "wan\n"), ("relay", "on\n")] {
        assert_eq!(shell(&env, &format!("{script} {setting}")).await.exits(0).out, value);
    }
}

#[tokio::test]
async fn a_path_that_no_shell_has_expanded_creates_no_directory() {
    let env = TestEnv::new();
    fs::write(env.path().join("c.toml"), "invite_to = '~/invite'").unwrap();
    for script in [
        "CHINWAG_DATA='~/data' chinwag init home --no-start",
        "CHINWAG_RUNTIME_DIR='$XDG_RUNTIME_DIR/chinwag' chinwag status",
        "chinwag init home --no-start --data '${HOME}/data'",
        "chinwag config set mdns off --config=~/config.toml",
        "chinwag config set invite_to '%h/invite'",
        "chinwag config show --config c.toml",
        "chinwag config show --data '\"/var/data\"'",
        "chinwag up --join @~/invite",
        "chinwag join @~/invite",
        "chinwag get k -o '~/k'",
    ] {
        shell(&env, script).await.exits(2).assert_stderr("no shell has expanded `");
    }
    assert!(!env.path().join("~").exists() && !env.path().join("${HOME}").exists());
}

#[tokio::test]
async fn a_query_ignores_letter_case_and_a_body_may_have_a_byte_order_mark() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    let send = |request: Vec<u8>| send_request(ada.client.socket(), &request);
    let reply = send(post(
        "/v1/write",
        "\u{feff}{\"ops\":[{\"op\":\"set\",\"key\":\"k\",\"value\":\"v\"}],\"wait\":\"All\"}",
    ));
    assert!(reply.starts_with("HTTP/1.1 200 "), "{reply}");
    assert_eq!(ada.get("k").await, Ok(register("v")));
    assert!(send(post("/v1/invite", "\u{feff}{}")).starts_with("HTTP/1.1 200 "));
    assert!(send(get("/v1/keys/k?json=True")).contains("chinwag.cell/1"));
    assert!(send(get("/v1/keys/k?json=False")).ends_with("\r\n\r\nv"));
    let head = b"HEAD /v1/events?level=WARN HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";
    assert!(send(head.to_vec()).starts_with("HTTP/1.1 200 "));
}

#[tokio::test]
async fn a_hint_works_for_a_name_that_begins_with_a_dash() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    let run_hint = async |output: CmdOutput| {
        let (_, hint) = output.err.rsplit_once("chinwag ").unwrap();
        shell(&env, &format!("chinwag {}", hint.trim_end())).await.exits(0)
    };
    env.run("set -- -colour blue").await.exits(0);
    assert_eq!(run_hint(env.run("get -- -color").await.exits(1)).await.out, "blue");

    fs::write(env.path().join("-draft"), "text").unwrap();
    env.run("file put -- -draft").await.exits(0);
    run_hint(env.run("file rm -- -draft").await.exits(0)).await;
    assert_eq!(env.run("file get -o - -- -draft").await.exits(0).out, "text");
}

#[tokio::test]
async fn a_daemon_that_waits_for_a_mistyped_invite_file_is_shown_and_can_be_stopped() {
    let env = TestEnv::new();
    let _guard = KillOnDrop(&env);
    let [ada] = env.overlay(["ada"]).await;
    fs::write(env.path().join("invite"), ada.invite().await).unwrap();
    let up = "-n bob up --data bob --listen 127.0.0.1:0 --join";

    let refused = env.run(&format!("{up} @invite.txt")).await.assert_stderr("waits for an invite in /");
    assert!(refused.code != 0 && refused.err.contains("/invite.txt"), "{refused:?}");
    env.wait_for_output("-n bob status", "/invite.txt").await;
    env.run("-n bob down").await.exits(0);
    env.run(&format!("{up} @invite")).await.exits(0);
    env.run("-n bob set joined yes --wait 2 --timeout 30s").await.exits(0);
}
