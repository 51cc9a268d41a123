//! Supervises and stops tasks and threads.
//!
//! A [`Subsystem`] owns what it spawns. [`Subsystem::next_task_exit`] returns at the first unexpected exit, and
//! its caller restarts the subsystem or ends the process. The other tasks see [`Shutdown`] and drain.

use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::Poll;
use std::time::Duration;

use tokio::task::JoinSet;

use crate::{Actor, ActorHealthRegistry, Clock, watch};

/// The shutdown signal that a subsystem gives to its tasks and threads.
#[derive(Clone, Debug)]
pub struct Shutdown(watch::Receiver<bool>);

impl Shutdown {
    /// Waits until the subsystem stops. Cancel safe.
    pub async fn requested(&mut self) {
        // An error means that the subsystem was dropped, which also counts as shutdown.
        let _stopped_or_gone = self.0.wait_for(|stop| *stop).await;
    }

    /// Whether shutdown has been requested; for threads, which poll.
    pub fn is_requested(&self) -> bool {
        *self.0.get() || self.0.has_changed().is_err()
    }
}

/// How a task or thread of a subsystem ended.
#[derive(Debug)]
pub struct TaskExit {
    /// The name of the task or thread.
    pub name: &'static str,
    /// `Ok` for a normal return; otherwise the panic or error message.
    pub outcome: Result<(), String>,
}

/// A set of named tasks and threads that share one shutdown signal.
#[derive(Debug, Default)]
pub struct Subsystem {
    actors: ActorHealthRegistry,
    shutdown_sender: watch::Sender<bool>,
    tasks: JoinSet<TaskExit>,
    /// The names of the tasks and threads that have not been joined yet.
    running_names: Vec<&'static str>,
}

impl Subsystem {
    /// Returns a shutdown signal for a task or thread that is started separately.
    pub fn shutdown(&self) -> Shutdown {
        Shutdown(self.shutdown_sender.subscribe())
    }

    /// Returns the handle that reports the health of this subsystem's actors.
    pub fn actors(&self) -> ActorHealthRegistry {
        self.actors.clone()
    }

    /// Runs `actor` on the current tokio runtime.
    pub fn spawn_actor(&mut self, name: &'static str, clock: Clock, actor: impl Actor) {
        self.spawn(name, self.actors.run(name, clock, actor, self.shutdown()));
    }

    /// Runs `task` on the current tokio runtime.
    pub fn spawn(&mut self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.running_names.push(name);
        self.tasks.spawn(async move {
            let outcome = catch_panic(task).await;
            TaskExit { name, outcome }
        });
    }

    /// Runs `body` on an operating-system thread that carries `name` (15 bytes show in `ps`).
    pub fn spawn_thread(
        &mut self,
        name: &'static str,
        body: impl FnOnce(Shutdown) + Send + 'static,
    ) -> std::io::Result<()> {
        let shutdown = self.shutdown();
        let (done, ended) = tokio::sync::oneshot::channel();
        let thread = std::thread::Builder::new().name(name.to_owned());
        thread.spawn(move || {
            let result = catch_unwind(AssertUnwindSafe(|| body(shutdown)));
            let _subsystem_dropped = done.send(result.map_err(|it| panic_text(it.as_ref())));
        })?;
        self.running_names.push(name);
        self.tasks.spawn(async move {
            let outcome = ended
                .await
                .unwrap_or_else(|_| Err("the thread vanished".to_owned()));
            TaskExit { name, outcome }
        });
        Ok(())
    }

    /// Waits for the next task or thread to end; `None` if none is left. Cancel safe.
    pub async fn next_task_exit(&mut self) -> Option<TaskExit> {
        let joined = self.tasks.join_next().await?;
        let end = joined.unwrap_or_else(|error| TaskExit {
            name: "task",
            outcome: Err(error.to_string()),
        });
        if let Some(index) = self.running_names.iter().position(|name| *name == end.name) {
            self.running_names.swap_remove(index);
        }
        Some(end)
    }

    /// Signals shutdown and waits up to `timeout` for all tasks and threads, then aborts the remaining tasks. Returns
    /// the names of those that did not end in time.
    pub async fn stop(mut self, timeout: Duration) -> Vec<&'static str> {
        self.shutdown_sender.send(true);
        let drained = async { while self.next_task_exit().await.is_some() {} };
        if tokio::time::timeout(timeout, drained).await.is_err() {
            self.tasks.abort_all();
        }
        self.running_names
    }
}

/// Catches a task's panic and returns it as an error, so that it can be reported with the task's name.
async fn catch_panic(task: impl Future<Output = ()>) -> Result<(), String> {
    let mut task = Box::pin(task);
    std::future::poll_fn(move |context| {
        match catch_unwind(AssertUnwindSafe(|| task.as_mut().poll(context))) {
            Ok(poll) => poll.map(Ok),
            Err(payload) => Poll::Ready(Err(panic_text(payload.as_ref()))),
        }
    })
    .await
}

fn panic_text(payload: &(dyn std::any::Any + Send)) -> String {
    let owned = payload.downcast_ref::<String>().map(String::as_str);
    let text = payload.downcast_ref::<&str>().copied().or(owned);
    text.unwrap_or("panicked without a message").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn panicking_task_is_reported_with_its_name_and_message() {
        let mut subsystem = Subsystem::default();
        let mut shutdown = subsystem.shutdown();
        subsystem.spawn("stays", async move { shutdown.requested().await });
        subsystem.spawn("breaks", async { panic!("on purpose") });

        let end = subsystem.next_task_exit().await.unwrap();

        assert_eq!(
            (end.name, end.outcome),
            ("breaks", Err("on purpose".to_owned()))
        );
        subsystem.stop(Duration::from_secs(5)).await;
    }

    #[tokio::test]
    async fn threads_receive_the_shutdown_signal() {
        let mut subsystem = Subsystem::default();
        subsystem
            .spawn_thread("polls", |shutdown| {
                while !shutdown.is_requested() {
                    std::thread::yield_now();
                }
            })
            .unwrap();
        subsystem.stop(Duration::from_secs(5)).await;
    }
}
