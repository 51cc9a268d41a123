//! Wakes a thread that sleeps in `ppoll`.
//!
//! After queuing a message, the sender makes this descriptor readable. It skips the system call if
//! the thread is awake. Sequentially consistent fences order the flag and the queues: either the
//! thread sees the message before it sleeps, or the sender sees that it sleeps.

use core::sync::atomic::{AtomicBool, Ordering, fence};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Wake};
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::eventfd::{EfdFlags, EventFd};
use runtime::Shutdown;

/// Wakes a sleeping thread through an eventfd. Cheap to clone; all clones wake the same thread.
#[derive(Clone, Debug)]
pub struct Waker(Arc<WakerState>);

#[derive(Debug)]
struct WakerState {
    event: EventFd,
    asleep: AtomicBool,
}

impl Waker {
    /// Creates a waker with its own event descriptor.
    pub fn new() -> io::Result<Self> {
        let flags = EfdFlags::EFD_NONBLOCK | EfdFlags::EFD_CLOEXEC;
        Ok(Self(Arc::new(WakerState {
            event: EventFd::from_flags(flags)?,
            asleep: AtomicBool::new(false),
        })))
    }

    /// Wakes the thread if it is asleep. Call this after queuing the message.
    #[inline]
    pub fn wake(&self) {
        fence(Ordering::SeqCst);
        if self.0.asleep.load(Ordering::Relaxed) {
            self.0.wake_by_ref();
        }
    }

    /// Runs `body`. A shutdown request meanwhile ends its current or next [`Self::sleep`].
    pub fn wake_on_shutdown(&self, shutdown: &Shutdown, body: impl FnOnce()) {
        let (mut shutdown, waker) = (shutdown.clone(), Arc::clone(&self.0).into());
        // The future keeps the waker registered until it is dropped.
        let mut requested = pin!(shutdown.requested());
        let mut context = Context::from_waker(&waker);
        if requested.as_mut().poll(&mut context).is_ready() {
            self.0.wake_by_ref();
        }
        body();
    }

    /// Blocks until the thread is woken, one of `sockets` is readable or `timeout` has passed. Returns at once if
    /// `has_work`, which must check for the messages that were queued while the thread was awake.
    pub fn sleep<'a>(
        &'a self,
        sockets: impl IntoIterator<Item = BorrowedFd<'a>>,
        timeout: Duration,
        has_work: impl FnOnce() -> bool,
    ) {
        self.0.asleep.store(true, Ordering::Relaxed);
        fence(Ordering::SeqCst);
        let mut may_be_signalled = true;
        if !has_work() {
            let all = sockets.into_iter().chain([self.0.event.as_fd()]);
            let mut all: Vec<_> = all.map(|fd| PollFd::new(fd, PollFlags::POLLIN)).collect();
            // An error such as `EINTR` only shortens the sleep.
            let _readable = ppoll(&mut all, Some(timeout.into()), None);
            // A later signal stays pending, and ends the next sleep at once.
            may_be_signalled = all.last().and_then(PollFd::any) != Some(false);
        }
        self.0.asleep.store(false, Ordering::Relaxed);
        if may_be_signalled {
            // Fails only if no wake-up was signalled.
            let _not_woken = self.0.event.read();
        }
    }
}

impl Wake for WakerState {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        // Fails only when the count is full, and then it is readable already.
        let _already_readable = self.event.write(1);
    }
}

#[cfg(test)]
mod tests {
    use nix::poll::{PollTimeout, poll};
    use runtime::Subsystem;

    use super::*;

    fn is_readable(waker: &Waker) -> bool {
        let mut descriptors = [PollFd::new(waker.0.event.as_fd(), PollFlags::POLLIN)];
        poll(&mut descriptors, PollTimeout::ZERO).unwrap() == 1
    }

    #[test]
    fn wake_signals_the_eventfd_only_for_a_sleeping_thread() {
        let waker = Waker::new().unwrap();
        waker.wake();
        assert!(!is_readable(&waker));
        waker.sleep([], Duration::from_hours(1), || {
            waker.clone().wake();
            assert!(is_readable(&waker));
            false
        });
        assert!(!is_readable(&waker));
    }

    #[test]
    fn shutdown_signals_the_eventfd_even_while_the_thread_is_awake() {
        let (waker, subsystem) = (Waker::new().unwrap(), Subsystem::default());
        waker.wake_on_shutdown(&subsystem.shutdown(), || {
            assert!(!is_readable(&waker));
            drop(subsystem);
            assert!(is_readable(&waker));
        });
    }
}
