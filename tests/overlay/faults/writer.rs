//! A client that writes and records the answers, and functions to read a daemon's state for comparison.

use crate::support::history::{Answer, History, SetOp};
use crate::support::recorder::Recorder;
use chinwag_api::{Client, Content, Failure, KeysQuery, Kind, WriteOp, WriteRequest};
use chinwag_harness::{Daemon, TIMEOUT, add, del, incr, rm, set};
use chinwag_sim::observation::Host;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// A writing client. No other client writes its registers and elements.
#[derive(Debug)]
pub(crate) struct Writer {
    name: String,
    client: Client,
    history: History,
    /// Number of writes started so far, across daemon restarts, so that values are never repeated.
    started: usize,
    done: Arc<AtomicUsize>,
    stop: Arc<AtomicBool>,
    recorder: Option<(Host, Recorder)>,
}

impl Writer {
    /// Creates a writer that uses `client`, and counts completed writes in `done`.
    pub(crate) fn new(name: String, client: Client, done: Arc<AtomicUsize>) -> Self {
        Writer {
            name,
            client,
            history: History::default(),
            started: 0,
            done,
            stop: Arc::default(),
            recorder: None,
        }
    }

    /// Makes the writer report its requests and their answers to a recorder.
    pub(crate) fn with_recorder(mut self, host: Host, by: &Recorder) -> Self {
        self.recorder = Some((host, by.clone()));
        self
    }

    /// Whether this writer is the only client that writes `key`.
    pub(crate) fn owns(&self, key: &str) -> bool {
        let mut parts = key.split('/').skip(1);
        parts.next() == Some(&self.name)
    }

    /// The writer's operations, with their answers.
    pub(crate) fn history(&self) -> &History {
        &self.history
    }

    /// The counter of completed writes.
    pub(crate) fn done(&self) -> Arc<AtomicUsize> {
        self.done.clone()
    }

    /// Returns the stop flag. Once the flag is set, the writer stops after its current write.
    pub(crate) fn stop(&self) -> Arc<AtomicBool> {
        self.stop.clone()
    }

    /// Switches the writer to the client of a restarted daemon.
    pub(crate) fn resume(&mut self, client: Client) {
        self.client = client;
        self.stop.store(false, Ordering::Relaxed);
    }

    /// Performs this number of writes.
    pub(crate) async fn run(mut self, writes: usize) -> History {
        for _ in 0..writes {
            self.step().await;
        }
        self.history
    }

    /// Writes until the stop flag is set.
    pub(crate) async fn run_until_stopped(mut self) -> Self {
        while !self.stop.load(Ordering::Relaxed) {
            self.step().await;
        }
        self
    }

    async fn step(&mut self) {
        let n = self.started;
        self.started += 1;
        let name = self.name.clone();
        let element = format!("{name}-{n}");

        // Each writer has few keys, so most writes replace a value. Increments are small and different, so a
        // sum shows which of them it includes. The simulator's checkers know the rules for a key from its
        // namespace: values in `count/` only grow.
        match n % 8 {
            0..=2 => {
                let key = format!("reg/{name}/{}", n % 5);
                let answer = self.write(set(&key, &element)).await;
                self.history.record_write(&key, Some(&element), answer);
            }
            3 => {
                let key = format!("reg/{name}/{}", n % 3);
                let answer = self.write(del(&key)).await;
                self.history.record_write(&key, None, answer);
            }
            4 => self.set_op("set/all", &element, SetOp::Add).await,
            5 => {
                let key = format!("set/{name}");
                self.set_op(&key, &element, SetOp::Add).await;
                if n % 16 == 5 {
                    self.set_op(&key, &element, SetOp::Remove).await;
                }
            }
            6 => self.increment("count/all", n as i64 + 1).await,
            _ => self.increment(&format!("sum/{name}"), 3 - n as i64).await,
        }

        self.done.fetch_add(1, Ordering::Relaxed);
    }

    async fn set_op(&mut self, key: &str, element: &str, set_op: SetOp) {
        let op = match set_op {
            SetOp::Add => add(key, &[element]),
            SetOp::Remove => rm(key, &[element]),
        };
        let answer = self.write(op).await;
        self.history.record_set_op(key, element, set_op, answer);
    }

    async fn increment(&mut self, key: &str, by: i64) {
        let answer = self.write(incr(key, by)).await;
        self.history.record_increment(key, by, answer);
    }

    async fn write(&self, op: WriteOp) -> Answer {
        let Some((host, recorder)) = &self.recorder else { return self.send(op).await.0 };
        let request = recorder.record_request(*host, &op);
        let (answer, holders) = self.send(op).await;
        match answer {
            Answer::Acknowledged => recorder.record_ack(request, holders),
            Answer::Refused => recorder.record_refusal(request),
            Answer::None => {}
        }
        answer
    }

    /// Sends `op`, retrying until there is an answer or the result is unknown.
    /// Also returns the number of members that stored the write.
    async fn send(&self, op: WriteOp) -> (Answer, usize) {
        let request = WriteRequest { ops: vec![op.into()], ..WriteRequest::default() };
        let started = Instant::now();
        let refused = loop {
            match self.client.write(&request).await {
                // The key or element to remove was absent, so nothing is written.
                Ok(reply) if !reply.changed() => break Answer::Refused,
                Ok(reply) => return (Answer::Acknowledged, reply.holders as usize),
                // The daemon has ended and won't return.
                Err(Failure { kind: Kind::Unreachable, .. }) if self.stop.load(Ordering::Relaxed) => {
                    break Answer::Refused;
                }
                // The daemon is restarting.
                Err(Failure { kind: Kind::Unreachable | Kind::Busy, .. }) => {
                    assert!(started.elapsed() < 2 * TIMEOUT, "{}: the daemon does not answer", self.name);
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
                Err(Failure { kind: Kind::Gone | Kind::Timeout, .. }) => break Answer::None,
                Err(other) => panic!("{} may not write: {other}", self.name),
            }
        };
        (refused, 0)
    }
}

/// The whole state of a daemon.
pub(crate) async fn state(daemon: &Daemon) -> BTreeMap<String, Content> {
    state_filtered(daemon, |_| true).await
}

/// The state of a daemon for keys that satisfy `wanted`.
pub(crate) async fn state_filtered(
    daemon: &Daemon,
    wanted: impl Fn(&str) -> bool,
) -> BTreeMap<String, Content> {
    let mut state = BTreeMap::new();
    let mut query = KeysQuery::default();
    loop {
        let page = daemon.client.keys(&query).await.unwrap();
        for row in page.keys.into_iter().filter(|row| wanted(&row.key)) {
            let content = daemon.get(&row.key).await.unwrap();
            state.insert(row.key, content);
        }
        match page.next {
            Some(next) => query.cursor = Some(next),
            None => return state,
        }
    }
}
