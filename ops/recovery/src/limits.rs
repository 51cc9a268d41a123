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
    pub ttl: Duration,
    /// The buffer limits of each session.
    pub buffers: BufferLimits,
    /// When a session's messages are replicated to the peer.
    pub replication: Replication,
    /// How long a recovery waits for the owner's reply, or for a quorum to declare the owner dead.
    pub claim_wait: Duration,
    /// Maximum number of recoveries per address in ten seconds; 1 to 100.
    pub recoveries: u16,
    /// Interval between pings to each client.
    pub ping_interval: Duration,
    /// A connection is closed after this long without receiving a frame.
    pub dead_after: Duration,
    /// How long a message is held for the peer's acknowledgement before it is sent anyway.
    pub peer_ack_timeout: Duration,
    /// Maximum number of connections to the node. The same number of sessions may be detached.
    pub connections: usize,
    /// Maximum number of connections per principal.
    pub connections_per_key: usize,
    /// Prefixes that are exempt from the per-address limits.
    pub trusted: Vec<IpNet>,
}

/// The buffer limits of one session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct BufferLimits {
    /// Maximum number of messages in the resend cache.
    pub messages: usize,
    /// Maximum total size of the messages in the resend cache.
    pub bytes: usize,
    /// Unflushed bytes at which the client counts as lagging, and updates are conflated.
    pub soft: usize,
    /// Unflushed bytes, in addition to a full resend cache, at which the client is disconnected.
    pub hard: usize,
}

/// When the messages of a recoverable session are replicated to the peer.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Replication {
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
            ttl: Duration::from_secs(30),
            buffers: BufferLimits {
                messages: 1_000,
                bytes: 4 << 20,
                soft: 512 << 10,
                hard: 2 << 20,
            },
            replication: Replication::BeforeSend,
            claim_wait: Duration::from_millis(1_500),
            recoveries: 3,
            ping_interval: Duration::from_secs(15),
            dead_after: Duration::from_secs(35),
            peer_ack_timeout: Duration::from_millis(250),
            connections: 500,
            connections_per_key: 20,
            trusted: Vec::new(),
        }
    }
}

impl Limits {
    /// Whether `address` is exempt from the per-address limits.
    pub fn trusts(&self, address: IpAddr) -> bool {
        self.trusted.iter().any(|prefix| prefix.contains(&address))
    }
}

/// The key for per-address limits: an IPv4 address itself, or the /64 of an IPv6 address, since one host can use the
/// whole subnet.
pub fn network_of(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
    }
}

/// A sliding-window rate limiter that allows `MOST` events in any `SECONDS` seconds.
#[derive(Debug, Default)]
pub(crate) struct SlidingWindow<const MOST: usize, const SECONDS: u64>(VecDeque<Instant>);

impl<const MOST: usize, const SECONDS: u64> SlidingWindow<MOST, SECONDS> {
    const SPAN: Duration = Duration::from_secs(SECONDS);

    /// The time until another event is allowed, or `None` if one is allowed now.
    pub(crate) fn wait(&self, now: Instant) -> Option<Duration> {
        self.wait_within(MOST, now)
    }

    /// Like `wait`, but with a lower `limit` on the events in the window.
    fn wait_within(&self, limit: usize, now: Instant) -> Option<Duration> {
        let oldest = self.0.get(self.0.len().checked_sub(limit)?)?;
        Some((*oldest + Self::SPAN).saturating_since(now)).filter(|time| !time.is_zero())
    }

    /// Records an event, and returns whether the limit is now reached.
    pub(crate) fn count(&mut self, now: Instant) -> bool {
        if self.0.len() >= MOST {
            self.0.pop_front();
        }
        self.0.push_back(now);
        self.wait(now).is_some()
    }

    fn is_idle(&self, now: Instant) -> bool {
        self.0.back().is_none_or(|last| *last + Self::SPAN <= now)
    }
}

/// Rate limits the recoveries of one address: a configured number in ten seconds, and none for a minute after ten
/// failures.
#[derive(Debug, Default)]
pub(crate) struct RecoveryLimiter {
    made: SlidingWindow<100, 10>,
    failed: SlidingWindow<10, 60>,
    barred_until: Instant,
    /// The number of rate-limited clients that have not retried yet.
    pending_retries: u32,
}

impl RecoveryLimiter {
    /// Admits one attempt, or returns the retry delay. Each group of `limit` waiting clients is deferred by one more
    /// window, so that many clients behind one address recover in order.
    pub(crate) fn admit(&mut self, limit: u16, now: Instant) -> Result<(), Duration> {
        if now < self.barred_until {
            return Err(self.barred_until - now);
        }
        if let Some(wait) = self.made.wait_within(limit.into(), now) {
            let limit = u32::from(limit.max(1));
            let behind = Duration::from_secs(10) * (self.pending_retries / limit);
            self.pending_retries = (self.pending_retries + 1).min(11 * limit);
            return Err(wait + behind);
        }
        self.pending_retries = self.pending_retries.saturating_sub(1);
        self.made.count(now);
        Ok(())
    }

    pub(crate) fn fail(&mut self, now: Instant) {
        if self.failed.count(now) {
            self.barred_until = now + Duration::from_mins(1);
        }
    }

    pub(crate) fn is_idle(&self, now: Instant) -> bool {
        self.made.is_idle(now) && self.failed.is_idle(now)
    }
}
