//! Keys are created and deleted constantly, and must leave nothing behind in memory or on disk. With
//! `CHINWAG_LONG=1` this takes ten minutes, for a single daemon,
//! and for an overlay with one member down half of the time.
//!
//! Only the replication log may grow, up to its limit, which is low here. Once the log is full, neither
//! memory nor the store may grow.

use chinwag_api::{Client, WriteRequest};
use chinwag_harness::settings::is_long_run;
use chinwag_harness::{Daemon, TestEnv, del, set, wait_converged};
use std::time::{Duration, Instant};

/// A small log and frequent checkpoints, so that the limit is reached within seconds.
const FLAGS: [&str; 6] = ["--listen", "127.0.0.1:0", "--catch-up-max", "64KiB", "--checkpoint-every", "256"];
/// Number of keys that exist at any time.
const KEYS: usize = 64;
/// Maximum allowed growth of a daemon's memory or store between two periods of samples,
/// in percent of the initial size.
const GROWTH_PERCENT_MAX: u64 = 5;
const SAMPLES: usize = 80;

fn duration() -> Duration {
    Duration::from_secs(if is_long_run() { 600 } else { 20 })
}

/// One sample of a daemon's resource use: resident memory and the size of the store's file, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct ResourceSample {
    memory: u64,
    disk: u64,
}

fn sample_resources(daemon: &Daemon) -> ResourceSample {
    let kib = daemon.resident_kib().unwrap();
    let disk = std::fs::metadata(daemon.data.join("store.redb")).unwrap().len();
    ResourceSample { memory: kib * 1024, disk }
}

/// Creates new keys and deletes them. Returns the total number of keys created so far.
async fn churn(client: &Client, from: usize) -> usize {
    let keys = || (from..from + KEYS).map(|n| format!("churn/{n}"));
    for ops in [
        keys().map(|key| set(key, &"v".repeat(100)).into()).collect::<Vec<_>>(),
        keys().map(|key| del(key).into()).collect(),
    ] {
        client.write(&WriteRequest { ops, ..WriteRequest::default() }).await.unwrap();
    }
    from + KEYS
}

/// Samples of a daemon's resource use, oldest first.
#[derive(Default)]
struct ResourceSamples(Vec<ResourceSample>);

impl ResourceSamples {
    /// Fails if peak memory or disk use grew too much from the third to the last quarter of the latest
    /// samples. The allowed growth is relative to the very first samples,
    /// so that a leak doesn't raise its own limit.
    fn check_flat(&self, name: &str) -> Result<(), String> {
        let samples = &self.0[self.0.len().saturating_sub(SAMPLES)..];
        let quarter = samples.len() / 4;
        let begin = &self.0[..self.0.len().min(SAMPLES)];
        let highest = |samples: &[ResourceSample], of: fn(&ResourceSample) -> u64| {
            samples.iter().map(of).max().unwrap()
        };
        for (what, of) in [
            ("memory", (|size: &ResourceSample| size.memory) as fn(&ResourceSample) -> u64),
            ("disk", |size| size.disk),
        ] {
            let first = highest(&samples[..quarter], of);
            let middle = highest(&samples[2 * quarter..3 * quarter], of);
            let last = highest(&samples[3 * quarter..], of);
            let at_first = highest(&begin[2 * begin.len() / 4..3 * begin.len() / 4], of);
            let kib = |bytes: u64| bytes / 1024;
            eprintln!("{name}: {what} {} KiB, then {}, then {}", kib(first), kib(middle), kib(last));
            if last.saturating_sub(middle) * 100 > at_first * GROWTH_PERCENT_MAX {
                return Err(format!("{name}: its {what} grows: {middle} bytes, then {last}"));
            }
        }
        Ok(())
    }
}

/// A soak test: daemons that constantly create and delete keys, with samples of their resource use.
struct Soak<'a> {
    daemons: Vec<(&'a Daemon, ResourceSamples)>,
    keys: usize,
}

impl<'a> Soak<'a> {
    fn new(daemons: impl IntoIterator<Item = &'a Daemon>, keys: usize) -> Self {
        Soak {
            daemons: daemons.into_iter().map(|daemon| (daemon, ResourceSamples::default())).collect(),
            keys,
        }
    }

    /// Takes this many samples. The daemons create and delete keys in turn.
    async fn take_samples(&mut self, samples: usize) {
        for _ in 0..samples {
            let started = Instant::now();
            while started.elapsed() < duration() / SAMPLES as u32 {
                let turn = self.keys / KEYS % self.daemons.len();
                self.keys = churn(&self.daemons[turn].0.client, self.keys).await;
            }
            for (daemon, series) in &mut self.daemons {
                series.0.push(sample_resources(daemon));
            }
        }
    }

    /// Checks that resource use has stopped growing. After growth it samples again, at most twice, because a
    /// late one-time allocation stops growing and a leak doesn't.
    async fn check_flat(&mut self) {
        for is_last in [false, false, true] {
            let results = self.daemons.iter().map(|(daemon, series)| series.check_flat(&daemon.name));
            match results.collect::<Result<Vec<_>, _>>() {
                Ok(_) => break,
                Err(growth) if is_last => panic!("{growth}"),
                Err(growth) => eprintln!("{growth}; sampling again"),
            }
            // The check compares two quarters. Only the short version may still be warming up.
            self.take_samples(if is_long_run() { SAMPLES / 4 } else { SAMPLES }).await;
        }
        eprintln!("{} keys made and deleted", self.keys);
    }
}

async fn assert_empty_and_healthy(daemon: &Daemon) {
    let check = daemon.client.check(&Default::default()).await.unwrap();
    assert!(check.healthy, "{}: {check:#?}", daemon.name);
    assert_eq!(daemon.status().await.keys, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn key_churn_does_not_grow_a_single_member() {
    let env = TestEnv::new();
    let alpha = env.start_with("alpha", &FLAGS, &["--init", "home"]).await;
    let mut soak = Soak::new([&alpha], 0);
    soak.take_samples(SAMPLES).await;
    soak.check_flat().await;
    assert_empty_and_healthy(&alpha).await;
}

/// Two members continue while the third is down for the first half; the third member gets a state transfer
/// when it returns.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn key_churn_does_not_grow_an_overlay_with_a_member_down() {
    let env = TestEnv::new();
    let [alpha, beta, mut gamma] = env.overlay_with(["alpha", "beta", "gamma"], &FLAGS).await;
    gamma.kill_9();
    let mut two = Soak::new([&alpha, &beta], 0);
    two.take_samples(SAMPLES / 2).await;
    gamma.restart().await;
    let mut all = Soak::new([&alpha, &beta, &gamma], two.keys);
    for ((_, series), (_, before)) in all.daemons.iter_mut().zip(two.daemons) {
        *series = before;
    }
    all.take_samples(SAMPLES / 2).await;
    wait_converged(&[&alpha, &beta, &gamma]).await;
    all.check_flat().await;
    wait_converged(&[&alpha, &beta, &gamma]).await;
    for daemon in [&alpha, &beta, &gamma] {
        assert_empty_and_healthy(daemon).await;
    }
}

#[test]
fn resource_growth_above_the_limit_is_detected() {
    let series = |growth: u64| {
        ResourceSamples(
            (0..80)
                .map(|n| ResourceSample { memory: 1_000, disk: 1_000 + if n < 60 { 0 } else { growth } })
                .collect(),
        )
    };
    assert!(series(50).check_flat("a test").is_ok());
    assert!(series(51).check_flat("a test").unwrap_err().contains("disk grows"));
    // A leak also grows in each later period: by 6 % of the initial size per quarter.
    let leak = |periods: u64| {
        ResourceSamples(
            (0..80 * periods).map(|n| ResourceSample { memory: 1_000 + 3 * n, disk: 1_000 }).collect(),
        )
    };
    assert!((1..=3).all(|periods| leak(periods).check_flat("a test").is_err()));
}
