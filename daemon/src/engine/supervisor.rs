//! Named tasks whose panics are reported.
//!
//! tokio ends a panicking task and nothing else, so the daemon would look healthy with a part of it dead.
//! Here a panic becomes a health problem that lasts until the process ends.
//! The panicked task reports the panic itself, so the report depends on no other task.

use super::problem::Problems;
use crate::events::EventSink;
use chinwag_os::lock;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::Instrument as _;

/// Delay before a panicked task is restarted, so that a repeated panic is no busy loop.
const RESTART_DELAY: Duration = Duration::from_millis(250);
/// The timeout for aborted tasks to end. A task that is blocked on a hung disk never ends.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// A set of long-lived tasks. Dropping it detaches them, so that a driver can finish its shutdown.
pub(crate) struct Supervisor {
    tasks: Mutex<JoinSet<()>>,
    monitor: PanicMonitor,
}

/// Catches and reports panics.
#[derive(Clone)]
struct PanicMonitor {
    problems: Arc<Problems>,
    events: EventSink,
    /// The name of the task into which a test injects a panic.
    #[cfg(test)]
    injected: tokio::sync::watch::Sender<&'static str>,
}

impl Supervisor {
    pub(super) fn new(problems: Arc<Problems>, events: EventSink) -> Self {
        let monitor = PanicMonitor {
            problems,
            events,
            #[cfg(test)]
            injected: Default::default(),
        };
        Supervisor { tasks: Mutex::default(), monitor }
    }

    /// Spawns a task that stays dead after a panic.
    pub(crate) fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        lock(&self.tasks).spawn(self.monitor.clone().run(name, Box::pin(task)).map(drop));
    }

    /// Spawns the task that `start` returns, and calls `start` again after each panic.
    pub(crate) fn spawn_restarting<F: Future<Output = ()> + Send + 'static>(
        &self,
        name: &'static str,
        mut start: impl FnMut() -> F + Send + 'static,
    ) {
        let monitor = self.monitor.clone();
        lock(&self.tasks).spawn(async move {
            while monitor.clone().run(name, Box::pin(start())).await == Outcome::Panicked {
                sleep(RESTART_DELAY).await;
            }
        });
    }

    /// Aborts all tasks without waiting for them.
    pub(crate) fn abort(&self) {
        lock(&self.tasks).abort_all();
    }

    /// Aborts all tasks, and waits until they have ended.
    pub(crate) async fn shutdown(&self) {
        let mut tasks = std::mem::take(&mut *lock(&self.tasks));
        let _ = timeout(SHUTDOWN_TIMEOUT, tasks.shutdown()).await;
    }

    /// Makes the running task of this name panic.
    #[cfg(test)]
    pub(crate) fn inject_panic(&self, name: &'static str) {
        self.monitor.injected.send_replace(name);
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        lock(&self.tasks).detach_all();
    }
}

#[derive(PartialEq, Eq)]
enum Outcome {
    Returned,
    Panicked,
}

impl PanicMonitor {
    async fn run(self, name: &'static str, task: BoxFuture<'static, ()>) -> Outcome {
        let task = task.instrument(self.events.span().clone());
        #[cfg(test)]
        let task = async {
            let mut injected = self.injected.subscribe();
            tokio::select! {
                () = task => {}
                () = injected.wait_for(|target| *target == name).map(drop) => {
                    self.injected.send_replace("");
                    panic!("injected by a test");
                }
            }
        };
        // Unwinding is safe: the state that tasks share is behind locks,
        // and is valid between any two statements.
        let Err(panic) = AssertUnwindSafe(task).catch_unwind().await else { return Outcome::Returned };
        self.problems.report_panic(name, panic_message(&*panic), &self.events);
        Outcome::Panicked
    }
}

fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    formatted.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn shutdown_returns_after_the_tasks_have_released_their_resources() {
        let supervisor = Supervisor::new(Arc::default(), EventSink::in_memory());
        let resource = Arc::new(());
        let held = resource.clone();
        supervisor.spawn("endless", async move {
            let _held = held;
            std::future::pending().await
        });
        supervisor.shutdown().await;
        assert_eq!(Arc::strong_count(&resource), 1);
        assert_eq!(supervisor.monitor.problems.list(), [], "an abort is no panic");
    }
}
