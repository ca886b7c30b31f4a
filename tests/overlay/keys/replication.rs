//! Replication of writes between members.

use chinwag_api::{CellQuery, Content, Kind, Wait, WriteRequest};
use chinwag_harness::http::{get, send_request};
use chinwag_harness::{
    TIMEOUT, TestEnv, add, del, ensure, eventually, eventually_with_timeout, incr, register, rm, set,
    wait_converged,
};
use std::time::{Duration, Instant};

#[tokio::test]
async fn three_daemons_join_by_invite_and_converge() {
    let env = TestEnv::new();
    env.run("init home --no-start --data alpha").await.exits(0);
    let alpha = env.start("alpha").await;
    let output = env.run("invite").await.exits(0);
    let token = output.out.trim().strip_prefix("chinwag join ").unwrap().to_owned();

    // Beta joins while it is already running; the third daemon joins at startup.
    let beta = env.start("beta").await;
    let output = env.cli(["-n", "beta", "join", &token]).await.exits(0);
    assert!(output.out.starts_with("✓ joined home through alpha (127.0.0.1) in "), "{output:?}");
    assert!(output.out.ends_with(" s: 2 members, 0 keys\n"), "{output:?}");
    let token = alpha.invite().await;
    let gamma = env.start_with("gamma", &["--listen", "127.0.0.1:0"], &["--join", &token]).await;
    let all = [&alpha, &beta, &gamma];
    wait_converged(&all).await;

    alpha.write_everywhere(vec![set("greeting", "hello"), set("gone", "soon")]).await;
    beta.write_everywhere(vec![incr("visits", 5), incr("visits", -2), del("gone")]).await;
    gamma.write_everywhere(vec![add("hosts", &["a", "b", "c"]), rm("hosts", &["b"])]).await;
    for daemon in all {
        assert_eq!(daemon.get("greeting").await, Ok(register("hello")), "{}", daemon.name);
        assert_eq!(daemon.get("visits").await, Ok(Content::counter(3)));
        assert_eq!(daemon.get("hosts").await, Ok(Content::Set { elements: vec!["a".into(), "c".into()] }));
        assert_eq!(daemon.get("gone").await.unwrap_err().kind, Kind::NoSuchKey);
        assert_eq!(daemon.status().await.keys, 3);
        daemon.assert_suspected_at_most(&[]);
    }
    wait_converged(&all).await;
}

#[tokio::test]
async fn concurrent_register_writes_are_siblings_until_overwritten() {
    let env = TestEnv::new();
    let [alpha, beta, gamma] = env.overlay(["alpha", "beta", "gamma"]).await;

    // Whether two writes at the same time are concurrent is up to chance, so more than one try is allowed.
    let mut tries = 0;
    eventually("two writes are concurrent", async || {
        tries += 1;
        let key = format!("k{tries}");
        let (a, b) = tokio::join!(
            alpha.write(vec![set(&key, "from alpha")]), //
            beta.write(vec![set(&key, "from beta")])
        );
        let a = a.unwrap();
        let b = b.unwrap();
        let mut seen = Vec::new();
        for daemon in [&alpha, &beta, &gamma] {
            for token in [&a.token, &b.token] {
                let timeout_ms = Some(TIMEOUT.as_millis() as u64);
                let query = CellQuery { siblings: true, token: Some(token.clone()), timeout_ms };
                seen.push(daemon.client.cell(&key, &query).await.unwrap().content);
            }
        }
        // Once they have applied both writes, all members return the same siblings and the same winner.
        assert!(seen[1] == seen[3] && seen[3] == seen[5], "{seen:#?}");
        let Content::Register { value, siblings } = &seen[1] else { panic!("{seen:?}") };
        ensure(siblings.len() == 2, || format!("{siblings:?}"))?;
        assert!(siblings.iter().any(|sibling| sibling.value == *value), "the winner is one of them");
        let output = env.cli(["-n", "gamma", "get", &key, "--siblings"]).await.exits(0);
        assert!(output.out.contains("\"from alpha\"") && output.out.contains("\"from beta\""), "{output:?}");
        Ok(())
    })
    .await;

    // A write that has seen both siblings replaces both.
    let key = format!("k{tries}");
    let plain = || send_request(gamma.client.socket(), &get(&format!("/v1/keys/{key}")));
    assert!(plain().contains("\r\nchinwag-conflict: 2\r\n"), "{}", plain());
    gamma.write_everywhere(vec![set(&key, "settled")]).await;
    assert!(plain().ends_with("settled") && !plain().contains("conflict"), "{}", plain());
    let query = CellQuery { siblings: true, ..CellQuery::default() };
    let Content::Register { value, siblings } = alpha.client.cell(&key, &query).await.unwrap().content else {
        panic!("a register");
    };
    assert_eq!((value, siblings.len()), ("settled".into(), 1));
    wait_converged(&[&alpha, &beta, &gamma]).await;
}

#[tokio::test]
async fn write_waits_for_the_requested_number_of_members() {
    let env = TestEnv::new();
    let [alpha, beta, gamma] = env.overlay(["alpha", "beta", "gamma"]).await;

    let output = env.run("-n alpha set k v --wait all").await.exits(0);
    assert!(output.out.starts_with("k = \"v\" · on 3 of 3 members after "), "{output:?}");
    let output = env.run("-n beta incr n --wait majority --json").await.exits(0).json();
    assert_eq!((output["met"].as_bool(), output["of"].as_u64()), (Some(true), Some(3)), "{output}");
    assert!(output["holders"].as_u64() >= Some(2), "{output}");

    // Waiting for more members than exist could only time out, so it is refused.
    let output = env.run("-n alpha set k w --wait 5").await.exits(2);
    output
        .assert_stderr("cannot wait for 5 members: the overlay has 3 members")
        .assert_stderr("nothing was written");
    assert_eq!(alpha.get("k").await, Ok(register("v")));

    // The timeouts are long enough for the other running member to confirm.
    drop(gamma);
    let output = env.run("-n alpha set k w --wait 3 --timeout 10s").await.exits(1);
    assert!(output.out.starts_with("k = \"w\" · on 2 of 3 members"), "{output:?}");
    output
        .assert_stderr("saved here, but on 2 of 3 members (gamma ")
        .assert_stderr("--wait 3 is not met")
        .assert_stderr("try: chinwag -n alpha members");

    // Two of three are a majority.
    let write = |wait, ms| WriteRequest {
        ops: vec![set("k", "x").into()],
        wait: Some(wait),
        timeout_ms: Some(ms),
        ..Default::default()
    };
    let reply = beta.client.write(&write(Wait::Majority, 30_000)).await.unwrap();
    assert!(reply.met && reply.holders >= 2 && reply.of == 3, "{reply:?}");
    let reply = beta.client.write(&write(Wait::Members(3), 10_000)).await.unwrap();
    assert!(!reply.met && reply.holders == 2, "{reply:?}");
}

#[tokio::test]
#[ignore = "slow"]
async fn new_member_receives_the_full_state() {
    let env = TestEnv::new();
    let [alpha] = env.overlay(["alpha"]).await;
    for batch in 0..5 {
        let ops = (0..1_000).map(|n| set(format!("{batch}/{n}"), &format!("value {n}"))).collect();
        alpha.write(ops).await.unwrap();
    }
    // Values of the maximum size, and a large set.
    let large = "x".repeat(64 * 1024);
    alpha.write((0..40).map(|n| set(format!("large/{n}"), &large)).collect()).await.unwrap();
    let elements: Vec<String> = (0..1_000).map(|n| format!("element {n}")).collect();
    alpha.write(vec![add("s", &elements.iter().map(String::as_str).collect::<Vec<_>>())]).await.unwrap();

    let token = alpha.invite().await;
    let started = Instant::now();
    let beta = env.start_with("beta", &["--listen", "127.0.0.1:0"], &["--join", &token]).await;
    // A debug build on a busy machine may need more than the usual timeout.
    eventually_with_timeout(Duration::from_secs(180), "the newcomer has all keys", async || {
        let keys = beta.status().await.keys;
        ensure(keys == 5_041, || format!("{keys}"))
    })
    .await;
    wait_converged(&[&alpha, &beta]).await;
    eprintln!("the newcomer had 5,041 keys {:?} after its start", started.elapsed());
    assert_eq!(beta.status().await.keys, 5_041);
    assert_eq!(beta.get("large/39").await, Ok(register(&large)));
    let Ok(Content::Set { elements }) = beta.get("s").await else { panic!("a set") };
    assert_eq!(elements.len(), 1_000);
    alpha.assert_suspected_at_most(&[]);
    beta.assert_suspected_at_most(&[]);
}

#[tokio::test]
async fn read_with_a_token_sees_another_members_write() {
    let env = TestEnv::new();
    let [_alpha, beta] = env.overlay(["alpha", "beta"]).await;
    for n in 0..10 {
        let value = format!("v{n}");
        let output = env.cli(["-n", "alpha", "set", "k", &value, "--json"]).await.exits(0).json();
        let token = output["token"].as_str().unwrap();
        let output = env.cli(["-n", "beta", "get", "k", "--after", token]).await.exits(0);
        assert_eq!(output.out, value);
    }

    // A token of another overlay times out, and a malformed one is refused at once.
    let other_env = TestEnv::new();
    let lone = other_env.start_founder("lone").await;
    let token = lone.write(vec![set("k", "v")]).await.unwrap().token.to_string();
    let output = env.cli(["-n", "beta", "get", "k", "--after", &token, "--timeout", "0.2"]).await;
    output.exits(5).assert_stderr("has not arrived");
    env.run("-n beta get k --after zz").await.exits(2).assert_stderr("invalid write token");
    drop(beta);
}
