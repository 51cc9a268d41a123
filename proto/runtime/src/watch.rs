//! Publishes the latest value of an actor's state as an immutable snapshot.
//!
//! Unlike tokio's `watch`, a reader gets an [`Arc`] and holds no lock. A read therefore never blocks a writer, and
//! nested reads cannot deadlock.
#![expect(
    clippy::disallowed_types,
    reason = "tokio's channel carries only the wake-up, and its guard stays in this module"
)]

use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;

/// The error returned once all senders of a watch channel have been dropped.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("the publishing actor has ended")]
pub struct Closed;

struct ChannelState<T> {
    value: ArcSwap<T>,
    /// Serialises writers, so that no update is lost.
    write_lock: Mutex<()>,
}

/// The publishing end of a watch channel.
pub struct Sender<T> {
    shared: Arc<ChannelState<T>>,
    wake: tokio::sync::watch::Sender<()>,
}

/// The reading end of a watch channel. Each clone tracks which value it has seen.
pub struct Receiver<T> {
    shared: Arc<ChannelState<T>>,
    wake: tokio::sync::watch::Receiver<()>,
}

/// Creates a channel that holds `initial`.
pub fn channel<T>(initial: T) -> (Sender<T>, Receiver<T>) {
    let sender = Sender::new(initial);
    let receiver = sender.subscribe();
    (sender, receiver)
}

impl<T> Sender<T> {
    /// Creates a channel that holds `initial` and has no receiver yet.
    pub fn new(initial: T) -> Self {
        Self::from(Arc::new(initial))
    }

    /// Returns a receiver that has seen the current value.
    pub fn subscribe(&self) -> Receiver<T> {
        Receiver {
            shared: Arc::clone(&self.shared),
            wake: self.wake.subscribe(),
        }
    }

    /// Returns the current value.
    pub fn get(&self) -> Arc<T> {
        self.shared.value.load_full()
    }

    /// Returns a copy of the current value.
    pub fn cloned(&self) -> T
    where
        T: Clone,
    {
        T::clone(&self.get())
    }

    /// The number of receivers.
    pub fn receiver_count(&self) -> usize {
        self.wake.receiver_count()
    }

    /// Publishes `value` and wakes the receivers.
    pub fn send(&self, value: T) {
        self.send_arc(Arc::new(value));
    }

    /// Publishes a value that is already in an `Arc`, and wakes the receivers.
    pub fn send_arc(&self, value: Arc<T>) {
        self.update_under_write_lock(|_| (Some(value), true));
    }

    /// Publishes `value`, wakes the receivers and returns the previous value.
    pub fn replace(&self, value: T) -> Arc<T> {
        let _writing = self.shared.write_lock.lock();
        let previous = self.shared.value.swap(Arc::new(value));
        self.wake.send_replace(());
        previous
    }

    /// Publishes `value` unless it equals the current one. Returns whether it was published.
    pub fn send_if_changed(&self, value: T) -> bool
    where
        T: PartialEq,
    {
        self.update_under_write_lock(|current| {
            let has_changed = *current != value;
            (has_changed.then(|| Arc::new(value)), has_changed)
        })
    }

    /// Publishes a modified copy of the current value. `modify` must not write to this channel.
    pub fn send_modify(&self, modify: impl FnOnce(&mut T))
    where
        T: Clone,
    {
        self.send_if_modified(|value| {
            modify(value);
            true
        });
    }

    /// Publishes a modified copy of the current value, but wakes the receivers only if `modify` returns true. Returns
    /// that result.
    pub fn send_if_modified(&self, modify: impl FnOnce(&mut T) -> bool) -> bool
    where
        T: Clone,
    {
        self.update_under_write_lock(|current| {
            let mut copy = current.clone();
            let wake = modify(&mut copy);
            (Some(Arc::new(copy)), wake)
        })
    }

    /// Waits until no receiver is left. Cancel safe.
    pub async fn closed(&self) {
        self.wake.closed().await;
    }

    /// Updates the value under the write lock. `next` returns the value to store, if any, and whether to wake the
    /// receivers.
    fn update_under_write_lock(&self, next: impl FnOnce(&T) -> (Option<Arc<T>>, bool)) -> bool {
        let writing = self.shared.write_lock.lock();
        let current = self.get();
        let (next, wake) = next(&current);
        if let Some(next) = next {
            self.shared.value.store(next);
        }
        drop(writing);
        if wake {
            self.wake.send_replace(());
        }
        wake
    }
}

impl<T> Receiver<T> {
    /// Returns the current value.
    pub fn get(&self) -> Arc<T> {
        self.shared.value.load_full()
    }

    /// Returns a copy of the current value.
    pub fn cloned(&self) -> T
    where
        T: Clone,
    {
        T::clone(&self.get())
    }

    /// Returns the current value and marks it as seen.
    pub fn get_and_mark_seen(&mut self) -> Arc<T> {
        // In this order, a concurrent send causes an extra wake-up instead of a lost one.
        self.wake.mark_unchanged();
        self.get()
    }

    /// Waits for a value that this receiver has not seen, and marks it as seen. Cancel safe.
    pub async fn changed(&mut self) -> Result<(), Closed> {
        self.wake.changed().await.map_err(|_| Closed)
    }

    /// Waits for a value that satisfies `condition`, starting with the current one. Cancel safe.
    pub async fn wait_for(
        &mut self,
        mut condition: impl FnMut(&T) -> bool,
    ) -> Result<Arc<T>, Closed> {
        loop {
            let value = self.get_and_mark_seen();
            if condition(&value) {
                return Ok(value);
            }
            drop(value);
            self.changed().await?;
        }
    }

    /// Whether there is a value that this receiver has not seen.
    pub fn has_changed(&self) -> Result<bool, Closed> {
        self.wake.has_changed().map_err(|_| Closed)
    }

    /// Makes the next [`Receiver::changed`] return at once.
    pub fn mark_changed(&mut self) {
        self.wake.mark_changed();
    }

    /// Marks the current value as seen.
    pub fn mark_unchanged(&mut self) {
        self.wake.mark_unchanged();
    }
}

impl<T> From<Arc<T>> for Sender<T> {
    fn from(initial: Arc<T>) -> Self {
        Self {
            shared: Arc::new(ChannelState {
                value: ArcSwap::new(initial),
                write_lock: Mutex::new(()),
            }),
            wake: tokio::sync::watch::Sender::new(()),
        }
    }
}

impl<T: Default> Default for Sender<T> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            wake: self.wake.clone(),
        }
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            wake: self.wake.clone(),
        }
    }
}

impl<T: fmt::Debug> fmt::Debug for Sender<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Sender").field(&self.get()).finish()
    }
}

impl<T: fmt::Debug> fmt::Debug for Receiver<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Receiver").field(&self.get()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_snapshot_stays_unchanged_and_does_not_block_writers() {
        let (sender, receiver) = channel(vec![1]);
        let held = receiver.get();
        sender.send_modify(|list| list.push(receiver.get().len() + 1));
        assert_eq!(*held, [1]);
        assert_eq!(*receiver.get(), [1, 2]);
    }

    #[test]
    fn conditional_send_without_a_change_wakes_no_receiver() {
        let (sender, mut receiver) = channel(1);
        assert!(!sender.send_if_changed(1));
        assert!(!sender.send_if_modified(|value| {
            *value = 9;
            false
        }));
        assert_eq!((*receiver.get(), receiver.has_changed()), (9, Ok(false)));
        assert!(sender.send_if_changed(2));
        assert_eq!(receiver.has_changed(), Ok(true));
        assert_eq!(*receiver.get_and_mark_seen(), 2);
        assert_eq!(receiver.has_changed(), Ok(false));
    }

    #[test]
    fn concurrent_writers_lose_no_update() {
        let sender = Sender::new(0);
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..1_000).for_each(|_| sender.send_modify(|count| *count += 1)));
            }
        });
        assert_eq!(*sender.get(), 4_000);
    }

    #[tokio::test]
    async fn the_last_value_is_delivered_before_the_channel_closes() {
        let (sender, mut receiver) = channel(0);
        let publish = async move {
            tokio::task::yield_now().await;
            sender.send(1);
        };
        let (found, ()) = tokio::join!(receiver.wait_for(|value| *value == 1), publish);
        assert_eq!(found, Ok(Arc::new(1)));
        assert_eq!(receiver.changed().await, Err(Closed));
    }
}
