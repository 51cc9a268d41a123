//! Wakes an actor when any of the snapshots that it reads is replaced.

use futures::future::{BoxFuture, FutureExt as _, select_all};
use runtime::watch;

/// The message of an actor whose only inputs are snapshots: at least one of them has changed.
#[derive(Debug, Eq, PartialEq)]
pub struct InputChanged;

/// A set of `watch` channels, whose changes an actor can await together.
#[derive(Default)]
pub struct WatchedInputs(Vec<Box<dyn WatchedChannel>>);

impl WatchedInputs {
    #[must_use]
    pub fn with<T: Send + Sync + 'static>(mut self, input: watch::Receiver<T>) -> Self {
        self.0.push(Box::new(input));
        self
    }

    /// Moves all inputs of `other` to this set.
    pub fn append(&mut self, other: &mut Self) {
        self.0.append(&mut other.0);
    }

    /// Waits for a change of any input, and marks all inputs as seen. Closed channels are ignored. Cancel safe.
    pub async fn changed(&mut self) -> InputChanged {
        let changes = self.0.iter_mut().map(|input| input.changed());
        // `select_all` panics on an empty list.
        select_all(changes.chain([std::future::pending().boxed()])).await;
        self.0.iter_mut().for_each(|input| input.mark_seen());
        InputChanged
    }
}

trait WatchedChannel: Send + Sync {
    fn changed(&mut self) -> BoxFuture<'_, ()>;
    fn mark_seen(&mut self);
}

impl<T: Send + Sync> WatchedChannel for watch::Receiver<T> {
    fn changed(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            if watch::Receiver::changed(self).await.is_err() {
                std::future::pending::<()>().await;
            }
        })
    }

    fn mark_seen(&mut self) {
        self.mark_unchanged();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn simultaneous_watch_changes_wake_once_and_a_closed_channel_never_wakes() {
        let (number, text) = (watch::Sender::new(0), watch::Sender::new(""));
        let mut inputs = WatchedInputs::default()
            .with(number.subscribe())
            .with(text.subscribe());
        let mut next = || inputs.changed().now_or_never();
        assert_eq!(next(), None);
        number.send(1);
        text.send("a");
        assert_eq!([next(), next()], [Some(InputChanged), None]);
        drop(number);
        assert_eq!(next(), None);
        text.send("b");
        assert_eq!(next(), Some(InputChanged));
    }
}
