//! Queues the requests that process a whole configuration, so that their memory does not add up.

use std::sync::Arc;

use ops::ApiError;
use review::ConfigReview;
use review::child::ReviewRequest;
use tokio::sync::{Mutex, MutexGuard};

/// Commits have a queue of their own, so that no reader can delay them.
pub(crate) static COMMITS: Queue = Queue(Mutex::const_new(()));
pub(crate) static QUERIES: Queue = Queue(Mutex::const_new(()));
/// Lists and edits must not wait for a review.
pub(crate) static QUICK_QUERIES: Queue = Queue(Mutex::const_new(()));
/// Each change of an object starts from the revision that the one before has made.
pub(crate) static OBJECT_COMMITS: Queue = Queue(Mutex::const_new(()));

pub(crate) struct Queue(Mutex<()>);

/// The right to process a configuration. The next request starts when this and all work that it started have ended.
pub(crate) struct Turn(Arc<MutexGuard<'static, ()>>);

impl Queue {
    /// Waits for the earlier requests. A caller that leaves gives up its place.
    pub(crate) async fn take_turn(&'static self) -> Turn {
        Turn(Arc::new(self.0.lock().await))
    }
}

impl Turn {
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
    ) -> Result<T, ApiError> {
        let turn = Arc::clone(&self.0);
        run_blocking(move || {
            let _held_even_if_the_caller_leaves = turn;
            work()
        })
        .await
    }

    pub(crate) async fn review(
        &self,
        request: ReviewRequest<'_>,
    ) -> Result<ConfigReview, ApiError> {
        request.run().await.map_err(ApiError::refused)
    }
}

/// Runs `work` on another thread at once.
pub(crate) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    let done = runtime::blocking::run_memory_intensive(work).await;
    let subsystem = "blocking thread pool";
    done.unwrap_or(Err(ApiError::NotRunning { subsystem }))
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn next_request_waits_for_the_work_of_a_caller_that_left() {
        static QUEUE: Queue = Queue(Mutex::const_new(()));
        let (release, released) = mpsc::sync_channel::<()>(1);
        let turn = QUEUE.take_turn().await;
        let left = turn.run(move || Ok(released.recv())).now_or_never();
        assert!(left.is_none());
        drop(turn);
        assert!(QUEUE.take_turn().now_or_never().is_none());
        drop(release);
        QUEUE.take_turn().await;
    }
}
