//! Starts writers on all daemons for a while, and checks the result.

use super::recorder::Witness;
use super::rng::Luck;
use crate::support::history::History;
use crate::support::writer::{Writer, state};
use crate::support::{Daemon, agree, eventually, so};
use chinwag_sim::observation::Host;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

/// Writes of a daemon between its start and a kill. Counted instead of timed, because on a busy machine a short time
/// has none.
const LIFE_WRITES_MAX: u64 = 100;
/// Additional time until the kill, so that kills fall into all stages of a start and a write.
const TAIL_MAX: Duration = Duration::from_millis(20);

/// How long a daemon runs under load before it is killed.
pub(crate) struct Life {
    writes: usize,
    tail: Duration,
}

impl Life {
    pub(crate) fn draw(luck: &mut Luck) -> Self {
        let tail = Duration::from_micros(luck.below(TAIL_MAX.as_micros() as u64));
        Life { writes: luck.below(LIFE_WRITES_MAX) as usize, tail }
    }
}

/// Writers at work.
pub(crate) struct Load {
    done: Arc<AtomicUsize>,
    stops: Vec<Arc<AtomicBool>>,
    tasks: Vec<JoinHandle<Writer>>,
}

impl Load {
    /// Starts one writer per daemon for one phase of a test; other phases use other keys.
    pub(crate) fn begin(phase: &str, daemons: &[Daemon], witness: &Witness) -> Self {
        let done = Arc::default();
        let writer = |(host, daemon): (usize, &Daemon)| {
            let name = format!("{}-{phase}", daemon.name);
            Writer::new(name, daemon.client.clone(), Arc::clone(&done)).watched(Host(host as u32), witness)
        };
        Load::of(daemons.iter().enumerate().map(writer).collect())
    }

    /// Starts writers that count their writes together.
    fn of(writers: Vec<Writer>) -> Self {
        let done = writers[0].done();
        let stops = writers.iter().map(Writer::stop).collect();
        let tasks = writers.into_iter().map(|writer| tokio::spawn(writer.run_until_stopped())).collect();
        Load { done, stops, tasks }
    }

    /// Continues with the writers of a daemon that was restarted.
    pub(crate) fn resume(mut writers: Vec<Writer>, daemon: &Daemon) -> Self {
        writers.iter_mut().for_each(|writer| writer.resume(daemon.client.clone()));
        Load::of(writers)
    }

    /// Number of completed writes.
    pub(crate) fn done(&self) -> usize {
        self.done.load(Ordering::Relaxed)
    }

    /// Waits until the daemon's life is over.
    pub(crate) async fn last(&self, life: &Life) {
        let enough = self.done() + life.writes;
        eventually("the writes are done", async || {
            so(self.done() >= enough, || format!("{} of {enough}", self.done()))
        })
        .await;
        tokio::time::sleep(life.tail).await;
    }

    /// Stops the writers.
    pub(crate) async fn stop(self) -> Vec<Writer> {
        self.stops.iter().for_each(|stop| stop.store(true, Ordering::Relaxed));
        let mut writers = Vec::new();
        for task in self.tasks {
            writers.push(task.await.unwrap());
        }
        writers
    }

    /// Stops the writers, and returns their history.
    pub(crate) async fn end(self) -> History {
        history_of(&self.stop().await)
    }
}

/// The operations of all writers.
pub(crate) fn history_of<'a>(writers: impl IntoIterator<Item = &'a Writer>) -> History {
    let mut history = History::default();
    writers.into_iter().for_each(|writer| history.follow(writer.history().clone()));
    history
}

/// Waits until all daemons have converged to a state that matches the history.
pub(crate) async fn agree_on(history: &History, daemons: &[Daemon]) -> Duration {
    let begun = Instant::now();
    agree(&daemons.iter().collect::<Vec<_>>()).await;
    let took = begun.elapsed();
    for daemon in daemons {
        let violations = history.violations(&state(daemon).await);
        assert!(violations.is_empty(), "{}: {violations:#?}", daemon.name);
    }
    took
}

/// The death verdicts of each daemon, as pairs of observer and member.
pub(crate) fn declared_dead(daemons: &[Daemon]) -> Vec<(String, String)> {
    let by = |daemon: &Daemon| {
        let rows = daemon.told("member.down").into_iter();
        rows.map(|row| (daemon.name.clone(), row.field("name").to_owned())).collect::<Vec<_>>()
    };
    daemons.iter().flat_map(by).collect()
}
