//! The damage test: each file of a real data directory gets a flipped bit, a zeroed block, a cut or is
//! deleted, with two peers and with none. [`expected_outcome`] says what the next start must do.
//!
//! Whatever it does, it must not crash, and never serves a wrong value or denies a key. With peers it must
//! converge without a command, and keep each unsent write or log a loss.
//!
//! `CHINWAG_SEED=N` is the first seed, and `CHINWAG_TRIALS=N` the number of trials on the databases.

mod export;
mod peers;

use chinwag_api::file::CHUNK_BYTES;
use chinwag_api::{CheckQuery, Content, Kind, WriteOp};
use chinwag_harness::files::copy_dir;
use chinwag_harness::random::{Rng, random_bytes};
use chinwag_harness::settings;
use chinwag_harness::{Daemon, TestEnv, add, del, ensure, eventually, incr, register, set, wait_converged};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

const BLOCK_BYTES: usize = 4_096;
const DATABASES: [&str; 3] = ["store.redb", "store.journal", "records.redb"];
/// The events that report a loss.
const LOSS_EVENTS: [&str; 2] = ["state.incomplete", "store.missing"];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Damage {
    FlippedBit,
    ZeroedBlock,
    Cut,
    Deleted,
}

impl Damage {
    const ALL: [Damage; 4] = [Damage::FlippedBit, Damage::ZeroedBlock, Damage::Cut, Damage::Deleted];

    fn apply(self, path: &Path, rng: &mut Rng) {
        let mut bytes = fs::read(path).unwrap();
        // Much of a database is zeros that nothing reads.
        let used: Vec<usize> = (0..bytes.len()).filter(|at| bytes[*at] != 0).collect();
        let at = used.get(rng.number_below(used.len().max(1) as u64) as usize).copied().unwrap_or(0);
        match self {
            Damage::FlippedBit => {
                bytes.iter_mut().skip(at).take(1).for_each(|it| *it ^= 1 << rng.number_below(8))
            }
            Damage::ZeroedBlock => {
                bytes.chunks_mut(BLOCK_BYTES).skip(at / BLOCK_BYTES).take(1).for_each(|it| it.fill(0))
            }
            Damage::Cut => bytes.truncate(at),
            Damage::Deleted => return fs::remove_file(path).unwrap(),
        }
        fs::write(path, bytes).unwrap();
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// The daemon starts, and needs no command.
    Heals,
    /// The daemon refuses to start and names the file, unless the damage is harmless.
    MayRefuse,
    /// The daemon starts, and has the problem of this kind until an operator acts.
    Reports(&'static str),
}

/// `None` for a file that this test doesn't know. A new file needs a decision here.
fn expected_outcome(file: &str, damage: Damage) -> Option<Outcome> {
    Some(match file {
        "overlay.toml" if damage == Damage::Deleted => Outcome::Reports("grant"),
        // Peers can't safely supply these.
        "identity.key" | "overlay.toml" | "members" | "services.json" | "config.toml" => Outcome::MayRefuse,
        "store.redb" | "store.journal" | "store.end" | "store.confirmed" | "records.redb" => Outcome::Heals,
        "ages" | "scrub" | "events.jsonl" | "history" | "past" | "last-seen" | "joined" | "lock" | "name"
        | "port" | "http.key" | "past-arrivals" | "first-sync" | "matrix" | "file-copies" => Outcome::Heals,
        file if file.starts_with("blobs/") || file.starts_with("snapshots/") => Outcome::Heals,
        _ => return None,
    })
}

/// The paths of the files in and below `dir`, relative to it.
fn files_in(dir: &Path) -> Vec<String> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir).unwrap().map(Result::unwrap) {
        let name = entry.file_name().into_string().unwrap();
        match entry.path().is_dir() {
            true => files.extend(files_in(&entry.path()).into_iter().map(|file| format!("{name}/{file}"))),
            false => files.push(name),
        }
    }
    files.sort();
    files
}

/// A stopped overlay whose member `victim` has crashed with unsent writes. Each trial begins with a copy.
struct Overlay {
    env: TestEnv,
    victim: Daemon,
    peers: Vec<Daemon>,
    /// The true content of each key; `None` for a deleted one.
    keys: BTreeMap<String, Option<Content>>,
    film: Vec<u8>,
}

impl Overlay {
    async fn new(has_peers: bool) -> Self {
        let env = TestEnv::new();
        let mut peers: Vec<Daemon> = match has_peers {
            true => env.overlay(["ada", "bob", "victim"]).await.into(),
            false => env.overlay(["victim"]).await.into(),
        };
        let victim = peers.pop().unwrap();
        let film = random_bytes(CHUNK_BYTES + 1_000, 1);
        fs::write(env.path().join("film"), &film).unwrap();
        let mut overlay = Overlay { env, victim, peers, keys: BTreeMap::new(), film };
        overlay.fill().await;
        overlay.stop();
        for daemon in overlay.peers.iter().chain([&overlay.victim]) {
            copy_dir(&daemon.data, &pristine(daemon));
        }
        overlay
    }

    /// Writes keys into each part of the store: the cells, the log in the database, and the journal.
    async fn fill(&mut self) {
        self.write((0..200).map(|n| set(format!("key/{n:03}"), "an old value")).collect()).await;
        self.write(vec![add("set", &["a", "b"]), incr("count", 5)]).await;
        for line in
            ["file put film --wait all", "dht put record value", "services add web --port 80", "data compact"]
        {
            self.env.run(&format!("-n victim {line}")).await.exits(0);
        }

        self.write((0..20).map(|n| set(format!("key/{n:02}0"), &format!("a new value {n}"))).collect()).await;
        self.write(vec![del("key/001"), add("set", &["c"]), incr("count", 2)]).await;
        self.env.run("-n victim data snapshots --take").await.exits(0);
        wait_converged(&self.peers.iter().chain([&self.victim]).collect::<Vec<_>>()).await;

        for daemon in self.peers.iter_mut() {
            daemon.shut_down().await;
        }

        for place in ["cell", "log", "journal"] {
            for n in 0..4 {
                self.write(vec![set(format!("unsent/{place}/{n}"), &format!("unsent {place} {n}"))]).await;
            }
            match place {
                "cell" => drop(self.env.run("-n victim data compact").await.exits(0)),
                "log" => {
                    self.victim.shut_down().await;
                    self.victim.restart().await;
                }
                _ => {}
            }
        }

        self.keys
            .insert("set".into(), Some(Content::Set { elements: ["a", "b", "c"].map(Into::into).into() }));
        self.keys.insert("count".into(), Some(Content::counter(7)));
    }

    async fn write(&mut self, ops: Vec<WriteOp>) {
        for op in &ops {
            let content =
                if let WriteOp::Set { value, .. } = op { value.as_text().map(register) } else { None };
            self.keys.insert(op.key().to_owned(), content);
        }
        self.victim.write(ops).await.unwrap();
    }

    fn stop(&mut self) {
        self.peers.iter_mut().chain([&mut self.victim]).for_each(Daemon::kill_9);
    }

    fn restore(&mut self) {
        self.stop();
        for daemon in self.peers.iter().chain([&self.victim]) {
            fs::remove_dir_all(&daemon.data).unwrap();
            copy_dir(&pristine(daemon), &daemon.data);
            daemon.clear_log();
        }
    }

    fn files(&self) -> Vec<String> {
        files_in(&pristine(&self.victim))
    }

    /// Damages a file, and checks what follows. Returns a word for the tally.
    async fn trial(&mut self, file: &str, damage: Damage, seed: u64) -> Result<&'static str, String> {
        self.restore();
        damage.apply(&self.victim.data.join(file), &mut Rng::new(seed));
        let outcome = expected_outcome(file, damage).ok_or("no outcome is expected for this file")?;
        let checked = self.check(file, outcome).await;
        checked.map_err(|why| format!("{file}, {damage:?}, seed {seed}, {} peers: {why}", self.peers.len()))
    }

    async fn check(&mut self, file: &str, outcome: Outcome) -> Result<&'static str, String> {
        if let Err(status) = self.victim.try_restart().await {
            let log = self.victim.log();
            let is_clean = status.code().is_some() && log.contains(file) && !log.contains("not allowed");
            let may_refuse = outcome == Outcome::MayRefuse || log.contains("its format is");
            return if is_clean && may_refuse {
                Ok("refused")
            } else {
                Err(format!("it does not start: {status}: {log}"))
            };
        }

        if let Outcome::Reports(kind) = outcome {
            let problems = self.victim.status().await.problems;
            return ensure(problems.iter().any(|it| it.kind == kind), || format!("{problems:?}"))
                .map(|()| "reported");
        }

        let is_incomplete = self.check_answers().await?;
        if self.peers.is_empty() {
            // Without peers, only the command ends the state.
            self.env.run("-n victim data accept-loss").await.exits(0);
            self.victim.shut_down().await;
            self.victim.restart().await;
            let problems = self.victim.status().await.problems;
            ensure(problems.iter().all(|it| it.kind != "incomplete"), || "the loss has returned".to_owned())?;
            self.victim.write(vec![set("later", "v")]).await.map_err(|why| why.to_string())?;
        } else if let lost @ 1.. = self.check_convergence().await? {
            let is_logged = LOSS_EVENTS.iter().any(|event| !self.victim.events(event).is_empty());
            ensure(is_logged, || format!("{lost} unsent writes are lost without a word"))?;
            ensure(file.starts_with("store."), || format!("{lost} unsent writes are lost"))?;
            return Ok("lost unsent writes, and logged that");
        }

        ensure(self.victim.exit_status().is_none(), || format!("it has ended: {}", self.victim.log()))?;
        Ok(if is_incomplete { "incomplete at first" } else { "complete" })
    }

    /// Reads all keys while no peer runs. Returns whether any read was inconclusive.
    async fn check_answers(&self) -> Result<bool, String> {
        let mut is_incomplete = false;
        for (key, expected) in &self.keys {
            match (self.victim.get(key).await, expected) {
                (Ok(found), Some(expected)) if found == *expected => {}
                (Err(why), None) if why.kind == Kind::NoSuchKey => {}
                (Err(why), _) if why.kind == Kind::Inconclusive => is_incomplete = true,
                (found, _) => return Err(format!("{key} is {found:?}, and not {expected:?}")),
            }
        }
        let status = self.victim.status().await;
        ensure(!(is_incomplete && status.healthy), || "it is incomplete and healthy".to_owned())?;
        Ok(is_incomplete)
    }

    /// Starts the peers, and compares all members with the true content. Returns the number of unsent writes
    /// that neither the overlay nor a file for an import has.
    async fn check_convergence(&mut self) -> Result<usize, String> {
        for peer in &mut self.peers {
            peer.restart().await;
        }
        let all: Vec<&Daemon> = self.peers.iter().chain([&self.victim]).collect();
        wait_converged(&all).await;

        let victim = &self.victim;
        eventually("the victim is healthy", async || {
            let status = victim.status().await;
            ensure(status.healthy, || format!("{:?}", status.problems))
        })
        .await;

        let saved = files_in(&victim.data).into_iter().filter(|file| file.starts_with("unsent-"));
        let saved: String =
            saved.map(|file| fs::read_to_string(victim.data.join(file)).unwrap_or_default()).collect();
        let mut lost = 0;
        // Their digests are equal, so one member shows what all have.
        for (key, expected) in &self.keys {
            match self.peers[0].get(key).await.ok() {
                found if found == *expected => {}
                None if key.starts_with("unsent/") => lost += usize::from(!saved.contains(key.as_str())),
                found => return Err(format!("{key} has become {found:?}, and not {expected:?}")),
            }
        }

        let got = self.env.run("-n victim file get film -o copy").await;
        let copy = fs::read(self.env.path().join("copy")).ok();
        ensure(got.code == 0 && copy.as_ref() == Some(&self.film), || format!("the file is wrong: {got:?}"))?;

        // This mends damage that no start reads, so the second check must be clean.
        let mut check = victim.client.check(&CheckQuery { blobs: true }).await;
        if !check.as_ref().is_ok_and(|check| check.healthy) {
            check = victim.client.check(&CheckQuery { blobs: true }).await;
        }
        let findings = check.map_err(|why| why.to_string())?.findings;
        let remains = findings.iter().find(|it| it.status.needs_action() && it.check != "snapshots");
        remains.map_or(Ok(lost), |finding| Err(format!("damage remains: {finding:?}")))
    }

    /// Runs the trials, prints their tally, and fails if any has.
    async fn run(&mut self, trials: impl IntoIterator<Item = (String, Damage)>) {
        let mut tally = BTreeMap::<_, usize>::new();
        let mut violations = Vec::new();
        for (seed, (file, damage)) in (settings::seed()..).zip(trials) {
            match self.trial(&file, damage, seed).await {
                Ok(result) => *tally.entry(result).or_default() += 1,
                Err(why) => violations.push(why),
            }
        }
        eprintln!("with {} peers: {tally:?}", self.peers.len());
        assert!(violations.is_empty(), "{}", violations.join("\n"));
    }
}

fn pristine(daemon: &Daemon) -> PathBuf {
    daemon.data.with_extension("pristine")
}

#[tokio::test]
async fn each_file_has_an_expected_outcome_and_an_unnoticed_loss_is_a_violation() {
    let mut overlay = Overlay::new(false).await;
    let unknown = overlay.files().into_iter().find(|file| expected_outcome(file, Damage::Cut).is_none());
    assert_eq!(unknown, None, "add this file to `expected_outcome`");
    assert_eq!(overlay.trial("store.journal", Damage::Deleted, 1).await, Ok("incomplete at first"));

    // The control: without the end mark, nothing shows that the journal had rows.
    overlay.restore();
    fs::remove_file(overlay.victim.data.join("store.end")).unwrap();
    Damage::Deleted.apply(&overlay.victim.data.join("store.journal"), &mut Rng::new(1));
    let violation = overlay.check("store.journal", Outcome::Heals).await.unwrap_err();
    assert!(violation.starts_with("unsent/journal/0 is Err"), "{violation}");
}

#[tokio::test]
#[ignore = "slow"]
async fn each_damage_of_each_file_has_its_outcome() {
    for has_peers in [true, false] {
        let mut overlay = Overlay::new(has_peers).await;
        let files = overlay.files();
        overlay.run(files.iter().flat_map(|file| Damage::ALL.map(|damage| (file.clone(), damage)))).await;
    }
}

/// The gate's sample has each of the files and of the damages below.
#[tokio::test]
async fn random_damage_of_the_databases_heals() {
    // The store has the most kinds of page, and a deletion is the same each time.
    let files = [DATABASES[0], DATABASES[1], DATABASES[0], DATABASES[2], DATABASES[0]];
    let damages = [
        Damage::FlippedBit,
        Damage::ZeroedBlock,
        Damage::FlippedBit,
        Damage::ZeroedBlock,
        Damage::FlippedBit,
        Damage::Cut,
    ];
    let trials = files.into_iter().map(str::to_owned).cycle().zip(damages.into_iter().cycle());
    Overlay::new(true)
        .await
        .run(trials.take(settings::trials(if settings::is_long_run() { 30 } else { 6 })))
        .await;
}
