//! Putting members out: a stolen machine, and the machine of the only admin.

use crate::support::{Ground, agree, del, eventually, register, set, so};
use chinwag_api::{EvictRequest, JoinRequest, Kind};
use chinwag_daemon::config::{InviteSource, parse_invite};
use chinwag_daemon::{Config, Op, Wait};
use std::fs;
use std::time::Duration;

fn of(member: &str) -> EvictRequest {
    EvictRequest { member: member.into(), root: None, renew: None, readmit: Vec::new(), dry_run: false }
}

#[tokio::test]
async fn a_stolen_machine_is_out_and_stays_out() {
    let ground = Ground::new();
    let [alpha, beta, mut gamma, mut delta, epsilon] =
        ground.overlay(["alpha", "beta", "gamma", "delta", "epsilon"]).await;
    let unused = alpha.invite().await;
    alpha.write_everywhere(vec![set("greeting", "hello")]).await;
    delta.terminate();
    delta.ended().await;

    assert_eq!(beta.client.evict(&of("gamma")).await.unwrap_err().kind, Kind::NotAdmin);
    let told = ground.type_in("-n alpha evict gamma").await.exits(4);
    told.says("nothing was done").says("repeat the command with --yes");
    let evicted = alpha.client.evict(&of("gamma")).await.unwrap();
    eprintln!("{} of {} know it after {} ms", evicted.informed, evicted.connected, evicted.after_ms);
    assert_eq!((evicted.informed, evicted.connected), (2, 2));

    // It says why, and gets nothing by a restart, by an old invite, or with its files on another machine.
    let is_out = async |name: &str| {
        let told = ground.type_in(&format!("-n {name} set stolen yes")).await.exits(4);
        told.says("this node was evicted from home").says("join again with a new key");
        for daemon in [&alpha, &beta, &epsilon] {
            assert_eq!(daemon.sees("gamma").await, None);
            assert_eq!(daemon.get("stolen").await.unwrap_err().kind, Kind::NoSuchKey);
        }
    };
    eventually("gamma knows it", async || {
        let told = ground.type_in("-n gamma status").await;
        so(told.out.contains("this node was evicted from home"), || told.out.clone())
    })
    .await;
    is_out("gamma").await;
    gamma.terminate();
    gamma.ended().await;
    let copy = ground.data("copy");
    fs::create_dir(&copy).unwrap();
    for file in ["identity.key", "overlay.toml"] {
        fs::copy(ground.data("gamma").join(file), copy.join(file)).unwrap();
    }
    gamma.start_again().await;
    is_out("gamma").await;
    gamma.kill_9();
    let thief = ground.start("copy").await;
    // A copy without the store learns of the eviction from the first member that it dials.
    let join = JoinRequest { token: unused, merge: false, leave_keys: false, timeout_ms: None };
    thief.client.join(&join).await.unwrap_err();
    is_out("copy").await;
    drop(thief);

    // A member that was away closes the door at its first contact.
    delta.start_again().await;
    agree(&[&alpha, &beta, &delta, &epsilon]).await;
    eventually("delta knows it", async || {
        let grants = delta.client.grants().await.unwrap().grants;
        so(grants.iter().any(|row| row.name == "gamma" && row.evicted_unix_ms.is_some()), || {
            format!("{grants:?}")
        })
    })
    .await;
}

#[tokio::test]
async fn an_evicted_machine_joins_again_with_a_new_key() {
    let ground = Ground::new();
    let [alpha, beta, gamma] = ground.overlay(["alpha", "beta", "gamma"]).await;
    gamma.write_everywhere(vec![set("greeting", "hello")]).await;
    let before = gamma.status().await.id;
    alpha.client.evict(&of("gamma")).await.unwrap();
    eventually("gamma knows it", async || {
        let refused = gamma.write(vec![set("late", "x")]).await;
        so(refused.as_ref().is_err_and(|e| e.kind == Kind::NotMember), || format!("{refused:?}"))
    })
    .await;
    let told = ground.cli(["-n", "gamma", "join", &alpha.invite().await]).await.exits(0);
    assert!(told.out.starts_with("✓ joined home"), "{told:?}");
    agree(&[&alpha, &beta, &gamma]).await;
    assert!(!told.err.contains("never sent"), "{told:?}");
    assert_ne!(gamma.status().await.id, before);
    assert_eq!(gamma.get("greeting").await, Ok(register("hello")));
    gamma.write_everywhere(vec![set("late", "x")]).await;
}

#[tokio::test]
async fn a_machine_that_was_evicted_while_it_was_off_joins_anew_with_one_command() {
    let ground = Ground::new();
    let [alpha, beta, mut gamma] = ground.overlay(["alpha", "beta", "gamma"]).await;
    gamma.write_everywhere(vec![set("greeting", "hello")]).await;
    gamma.terminate();
    gamma.ended().await;
    alpha.client.evict(&of("gamma")).await.unwrap();
    gamma.start_again().await;
    // It learns of its eviction from the inviter.
    let told = ground.cli(["-n", "gamma", "join", &alpha.invite().await]).await.exits(0);
    assert!(told.out.starts_with("✓ joined home"), "{told:?}");
    agree(&[&alpha, &beta, &gamma]).await;
}

#[tokio::test]
async fn the_root_code_puts_out_the_only_admin() {
    let ground = Ground::new();
    let told = ground.type_in("init home --data alpha --json").await.exits(0).json();
    let code = told["root"].as_str().unwrap().to_owned();
    let alpha = ground.start("alpha").await;
    let join = async |name| ground.start_with(name, &[], &["--join", &alpha.invite().await]).await;
    let (beta, gamma, delta) = (join("beta").await, join("gamma").await, join("delta").await);
    agree(&[&alpha, &beta, &gamma, &delta]).await;
    alpha.client.evict(&of("delta")).await.unwrap();
    ground.type_in("-n alpha root").await.exits(2).says("is not on this machine");

    // Alpha is stolen. Beta has never been an admin.
    let mistyped = EvictRequest { root: Some(code.replacen("cwroot-", "cwroot-Z", 1)), ..of("alpha") };
    assert_eq!(beta.client.evict(&mistyped).await.unwrap_err().kind, Kind::BadRequest);
    let evicted = beta.client.evict(&EvictRequest { root: Some(code), ..of("alpha") }).await.unwrap();
    let renewed: Vec<(&str, bool)> = evicted.renewed.iter().map(|one| (&*one.name, one.evicted)).collect();
    assert_eq!(renewed, [("gamma", false), ("delta", true)]);
    agree(&[&beta, &gamma]).await;
    let grants = beta.client.grants().await.unwrap().grants;
    let of = |name: &str| grants.iter().find(|row| row.name == name).unwrap();
    assert_eq!((of("beta").rank, &*of("gamma").by), (Some(1), "beta"), "{grants:?}");
    assert!(of("alpha").evicted_unix_ms.is_some() && of("delta").evicted_unix_ms.is_some(), "{grants:?}");
    drop(delta);

    // A new machine joins by the new admin, and is appointed.
    let epsilon = ground.start_with("epsilon", &[], &["--join", &beta.invite().await]).await;
    agree(&[&beta, &gamma, &epsilon]).await;
    ground.type_in("-n beta grant epsilon --role admin").await.exits(0);
    eventually("epsilon invites", async || {
        let invite = ground.type_in("-n epsilon invite --json").await;
        so(invite.code == 0, || invite.err.clone())
    })
    .await;
}

#[tokio::test]
async fn a_guest_is_out_when_its_time_is_over_until_an_admin_prolongs_it() {
    let ground = Ground::new();
    let [alpha, beta] = ground.overlay(["alpha", "beta"]).await;
    // The grant ends a second after the invite, which must outlast the guest's start on a busy machine.
    let invite = ground.type_in("-n alpha invite --expires 12s --for 1s --json").await.exits(0).json();
    let guest = ground.start_with("guest", &[], &["--join", invite["token"].as_str().unwrap()]).await;
    eventually("its time is over", async || {
        let refused = guest.write(vec![set("late", "x")]).await;
        so(refused.is_err_and(|e| e.kind == Kind::NotMember), || "it is still a member".into())
    })
    .await;
    agree(&[&alpha, &beta]).await;
    ground.type_in("-n alpha grant guest --for 30d").await.exits(0);
    agree(&[&alpha, &beta, &guest]).await;
    guest.write_everywhere(vec![set("late", "x")]).await;
}

#[tokio::test]
async fn a_former_member_says_so_with_a_daemon_and_without_one() {
    let ground = Ground::new();
    let [alpha, evicted] = ground.overlay(["alpha", "evicted"]).await;
    let invite = ground.type_in("-n alpha invite --expires 12s --for 1s --json").await.exits(0).json();
    let guest = ground.start_with("guest", &[], &["--join", invite["token"].as_str().unwrap()]).await;
    alpha.client.evict(&of("evicted")).await.unwrap();
    let former = [
        (evicted, "was evicted from home", "join again with a new key"),
        (guest, "its time is over", "ask an admin to prolong it"),
    ];
    for (mut daemon, why, way_back) in former {
        let name = daemon.name.clone();
        let run = async |line: &str| ground.type_in(&line.replace("NAME", &name)).await;
        eventually("its files show it", async || {
            let told = run("up -d --data NAME").await.exits(0);
            so(told.out.contains(why), || format!("{told:?}"))
        })
        .await;
        let status = run("-n NAME status").await.exits(1);
        assert!(status.out.contains(why), "{status:?}");
        for command in ["set k v", "wait", "watch", "leave"] {
            run(&format!("-n NAME {command}")).await.exits(4).says(why).says(way_back);
        }
        run(&format!("up -d --data NAME --join {}", alpha.invite().await)).await.exits(4).says(why);

        // Its end is no failure, so a service manager does not restart it.
        daemon.terminate();
        assert!(daemon.ended().await.success());
        let doctor = run("doctor --data NAME").await.exits(1);
        assert!(doctor.out.contains(why) && doctor.out.contains(way_back), "{doctor:?}");
    }
}

#[tokio::test]
async fn grant_changes_only_what_its_flags_name() {
    let ground = Ground::new();
    let [alpha] = ground.overlay(["alpha"]).await;
    let invite = ground.type_in("-n alpha invite --role reader --for 1h --json").await.exits(0).json();
    let guest = ground.start_with("guest", &[], &["--join", invite["token"].as_str().unwrap()]).await;
    agree(&[&alpha, &guest]).await;
    let grant = async |flags: &str| {
        let row = ground.type_in(&format!("-n alpha grant guest {flags} --json")).await.exits(0).json();
        (row["role"].as_str().unwrap().to_owned(), row["ends_unix_ms"].as_u64())
    };
    ground.type_in("-n alpha grant guest").await.exits(2);
    let (role, end) = grant("--for 30d").await;
    assert!(role == "reader" && end.is_some(), "{role} {end:?}");
    assert_eq!(grant("--role member").await, ("member".to_owned(), end));
    ground.type_in("-n alpha grant guest --role admin").await.exits(2).says("--forever");
    ground.type_in("-n alpha grant guest --for 1h").await.exits(4).says("never takes rights away");
    assert_eq!(grant("--forever").await, ("member".to_owned(), None));
}

#[tokio::test]
async fn an_evicted_daemon_answers_no_question_about_the_overlay() {
    let ground = Ground::new();
    let [alpha, beta] = ground.overlay(["alpha", "beta"]).await;
    alpha.write_everywhere(vec![set("greeting", "hello")]).await;
    alpha.client.evict(&of("beta")).await.unwrap();
    eventually("beta refuses reads", async || {
        let read = beta.get("greeting").await;
        so(read.as_ref().is_err_and(|e| e.kind == Kind::NotMember), || format!("{read:?}"))
    })
    .await;
    for command in ["get greeting", "keys", "members", "diff alpha", "trace greeting", "dht get x", "invite"]
    {
        ground.type_in(&format!("-n beta {command}")).await.exits(4).says("was evicted from home");
    }
    assert!(ground.type_in("-n beta export").await.exits(0).out.contains("hello"));
}

#[tokio::test]
async fn a_rejoining_machine_takes_the_overlays_state_and_saves_its_unsent_writes() {
    let ground = Ground::new();
    let [mut alpha, mut beta] = ground.overlay(["alpha", "beta"]).await;
    beta.write_everywhere(vec![set("sent", "1"), set("kept", "good")]).await;
    alpha.kill_9();
    beta.write(vec![set("unsent", "2"), del("kept")]).await.unwrap();
    beta.kill_9();
    alpha.start_again().await;
    alpha.client.evict(&of("beta")).await.unwrap();
    beta.start_again().await;

    let invite = ground.type_in("-n alpha invite --role reader --json").await.exits(0).json();
    let joined = ground.cli(["-n", "beta", "--json", "join", invite["token"].as_str().unwrap()]).await;
    let unsent = joined.exits(0).json()["unsent"].clone();
    agree(&[&alpha, &beta]).await;
    assert_eq!(beta.get("kept").await, Ok(register("good")));
    assert_eq!(alpha.get("unsent").await.unwrap_err().kind, Kind::NoSuchKey);
    assert_eq!(unsent["keys"], 1);
    ground.cli(["-n", "alpha", "import", unsent["file"].as_str().unwrap()]).await.exits(0);
    assert_eq!(alpha.get("unsent").await, Ok(register("2")));
}

#[tokio::test]
async fn an_evicted_embedded_daemon_refuses_reads_and_writes() {
    let ground = Ground::new();
    let [alpha] = ground.overlay(["alpha"]).await;
    let config = Config {
        listen: vec!["127.0.0.1:0".parse().unwrap()],
        join: Some(InviteSource::Invite(parse_invite(&alpha.invite().await).unwrap())),
        ..Config::new(ground.data("beta"), "beta".parse().unwrap())
    };
    let beta = chinwag_daemon::Daemon::start(config).await.unwrap();
    eventually("beta is evicted", async || alpha.client.evict(&of("beta")).await.map_err(|e| e.to_string()))
        .await;
    let key = "greeting".parse().unwrap();
    eventually("beta refuses reads", async || {
        let read = beta.get(&key).await;
        so(read.as_ref().is_err_and(|e| e.kind == Kind::NotMember), || format!("{read:?}"))
    })
    .await;
    let written = beta.write(vec![Op::Delete { key, kind: None }], Wait::Local, Duration::ZERO).await;
    assert_eq!(written.unwrap_err().kind, Kind::NotMember);
    assert_eq!(beta.members().await.unwrap_err().kind, Kind::NotMember);
    beta.stop().await;
}

#[tokio::test]
async fn members_that_a_thief_has_evicted_are_readmitted_with_their_roles() {
    let ground = Ground::new();
    let code = ground.type_in("init home --data alpha --json").await.exits(0).json()["root"].clone();
    let mut alpha = ground.start("alpha").await;
    let beta = ground.start_with("beta", &[], &["--join", &alpha.invite().await]).await;
    let invite = ground.type_in("-n alpha invite --role reader --json").await.exits(0).json();
    let gamma = ground.start_with("gamma", &[], &["--join", invite["token"].as_str().unwrap()]).await;
    agree(&[&alpha, &beta, &gamma]).await;
    let readmit = vec![gamma.status().await.id];
    alpha.client.evict(&of("gamma")).await.unwrap();
    alpha.client.evict(&of("beta")).await.unwrap();
    eventually("beta knows it", async || {
        let read = beta.get("k").await;
        so(read.as_ref().is_err_and(|e| e.kind == Kind::NotMember), || format!("{read:?}"))
    })
    .await;
    alpha.kill_9();

    let root = code.as_str().map(str::to_owned);
    beta.client.evict(&EvictRequest { root, readmit, ..of("alpha") }).await.unwrap();
    agree(&[&beta, &gamma]).await;
    beta.write_everywhere(vec![set("k", "v")]).await;
    assert_eq!(gamma.get("k").await, Ok(register("v")));
    assert_eq!(gamma.write(vec![set("k", "w")]).await.unwrap_err().kind, Kind::ReadOnly);
}
