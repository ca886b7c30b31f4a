//! The commands that change the members, and those that observe them.

use chinwag_api::MemberState;
use chinwag_harness::transcript::assert_transcript;
use chinwag_harness::{Daemon, LOOPBACK, TIMEOUT, TestEnv, ensure, eventually};
use std::net::SocketAddr;
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};

/// Repeats a command until it succeeds and its output contains `text`.
async fn wait_for_success(env: &TestEnv, line: &str, text: &str) {
    eventually(line, async || {
        let output = env.run(line).await;
        ensure(output.code == 0 && output.out.contains(text), || format!("{output:#?}"))
    })
    .await;
}

#[tokio::test]
async fn a_member_joins_becomes_an_admin_and_is_evicted() {
    let env = TestEnv::new();
    let ada = env.start_founder("ada").await;
    let bob = env.start("bob").await;
    let token = ada.invite().await;
    let join = format!("$ chinwag -n bob join {token}\n✓ joined home through ada [..]\n...");
    assert_transcript(&env, &join).await;
    chinwag_harness::wait_converged(&[&ada, &bob]).await;

    env.run("-n bob invite").await.exits(4);
    env.run("-n ada grant bob --role admin").await.exits(0);
    wait_for_success(&env, "-n bob invite", "chinwag join cw2home-").await;

    env.run("-n ada evict bob --yes").await.exits(0);
    wait_for_success(&env, "-n ada set k v --wait all", "on 1 of 1 member").await;
}

#[tokio::test]
async fn connect_finds_a_member_at_a_new_address_and_greets_no_stranger() {
    // Daemons that share a runtime directory find each other there.
    let [here, there, next_door] = [(); 3].map(|()| TestEnv::new());
    let mut ada = here.start_founder("ada").await;
    let mut bob = there.start_with("bob", &[], &["--join", &ada.invite().await]).await;
    let stranger = next_door.start_founder("eve").await;
    chinwag_harness::wait_converged(&[&ada, &bob]).await;
    let address_of = async |daemon: &Daemon| daemon.status().await.addresses[0].socket;
    let connect = async |address: SocketAddr| here.run(&format!("connect {address}")).await;

    connect(address_of(&ada).await).await.exits(2).assert_stderr("is an address of this daemon");
    connect(address_of(&stranger).await).await.exits(1).assert_stderr("is no member that this one knows");
    assert!(!stranger.log().contains(&ada.status().await.id.to_string()), "{}", stranger.log());
    assert!(stranger.events("grant.refused").is_empty(), "{}", stranger.log());
    here.run(&format!("connect {}", ada.invite().await)).await.exits(2).assert_stderr("chinwag join TOKEN");

    // Each start takes a random port, so both know only addresses that are out of date.
    ada.shut_down().await;
    bob.shut_down().await;
    ada.restart().await;
    bob.restart().await;
    let address = address_of(&bob).await;
    assert_eq!(connect(address).await.exits(0).out, format!("✓ connected to bob at {address}\n"));
    assert_eq!(ada.member("bob").await.unwrap().state, MemberState::Alive);

    let again = here.run(&format!("connect localhost:{} --json", address.port())).await.exits(0).json();
    assert_eq!((&again["name"], &again["announced"]), (&"bob".into(), &true.into()));
}

#[tokio::test]
async fn a_machine_joins_through_a_relay() {
    let env = TestEnv::new();
    let ada = env.start_founder("ada").await;
    let _bob = env.start("bob").await;
    let address = std::net::TcpListener::bind(LOOPBACK).unwrap().local_addr().unwrap().to_string();

    let added = env.run(&format!("-n ada relay add {address}")).await.exits(0).out;
    env.run("-n ada relay add 0.0.0.0").await.exits(2);
    env.run("-n ada relay add cw2home-7QX4-M2KD-9ZTA").await.exits(2).assert_stderr("looks like an invite");
    let again =
        env.cli(["-n", "ada", "relay", "add", &address]).await.exits(0).assert_stderr("is no public address");
    assert!(!again.err.contains("relay remove"), "{again:?}");
    env.wait_for_output("-n ada doctor", "add its successor: chinwag -n ada relay add HOST").await;
    let code = added.trim().strip_prefix("chinwag relay serve ").unwrap();
    assert_eq!(env.add_relay("ada", &address).await, code);
    env.run("-n ada relay list").await.exits(1);
    env.run(&format!("-n ada relay add {address}")).await.exits(0).assert_stderr("With a DNS name");
    env.run("relay serve cwrelay-7QX4-M2KD").await.exits(2).assert_stderr("mistyped");
    let mut relay = env.start_relay(&[], "relay", &[code, "--listen", &address]).await;
    wait_for_success(&env, "-n ada relay list", "connected by").await;
    let list = env.run("-n ada relay list").await.exits(0).out;
    let row = Vec::from_iter(list.lines().nth(1).unwrap().split_whitespace());
    assert_eq!(row[..3], [address.as_str(), "127.0.0.1", "connected"], "{list}");

    let second = env.cli(["relay", "serve", code, "--listen", &address]).await;
    assert!(second.code != 0 && second.err.contains("a relay that is running already"), "{second:?}");
    env.run("-n ada invite").await.exits(0).assert_stderr(&format!("Works wherever {address} can be"));

    let invite = ada.invite_without_addresses().await;
    let join = format!("$ chinwag -n bob join {invite}\n✓ joined home through ada ({address})[..]\n...");
    assert_transcript(&env, &join).await;

    env.run("-n bob relay remove relay.example.org").await.exits(1);
    env.cli(["-n", "bob", "relay", "remove", &address, "--yes"]).await.exits(0);
    env.wait_for_output("-n ada relay list", "has no relay").await;
    assert!(relay.shut_down().await.success());
}

#[tokio::test]
async fn removing_the_last_relay_needs_yes_and_names_the_offline_members() {
    let env = TestEnv::new();
    let [ada, _bob, mut cleo] = env.overlay(["ada", "bob", "cleo"]).await;
    let address = std::net::TcpListener::bind(LOOPBACK).unwrap().local_addr().unwrap().to_string();
    let code = env.add_relay("ada", &address).await;
    let _relay = env.start_relay(&[], "relay", &[&code, "--listen", &address]).await;
    wait_for_success(&env, "-n ada relay list", "connected by").await;
    cleo.shut_down().await;
    ada.wait_for_state("cleo", MemberState::Stopped).await;

    let remove = format!("-n ada relay remove {address}");
    let refused = env.run(&remove).await.exits(4);
    refused.assert_stderr("the overlay's last relay").assert_stderr("without another way back: cleo");
    assert_eq!(ada.client.relays().await.unwrap().relays[0].added_by, ["ada"]);

    env.run(&format!("{remove} --yes")).await.exits(0);
    env.wait_for_output("-n ada relay list", "has no relay").await;
}

#[tokio::test]
async fn a_write_shows_in_each_view_of_another_member() {
    let env = TestEnv::new();
    let _daemons = env.overlay(["ada", "bob"]).await;
    env.run("-n ada set k one --wait all").await.exits(0);
    env.run("-n ada set k two --wait all").await.exits(0);
    assert_transcript(
        &env,
        r#"
        $ chinwag -n bob wait
        ✓ converged on 2 of 2 members after [..] · 1 key · digest [..]
        $ chinwag -n bob history k
        BACK  WRITTEN  ORIGIN  OP   VALUE
           0  [..]     ada     set  "two"
           1  [..]     ada     set  "one"
        "#,
    )
    .await;
    wait_for_success(&env, "-n bob logs --all --key k", "write.local").await;
    wait_for_success(&env, "-n bob get k --all", "Both members agree.").await;
    wait_for_success(&env, "-n bob top --once", "ada").await;
}

#[tokio::test]
async fn a_killed_member_is_explained() {
    let env = TestEnv::new();
    let [_ada, mut bob] = env.overlay(["ada", "bob"]).await;
    wait_for_success(&env, "-n ada ip bob", "127.0.0.1").await;
    bob.kill_9();
    wait_for_success(&env, "-n ada explain bob", ": its address refuses connections.").await;
    let offline =
        env.run("-n ada ip bob").await.exits(1).assert_stderr("its last known address is 127.0.0.1");
    assert_eq!(offline.out, "");
    // The exit code also depends on the machine's disk and network.
    let doctor = env.run("-n ada doctor").await;
    assert!(doctor.out.contains("chinwag -n ada explain bob"), "{doctor:#?}");
    assert!(doctor.out.contains("may be off, asleep or without its daemon"), "{doctor:#?}");
}

#[tokio::test]
async fn doctor_blames_a_silent_member_only_while_the_relay_answers() {
    let env = TestEnv::new();
    let [_ada, mut bob] = env.overlay(["ada", "bob"]).await;
    let address = std::net::TcpListener::bind(LOOPBACK).unwrap().local_addr().unwrap().to_string();
    env.run(&format!("-n ada relay add {address} --no-mail")).await.exits(0);
    let code = env.add_relay("ada", &address).await;
    let mut relay = env.start_relay(&[], "relay", &[&code, "--listen", &address]).await;
    wait_for_success(&env, "-n ada relay list", "connected by").await;

    bob.kill_9();
    eventually("doctor names the cures", async || {
        let out = env.run("-n ada doctor").await.out;
        let blames_bob = out.contains("may be off, asleep") && out.contains("a member that is always on");
        ensure(blames_bob && !out.contains("open any web page"), || out)
    })
    .await;

    relay.shut_down().await;
    env.wait_for_output("-n ada doctor", &format!("{address} is unreachable")).await;
    let out = env.run("-n ada doctor").await.exits(1).out;
    for misleading in ["may be off, asleep", "always on", "relay remove"] {
        assert!(!out.contains(misleading), "{out}");
    }
}

#[tokio::test]
async fn a_folder_for_mail_is_in_use_at_once_and_until_its_setting_is_unset() {
    let env = TestEnv::new();
    let ada = env.start_founder("ada").await;
    assert!(env.run("mail folder .").await.exits(0).out.contains("letters now go through"));
    assert!(ada.status().await.mail.unwrap().carriers[0].is_listed);
    env.run("config unset mail_folder").await.exits(0);
    assert_eq!(ada.status().await.mail, None);
}

#[tokio::test]
async fn web_serves_its_page() {
    let env = TestEnv::new();
    let _ada = env.start_founder("ada").await;
    let mut command = tokio::process::Command::from(env.chinwag());
    command.args(["web", "--json"]).stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true);
    let mut web = command.spawn().unwrap();
    let mut response = String::new();
    let fetch = async {
        let line = BufReader::new(web.stdout.as_mut().unwrap()).lines().next_line().await.unwrap().unwrap();
        let info: serde_json::Value = serde_json::from_str(&line).unwrap();
        let host = info["url"].as_str().unwrap().split('/').nth(2).unwrap();
        let mut stream = tokio::net::TcpStream::connect(host).await.unwrap();
        let request = format!("GET / HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        stream.read_to_string(&mut response).await.unwrap();
    };
    tokio::time::timeout(TIMEOUT, fetch).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 200") && response.contains("<title>"), "{response}");
}

#[tokio::test]
async fn a_name_is_not_guessed_from_its_beginning_or_from_another_case() {
    let env = TestEnv::new();
    let _daemons = env.overlay(["ada", "bob"]).await;
    for command in ["ip", "explain", "history --member", "evict --yes"] {
        for guess in ["bo", "Bob"] {
            env.run(&format!("-n ada {command} {guess}"))
                .await
                .exits(1)
                .assert_stderr("no member has the name");
        }
    }
}

#[tokio::test]
async fn a_member_needs_force_to_leave_an_offline_member_but_not_to_leave_alone() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = env.overlay(["ada", "bob"]).await;
    bob.terminate();
    bob.wait_exit().await;
    env.run("-n ada set k v").await.exits(0);
    env.run("-n ada leave").await.exits(4).assert_stderr("--force");

    env.run("-n ada evict bob --yes").await.exits(0);
    let (left, _) = tokio::join!(env.run("-n ada leave"), ada.wait_exit());
    let left = left.exits(0).assert_stderr("the only copy of the data is in").assert_stderr("/left-");
    assert_eq!(left.err.lines().count(), 1, "{left:?}");
}
