//! Client limits and the rate limiters that enforce them.

use std::collections::VecDeque;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use ipnet::IpNet;
use types::Instant;

/// The configurable limits of WebSocket connections and sessions.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Limits {
    /// Whether sessions may obtain a recovery token.
    pub offers_recovery: bool,
    /// How long a session is kept after its connection closes.
    pub session_ttl: Duration,
    /// The buffer limits of each session.
    pub buffers: BufferLimits,
    /// When a session's messages are replicated to the peer.
    pub replication: ReplicationMode,
    /// How long a session recovery waits for the owner node's reply, or for a quorum to declare that node dead.
    pub session_handover_timeout: Duration,
    /// Maximum number of recoveries per address in ten seconds; 1 to 100.
    pub max_recoveries_per_address: u16,
    /// Interval between pings to each client.
    pub ping_interval: Duration,
    /// A connection is closed after this long without receiving a frame.
    pub idle_timeout: Duration,
    /// How long a message is held for the peer's acknowledgement before it is sent anyway.
    pub peer_ack_timeout: Duration,
    /// Maximum number of connections to the node. The same number of sessions may be detached.
    pub max_connections: usize,
    /// Maximum number of connections per principal.
    pub max_connections_per_principal: usize,
    /// Prefixes that are exempt from the per-address limits.
    pub limit_exempt_prefixes: Vec<IpNet>,
}

/// The buffer limits of one session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct BufferLimits {
    /// Maximum number of messages in the resend cache.
    pub max_messages: usize,
    /// Maximum total size of the messages in the resend cache.
    pub max_bytes: usize,
    /// The number of bytes not yet written to the socket at which the client counts as lagging. It then gets only the
    /// latest of several updates to the same row.
    pub lag_threshold_bytes: usize,
    /// Unflushed bytes, in addition to a full resend cache, at which the client is disconnected.
    pub disconnect_threshold_bytes: usize,
}

/// When the messages of a recoverable session are replicated to the peer.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ReplicationMode {
    /// The peer receives each message before the client does.
    BeforeSend,
    /// Messages are sent to the peer and the client concurrently, so a client may be ahead of the replica.
    Async,
    /// No replication. Messages reach the peer only if a running owner hands the session over.
    Off,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            offers_recovery: true,
            session_ttl: Duration::from_secs(30),
            buffers: BufferLimits {
                max_messages: 1_000,
                max_bytes: 4 << 20,
                lag_threshold_bytes: 512 << 10,
                disconnect_threshold_bytes: 2 << 20,
            },
            replication: ReplicationMode::BeforeSend,
            session_handover_timeout: Duration::from_millis(1_500),
            max_recoveries_per_address: 3,
            ping_interval: Duration::from_secs(15),
            idle_timeout: Duration::from_secs(35),
            peer_ack_timeout: Duration::from_millis(250),
            max_connections: 500,
            max_connections_per_principal: 20,
            limit_exempt_prefixes: Vec::new(),
        }
    }
}

impl Limits {
    /// Whether `address` is exempt from the per-address limits.
    pub fn is_exempt_from_limits(&self, address: IpAddr) -> bool {
        self.limit_exempt_prefixes
            .iter()
            .any(|it| it.contains(&address))
    }
}

/// The key for per-address limits: an IPv4 address itself, or the /64 of an IPv6 address, since one host can use the
/// whole subnet.
pub fn per_address_limit_key(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
    }
}

/// A sliding-window rate limiter that allows `MOST` events in any `SECONDS` seconds.
#[derive(Debug, Default)]
pub(crate) struct SlidingWindow<const MOST: usize, const SECONDS: u64>(VecDeque<Instant>);

impl<const MOST: usize, const SECONDS: u64> SlidingWindow<MOST, SECONDS> {
    const WINDOW_LENGTH: Duration = Duration::from_secs(SECONDS);

    /// The time until another event is allowed, or `None` if one is allowed now.
    pub(crate) fn retry_after(&self, now: Instant) -> Option<Duration> {
        self.retry_after_with_limit(MOST, now)
    }

    /// The time until another event is allowed if the window holds at most `limit` events, or `None` if one is allowed
    /// now.
    fn retry_after_with_limit(&self, limit: usize, now: Instant) -> Option<Duration> {
        let oldest = self.0.get(self.0.len().checked_sub(limit)?)?;
        Some((*oldest + Self::WINDOW_LENGTH).saturating_since(now)).filter(|time| !time.is_zero())
    }

    /// Records an event, and returns whether the limit is now reached.
    pub(crate) fn record_and_check_limit_reached(&mut self, now: Instant) -> bool {
        if self.0.len() >= MOST {
            self.0.pop_front();
        }
        self.0.push_back(now);
        self.retry_after(now).is_some()
    }

    fn is_idle(&self, now: Instant) -> bool {
        let last = self.0.back();
        last.is_none_or(|last| *last + Self::WINDOW_LENGTH <= now)
    }
}

/// Rate limits the recoveries of one address: a configured number in ten seconds, and none for a minute after ten
/// failures.
#[derive(Debug, Default)]
pub(crate) struct RecoveryLimiter {
    recent_attempts: SlidingWindow<100, 10>,
    recent_failures: SlidingWindow<10, 60>,
    blocked_until: Instant,
    /// The number of rate-limited clients that have not retried yet.
    pending_retries: u32,
}

impl RecoveryLimiter {
    /// Admits one attempt, or returns the retry delay. Each group of `limit` waiting clients is deferred by one more
    /// window, so that many clients behind one address recover in order.
    pub(crate) fn admit_or_get_retry_delay(
        &mut self,
        limit: u16,
        now: Instant,
    ) -> Result<(), Duration> {
        if now < self.blocked_until {
            return Err(self.blocked_until - now);
        }
        let attempts = &self.recent_attempts;
        if let Some(wait) = attempts.retry_after_with_limit(limit.into(), now) {
            let limit = u32::from(limit.max(1));
            let behind = Duration::from_secs(10) * (self.pending_retries / limit);
            self.pending_retries = (self.pending_retries + 1).min(11 * limit);
            return Err(wait + behind);
        }
        self.pending_retries = self.pending_retries.saturating_sub(1);
        self.recent_attempts.record_and_check_limit_reached(now);
        Ok(())
    }

    pub(crate) fn record_failure(&mut self, now: Instant) {
        if self.recent_failures.record_and_check_limit_reached(now) {
            self.blocked_until = now + Duration::from_mins(1);
        }
    }

    pub(crate) fn is_idle(&self, now: Instant) -> bool {
        self.recent_attempts.is_idle(now) && self.recent_failures.is_idle(now)
    }
}
