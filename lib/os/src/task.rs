//! Starts work on other threads and tasks.
//!
//! tokio compiles its code for a task again for each type of closure or future, and each call site has a type
//! of its own. The functions here box the work and its result, so that code is compiled once.

use std::any::Any;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::task::{JoinError, JoinHandle};

type AnyOutput = Box<dyn Any + Send>;

/// Starts `work` at once on a thread that may block, in the caller's span.
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> BlockingTask<T> {
    let handle = spawn_boxed_closure(Box::new(move || -> AnyOutput { Box::new(work()) }));
    BlockingTask { handle, output: PhantomData }
}

fn spawn_boxed_closure(work: Box<dyn FnOnce() -> AnyOutput + Send>) -> JoinHandle<AnyOutput> {
    tokio::task::spawn_blocking(in_current_span(work))
}

/// The future of the result of [`spawn_blocking`]. It fails if the work panics, or if the runtime shuts down
/// before the work has started. Dropping it doesn't stop the work.
#[derive(Debug)]
pub struct BlockingTask<T> {
    handle: JoinHandle<AnyOutput>,
    output: PhantomData<fn() -> T>,
}

impl<T> BlockingTask<T> {
    pub fn is_finished(&self) -> bool {
        self.handle.is_finished()
    }
}

impl<T: 'static> Future for BlockingTask<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let output = std::task::ready!(Pin::new(&mut self.handle).poll(context))?;
        let output = output.downcast::<T>().expect("a `T`, because the work has returned one");
        Poll::Ready(Ok(*output))
    }
}

/// Starts a task that runs until `task` ends or the runtime shuts down.
pub fn spawn_detached(task: impl Future<Output = ()> + Send + 'static) {
    spawn_boxed_future(Box::pin(task));
}

fn spawn_boxed_future(task: Pin<Box<dyn Future<Output = ()> + Send>>) {
    tokio::spawn(task);
}

/// Returns a function that runs `work` in the span that is current now, so that a `debug!` on another thread
/// names its node.
pub fn in_current_span<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let span = tracing::Span::current();
    move || span.in_scope(work)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;
    use std::time::Duration;

    #[tokio::test]
    async fn blocking_work_returns_its_result_or_its_panic() {
        assert_eq!(spawn_blocking(|| 7).await.unwrap(), 7);

        let failed: BlockingTask<()> = spawn_blocking(|| panic!("on purpose"));
        assert!(failed.await.unwrap_err().is_panic());
    }

    #[tokio::test]
    async fn blocking_work_runs_although_its_future_is_never_polled() {
        let (sender, receiver) = mpsc::channel();
        drop(spawn_blocking(move || sender.send(7)));
        assert_eq!(receiver.recv_timeout(Duration::from_secs(60)), Ok(7));
    }
}
