//! A node is a member until a signed removal: `leave`, `evict`,
//! and the members file that stores the removals.

use chinwag_api::{MemberState, RemovalReason};
use chinwag_harness::{Daemon, TestEnv, ensure, eventually, register, set, wait_converged};

async fn wait_for_removal(name: &str, removal: RemovalReason, daemon: &Daemon) {
    eventually("it is a former member", async || {
        let all = daemon.client.all_members().await.unwrap();
        let is_former = all.former.iter().any(|former| former.name == name && former.removal == removal);
        ensure(is_former && all.members.iter().all(|member| member.name != name), || format!("{all:?}"))
    })
    .await;
}

#[tokio::test]
async fn leave_hands_over_records_and_erases_the_key() {
    let env = TestEnv::new();
    let [mut old] = env.overlay(["old"]).await;
    let photos: Vec<u8> = (0..3_000_000u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
    std::fs::write(env.path().join("photos"), &photos).unwrap();
    env.run("-n old file put photos").await.exits(0);
    old.write(vec![set("k", "v")]).await.unwrap();
    let id = old.status().await.id;
    let new = env.start_with("new", &[], &["--join", &old.invite().await]).await;
    old.wait_for_state("new", MemberState::Alive).await;

    let output = env.run("-n old leave").await.exits(0).assert_stderr("This is the last admin");
    assert!(output.out.starts_with("✓ old has left and stopped after "), "{output:?}");
    assert_eq!(old.wait_exit().await.code(), Some(0));
    wait_for_removal("old", RemovalReason::Left, &new).await;
    assert_eq!(new.get("k").await, Ok(register("v")));
    env.run("-n new file get photos -o copy").await.exits(0);
    assert!(std::fs::read(env.path().join("copy")).unwrap() == photos);
    env.run("-n new set k w --wait all").await.exits(0);
    assert!(env.run("-n new members --all").await.exits(0).out.contains("left"));

    env.run("-n new explain old").await.exits(1).assert_stderr("old is no longer a member (left)");

    old.restart().await;
    let status = old.status().await;
    assert!(status.id != id && status.overlay.is_none() && status.keys == 0, "{status:?}");
    assert!(old.events("store.missing").is_empty() && old.events("members.missing").is_empty());
}

#[tokio::test]
async fn top_lists_an_eviction_and_keeps_the_counts_of_earlier_writes() {
    let env = TestEnv::new();
    let [ada, _bob] = env.overlay(["ada", "bob"]).await;
    ada.write_everywhere(vec![set("k", "v")]).await;
    let wait_for_frame = async |texts: &[&str]| {
        eventually(&format!("top shows {texts:?}"), async || {
            let frame = env.run("-n ada top --once").await.out;
            ensure(texts.iter().all(|text| frame.contains(text)), || frame.clone())
        })
        .await;
    };
    wait_for_frame(&["on 2 after"]).await;
    env.run("-n ada evict bob --yes").await.exits(0);
    wait_for_frame(&["bob was evicted", "ada is the only member", "on 2 after"]).await;
}

#[tokio::test]
async fn a_member_with_the_only_copy_of_data_cannot_leave_unless_forced() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = env.overlay(["ada", "bob"]).await;
    assert_eq!(ada.shut_down().await.code(), Some(0));
    bob.wait_for_state("ada", MemberState::Stopped).await;
    bob.write(vec![set("k", "v")]).await.unwrap();
    env.run("-n bob dht put motto hello").await.exits(0);
    env.run("-n bob leave").await.exits(4).assert_stderr("not handed over: 1 write and 1 DHT record");
    bob.write(vec![set("still", "a member")]).await.unwrap();

    let output = env.run("-n bob leave --force").await.exits(0);
    output
        .assert_stderr("Not handed over: 2 writes and 1 DHT record")
        .assert_stderr("An admin has to evict bob");
    bob.wait_exit().await;
    let files = std::fs::read_dir(env.data_dir("bob")).unwrap().map(|file| file.unwrap().path());
    let archive = files.into_iter().find(|path| path.join("store.redb").exists()).unwrap();
    std::fs::rename(archive, env.data_dir("archive")).unwrap();
    assert_eq!(env.start("archive").await.get("k").await, Ok(register("v")), "its copy can be read");
}

#[tokio::test]
async fn leave_on_terminate_leaves_only_if_the_handoff_succeeds() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    let flags = ["--leave-on-terminate"];
    let mut one = env.start_with("one", &flags, &["--join", &ada.invite().await]).await;
    let mut two = env.start_with("two", &flags, &["--join", &ada.invite().await]).await;
    wait_converged(&[&ada, &one, &two]).await;
    one.write(vec![set("last", "words")]).await.unwrap();
    assert_eq!(one.shut_down().await.code(), Some(0));
    wait_for_removal("one", RemovalReason::Left, &two).await;
    wait_for_removal("one", RemovalReason::Left, &ada).await;
    wait_converged(&[&ada, &two]).await;
    assert_eq!(ada.get("last").await, Ok(register("words")));

    assert_eq!(ada.shut_down().await.code(), Some(0));
    two.wait_for_state("ada", MemberState::Stopped).await;
    assert_eq!(two.shut_down().await.code(), Some(0));
    assert_eq!(two.events("leave.failed").len(), 1);
    assert!(env.data_dir("two").join("identity.key").exists());
}

#[tokio::test]
async fn eviction_of_a_stopped_member_survives_a_lost_store() {
    let env = TestEnv::new();
    let [mut ada, mut thief] = env.overlay(["ada", "thief"]).await;
    assert_eq!(thief.shut_down().await.code(), Some(0));
    ada.wait_for_state("thief", MemberState::Stopped).await;
    assert_eq!(ada.shut_down().await.code(), Some(0));
    ada.restart().await;
    assert_eq!(ada.member("thief").await.unwrap().state, MemberState::Stopped);
    env.run("-n ada evict thief --yes").await.exits(0).assert_stderr("change every password");
    ada.kill_9();
    std::fs::remove_file(env.data_dir("ada").join("store.redb")).unwrap();
    ada.restart().await;
    wait_for_removal("thief", RemovalReason::Evicted, &ada).await;
    ada.write(vec![set("password", "new")]).await.unwrap();
    thief.restart().await;
    eventually("the thief is refused", async || {
        ensure(!thief.events("member.evicted").is_empty(), || thief.log())
    })
    .await;
    assert!(thief.get("password").await.is_err());
}

#[tokio::test]
async fn evict_with_the_offline_for_flag_removes_only_offline_members() {
    let env = TestEnv::new();
    let [ada, mut bob, mut cleo] = env.overlay(["ada", "bob", "cleo"]).await;
    for (name, daemon) in [("bob", &mut bob), ("cleo", &mut cleo)] {
        assert_eq!(daemon.shut_down().await.code(), Some(0));
        ada.wait_for_state(name, MemberState::Stopped).await;
    }
    env.run("-n ada evict --offline-for 0s --yes")
        .await
        .exits(4)
        .assert_stderr("may be the one that is cut off");
    bob.restart().await;
    ada.wait_for_state("bob", MemberState::Alive).await;
    env.run("-n ada evict --offline-for 30d --yes")
        .await
        .exits(0)
        .assert_stderr("no member is known to have been offline");
    env.run("-n ada evict --offline-for 0 --yes").await.exits(2).assert_stderr("with a unit");
    env.run("-n ada evict --offline-for 0s").await.exits(4).assert_stderr("--yes");
    env.run("-n ada evict --offline-for 0s --dry-run").await.exits(0).assert_stderr("cleo has been offline");
    assert!(ada.member("cleo").await.is_some());
    assert_eq!(env.run("-n ada evict --offline-for 0s --yes").await.exits(0).out, "✓ cleo evicted\n");
    wait_for_removal("cleo", RemovalReason::Evicted, &bob).await;
    assert!(ada.member("bob").await.is_some());
}

#[tokio::test]
async fn a_new_member_counts_members_that_stopped_before_it_joined() {
    let env = TestEnv::new();
    let [ada, mut bob, mut cleo] = env.overlay(["ada", "bob", "cleo"]).await;
    assert_eq!(bob.shut_down().await.code(), Some(0));
    cleo.kill_9();
    let _dan = env.start("dan").await;
    let joined = env.run(&format!("-n dan join {}", ada.invite().await)).await.exits(0);
    assert!(joined.out.contains("4 members"), "{joined:?}");
    env.run("-n dan set k v --wait majority --timeout 2s").await.exits(1).assert_stderr("of 4 members");
}

#[tokio::test]
async fn a_missing_members_file_fails_write_waits_and_a_damaged_file_fails_startup() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = env.overlay(["ada", "bob"]).await;
    assert_eq!(bob.shut_down().await.code(), Some(0));
    assert_eq!(ada.shut_down().await.code(), Some(0));
    let path = env.data_dir("ada").join("members");
    let bytes = std::fs::read(&path).unwrap();
    std::fs::write(&path, &bytes[..bytes.len() / 2]).unwrap();
    assert!(ada.try_restart().await.is_err() && ada.log().contains("members is damaged"), "{}", ada.log());

    std::fs::remove_file(&path).unwrap();
    ada.restart().await;
    assert_eq!(ada.wait_for_events("members.missing", 1).await.len(), 1);
    env.run("-n ada set k v --wait all --timeout 1s").await.exits(1);
    env.run("-n ada dht get motto").await.exits(7).assert_stderr("doesn't know yet");
    env.run("-n ada invite").await.exits(4).assert_stderr("doesn't have the list of members");
    bob.restart().await;
    wait_converged(&[&ada, &bob]).await;
    env.run("-n ada set k v --wait all --timeout 20s").await.exits(0);
}

#[tokio::test]
async fn a_member_without_its_list_does_not_deny_that_the_others_exist() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = env.overlay(["ada", "bob"]).await;
    assert_eq!(bob.shut_down().await.code(), Some(0));
    assert_eq!(ada.shut_down().await.code(), Some(0));
    std::fs::remove_file(env.data_dir("bob").join("members")).unwrap();
    bob.restart().await;
    env.run("-n bob invite").await.exits(4).assert_stderr("can't name the admins");
    let doctor = env.run("-n bob doctor").await;
    assert!(doctor.out.contains("doesn't have the list of members"), "{doctor:?}");
}
