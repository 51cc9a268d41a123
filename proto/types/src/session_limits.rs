//! The size of the session table, and how long closed TCP connections stay in it.

use core::time::Duration;

/// The limits of `router <name> sessions`. Each node applies them itself; session records do not carry them.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SessionLimits {
    /// The most sessions in the table.
    pub max_sessions: usize,
    /// The most sessions that one source address may have open.
    pub max_per_host: Option<usize>,
    /// Idle timeout after a RST, or after both FINs until the last ACK.
    pub tcp_closing: Duration,
    /// Idle timeout after the last ACK.
    pub tcp_time_wait: Duration,
}

impl SessionLimits {
    /// A table of this size, with no limit per host and the longest timeouts.
    #[must_use]
    pub const fn of_size(max_sessions: usize) -> Self {
        Self {
            max_sessions,
            max_per_host: None,
            tcp_closing: crate::session::IdleTimeouts::TRANSITORY_IDLE,
            tcp_time_wait: crate::session::IdleTimeouts::TRANSITORY_IDLE,
        }
    }
}
