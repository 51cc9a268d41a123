//! The event loop that all actors share, and their health.
//!
//! An actor owns its state and handles one event at a time: a message, or its deadline. Messages come from its
//! [`Mailbox`](crate::Mailbox) or from the [`watch`](crate::watch) channels that it follows. It publishes its results
//! as snapshots on `watch` channels of its own.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use types::Instant;

use crate::{Clock, Shutdown};

/// An event that an actor handles: its start, a message or its deadline.
#[derive(Debug, Eq, PartialEq)]
pub enum Event<M> {
    /// The actor has been spawned. This is always the first event.
    Started,
    /// A message that [`Actor::receive`] returned.
    Message(M),
    /// [`Actor::deadline`] has passed.
    Deadline,
}

/// A task that owns its state and runs only for a message or a deadline.
pub trait Actor: Send + 'static {
    /// The type of the messages that the actor receives.
    type Message: Send;

    /// The actor is reported as stalled when one event takes longer than this.
    const STALL_TIMEOUT: Duration = Duration::from_secs(30);

    /// Waits for the next message. `None` ends the actor. The future must be cancel safe.
    fn receive(&mut self) -> impl Future<Output = Option<Self::Message>> + Send;

    /// The time at which the actor must run even if no message arrives, if any. It is read again after each event.
    fn deadline(&self) -> Option<Instant> {
        None
    }

    /// Handles one event. A shutdown waits for it to finish.
    fn handle(
        &mut self,
        event: Event<Self::Message>,
        now: Instant,
    ) -> impl Future<Output = ()> + Send;

    /// Cleans up after the last event.
    fn stop(self) -> impl Future<Output = ()> + Send
    where
        Self: Sized,
    {
        async {}
    }
}

/// The health of one actor at one moment.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ActorHealth {
    /// The name under which the actor was spawned.
    pub name: &'static str,
    /// The number of events that the actor has handled.
    pub events_handled: u64,
    /// How long the current event has taken, if that exceeds [`Actor::STALL_TIMEOUT`].
    pub stalled_for: Option<Duration>,
}

#[derive(Debug)]
struct ActorStallTracker {
    name: &'static str,
    stall_timeout: Duration,
    events_handled: u64,
    busy_since: Option<Instant>,
}

/// Reports the health of a subsystem's actors. Clones share the same list.
#[derive(Clone, Debug, Default)]
pub struct ActorHealthRegistry(Arc<Mutex<Vec<ActorStallTracker>>>);

impl ActorHealthRegistry {
    /// Returns the health of each actor, in the order in which they were spawned.
    pub fn health(&self, now: Instant) -> Vec<ActorHealth> {
        let health = |it: &ActorStallTracker| ActorHealth {
            name: it.name,
            events_handled: it.events_handled,
            stalled_for: (it.busy_since)
                .map(|since| now.saturating_since(since))
                .filter(|busy| *busy > it.stall_timeout),
        };
        self.0.lock().iter().map(health).collect()
    }

    /// Registers `actor`, and returns the loop that runs it until it ends or `shutdown` is requested.
    pub fn run<A: Actor>(
        &self,
        name: &'static str,
        clock: Clock,
        mut actor: A,
        mut shutdown: Shutdown,
    ) -> impl Future<Output = ()> + Send + use<A> {
        let index = {
            let mut list = self.0.lock();
            list.push(ActorStallTracker {
                name,
                stall_timeout: A::STALL_TIMEOUT,
                events_handled: 0,
                busy_since: None,
            });
            list.len() - 1
        };
        let actors = self.clone();
        async move {
            let mut next = Some(Event::Started);
            while let Some(event) = next {
                let now = clock.now();
                actors.set_busy_since(index, Some(now));
                actor.handle(event, now).await;
                actors.set_busy_since(index, None);
                let deadline = actor.deadline();
                // All branches are cancel safe. Their order is random, so neither messages nor deadlines starve.
                next = tokio::select! {
                    () = shutdown.requested() => None,
                    () = clock.wait_until(deadline) => Some(Event::Deadline),
                    message = actor.receive() => message.map(Event::Message),
                };
            }
            actor.stop().await;
        }
    }

    fn set_busy_since(&self, index: usize, busy_since: Option<Instant>) {
        if let Some(progress) = self.0.lock().get_mut(index) {
            progress.busy_since = busy_since;
            progress.events_handled += u64::from(busy_since.is_none());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mailbox::mailbox;
    use crate::{Mailbox, MailboxSender, Subsystem, watch};

    const ONE_SECOND: Duration = Duration::from_secs(1);

    /// A test actor that sleeps for the duration in each message, and then sets a deadline one second later.
    struct SleepingActor {
        mailbox: Mailbox<Duration>,
        deadline: Option<Instant>,
        log: watch::Sender<Vec<String>>,
    }

    impl Actor for SleepingActor {
        type Message = Duration;

        async fn receive(&mut self) -> Option<Duration> {
            self.mailbox.next().await
        }

        fn deadline(&self) -> Option<Instant> {
            self.deadline
        }

        async fn handle(&mut self, event: Event<Duration>, now: Instant) {
            self.deadline = None;
            if let Event::Message(time) = event {
                tokio::time::sleep(time).await;
                self.deadline = Some(now + time + ONE_SECOND);
            }
            self.log.send_modify(|log| log.push(format!("{event:?}")));
        }

        async fn stop(self) {
            self.log.send_modify(|log| log.push("stop".to_owned()));
        }
    }

    fn spawn_sleeper(
        clock: Clock,
    ) -> (
        Subsystem,
        MailboxSender<Duration>,
        watch::Receiver<Vec<String>>,
    ) {
        let (sender, mailbox) = mailbox(1);
        let (log, logged) = watch::channel(Vec::new());
        let mut subsystem = Subsystem::default();
        let sleeper = SleepingActor {
            mailbox,
            deadline: None,
            log,
        };
        subsystem.spawn_actor("sleeper", clock, sleeper);
        (subsystem, sender, logged)
    }

    #[tokio::test(start_paused = true)]
    async fn an_actor_runs_only_for_messages_and_deadlines() {
        let (subsystem, sender, log) = spawn_sleeper(Clock::start());
        sender.send(ONE_SECOND).await.unwrap();
        tokio::time::sleep(3_600 * ONE_SECOND).await;
        assert!(subsystem.stop(ONE_SECOND).await.is_empty());
        assert_eq!(*log.get(), ["Started", "Message(1s)", "Deadline", "stop"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_event_is_reported_as_a_stall_until_it_finishes() {
        let clock = Clock::start();
        let (subsystem, sender, _log) = spawn_sleeper(clock);
        sender.send(60 * ONE_SECOND).await.unwrap();
        let mut stalls = Vec::new();
        for _ in 0..3 {
            tokio::time::sleep(25 * ONE_SECOND).await;
            stalls.push(subsystem.actors().health(clock.now())[0].stalled_for);
        }
        assert_eq!(stalls, [None, Some(50 * ONE_SECOND), None]);
        assert_eq!(subsystem.actors().health(clock.now())[0].events_handled, 3);
    }
}
