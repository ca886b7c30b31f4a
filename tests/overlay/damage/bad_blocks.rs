//! Blocks that can't be read. After a flipped bit btrfs refuses the block, as a drive refuses a bad sector.

use chinwag_harness::disk::Btrfs;
use chinwag_harness::{TestEnv, set};

#[tokio::test]
#[ignore = "slow"]
async fn an_unreadable_block_in_each_database_costs_only_its_rows() {
    let env = TestEnv::new();
    let Some(disk) = Btrfs::mount(env.data_dir("ada")) else { return };
    let [mut ada] = env.overlay(["ada"]).await;
    ada.write((100..600).map(|n| set(format!("k{n}"), &format!("mark-{n}"))).collect()).await.unwrap();
    env.run_all("ada", &["dht put record mark-300", "data compact"]).await;
    ada.shut_down().await;
    disk.damage("mark-300");

    ada.restart().await;
    for event in ada.wait_for_events("store.replaced", 2).await {
        assert!(event.field("why").contains("cannot be read"), "{}", ada.log());
    }
    assert!(env.accept_and_follow_hints().await.contains("records.redb was damaged"));
    let left = env.run("keys").await.exits(0).out.lines().count();
    assert!((400..500).contains(&left), "{left} of 500 keys are left");
}

#[tokio::test]
#[ignore = "slow"]
async fn an_unreadable_block_of_the_journal_costs_only_its_writes() {
    let env = TestEnv::new();
    let Some(disk) = Btrfs::mount(env.data_dir("ada")) else { return };
    let [mut ada] = env.overlay(["ada"]).await;
    let padding = "v".repeat(5_000);
    for key in ["first", "second", "third"] {
        ada.write(vec![set(key, &format!("{padding}mark-{key}{padding}"))]).await.unwrap();
    }
    ada.kill_9();
    disk.damage("mark-second");
    assert!(std::fs::read(ada.data.join("store.journal")).is_err());

    ada.restart().await;
    env.run("get second").await.exits(7);
    env.accept_and_follow_hints().await;
    env.run("get second").await.exits(1);
    env.run_all("ada", &["get first", "get third", "set later v", "doctor --store"]).await;
}
