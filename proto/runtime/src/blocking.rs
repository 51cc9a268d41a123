//! Runs blocking work that allocates much memory, such as the validation and review of a configuration.
//!
//! Each thread has its own malloc arena, which keeps its peak size; see [`crate::resident`]. Tokio's blocking pool
//! would give such work to each of its threads in time, and every arena would grow to that peak.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

type Job = Box<dyn FnOnce() + Send>;

static THREAD: ReusedThread = ReusedThread::new();

/// Runs `work` on the same thread as earlier calls. While that thread is busy, Tokio's blocking pool runs `work`, so
/// no call waits for another. Returns `None` if `work` panics.
pub async fn run_memory_intensive<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    THREAD.run(work).await
}

struct ReusedThread(Mutex<State>);

enum State {
    NotStarted,
    Idle(mpsc::SyncSender<Job>),
    Busy,
}

impl ReusedThread {
    const fn new() -> Self {
        Self(Mutex::new(State::NotStarted))
    }

    async fn run<T: Send + 'static>(
        &'static self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let Some(jobs) = self.reserve() else {
            return tokio::task::spawn_blocking(work).await.ok();
        };
        let (reply, result) = oneshot::channel();
        let (runtime, idle) = (Handle::current(), State::Idle(jobs.clone()));
        let job = move || {
            let _context = runtime.enter();
            let outcome = catch_unwind(AssertUnwindSafe(work));
            // The caller's next job must find the thread idle.
            *self.0.lock() = idle;
            let _caller_cancelled = reply.send(outcome.ok());
        };
        jobs.send(Box::new(job)).ok()?;
        result.await.ok().flatten()
    }

    /// Marks the thread as busy and returns its queue. Returns `None` if it is busy already, or cannot be started.
    fn reserve(&self) -> Option<mpsc::SyncSender<Job>> {
        let mut state = self.0.lock();
        let jobs = match &*state {
            State::NotStarted => start_thread()?,
            State::Idle(jobs) => jobs.clone(),
            State::Busy => return None,
        };
        *state = State::Busy;
        Some(jobs)
    }
}

fn start_thread() -> Option<mpsc::SyncSender<Job>> {
    let (jobs, queue) = mpsc::sync_channel::<Job>(1);
    let thread = std::thread::Builder::new().name("large-jobs".to_owned());
    let started = thread.spawn(move || queue.into_iter().for_each(|job| job()));
    started.ok().map(|_detached| jobs)
}

#[cfg(test)]
mod tests {
    use std::thread::{self, ThreadId};

    use super::*;

    fn thread_id() -> ThreadId {
        thread::current().id()
    }

    #[tokio::test]
    async fn consecutive_jobs_use_one_thread_even_after_a_panic() {
        static THREAD: ReusedThread = ReusedThread::new();
        let first = THREAD.run(thread_id).await.unwrap();
        assert_eq!(THREAD.run(|| panic!("a failed job")).await, None::<()>);
        for _ in 0..100 {
            assert_ne!(tokio::task::spawn_blocking(thread_id).await.unwrap(), first);
            assert_eq!(THREAD.run(thread_id).await, Some(first));
        }
    }

    #[tokio::test]
    async fn a_job_does_not_wait_for_a_running_one() {
        static THREAD: ReusedThread = ReusedThread::new();
        let (release, released) = mpsc::sync_channel(1);
        let (slow, other) = tokio::join!(
            THREAD.run(move || released.recv().map(|()| thread_id())),
            THREAD.run(move || release.send(()).map(|()| thread_id())),
        );
        let reused = slow.unwrap().unwrap();
        assert_ne!(other.unwrap().unwrap(), reused);
        assert_eq!(THREAD.run(thread_id).await, Some(reused));
    }
}
