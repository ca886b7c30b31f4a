//! Blocks that can't be read. After a flipped bit btrfs refuses the block, as a drive refuses a bad sector.

use super::healing::{accept_and_follow_hints, run_all, shut_down};
use chinwag_harness::settings::can_run;
use chinwag_harness::{TestEnv, process, set};
use std::path::PathBuf;

/// A data directory on btrfs, which is unmounted on drop.
pub(crate) struct Btrfs(PathBuf);

impl Btrfs {
    pub(crate) fn mount(at: PathBuf) -> Option<Self> {
        let dir = at.display();
        let script = format!(
            "mkdir {dir}; truncate -s 32M {dir}.image; mkfs.btrfs -q --mixed -d single -m single {dir}.image
            mount -o loop {dir}.image {dir}; chmod 700 {dir}"
        );
        can_run(&script).then(|| Btrfs(at))
    }

    /// Takes all room with the file `filler`. Each sync returns some room that btrfs had reserved.
    pub(crate) fn fill(&self) {
        let script = "for _ in 1 2 3; do dd if=/dev/zero bs=4k >>filler 2>/dev/null; sync -f .; done";
        assert!(process::command("sh").args(["-c", script]).current_dir(&self.0).status().unwrap().success());
    }

    pub(crate) fn make_room(&self) {
        let script = "rm filler; sync -f .";
        assert!(
            process::command("sh").args(["-ec", script]).current_dir(&self.0).status().unwrap().success()
        );
    }

    /// Changes each copy of `text` beneath the file system.
    fn damage(&self, text: &str) {
        let dir = self.0.display();
        let script = format!(
            "umount {dir}
            for at in $(LC_ALL=C grep -abo {text} {dir}.image | cut -d: -f1); do
                printf X | dd of={dir}.image bs=1 seek=$at conv=notrunc status=none
            done
            mount -o loop {dir}.image {dir}"
        );
        assert!(process::command("sh").args(["-ec", &script]).status().unwrap().success());
    }
}

impl Drop for Btrfs {
    fn drop(&mut self) {
        let _ = process::command("umount").arg("-l").arg(&self.0).status();
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn an_unreadable_block_in_each_database_costs_only_its_rows() {
    let env = TestEnv::new();
    let Some(disk) = Btrfs::mount(env.data_dir("ada")) else { return };
    let [mut ada] = env.overlay(["ada"]).await;
    ada.write((100..600).map(|n| set(format!("k{n}"), &format!("mark-{n}"))).collect()).await.unwrap();
    run_all(&env, "ada", &["dht put record mark-300", "data compact"]).await;
    shut_down(&mut ada).await;
    disk.damage("mark-300");

    ada.restart().await;
    for event in ada.wait_for_events("store.replaced", 2).await {
        assert!(event.field("why").contains("cannot be read"), "{}", ada.log());
    }
    assert!(accept_and_follow_hints(&env).await.contains("records.redb was damaged"));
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
    accept_and_follow_hints(&env).await;
    env.run("get second").await.exits(1);
    run_all(&env, "ada", &["get first", "get third", "set later v", "doctor --store"]).await;
}
