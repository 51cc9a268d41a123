//! Lends a request stream to the transport, and takes it back when the call ends.
//!
//! hyper polls a request body in its own task, which can outlive a cancelled call. An abandoned stream would keep
//! reading the log and sending entries beside its successor, and its replies would be lost.

use std::sync::Arc;
use std::task::Poll;

use futures::StreamExt;
use futures::stream::{self, BoxStream};
use futures::task::AtomicWaker;
use parking_lot::Mutex;

struct RevocableStream<T> {
    input: Mutex<Option<BoxStream<'static, T>>>,
    reader_waker: AtomicWaker,
}

/// Owns the input of a revocable stream. Dropping the guard drops the input at once, and ends the stream.
pub(super) struct RevocationGuard<T>(Arc<RevocableStream<T>>);

/// Returns a stream that yields the items of `input` while the guard exists.
pub(super) fn revocable_stream<T: 'static>(
    input: BoxStream<'static, T>,
) -> (BoxStream<'static, T>, RevocationGuard<T>) {
    let shared = Arc::new(RevocableStream {
        input: Mutex::new(Some(input)),
        reader_waker: AtomicWaker::new(),
    });
    let guard = RevocationGuard(Arc::clone(&shared));
    let lent = stream::poll_fn(move |context| {
        shared.reader_waker.register(context.waker());
        let mut input = shared.input.lock();
        let polled = input.as_mut().map(|input| input.poll_next_unpin(context));
        polled.unwrap_or(Poll::Ready(None))
    });
    (lent.boxed(), guard)
}

impl<T> Drop for RevocationGuard<T> {
    fn drop(&mut self) {
        *self.0.input.lock() = None;
        self.0.reader_waker.wake();
    }
}

#[cfg(test)]
mod tests;
