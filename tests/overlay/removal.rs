//! A node is a member until a signed removal: `leave`, `evict`, and the file that keeps both.

use crate::support::{Daemon, Ground, agree, eventually, register, set, so};
use chinwag_api::{MemberState, RemovalReason};

async fn is_removed(name: &str, removal: RemovalReason, at: &Daemon) {
    eventually("it is a former member", async || {
        let all = at.client.all_members().await.unwrap();
        let is_former = all.former.iter().any(|former| former.name == name && former.removal == removal);
        so(is_former && all.members.iter().all(|member| member.name != name), || format!("{all:?}"))
    })
    .await;
}

async fn shut_down(daemon: &mut Daemon) {
    daemon.terminate();
    assert_eq!(daemon.ended().await.code(), Some(0));
}

#[tokio::test]
async fn a_replaced_laptop_hands_over_its_files_and_returns_only_with_a_new_key() {
    let ground = Ground::new();
    let [mut old] = ground.overlay(["old"]).await;
    let photos: Vec<u8> = (0..3_000_000u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
    std::fs::write(ground.path().join("photos"), &photos).unwrap();
    let hash = ground.type_in("-n old dht add photos").await.exits(0).out;
    old.write(vec![set("k", "v")]).await.unwrap();
    let id = old.status().await.id;
    let new = ground.start_with("new", &[], &["--join", &old.invite().await]).await;
    old.comes_to_see("new", MemberState::Alive).await;

    let output = ground.type_in("-n old leave").await.exits(0).says("This is the last admin");
    assert!(output.out.starts_with("✓ old has left and ended after "), "{output:?}");
    assert_eq!(old.ended().await.code(), Some(0));
    is_removed("old", RemovalReason::Left, &new).await;
    assert_eq!(new.get("k").await, Ok(register("v")));
    ground.type_in(&format!("-n new dht cat {} -O copy", hash.trim())).await.exits(0);
    assert!(std::fs::read(ground.path().join("copy")).unwrap() == photos);
    ground.type_in("-n new set k w --wait all").await.exits(0);
    assert!(ground.type_in("-n new members --all").await.exits(0).out.contains("left"));

    ground.type_in("-n new explain old").await.exits(1).says("old is no longer a member (left)");

    old.start_again().await;
    let status = old.status().await;
    assert!(status.id != id && status.overlay.is_none() && status.keys == 0, "{status:?}");
    assert!(old.told("store.missing").is_empty() && old.told("members.missing").is_empty());
}

#[tokio::test]
async fn a_leave_with_the_only_copy_is_refused_unless_it_is_forced() {
    let ground = Ground::new();
    let [mut ada, mut bob] = ground.overlay(["ada", "bob"]).await;
    shut_down(&mut ada).await;
    bob.comes_to_see("ada", MemberState::Stopped).await;
    bob.write(vec![set("k", "v")]).await.unwrap();
    ground.type_in("-n bob dht put motto hello").await.exits(0);
    ground.type_in("-n bob leave").await.exits(4).says("only this machine has 1 write and 1 DHT record");
    bob.write(vec![set("still", "a member")]).await.unwrap();

    let output = ground.type_in("-n bob leave --force").await.exits(0);
    output.says("Not handed over: 2 writes and 1 DHT record").says("An admin has to evict bob");
    bob.ended().await;
    let files = std::fs::read_dir(ground.data("bob")).unwrap().map(|file| file.unwrap().path());
    let archive = files.into_iter().find(|path| path.join("store.redb").exists()).unwrap();
    std::fs::rename(archive, ground.data("archive")).unwrap();
    assert_eq!(ground.start("archive").await.get("k").await, Ok(register("v")), "its copy can be read");
}

#[tokio::test]
async fn a_container_leaves_on_term_and_stays_a_member_if_it_cannot_hand_over() {
    let ground = Ground::new();
    let [mut ada] = ground.overlay(["ada"]).await;
    let flags = ["--leave-on-terminate"];
    let mut one = ground.start_with("one", &flags, &["--join", &ada.invite().await]).await;
    let mut two = ground.start_with("two", &flags, &["--join", &ada.invite().await]).await;
    agree(&[&ada, &one, &two]).await;
    one.write(vec![set("last", "words")]).await.unwrap();
    shut_down(&mut one).await;
    is_removed("one", RemovalReason::Left, &two).await;
    is_removed("one", RemovalReason::Left, &ada).await;
    agree(&[&ada, &two]).await;
    assert_eq!(ada.get("last").await, Ok(register("words")));

    shut_down(&mut ada).await;
    two.comes_to_see("ada", MemberState::Stopped).await;
    shut_down(&mut two).await;
    assert_eq!(two.told("leave.failed").len(), 1);
    assert!(ground.data("two").join("identity.key").exists());
}

#[tokio::test]
async fn a_member_that_is_shut_down_can_be_evicted_and_stays_out_after_a_lost_store() {
    let ground = Ground::new();
    let [mut ada, mut thief] = ground.overlay(["ada", "thief"]).await;
    shut_down(&mut thief).await;
    shut_down(&mut ada).await;
    ada.start_again().await;
    assert_eq!(ada.sees("thief").await.unwrap().state, MemberState::Stopped);
    ground.type_in("-n ada evict thief --yes").await.exits(0);
    ada.kill_9();
    std::fs::remove_file(ground.data("ada").join("store.redb")).unwrap();
    ada.start_again().await;
    is_removed("thief", RemovalReason::Evicted, &ada).await;
    ada.write(vec![set("password", "new")]).await.unwrap();
    thief.start_again().await;
    eventually("the thief is refused", async || so(!thief.told("member.evicted").is_empty(), || thief.log()))
        .await;
    assert!(thief.get("password").await.is_err());
}

#[tokio::test]
async fn members_that_are_offline_for_long_are_evicted_together() {
    let ground = Ground::new();
    let [ada, mut bob, mut cleo] = ground.overlay(["ada", "bob", "cleo"]).await;
    for (name, daemon) in [("bob", &mut bob), ("cleo", &mut cleo)] {
        shut_down(daemon).await;
        ada.comes_to_see(name, MemberState::Stopped).await;
    }
    ground
        .type_in("-n ada evict --offline-for 0s --yes")
        .await
        .exits(4)
        .says("may be the one that is cut off");
    bob.start_again().await;
    ada.comes_to_see("bob", MemberState::Alive).await;
    ground.type_in("-n ada evict --offline-for 30d --yes").await.exits(0).says("no member has been offline");
    ground.type_in("-n ada evict --offline-for 0s").await.exits(4).says("--yes");
    ground.type_in("-n ada evict --offline-for 0s --dry-run").await.exits(0).says("cleo has been offline");
    assert!(ada.sees("cleo").await.is_some());
    assert_eq!(ground.type_in("-n ada evict --offline-for 0s --yes").await.exits(0).out, "✓ cleo evicted\n");
    is_removed("cleo", RemovalReason::Evicted, &bob).await;
    assert!(ada.sees("bob").await.is_some());
}

#[tokio::test]
async fn a_newcomer_counts_the_members_that_are_shut_down() {
    let ground = Ground::new();
    let [ada, mut bob, mut cleo] = ground.overlay(["ada", "bob", "cleo"]).await;
    shut_down(&mut bob).await;
    cleo.kill_9();
    let _dan = ground.start("dan").await;
    let joined = ground.type_in(&format!("-n dan join {}", ada.invite().await)).await.exits(0);
    assert!(joined.out.contains("4 members"), "{joined:?}");
    ground.type_in("-n dan set k v --wait majority --timeout 2s").await.exits(1).says("of 4 members");
}

#[tokio::test]
async fn a_lost_members_file_meets_no_wait_and_a_damaged_one_stops_the_start() {
    let ground = Ground::new();
    let [mut ada, mut bob] = ground.overlay(["ada", "bob"]).await;
    shut_down(&mut bob).await;
    shut_down(&mut ada).await;
    let path = ground.data("ada").join("members");
    let bytes = std::fs::read(&path).unwrap();
    std::fs::write(&path, &bytes[..bytes.len() / 2]).unwrap();
    assert!(
        ada.try_start_again().await.is_err() && ada.log().contains("members is damaged"),
        "{}",
        ada.log()
    );

    std::fs::remove_file(&path).unwrap();
    ada.start_again().await;
    assert_eq!(ada.told("members.missing").len(), 1);
    ground.type_in("-n ada set k v --wait all --timeout 1s").await.exits(1);
    ground.type_in("-n ada dht get motto").await.exits(7).says("doesn't know yet");
    ground.type_in("-n ada invite").await.exits(4).says("doesn't have the list of members");
    bob.start_again().await;
    agree(&[&ada, &bob]).await;
    ground.type_in("-n ada set k v --wait all --timeout 20s").await.exits(0);
}
