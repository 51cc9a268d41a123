//! Wakes a worker that sleeps in `ppoll`.
//!
//! After queuing a message, the sender makes this descriptor readable. It skips the system call if
//! the worker is awake. Sequentially consistent fences order the flag and the queues: either the
//! worker sees the message before it sleeps, or the sender sees that it sleeps.

use core::sync::atomic::{AtomicBool, Ordering, fence};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;

use nix::sys::eventfd::{EfdFlags, EventFd};

/// Wakes a sleeping worker through an eventfd. Cheap to clone; all clones wake the same worker.
#[derive(Clone, Debug)]
pub(crate) struct Waker(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    event: EventFd,
    asleep: AtomicBool,
}

impl Waker {
    /// Creates a waker, with the worker marked as awake.
    pub(crate) fn new() -> io::Result<Self> {
        let flags = EfdFlags::EFD_NONBLOCK | EfdFlags::EFD_CLOEXEC;
        Ok(Self(Arc::new(Inner {
            event: EventFd::from_flags(flags)?,
            asleep: AtomicBool::new(false),
        })))
    }

    /// Wakes the worker if it is asleep. Call this after queuing the message.
    pub(crate) fn wake(&self) {
        fence(Ordering::SeqCst);
        if self.0.asleep.load(Ordering::Relaxed) {
            // Fails only when the count is full, and then it is readable already.
            let _already_readable = self.0.event.write(1);
        }
    }

    /// Marks the worker as asleep. It must check its queues once more before it blocks.
    pub(crate) fn prepare_to_sleep(&self) {
        self.0.asleep.store(true, Ordering::Relaxed);
        fence(Ordering::SeqCst);
    }

    /// Marks the worker as awake, and drains the eventfd.
    pub(crate) fn mark_awake(&self) {
        self.0.asleep.store(false, Ordering::Relaxed);
        // Fails only if no wake-up was signalled.
        let _not_woken = self.0.event.read();
    }
}

impl AsFd for Waker {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.event.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

    use super::*;

    fn is_readable(waker: &Waker) -> bool {
        let mut descriptors = [PollFd::new(waker.as_fd(), PollFlags::POLLIN)];
        poll(&mut descriptors, PollTimeout::ZERO).unwrap() == 1
    }

    #[test]
    fn wake_signals_the_eventfd_only_for_a_sleeping_worker() {
        let waker = Waker::new().unwrap();
        waker.wake();
        assert!(!is_readable(&waker));
        waker.prepare_to_sleep();
        waker.clone().wake();
        assert!(is_readable(&waker));
        waker.mark_awake();
        assert!(!is_readable(&waker));
    }
}
