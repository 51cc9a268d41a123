//! A watch channel that wakes tasks in FIFO order, so that simulations are deterministic.
//!
//! The value is in a tokio watch channel, and tasks wait on a [`Notify`].
#![expect(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "openraft's trait requires a guard, which only openraft's own channels use"
)]

use std::sync::Arc;

use openraft::OptionalSend;
use openraft::async_runtime::{Watch, WatchReceiver, WatchSender, watch};
use openraft::rt::OptionalSync;
use tokio::sync::{Notify, watch as channel};

/// openraft's `Watch` implementation for a channel that wakes its receivers in FIFO order.
pub(crate) struct FifoWatch;

pub(crate) struct Sender<T>(Arc<SharedSender<T>>);

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

struct SharedSender<T> {
    value: channel::Sender<T>,
    /// Wakes the receivers. Declared last, so that it is dropped after `value` has closed the channel.
    notify: NotifyOnDrop,
}

struct NotifyOnDrop(Arc<Notify>);

impl Drop for NotifyOnDrop {
    fn drop(&mut self) {
        self.0.notify_waiters();
    }
}

pub(crate) struct Receiver<T> {
    value: channel::Receiver<T>,
    notify: Arc<Notify>,
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Self {
            value: self.value.clone(),
            notify: Arc::clone(&self.notify),
        }
    }
}

impl Watch for FifoWatch {
    type Sender<T: OptionalSend + OptionalSync> = Sender<T>;
    type Receiver<T: OptionalSend + OptionalSync> = Receiver<T>;
    type Ref<'a, T: OptionalSend + 'a> = channel::Ref<'a, T>;

    fn channel<T: OptionalSend + OptionalSync>(init: T) -> (Sender<T>, Receiver<T>) {
        let (sender, value) = channel::channel(init);
        let notify = Arc::<Notify>::default();
        let writer = SharedSender {
            value: sender,
            notify: NotifyOnDrop(Arc::clone(&notify)),
        };
        (Sender(Arc::new(writer)), Receiver { value, notify })
    }
}

impl<T: OptionalSend + OptionalSync> WatchSender<FifoWatch, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), watch::SendError<T>> {
        let sent = self.0.value.send(value);
        sent.map_err(|refused| watch::SendError(refused.0))?;
        self.0.notify.0.notify_waiters();
        Ok(())
    }

    fn send_if_modified<F>(&self, modify: F) -> bool
    where
        F: FnOnce(&mut T) -> bool,
    {
        let modified = self.0.value.send_if_modified(modify);
        if modified {
            self.0.notify.0.notify_waiters();
        }
        modified
    }

    fn borrow_watched(&self) -> channel::Ref<'_, T> {
        self.0.value.borrow()
    }

    fn subscribe(&self) -> Receiver<T> {
        Receiver {
            value: self.0.value.subscribe(),
            notify: Arc::clone(&self.0.notify.0),
        }
    }
}

impl<T: OptionalSend + OptionalSync> WatchReceiver<FifoWatch, T> for Receiver<T> {
    /// Waits for an unseen value. Cancel safe: there is no await point after the value is marked as seen.
    async fn changed(&mut self) -> Result<(), watch::RecvError> {
        loop {
            // Register for the notification before checking, so that no update is missed in between.
            let mut notified = std::pin::pin!(self.notify.notified());
            notified.as_mut().enable();
            match self.value.has_changed() {
                Ok(true) => break,
                Ok(false) => notified.await,
                // The channel is closed, but an unseen last value must still be reported.
                Err(_) if self.value.borrow_and_update().has_changed() => break,
                Err(_) => return Err(watch::RecvError(())),
            }
        }
        self.value.mark_unchanged();
        Ok(())
    }

    fn borrow_watched(&self) -> channel::Ref<'_, T> {
        self.value.borrow()
    }

    fn borrow_and_update(&mut self) -> channel::Ref<'_, T> {
        self.value.borrow_and_update()
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;

    #[tokio::test]
    async fn watch_receivers_wake_in_fifo_order() {
        let (sender, receiver) = FifoWatch::channel(0);
        let woken = Arc::<Mutex<Vec<u32>>>::default();
        let mut waiting = tokio::task::JoinSet::new();
        for position in 0..16 {
            let (mut receiver, woken) = (receiver.clone(), Arc::clone(&woken));
            waiting.spawn(async move {
                receiver.changed().await.unwrap();
                woken.lock().push(position);
            });
        }
        tokio::task::yield_now().await;
        sender.send(1).unwrap();
        waiting.join_all().await;
        assert_eq!(*woken.lock(), (0..16).collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn closed_watch_channel_yields_its_last_value_and_then_an_error() {
        let (sender, mut receiver) = FifoWatch::channel(0);
        sender.send(1).unwrap();
        sender.send(2).unwrap();
        drop(sender);
        // As in tokio, a value sent before the channel closed is still delivered.
        assert!(receiver.changed().await.is_ok());
        assert_eq!(*receiver.borrow_watched(), 2);
        assert!(receiver.changed().await.is_err());
    }
}
