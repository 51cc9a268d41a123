//! The size of the session table, and how long closed TCP connections stay in it.

use core::time::Duration;

/// The session table limits and TCP timeouts configured under `router <name> sessions`. Each node applies them itself;
/// session records do not carry them.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SessionLimits {
    /// The maximum number of sessions in the table.
    pub max_sessions: usize,
    /// The maximum number of open sessions per source address.
    pub max_sessions_per_host: Option<usize>,
    /// Idle timeout after a RST, or after both FINs until the last ACK.
    pub tcp_closing_timeout: Duration,
    /// The idle timeout of a TCP session in TIME-WAIT, after the last ACK.
    pub tcp_time_wait_timeout: Duration,
}

impl SessionLimits {
    /// Creates limits for `max_sessions` sessions, with no limit per host and the longest TCP timeouts.
    #[must_use]
    pub const fn with_capacity(max_sessions: usize) -> Self {
        Self {
            max_sessions,
            max_sessions_per_host: None,
            tcp_closing_timeout: crate::session::IdleTimeouts::TCP_TRANSITORY_TIMEOUT,
            tcp_time_wait_timeout: crate::session::IdleTimeouts::TCP_TRANSITORY_TIMEOUT,
        }
    }
}
