//! Records a test's actions as observations for the simulator's checkers: clients' requests and answers,
//! kills, starts, cuts, and the final state. The daemons' logs provide the rest (`log.rs`).

use super::log::{self, TimedFact};
use chinwag_api::{Bytes, CellQuery, Client, Content, Kind as FailureKind, MemberState, WriteOp};
use chinwag_base::{Digest, Generation, Key, NodeId, ReplicaId, Value};
use chinwag_crdt::{Dot, Hlc, KeyContent, Op, Sibling};
use chinwag_harness::{Daemon, TIMEOUT, wait_converged};
use chinwag_membership::State;
use chinwag_sim::checkers::causality::WRITES_IN_ORDER;
use chinwag_sim::checkers::{self, Causality, Checkers, TimeLimits};
use chinwag_sim::observation::{Answer, Fact, Host, Request, Stop};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Records a test's requests and faults as observations. Clones append to the same recording.
#[derive(Debug, Clone, Default)]
pub(crate) struct Recorder(Arc<Mutex<Recording>>);

#[derive(Debug, Default)]
struct Recording {
    facts: Vec<TimedFact>,
    requests: u64,
    keys: BTreeSet<Key>,
}

/// Returns generous time limits for the checkers, because a busy machine is slow.
/// These tests check that events happen, not how fast.
fn generous_time_limits(crash_known: Duration) -> TimeLimits {
    TimeLimits {
        crash_known,
        meshed: TIMEOUT,
        converged: TIMEOUT,
        grace_period: Duration::from_secs(10),
        is_clean_lan: false,
    }
}

fn now_unix_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64
}

impl Recorder {
    fn recording(&self) -> MutexGuard<'_, Recording> {
        self.0.lock().unwrap()
    }

    /// Records an observed event (`Fact`) that precedes all log entries of this millisecond.
    fn record_before_logs(&self, fact: Fact) {
        self.recording().facts.push(TimedFact::before_logs(now_unix_ms(), fact));
    }

    /// Records a fact that follows all log entries of this millisecond.
    fn record(&self, fact: Fact) {
        self.recording().facts.push(TimedFact::after_logs(now_unix_ms(), fact));
    }

    /// Records that a client is about to send a request to a host's daemon.
    pub(crate) fn record_request(&self, host: Host, op: &WriteOp) -> Request {
        let ops = ops_of(op);
        let mut recording = self.recording();
        recording.requests += 1;
        let request = Request(recording.requests);
        for op in &ops {
            recording.keys.insert(op.key().clone());
        }
        let fact = Fact::WriteRequested { request, host, ops: ops.into() };
        recording.facts.push(TimedFact::before_logs(now_unix_ms(), fact));
        request
    }

    /// Records that a write was acknowledged as stored by `holders` members. The disks aren't inspected.
    pub(crate) fn record_ack(&self, request: Request, holders: usize) {
        let answer = Answer::Written { holders, durable_on: holders, met: true };
        self.record(Fact::WriteAnswered { request, answer });
    }

    pub(crate) fn record_refusal(&self, request: Request) {
        self.record(Fact::WriteAnswered { request, answer: Answer::Refused });
    }

    /// Records that a daemon is about to be started.
    pub(crate) fn record_start(&self, host: Host) {
        // Order this fact after the logs of the same millisecond: those entries can only be from the host's
        // previous process.
        self.record(Fact::Started { host });
    }

    /// Records that a daemon has been killed.
    pub(crate) fn record_kill(&self, host: Host) {
        self.record(Fact::Stopped { host, how: Stop::Killed });
        self.record(Fact::LogInterrupted { host });
    }

    /// Records that a daemon is about to be paused.
    pub(crate) fn record_pause(&self, host: Host) {
        self.record_before_logs(Fact::Paused { host });
    }

    /// Records that a daemon is about to be resumed.
    pub(crate) fn record_resume(&self, host: Host) {
        self.record_before_logs(Fact::Resumed { host });
    }

    /// Records that the link from `from` to `to` is cut.
    pub(crate) fn record_cut(&self, from: usize, to: usize) {
        self.record_before_logs(Fact::Cut { from: Host(from as u32), to: Host(to as u32) });
    }

    /// Records that the link from `from` to `to` is restored.
    pub(crate) fn record_heal(&self, from: usize, to: usize) {
        self.record(Fact::Restored { from: Host(from as u32), to: Host(to as u32) });
    }

    /// Ends the faults, waits until all daemons have converged, reads their states, and runs the simulator's
    /// checkers. `daemons` are all daemons by host, including those listed in `stopped`.
    pub(crate) async fn check(&self, daemons: &[&Daemon], stopped: &[usize], crash_known: Duration) {
        self.record(Fact::Healed);
        let runs = |host: &usize| !stopped.contains(host);
        let running: Vec<&Daemon> = (0..daemons.len()).filter(runs).map(|host| daemons[host]).collect();
        wait_converged(&running).await;
        self.record(Fact::Meshed);

        // The digests come first, because the time to read all keys must not count towards the limit for
        // convergence.
        for host in (0..daemons.len()).filter(runs) {
            let state = Digest::of("digest", &daemons[host].status().await.digest.to_bytes());
            // The API doesn't provide the causal clock's digest, so the state's digest stands in for it.
            self.record(Fact::Digests { host: Host(host as u32), state, clock: state });
        }
        for host in (0..daemons.len()).filter(runs) {
            self.record_final_state(daemons, host).await;
        }
        self.record(Fact::Ended);

        let mut facts = self.recording().facts.clone();
        for (host, daemon) in daemons.iter().enumerate() {
            facts.extend(Self::logs(daemons, host, daemon));
        }
        let mut observations = log::sort_by_time(facts);
        let removed = log::remove_unlogged_answers(&mut observations);

        let mut checkers = checkers::all(generous_time_limits(crash_known));
        observations.iter().for_each(|observation| checkers.observe(observation));
        let violations = checkers.violations();
        assert!(violations.is_empty(), "{violations:#?}");

        let looked_at: Vec<String> = checkers
            .coverage()
            .filter(|(_, count)| *count > 0)
            .map(|(what, count)| format!("{count} {what}"))
            .collect();
        eprintln!(
            "the simulator's checkers saw {}; {removed} answers had no log entry",
            looked_at.join(", ")
        );
        for required in [
            "register writes compared",
            "counters compared",
            "elements compared",
            "digests compared",
            WRITES_IN_ORDER,
        ] {
            assert!(checkers.coverage().any(|(what, count)| what == required && count > 0), "no {required}");
        }
    }

    /// The observations in a daemon's log.
    fn logs(daemons: &[&Daemon], host: usize, daemon: &Daemon) -> Vec<TimedFact> {
        let host_of = |name: &str| daemons.iter().position(|d| d.name == name).map(|n| Host(n as u32));
        let reader = log::Reader { host: Host(host as u32), host_of: &host_of };
        daemon.all_events().iter().flat_map(|entry| reader.read(entry)).collect()
    }

    async fn record_final_state(&self, daemons: &[&Daemon], host: usize) {
        let daemon = daemons[host];
        let at = Host(host as u32);
        for (about, member) in daemons.iter().enumerate() {
            let state = daemon.member(&member.name).await.map(|member| match member.state {
                MemberState::Connecting | MemberState::Alive => State::Alive,
                MemberState::Suspect => State::Suspect,
                MemberState::Down => State::Down,
                MemberState::Stopped => State::Stopped,
                other => panic!("the checkers don't know the state {other}"),
            });
            self.record(Fact::MemberSnapshot { host: at, about: Host(about as u32), state });
        }
        let keys = self.recording().keys.clone();
        for key in keys {
            let read = read_key(&daemon.client, &key).await;
            self.record(Fact::KeyRead { host: at, key, read });
        }
    }
}

/// Runs only the checker of causality on the logs of all `daemons`, of which none may have been killed.
/// Returns the number of received writes that it has found in order.
pub(crate) fn assert_causal_order(daemons: &[&Daemon]) -> u64 {
    let logs = daemons.iter().enumerate().flat_map(|(host, daemon)| Recorder::logs(daemons, host, daemon));
    let mut checkers = Checkers::new(vec![Box::new(Causality::default())]);
    log::sort_by_time(logs.collect()).iter().for_each(|observation| checkers.observe(observation));
    let violations = checkers.violations();
    assert!(violations.is_empty(), "{} violations, the first: {:#?}", violations.len(), violations[0]);
    eprintln!("the checker saw {:?}", Vec::from_iter(checkers.coverage().filter(|(_, count)| *count > 0)));
    checkers.coverage().filter(|(what, _)| *what == WRITES_IN_ORDER).map(|(_, count)| count).sum()
}

/// A daemon's value for a key.
async fn read_key(client: &Client, key: &Key) -> Option<KeyContent> {
    match client.cell(key.as_str(), &CellQuery { siblings: true, ..CellQuery::default() }).await {
        Ok(cell) => Some(read_of(&cell.content)),
        Err(failure) if failure.kind == FailureKind::NoSuchKey => None,
        Err(failure) => panic!("{key}: {failure}"),
    }
}

fn read_of(content: &Content) -> KeyContent {
    let value = |bytes: &Bytes| bytes.to_value().unwrap();
    match content {
        Content::Register { value: winner, siblings } => {
            // The API provides neither dots nor timestamps, and no checker reads them.
            let replica = ReplicaId { node: NodeId::from_bytes([0; 32]), generation: Generation::new(0) };
            let sibling = |value| Sibling { value, hlc: Hlc::ZERO, dot: Dot::new(replica, 1) };
            let mut siblings: Vec<Sibling> = siblings.iter().map(|s| sibling(value(&s.value))).collect();
            if siblings.is_empty() {
                siblings.push(sibling(value(winner)));
            }
            KeyContent::Register { value: value(winner), siblings }
        }
        Content::Counter { count, .. } => KeyContent::counter(count.0),
        Content::Set { elements } => KeyContent::Set(elements.iter().map(value).collect()),
        Content::Flag { .. } => KeyContent::Flag,
        Content::Map { fields } => {
            KeyContent::Map(fields.iter().map(|(name, content)| (name.clone(), read_of(content))).collect())
        }
        Content::Conflict { contents } => KeyContent::Conflict(contents.iter().map(read_of).collect()),
        other => panic!("the checkers don't know {other:?}"),
    }
}

fn ops_of(op: &WriteOp) -> Vec<Op> {
    let of = |key: &str| key.parse::<Key>().unwrap();
    let each = |elements: &[Bytes], op: &dyn Fn(Value) -> Op| {
        elements.iter().map(|element| op(element.to_value().unwrap())).collect::<Vec<Op>>()
    };
    match op {
        WriteOp::Set { key, value } => vec![Op::Set { key: of(key), value: value.to_value().unwrap() }],
        WriteOp::Del { key, .. } => vec![Op::Delete { key: of(key), kind: None }],
        WriteOp::Incr { key, by } => vec![Op::Increment { key: of(key), by: *by }],
        WriteOp::Add { key, elements } => each(elements, &|element| Op::Add { key: of(key), element }),
        WriteOp::Enable { key } => vec![Op::Enable { key: of(key) }],
        WriteOp::Base { .. } => panic!("no recorded client imports a counter"),
        WriteOp::Disable { key } => vec![Op::Disable { key: of(key) }],
        WriteOp::Rm { key, elements } => each(elements, &|element| Op::Remove { key: of(key), element }),
    }
}
