//! A bounded actor queue that counts dropped messages.
//!
//! Each sender chooses an overflow policy: [`MailboxSender::try_send`] drops and counts the newest message,
//! [`MailboxSender::send`] waits.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::mpsc;

/// The receiving end of an actor's bounded queue.
#[derive(Debug)]
pub struct Mailbox<T> {
    queue: mpsc::Receiver<T>,
}

/// The sending end of an actor's bounded queue; cheap to clone.
#[derive(Debug)]
pub struct MailboxSender<T> {
    queue: mpsc::Sender<T>,
    dropped: Arc<AtomicU64>,
}

impl<T> Clone for MailboxSender<T> {
    fn clone(&self) -> Self {
        Self {
            queue: self.queue.clone(),
            dropped: Arc::clone(&self.dropped),
        }
    }
}

/// The error of a send after the receiving actor has ended; contains the unsent message.
#[derive(Debug, thiserror::Error)]
#[error("the receiving actor has ended")]
pub struct MailboxClosed<T>(pub T);

/// Creates a queue with capacity for `bound` messages.
pub fn mailbox<T>(bound: usize) -> (MailboxSender<T>, Mailbox<T>) {
    let ((queue, receiver), dropped) = (mpsc::channel(bound), Arc::default());
    (
        MailboxSender { queue, dropped },
        Mailbox { queue: receiver },
    )
}

impl<T> MailboxSender<T> {
    /// Enqueues `message` without blocking, for packet workers and timers. If the queue is full, counts a drop and
    /// returns the message.
    pub fn try_send(&self, message: T) -> Result<(), T> {
        self.queue.try_send(message).map_err(|refused| {
            self.dropped.fetch_add(1, Ordering::Relaxed);
            refused.into_inner()
        })
    }

    /// Enqueues `message`, waiting for capacity. For rare messages that must not be lost.
    pub async fn send(&self, message: T) -> Result<(), MailboxClosed<T>> {
        let sent = self.queue.send(message).await;
        sent.map_err(|refused| MailboxClosed(refused.0))
    }

    /// Enqueues `message`, blocking until there is capacity. Must not be called on a tokio worker thread.
    pub fn send_blocking(&self, message: T) -> Result<(), MailboxClosed<T>> {
        let sent = self.queue.blocking_send(message);
        sent.map_err(|refused| MailboxClosed(refused.0))
    }

    /// Whether the receiving actor has ended.
    pub fn is_closed(&self) -> bool {
        self.queue.is_closed()
    }

    /// The number of messages that [`MailboxSender::try_send`] has dropped because the queue was full or closed.
    pub fn dropped_message_count(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }
}

impl<T> Mailbox<T> {
    /// Receives the next message; `None` once all senders are dropped. Cancel safe.
    pub async fn next(&mut self) -> Option<T> {
        self.queue.recv().await
    }

    /// Blocks until the next message arrives, for an actor on its own thread; `None` once all senders are dropped.
    pub fn next_blocking(&mut self) -> Option<T> {
        self.queue.blocking_recv()
    }

    /// Returns the next message if one is queued, without waiting.
    pub fn try_next(&mut self) -> Option<T> {
        self.queue.try_recv().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn full_mailbox_rejects_and_counts_the_newest_message() {
        let (sender, mut mailbox) = mailbox(1);
        assert_eq!(sender.try_send(1), Ok(()));
        assert_eq!(sender.try_send(2), Err(2));
        assert_eq!(sender.dropped_message_count(), 1);
        assert_eq!(mailbox.next().await, Some(1));
    }
}
