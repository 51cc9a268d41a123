//! Statistics of session setup, modification and removal.
//!
//! There is no clock read per session: setups are timed at the end of a loop iteration, and lifetimes come from the
//! record.

use core::ops::Range;
use core::time::Duration;

use parking_lot::Mutex;
use types::{DurationHistogram, Instant, Protocol, SessionRecord, TcpState};

use crate::counters::{Counter, Histogram, WorkerCounters};

/// Declares an enum of metric label values, with `ALL` and `as_str`.
macro_rules! labels {
    ($(#[$about:meta])* $name:ident { $($variant:ident $word:literal $help:literal,)* }) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, Eq, PartialEq)]
        pub enum $name { $(#[doc = $help] $variant,)* }

        impl $name {
            /// All variants.
            pub const ALL: [Self; [$($word),*].len()] = [$(Self::$variant),*];

            /// The label value in exported metrics.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $word,)* }
            }
        }
    };
}

labels! {
    /// The transport protocol class by which session statistics are grouped.
    Transport {
        Tcp "tcp" "TCP.",
        Udp "udp" "UDP.",
        Icmp "icmp" "ICMP echo, in IPv4 or IPv6.",
        Other "other" "Protocols without ports.",
    }
}

labels! {
    /// Why a session ended.
    Ending {
        Finished "finished" "Both ends have closed their connection.",
        Reset "reset" "One end reset the connection.",
        Timeout "timeout" "The session was idle for too long.",
        Policy "policy" "The current policy or routes no longer allow the session.",
        Replaced "replaced" "The SVR peer replaced the session with another.",
        Failover "failover" "The other node had allocated its NAT port to another session.",
        Evicted "evicted" "A new session needed its slot or its port.",
        Deleted "deleted" "An operator deleted it.",
        PathDown "path_down" "Its uplink or server failed.",
        Failback "failback" "It left a backup uplink for a preferred one.",
    }
}

labels! {
    /// How revalidation changed a session.
    Modification {
        Route "route" "The session has another next hop, or waits for a route.",
        PathMove "path_move" "The session moved to another peer path.",
        Policy "policy" "The session was ended.",
    }
}

impl Transport {
    /// The class of `protocol`.
    #[inline]
    pub const fn of(protocol: Protocol) -> Self {
        match protocol {
            Protocol::TCP => Self::Tcp,
            Protocol::UDP => Self::Udp,
            Protocol::ICMP | Protocol::ICMPV6 => Self::Icmp,
            _ => Self::Other,
        }
    }
}

impl Ending {
    /// The end reason of a session that has expired, derived from its TCP state.
    #[inline]
    pub const fn of_expired_session(record: &SessionRecord) -> Self {
        match record.tcp {
            Some(TcpState::Closing | TcpState::TimeWait) => Self::Finished,
            Some(TcpState::Reset) => Self::Reset,
            Some(
                TcpState::SynSent
                | TcpState::SynReceived
                | TcpState::Established
                | TcpState::FinWait(_),
            )
            | None => Self::Timeout,
        }
    }
}

/// A session setup of the current loop iteration, successful or refused, that is still to be timed.
#[derive(Clone, Copy, Debug)]
pub struct PendingSetupTiming {
    /// The protocol of the session.
    pub transport: Transport,
    /// Whether the setup has succeeded.
    pub is_opened: bool,
    /// When the first packet was read, or entered the first-packet queue.
    pub started_at: Instant,
}

/// One in this many opened sessions is kept as a [`SessionSetupSample`].
const SAMPLE_EVERY_NTH_SESSION_SETUP: u64 = 10_000;

/// A session setup that was sampled for tracing.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct SessionSetupSample {
    /// The transport protocol of the first packet.
    pub transport: Transport,
    /// Whether the session was opened rather than refused.
    pub is_opened: bool,
    /// The time span from the arrival of the session's first packet until that packet was sent or refused.
    pub arrival_to_completion: Range<Instant>,
}

/// One worker's statistics of session setup, modification and removal.
#[derive(Debug, Default)]
pub struct SessionStats {
    /// Setup times by transport, indexed by refused (0) or opened (1).
    setup_times: [[Histogram; 2]; Transport::ALL.len()],
    /// The latest uncollected sample of a refused (index 0) and of an opened (index 1) session. The locks are only
    /// taken with `try_lock`.
    samples: [Mutex<Option<SessionSetupSample>>; 2],
    opened: Counter,
    modified: [Counter; Modification::ALL.len()],
    ended: [Counter; Ending::ALL.len()],
    lifetimes: Histogram,
}

impl SessionStats {
    /// The histogram of setup times of opened or refused sessions, from the arrival of a first packet until it was sent
    /// or refused.
    pub fn setup_times(&self, transport: Transport, is_opened: bool) -> DurationHistogram {
        let found = self.setup_histogram(transport, is_opened);
        found.map_or_default(Histogram::get)
    }

    /// The number of sessions modified in the given way.
    pub fn modified_session_count(&self, how: Modification) -> u64 {
        self.modified.get(how as usize).map_or(0, Counter::get)
    }

    /// The number of sessions that ended for the given reason.
    pub fn ended_session_count(&self, why: Ending) -> u64 {
        self.ended.get(why as usize).map_or(0, Counter::get)
    }

    /// The lifetimes of ended sessions.
    pub fn lifetimes(&self) -> DurationHistogram {
        self.lifetimes.get()
    }

    /// Takes the latest setup samples of a refused and of an opened session, if there are new ones since the previous
    /// call.
    pub fn take_setup_time_samples(&self) -> Vec<SessionSetupSample> {
        let samples = self.samples.iter();
        samples.filter_map(|it| it.try_lock()?.take()).collect()
    }

    /// Records the duration of a setup that has finished at `now`.
    #[inline]
    pub fn record_setup(&self, setup: PendingSetupTiming, now: Instant) {
        let (transport, is_opened, since) = (setup.transport, setup.is_opened, setup.started_at);
        if let Some(histogram) = self.setup_histogram(transport, is_opened) {
            histogram.add(1, now.saturating_since(since));
        }
        let is_sampled = !is_opened
            || self
                .opened
                .get()
                .is_multiple_of(SAMPLE_EVERY_NTH_SESSION_SETUP);
        self.opened.add(is_opened.into());
        let slot = self.samples.get(usize::from(is_opened));
        if is_sampled && let Some(mut slot) = slot.and_then(Mutex::try_lock) {
            *slot = Some(SessionSetupSample {
                transport,
                is_opened,
                arrival_to_completion: since..now,
            });
        }
    }

    #[inline]
    fn setup_histogram(&self, transport: Transport, is_opened: bool) -> Option<&Histogram> {
        let both = self.setup_times.get(transport as usize)?;
        both.get(usize::from(is_opened))
    }

    /// Counts sessions that have ended, without their lifetimes.
    #[inline]
    pub fn add_ended_sessions(&self, why: Ending, count: u64) {
        if let Some(counter) = self.ended.get(why as usize) {
            counter.add(count);
        }
    }

    /// Counts the end of a session, and records its lifetime.
    #[inline]
    pub fn record_end(&self, record: &SessionRecord, why: Ending, unix_ms: u64) {
        self.add_ended_sessions(why, 1);
        let lived = unix_ms.saturating_sub(record.opened_unix_ms);
        self.lifetimes.add(1, Duration::from_millis(lived));
    }
}

impl WorkerCounters {
    /// Counts a session that revalidation has changed.
    #[inline]
    pub fn count_modification(&self, how: Modification) {
        self.sessions_rerouted_or_ended.add(1);
        if let Some(counter) = self.session_stats.modified.get(how as usize) {
            counter.add(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_ten_thousandth_setup_and_the_last_refusal_are_sampled() {
        let (session_stats, started_at) = (SessionStats::default(), Instant::START);
        let set_up = |transport, is_opened| {
            session_stats.record_setup(
                PendingSetupTiming {
                    transport,
                    is_opened,
                    started_at,
                },
                started_at,
            );
        };
        let mut taken = Vec::new();
        for _ in 0..2 * SAMPLE_EVERY_NTH_SESSION_SETUP {
            set_up(Transport::Tcp, true);
            taken.extend(session_stats.take_setup_time_samples());
        }
        set_up(Transport::Tcp, false);
        set_up(Transport::Udp, false);
        taken.extend(session_stats.take_setup_time_samples());
        let taken: Vec<_> = taken
            .iter()
            .map(|it| (it.transport, it.is_opened))
            .collect();
        assert_eq!(
            taken,
            [
                (Transport::Tcp, true),
                (Transport::Tcp, true),
                (Transport::Udp, false)
            ]
        );
    }
}
