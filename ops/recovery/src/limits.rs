//! Client limits and the rate limiters that enforce them.

use std::collections::VecDeque;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use ipnet::IpNet;
use types::Instant;

/// The configurable limits.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Limits {
    /// Whether sessions get a token.
    pub offers_recovery: bool,
    /// For how long a session outlives its connection.
    pub ttl: Duration,
    /// What it holds.
    pub room: BufferLimits,
    /// When the other node gets that.
    pub replication: Replication,
    /// For the owner to answer, or for a quorum to do without it.
    pub claim_wait: Duration,
    /// Of one address in ten seconds; 1 to 100.
    pub recoveries: u16,
    /// Between two pings.
    pub ping_interval: Duration,
    /// A connection without any frame for so long is closed.
    pub dead_after: Duration,
    /// For how long a message waits for the other node.
    pub peer_ack_timeout: Duration,
    /// Of the node; and as many sessions may wait for one.
    pub connections: usize,
    /// Of one principal.
    pub connections_per_key: usize,
    /// Addresses without limits of their own.
    pub trusted: Vec<IpNet>,
}

/// The buffer limits of one session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct BufferLimits {
    /// Most messages in its cache.
    pub messages: usize,
    /// Their most bytes.
    pub bytes: usize,
    /// Unflushed bytes with which its client is behind.
    pub soft: usize,
    /// Those with which it is given up, beside a whole replay.
    pub hard: usize,
}

/// When the other node gets the messages of a recoverable session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Replication {
    /// Before the client does.
    BeforeSend,
    /// When it does: a client may be ahead of the copy.
    Async,
    /// Only with the session, if a living owner gives that away.
    Off,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            offers_recovery: true,
            ttl: Duration::from_secs(30),
            room: BufferLimits {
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
    /// Whether `address` has no limits of its own.
    pub fn trusts(&self, address: IpAddr) -> bool {
        self.trusted.iter().any(|prefix| prefix.contains(&address))
    }
}

/// What counts as one address: who has one of an IPv6 subnet has all.
pub fn network_of(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
    }
}

/// A rate limiter with a two-second burst, stored as a theoretical arrival time (GCRA).
#[derive(Clone, Copy, Debug, Default)]
pub struct Bucket(Instant);

impl Bucket {
    /// Takes one of `per_second`, or says how long it is until there is one.
    pub fn take(&mut self, per_second: u32, now: Instant) -> Result<(), Duration> {
        let paid = self.0.max(now) + Duration::from_secs(1) / per_second.max(1);
        let early = paid.saturating_since(now + Duration::from_secs(2));
        if !early.is_zero() {
            return Err(early);
        }
        self.0 = paid;
        Ok(())
    }

    /// Whether it is as good as a new one.
    pub fn is_full(&self, now: Instant) -> bool {
        self.0 <= now
    }
}

/// The last `MOST` times, as far as they are within `SECONDS`.
#[derive(Debug, Default)]
pub(crate) struct Window<const MOST: usize, const SECONDS: u64>(VecDeque<Instant>);

impl<const MOST: usize, const SECONDS: u64> Window<MOST, SECONDS> {
    const SPAN: Duration = Duration::from_secs(SECONDS);

    /// How long it is until there is room for one more; `None` if there is.
    pub(crate) fn wait(&self, now: Instant) -> Option<Duration> {
        self.wait_within(MOST, now)
    }

    /// The same where there is room for only `most`.
    fn wait_within(&self, most: usize, now: Instant) -> Option<Duration> {
        let oldest = self.0.get(self.0.len().checked_sub(most)?)?;
        Some((*oldest + Self::SPAN).saturating_since(now)).filter(|time| !time.is_zero())
    }

    /// Counts one; whether it is full now.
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

/// The recoveries of one address: some in ten seconds, and none for a minute after ten that failed.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    made: Window<100, 10>,
    failed: Window<10, 60>,
    barred_until: Instant,
    /// Clients that were told to come back, and have not.
    promised: u32,
}

impl Attempts {
    /// Counts one, or says when to come back: each `most` a window later, so that a crowd behind one address drains in order.
    pub(crate) fn admit(&mut self, most: u16, now: Instant) -> Result<(), Duration> {
        if now < self.barred_until {
            return Err(self.barred_until - now);
        }
        if let Some(wait) = self.made.wait_within(most.into(), now) {
            let most = u32::from(most.max(1));
            let behind = Duration::from_secs(10) * (self.promised / most);
            self.promised = (self.promised + 1).min(11 * most);
            return Err(wait + behind);
        }
        self.promised = self.promised.saturating_sub(1);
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
