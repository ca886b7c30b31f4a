//! Five machines on a network with delays, packet loss, and cuts in one or both directions.

use super::workload::{Load, check_converged, logged_down_declarations};
use crate::support::history::{Answer, History};
use crate::support::net::{ALL, MACHINES, NAMES, Net};
use crate::support::recorder::Recorder;
use chinwag_api::{CellQuery, Kind, MemberState, ReachAnswer};
use chinwag_harness::settings::is_long_run;
use chinwag_harness::{Daemon, TIMEOUT, TestEnv, ensure, eventually, eventually_with_timeout, register, set};
use chinwag_sim::observation::Host;
use std::time::{Duration, Instant};

const DELAY: Duration = Duration::from_millis(20);

fn add_delay_and_loss(net: &Net) {
    net.change_all(|link| {
        link.delay = DELAY;
        link.loss_permille = 50;
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn five_members_converge_despite_delay_and_loss() {
    let Some(net) = Net::new(1) else { return };
    add_delay_and_loss(&net);
    let env = TestEnv::new();
    let recorder = Recorder::default();
    let started = Instant::now();
    let daemons = net.overlay(&env, &recorder).await;
    let met = started.elapsed();
    let load = Load::begin("all", &daemons, &recorder);
    tokio::time::sleep(Duration::from_secs(if is_long_run() { 12 } else { 4 })).await;
    let history = load.stop_and_take_history().await;
    let converged_after = check_converged(&history, &daemons).await;
    recorder.check(&daemons.each_ref(), &[], TIMEOUT).await;
    let seen = net.stats();
    let writes = history.count(Answer::Acknowledged);
    eprintln!("met after {met:?}; {writes} writes, equal {converged_after:?} after the last; {seen:?}");
    assert!(writes > 0 && seen.lost > 0, "{seen:?}");
    assert!(seen.tcp > 0 && seen.udp > 0, "both transports: {seen:?}");
    assert_eq!(logged_down_declarations(&daemons), []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn all_members_detect_a_crash_despite_delay_and_loss() {
    let Some(net) = Net::new(5) else { return };
    add_delay_and_loss(&net);
    let env = TestEnv::new();
    let recorder = Recorder::default();
    let mut daemons = net.overlay(&env, &recorder).await;
    let (lost, others) = daemons.split_last_mut().unwrap();
    let load = Load::begin("all", others, &recorder);

    lost.kill_9();
    recorder.record_kill(Host(others.len() as u32));
    let killed = Instant::now();
    // QUIC doesn't close the connection, so silence is the only evidence. Members allow for the process
    // stalls that they have observed, which are long on a busy machine.
    eventually_with_timeout(3 * TIMEOUT, "all know of the crash", async || {
        for daemon in others.iter() {
            let seen = daemon.member(&lost.name).await.map(|member| member.state);
            ensure(seen == Some(MemberState::Down), || format!("{} sees {seen:?}", daemon.name))?;
        }
        Ok(())
    })
    .await;
    let known = killed.elapsed();

    let history = load.stop_and_take_history().await;
    check_converged(&history, others).await;
    // Check only that the crash was detected, not how long detection took.
    recorder.check(&daemons.each_ref(), &[MACHINES - 1], known).await;
    eprintln!("known to all {known:?} after kill -9");
    let dead = logged_down_declarations(&daemons);
    assert!(dead.iter().all(|(_, member)| member == NAMES[MACHINES - 1]), "{dead:?}");
}

/// Writes on each of two members, and checks that each write reaches the other member.
async fn exchange_writes(one: &Daemon, other: &Daemon, history: &mut History) {
    let started = Instant::now();
    for (from, to) in [(one, other), (other, one)] {
        let key = format!("around/{}/{}", from.name, to.name);
        from.write(vec![set(&key, "v")]).await.unwrap();
        history.record_write(&key, Some("v"), Answer::Acknowledged);
        eventually("it goes around the cut", async || match to.get(&key).await {
            Ok(content) if content == register("v") => Ok(()),
            other => Err(format!("{other:?}")),
        })
        .await;
    }
    eprintln!("{} and {} heard of each other's write by {:?}", one.name, other.name, started.elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn no_member_is_declared_down_during_a_one_way_cut() {
    let Some(net) = Net::new(2) else { return };
    net.change_all(|link| link.delay = DELAY);
    let env = TestEnv::new();
    let recorder = Recorder::default();
    let daemons = net.overlay(&env, &recorder).await;

    let mut history = History::default();
    let duration = Duration::from_secs(if is_long_run() { 20 } else { 8 });
    // One pair is connected by TCP, the other by QUIC.
    for (from, to) in [(1, 2), (3, 4)] {
        let load = Load::begin(NAMES[from], &daemons, &recorder);
        let before = net.stats().cut;
        net.cut(&[from], &[to], &recorder);

        let mut around = History::default();
        let until = tokio::time::sleep(duration);
        // Run `reach` (every member pings its peers) on an uninvolved member, and on both ends of the cut.
        let reach = |asked: usize| assert_reach_reports_cut(&daemons[asked], [NAMES[from], NAMES[to]]);
        tokio::join!(
            until,
            reach(0),
            reach(from),
            reach(to),
            exchange_writes(&daemons[from], &daemons[to], &mut around)
        );
        assert!(net.stats().cut > before, "the cut was real");
        eventually("a relay connects both ends", async || {
            let end = daemons[from].member(NAMES[to]).await.ok_or("no such member")?;
            ensure(end.relay.is_some(), || format!("{end:?}"))
        })
        .await;

        net.heal(&[from], &[to], &recorder);
        history.append(load.stop_and_take_history().await);
        history.append(around);
        let converged_after = check_converged(&history, &daemons).await;
        eprintln!("all agree {converged_after:?} after the cut from {} to {}", NAMES[from], NAMES[to]);
    }

    recorder.check(&daemons.each_ref(), &[], TIMEOUT).await;
    // The three other members reach both ends of the cut, so indirect probes succeed.
    assert_eq!(logged_down_declarations(&daemons), []);
}

/// Checks that `reach` gets answers from all members and reports only the two `ends` as unreachable.
/// Call it before a relay has taken over.
async fn assert_reach_reports_cut(daemon: &Daemon, ends: [&str; 2]) {
    let reach = daemon.client.reach().await.unwrap();
    assert_eq!((reach.answers.len(), &reach.missing[..]), (NAMES.len(), &[][..]), "{reach:?}");
    let unheard = |answer: &ReachAnswer| {
        answer.unreachable.iter().map(|u| [answer.name.clone(), u.name.clone()]).collect::<Vec<_>>()
    };
    let pairs: Vec<_> = reach.answers.iter().flat_map(unheard).collect();
    let is_theirs = |pair: &[String; 2]| ends.iter().all(|end| pair.iter().any(|name| name == end));
    assert!(!pairs.is_empty() && pairs.iter().all(is_theirs), "cut between {ends:?}, and found: {reach:?}");
    eprintln!("reach found {pairs:?} after {:.0} ms", reach.after_ms);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn partition_loses_no_write_of_either_side() {
    let Some(net) = Net::new(3) else { return };
    net.change_all(|link| link.delay = DELAY);
    let env = TestEnv::new();
    let recorder = Recorder::default();
    let daemons = net.overlay(&env, &recorder).await;
    let load = Load::begin("all", &daemons, &recorder);

    let few = [0, 1];
    let many = [2, 3, 4];
    net.cut(&few, &many, &recorder);
    net.cut(&many, &few, &recorder);
    tokio::time::sleep(Duration::from_secs(if is_long_run() { 40 } else { 20 })).await;

    let history = load.stop_and_take_history().await;
    let digests = [daemons[0].status().await.digest, daemons[4].status().await.digest];
    assert_ne!(digests[0], digests[1], "both sides wrote");

    net.heal(&few, &many, &recorder);
    net.heal(&many, &few, &recorder);
    let converged_after = check_converged(&history, &daemons).await;
    recorder.check(&daemons.each_ref(), &[], TIMEOUT).await;

    let writes = history.count(Answer::Acknowledged);
    eprintln!("{writes} writes in the partition; all equal {converged_after:?} after it; {:?}", net.stats());
    assert!(net.stats().cut > 0, "the cut was real");
    let dead = logged_down_declarations(&daemons);
    let side = |name: &str| NAMES.iter().position(|n| *n == name).is_some_and(|n| n < few.len());
    assert!(dead.iter().all(|(by, member)| side(by) != side(member)), "only across the partition: {dead:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn no_member_is_declared_down_during_delay_spikes() {
    let Some(net) = Net::new(4) else { return };
    net.change_all(|link| link.delay = DELAY);
    let env = TestEnv::new();
    let recorder = Recorder::default();
    let daemons = net.overlay(&env, &recorder).await;
    let load = Load::begin("all", &daemons, &recorder);
    for spike in 0..if is_long_run() { 10 } else { 4 } {
        // Delay the links of one member in both directions; the next spike affects another member.
        let one = [spike % MACHINES];
        for (from, to) in [(&one[..], &ALL[..]), (&ALL[..], &one[..])] {
            net.change(from, to, |link| link.delay = Duration::from_millis(400));
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        net.change_all(|link| link.delay = DELAY);
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    let history = load.stop_and_take_history().await;
    let converged_after = check_converged(&history, &daemons).await;
    recorder.check(&daemons.each_ref(), &[], TIMEOUT).await;
    eprintln!("{} writes; equal {converged_after:?} after the last", history.count(Answer::Acknowledged));
    assert_eq!(logged_down_declarations(&daemons), []);
}

/// A client that writes on one side of a cut and reads on the other with the write's token gets a timeout,
/// and the value once the cut is repaired.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_with_a_token_waits_until_the_cut_heals() {
    let Some(net) = Net::new(7) else { return };
    let env = TestEnv::new();
    let recorder = Recorder::default();
    let daemons = net.overlay(&env, &recorder).await;

    let here = &ALL[..1];
    let there = &ALL[1..];
    net.cut(here, there, &recorder);
    net.cut(there, here, &recorder);
    let token = daemons[0].write(vec![set("k", "from beyond")]).await.unwrap().token;

    let read = async |timeout_ms| {
        let query =
            CellQuery { token: Some(token.clone()), timeout_ms: Some(timeout_ms), ..CellQuery::default() };
        daemons[3].client.cell("k", &query).await
    };
    let late = read(200).await.unwrap_err();
    assert_eq!(late.kind, Kind::Timeout, "{late}");
    assert!(late.because[0].contains("alpha"), "{late}");
    assert_eq!(daemons[3].get("k").await.unwrap_err().kind, Kind::NoSuchKey, "the cut was real");

    let timeout = 3 * TIMEOUT;
    let (found, ()) = tokio::join!(read(timeout.as_millis() as u64), async {
        net.heal(here, there, &recorder);
        net.heal(there, here, &recorder);
    });
    assert_eq!(found.unwrap().content, register("from beyond"));
}
