//! Disks that lose, refuse or damage data, while the overlay continues.

use chinwag_api::{Bytes, Content, Failure, Kind, MemberState, Wait, WriteRequest};
use chinwag_harness::disk::Tmpfs;
use chinwag_harness::random::Rng;
use chinwag_harness::settings::is_long_run;
use chinwag_harness::{Daemon, TestEnv, add, ensure, eventually, incr, register, set, wait_converged};
use std::collections::BTreeSet;

/// Writes values through each daemon, and waits until all members have them.
async fn write_test_values(daemons: &[&Daemon], round: usize) {
    for daemon in daemons {
        let ops = vec![
            set(format!("k/{}/{round}", daemon.name), "a value"),
            incr("n", 1),
            add("s", &[&format!("{}-{round}", daemon.name)]),
        ];
        daemon.write_everywhere(ops).await;
    }
}

/// Checks that each daemon has the values of this many writes by `write_test_values`.
async fn assert_has_test_values(daemons: &[&Daemon], fills: usize) {
    wait_converged(daemons).await;
    for daemon in daemons {
        let Ok(Content::Set { elements }) = daemon.get("s").await else { panic!("a set") };
        assert_eq!(elements.len(), fills, "{}", daemon.name);
        let count = Content::counter(fills as i128);
        assert_eq!(daemon.get("n").await, Ok(count), "{}", daemon.name);
        assert_eq!(daemon.status().await.keys as usize, fills + 2, "{}", daemon.name);
    }
}

/// A daemon that loses its data directory loses its key, so it needs an invite as a new member.
/// The other members keep their state.
#[tokio::test]
async fn member_with_a_deleted_data_directory_rejoins_and_syncs() {
    let env = TestEnv::new();
    let [alpha, beta, mut gamma] = env.overlay(["alpha", "beta", "gamma"]).await;
    write_test_values(&[&alpha, &beta, &gamma], 0).await;
    let id = gamma.status().await.id;

    // The running daemon may create a file during the deletion, so retry.
    let delete = async || std::fs::remove_dir_all(&gamma.data).map_err(|e| e.to_string());
    eventually("it is deleted", delete).await;
    alpha.write(vec![set("meanwhile", "v")]).await.unwrap();
    assert_eq!(alpha.get("meanwhile").await, Ok(register("v")));
    gamma.kill_9();
    for daemon in [&alpha, &beta] {
        daemon.wait_for_state("gamma", MemberState::Down).await;
    }
    drop(gamma);

    // Without a data directory, gamma starts as a new node.
    let token = alpha.invite().await;
    let gamma = env.start_with("gamma", &["--listen", "127.0.0.1:0"], &["--join", &token]).await;
    assert_ne!(gamma.status().await.id, id);
    wait_converged(&[&alpha, &beta, &gamma]).await;
    assert_eq!(gamma.get("meanwhile").await, Ok(register("v")));
    alpha.write_everywhere(vec![chinwag_api::WriteOp::Del { key: "meanwhile".into(), kind: None }]).await;
    assert_has_test_values(&[&alpha, &beta, &gamma], 3).await;
}

/// Values written through several members, one of which may stop at any time.
#[derive(Default)]
struct WrittenValues {
    /// Values that all members have stored.
    durable: BTreeSet<Bytes>,
    /// Unacknowledged values.
    uncertain: BTreeSet<Bytes>,
}

impl WrittenValues {
    /// Writes a register, a counter and a set element through `daemon`.
    async fn write(&mut self, daemon: &Daemon, is_damaged: bool, round: usize) {
        let name = format!("{}-{round}", daemon.name);
        let ops =
            [set(format!("k/{name}"), "a value"), incr("n", 1), add("s", &[&name])].map(Into::into).to_vec();
        let request =
            WriteRequest { ops, wait: Some(Wait::All), timeout_ms: Some(10_000), ..Default::default() };
        let reply = daemon.client.write(&request).await;
        let is_everywhere = reply.as_ref().is_ok_and(|reply| reply.met);
        // A damaged store may lose a write before other members have received it.
        let is_kept = is_everywhere || reply.is_ok() && !is_damaged;
        if is_kept { &mut self.durable } else { &mut self.uncertain }.insert(name.as_str().into());
    }

    /// Checks the values of `daemon`. Returns the error if it can't read one.
    async fn assert_stored_on(&self, daemon: &Daemon) -> Result<(), Failure> {
        let Content::Set { elements } = daemon.get("s").await? else { panic!("a set") };
        let elements = BTreeSet::from_iter(elements);
        assert!(self.durable.is_subset(&elements), "{} lacks {:?}", daemon.name, &self.durable - &elements);
        let unexpected = &(&elements - &self.durable) - &self.uncertain;
        assert!(unexpected.is_empty(), "{} has {unexpected:?}", daemon.name);
        let count = Content::counter(elements.len() as i128);
        assert_eq!(daemon.get("n").await?, count, "the operations of a write are atomic");
        for name in elements {
            let key = format!("k/{}", String::from_utf8_lossy(name.as_bytes()));
            assert_eq!(daemon.get(&key).await?, register("a value"), "{}", daemon.name);
        }
        Ok(())
    }

    /// Checks the values of all members once they have converged, and `damaged` has finished its repair.
    async fn assert_stored(&self, [alpha, beta]: [&Daemon; 2], damaged: &Daemon) {
        wait_converged(&[alpha, beta, damaged]).await;
        self.assert_stored_on(alpha).await.unwrap();
        self.assert_stored_on(beta).await.unwrap();
        eventually("the damaged member has healed", async || {
            ensure(!damaged.data.join("store.repairing").exists(), || damaged.log())?;
            self.assert_stored_on(damaged).await.map_err(|why| why.to_string())
        })
        .await;
    }
}

/// Whichever bytes are damaged, the member recovers everything by itself. It may notice the damage at the
/// start, or at any time later, when it first writes to a damaged page.
#[tokio::test]
async fn bit_flips_in_one_store_lose_no_replicated_write() {
    let rounds = if is_long_run() { 20 } else { 3 };
    let mut rng = Rng::from_env();
    let env = TestEnv::new();
    let [alpha, beta, mut gamma] = env.overlay(["alpha", "beta", "gamma"]).await;
    let mut written = WrittenValues::default();

    for round in 0..rounds {
        if round > 0 {
            gamma.kill_9();
            let store = gamma.data.join("store.redb");
            let mut bytes = std::fs::read(&store).unwrap();
            // Many flips mostly fail the start. A few mostly leave a store that opens.
            for _ in 0..if round % 2 == 0 { 64 } else { 14 } {
                let at = rng.number_below(bytes.len() as u64) as usize;
                bytes[at] ^= 1 << rng.number_below(8);
            }
            std::fs::write(&store, bytes).unwrap();

            // Also flip one bit in the used part of the journal.
            let journal = gamma.data.join("store.journal");
            let mut bytes = std::fs::read(&journal).unwrap();
            let used = bytes.iter().rposition(|byte| *byte != 0).unwrap();
            bytes[rng.number_below(used as u64) as usize] ^= 1 << rng.number_below(8);
            std::fs::write(&journal, bytes).unwrap();

            // The other members still accept writes.
            alpha.write(vec![set("meanwhile", &round.to_string())]).await.unwrap();

            if gamma.try_restart().await.is_err() {
                // The number of the format has no checksum, so a damaged one is taken for another release's.
                assert!(gamma.log().contains("its format is"), "{}", gamma.log());
                std::fs::remove_file(store).unwrap();
                gamma.restart().await;
            }
        }

        for n in 0..3 {
            // A write fails if it is the one that finds the damage.
            written.write([&alpha, &beta, &gamma][n], n == 2, round).await;
        }
        written.assert_stored([&alpha, &beta], &gamma).await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn kill_with_a_full_disk_loses_no_acknowledged_write() {
    let env = TestEnv::new();
    let Some(_disk) = Tmpfs::mount(&env.data_dir("beta"), "12m") else { return };
    let filler = env.data_dir("beta").join("filler");
    let [alpha, mut beta] = env.overlay(["alpha", "beta"]).await;
    std::fs::write(&filler, vec![0; 7 * 1024 * 1024]).unwrap();
    let value = "v".repeat(30_000);
    let mut acknowledged = 0;
    let refusal = loop {
        match beta.write(vec![set(format!("k{acknowledged}"), &value)]).await {
            Ok(_) => acknowledged += 1,
            Err(failure) => break failure,
        }
    };
    assert_eq!(refusal.kind, Kind::Storage, "{refusal}");
    alpha.write(vec![set("meanwhile", &value)]).await.unwrap();
    beta.kill_9();

    // On a full disk the daemon may refuse to start, but must not damage the existing data.
    let started = beta.try_restart().await.is_ok();
    eprintln!("{acknowledged} writes fitted; a start on the full disk: {started}");
    std::fs::remove_file(&filler).unwrap();
    if !started {
        assert!(beta.log().contains("try: "), "{}", beta.log());
        beta.restart().await;
    }
    eventually("beta takes writes again", async || {
        beta.write(vec![set("more", &value)]).await.map(|_| ()).map_err(|failure| failure.to_string())
    })
    .await;
    wait_converged(&[&alpha, &beta]).await;
    for daemon in [&alpha, &beta] {
        for n in 0..acknowledged {
            assert_eq!(daemon.get(&format!("k{n}")).await, Ok(register(&value)), "{} of {}", n, daemon.name);
        }
        assert_eq!(daemon.get("meanwhile").await, Ok(register(&value)));
    }
    drop(beta);
}
