//! Lets concurrent requests for the same keys share one answer.
//!
//! For example, 300 clients wait for a change below one prefix, and a write wakes them all. The first builds
//! the list. The others have arrived meanwhile, so that list may be older than a write that they know. The
//! second one therefore builds it again, and all the others take its answer.

use chinwag_os::lock;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

/// The reads in progress. An answer is dropped with its last request, because it can have megabytes.
pub(super) struct SharedReads<R, A>(Mutex<BTreeMap<R, Arc<Builds<A>>>>);

struct Builds<A> {
    begun: AtomicU64,
    /// The latest answer, with the number of its build. A build holds the lock.
    latest: tokio::sync::Mutex<Option<(u64, A)>>,
}

impl<R, A> Default for SharedReads<R, A> {
    fn default() -> Self {
        SharedReads(Mutex::default())
    }
}

impl<R: Ord + Clone, A: Clone> SharedReads<R, A> {
    /// The answer of a build that begins after this call: that of another request, or else of `build`.
    pub(super) async fn get<E>(&self, read: &R, build: impl Future<Output = Result<A, E>>) -> Result<A, E> {
        let new = || Arc::new(Builds { begun: AtomicU64::new(0), latest: tokio::sync::Mutex::new(None) });
        let builds = lock(&self.0).entry(read.clone()).or_insert_with(new).clone();
        let request = Request { reads: self, read, builds };
        let builds = &request.builds;

        let begun_before = builds.begun.load(Ordering::SeqCst);
        let mut latest = builds.latest.lock().await;
        if let Some((_, answer)) = latest.as_ref().filter(|(number, _)| *number > begun_before) {
            return Ok(answer.clone());
        }
        *latest = None;
        let number = builds.begun.fetch_add(1, Ordering::SeqCst) + 1;
        let answer = build.await?;
        *latest = Some((number, answer.clone()));
        Ok(answer)
    }
}

/// Removes the read when its last request ends, also by a disconnection.
struct Request<'a, R: Ord, A> {
    reads: &'a SharedReads<R, A>,
    read: &'a R,
    builds: Arc<Builds<A>>,
}

impl<R: Ord, A> Drop for Request<'_, R, A> {
    fn drop(&mut self) {
        let mut reads = lock(&self.reads.0);
        // The map has the other reference.
        if Arc::strong_count(&self.builds) == 2 {
            reads.remove(self.read);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use futures::future::join_all;
    use tokio::task::yield_now;

    #[tokio::test]
    async fn many_requests_take_two_builds_and_none_gets_an_answer_from_before_its_arrival() {
        let reads = SharedReads::default();
        let builds = AtomicU64::new(0);
        let build = async || {
            let number = builds.fetch_add(1, Ordering::SeqCst) + 1;
            yield_now().await;
            Ok::<_, ()>(number)
        };
        let answers = join_all((0..30).map(|_| reads.get(&"app/", build()))).await;
        assert_eq!(answers[0], Ok(1));
        assert_eq!(answers[1..], [Ok(2); 29]);
        assert_eq!(reads.get(&"app/", build()).await, Ok(3));

        let answers = join_all([&"app/", &"other/"].map(|read| reads.get(read, build()))).await;
        assert_eq!(answers, [Ok(4), Ok(5)]);
        assert_eq!(reads.get(&"app/", build()).now_or_never(), None);
        assert!(lock(&reads.0).is_empty(), "a cancelled request leaves nothing behind");
    }
}
