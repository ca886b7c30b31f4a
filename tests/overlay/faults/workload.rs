//! Starts writers on all daemons for a while, and checks the result.

use super::writer::{Writer, state};
use crate::support::history::History;
use crate::support::recorder::Recorder;
use chinwag_harness::random::Rng;
use chinwag_harness::{Daemon, ensure, eventually, wait_converged};
use chinwag_sim::observation::Host;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

/// Maximum number of writes between a daemon's start and its kill. Writes are counted instead of timed,
/// because a busy machine may complete no write in a short time.
const UPTIME_WRITES_MAX: u64 = 100;
/// Maximum extra delay before the kill, so that kills hit all stages of a start and of a write.
const KILL_JITTER_MAX: Duration = Duration::from_millis(20);

/// The time that a daemon runs under load before it is killed.
pub(crate) struct Uptime {
    writes: usize,
    tail: Duration,
}

impl Uptime {
    pub(crate) fn random(rng: &mut Rng) -> Self {
        let tail = Duration::from_micros(rng.number_below(KILL_JITTER_MAX.as_micros() as u64));
        Uptime { writes: rng.number_below(UPTIME_WRITES_MAX) as usize, tail }
    }
}

/// A group of running writers.
pub(crate) struct Load {
    done: Arc<AtomicUsize>,
    stops: Vec<Arc<AtomicBool>>,
    tasks: Vec<JoinHandle<Writer>>,
}

impl Load {
    /// Starts one writer per daemon for one phase of a test; other phases use other keys.
    pub(crate) fn begin(phase: &str, daemons: &[Daemon], recorder: &Recorder) -> Self {
        let done = Arc::default();
        let writer = |(host, daemon): (usize, &Daemon)| {
            let name = format!("{}-{phase}", daemon.name);
            Writer::new(name, daemon.client.clone(), Arc::clone(&done))
                .with_recorder(Host(host as u32), recorder)
        };
        Load::spawn(daemons.iter().enumerate().map(writer).collect())
    }

    /// Starts writers that count their writes together.
    fn spawn(writers: Vec<Writer>) -> Self {
        let done = writers[0].done();
        let stops = writers.iter().map(Writer::stop).collect();
        let tasks = writers.into_iter().map(|writer| tokio::spawn(writer.run_until_stopped())).collect();
        Load { done, stops, tasks }
    }

    /// Continues with the writers of a daemon that was restarted.
    pub(crate) fn resume(mut writers: Vec<Writer>, daemon: &Daemon) -> Self {
        writers.iter_mut().for_each(|writer| writer.resume(daemon.client.clone()));
        Load::spawn(writers)
    }

    /// Number of completed writes.
    pub(crate) fn done(&self) -> usize {
        self.done.load(Ordering::Relaxed)
    }

    /// Waits until the writers have completed the writes of `uptime`, plus its extra delay.
    pub(crate) async fn run_for(&self, uptime: &Uptime) {
        let enough = self.done() + uptime.writes;
        eventually("the writes are done", async || {
            ensure(self.done() >= enough, || format!("{} of {enough}", self.done()))
        })
        .await;
        tokio::time::sleep(uptime.tail).await;
    }

    pub(crate) async fn stop(self) -> Vec<Writer> {
        self.stops.iter().for_each(|stop| stop.store(true, Ordering::Relaxed));
        let mut writers = Vec::new();
        for task in self.tasks {
            writers.push(task.await.unwrap());
        }
        writers
    }

    /// Stops the writers, and returns their history.
    pub(crate) async fn stop_and_take_history(self) -> History {
        history_of(&self.stop().await)
    }
}

/// The operations of all writers.
pub(crate) fn history_of<'a>(writers: impl IntoIterator<Item = &'a Writer>) -> History {
    let mut history = History::default();
    writers.into_iter().for_each(|writer| history.append(writer.history().clone()));
    history
}

/// Waits until all daemons have converged to a state that matches the history.
pub(crate) async fn check_converged(history: &History, daemons: &[Daemon]) -> Duration {
    let started = Instant::now();
    wait_converged(&daemons.iter().collect::<Vec<_>>()).await;
    let took = started.elapsed();
    for daemon in daemons {
        let violations = history.violations(&state(daemon).await);
        assert!(violations.is_empty(), "{}: {violations:#?}", daemon.name);
    }
    took
}

/// Returns a pair (declaring daemon, member) for each time that a daemon logged a member as down.
pub(crate) fn logged_down_declarations(daemons: &[Daemon]) -> Vec<(String, String)> {
    let by = |daemon: &Daemon| {
        let rows = daemon.events("member.down").into_iter();
        rows.map(|row| (daemon.name.clone(), row.field("name").to_owned())).collect::<Vec<_>>()
    };
    daemons.iter().flat_map(by).collect()
}
