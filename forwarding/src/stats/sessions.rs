//! Statistics of session setup, modification and removal.
//!
//! There is no clock read per session: setups are timed at the end of a turn, and lifetimes come
//! from the record.

use core::ops::Range;
use core::time::Duration;

use parking_lot::Mutex;
use types::{Durations, Instant, Protocol, SessionRecord, TcpState};

use crate::stats::counters::{Counter, Histogram, WorkerCounters};

/// Declares words by which something is counted.
macro_rules! words {
    ($(#[$about:meta])* $name:ident { $($variant:ident $word:literal $help:literal,)* }) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, Eq, PartialEq)]
        pub enum $name { $(#[doc = $help] $variant,)* }

        impl $name {
            /// All there are.
            pub const ALL: [Self; [$($word),*].len()] = [$(Self::$variant),*];

            /// What monitoring systems read.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $word,)* }
            }
        }
    };
}

words! {
    /// What sessions are told apart by.
    Transport {
        Tcp "tcp" "TCP.",
        Udp "udp" "UDP.",
        Icmp "icmp" "Echoes, of either family.",
        Other "other" "Protocols without ports.",
    }
}

words! {
    /// Why a session has ended.
    Ending {
        Finished "finished" "Both ends have closed their connection.",
        Reset "reset" "One has reset it.",
        Timeout "timeout" "It was idle for too long.",
        Policy "policy" "It would not be opened like this any more.",
        Replaced "replaced" "The peer has begun another one in its place.",
        Failover "failover" "The other node had given its port to another one.",
        Evicted "evicted" "A new session needed its slot or its port.",
        Deleted "deleted" "An operator deleted it.",
    }
}

words! {
    /// What has become of a session under another plan.
    Modification {
        Route "route" "It has another next hop, or waits for a route.",
        PathMove "path_move" "It has another peer path.",
        Policy "policy" "It has ended.",
    }
}

impl Transport {
    /// The class of `protocol`.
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
    /// Of one whose time in the table is over.
    pub(crate) const fn of_expired(record: &SessionRecord) -> Self {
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

/// A first packet of this turn that has been judged.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Setup {
    pub(crate) transport: Transport,
    pub(crate) is_opened: bool,
    /// When it was fetched, or began to wait for its tenant's turn.
    pub(crate) since: Instant,
}

/// Of so many sessions that are opened one is a [`Sample`].
const SAMPLED: u64 = 10_000;

/// A setup that is traced.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Sample {
    /// Of its first packet.
    pub transport: Transport,
    /// Else it was refused.
    pub is_opened: bool,
    /// Until that packet had left.
    pub time: Range<Instant>,
}

/// One worker's statistics of session setup, modification and removal.
#[derive(Debug, Default)]
pub struct SessionStats {
    /// Refused, and opened.
    setups: [[Histogram; 2]; Transport::ALL.len()],
    /// The last of each that was not taken yet. Nobody waits for these locks.
    samples: [Mutex<Option<Sample>>; 2],
    opened: Counter,
    modified: [Counter; Modification::ALL.len()],
    ended: [Counter; Ending::ALL.len()],
    spans: Histogram,
}

impl SessionStats {
    /// From first packets until they had left, or were refused.
    pub fn setups(&self, transport: Transport, is_opened: bool) -> Durations {
        let found = self.of_setups(transport, is_opened);
        found.map(Histogram::get).unwrap_or_default()
    }

    /// How many have been modified so.
    pub fn modified(&self, how: Modification) -> u64 {
        self.modified.get(how as usize).map_or(0, Counter::get)
    }

    /// How many have ended so.
    pub fn ended(&self, why: Ending) -> u64 {
        self.ended.get(why as usize).map_or(0, Counter::get)
    }

    /// For how long those were in the table.
    pub fn spans(&self) -> Durations {
        self.spans.get()
    }

    /// The last refusal and the last sampled session since this was called before.
    pub fn take_samples(&self) -> Vec<Sample> {
        self.samples
            .iter()
            .filter_map(|it| it.try_lock()?.take())
            .collect()
    }

    pub(crate) fn set_up(
        &self,
        Setup {
            transport,
            is_opened,
            since,
        }: Setup,
        now: Instant,
    ) {
        if let Some(histogram) = self.of_setups(transport, is_opened) {
            histogram.add(1, now.saturating_since(since));
        }
        let is_sampled = !is_opened || self.opened.get().is_multiple_of(SAMPLED);
        self.opened.add(is_opened.into());
        if is_sampled
            && let Some(mut slot) = self
                .samples
                .get(usize::from(is_opened))
                .and_then(Mutex::try_lock)
        {
            *slot = Some(Sample {
                transport,
                is_opened,
                time: since..now,
            });
        }
    }

    fn of_setups(&self, transport: Transport, is_opened: bool) -> Option<&Histogram> {
        let both = self.setups.get(transport as usize)?;
        both.get(usize::from(is_opened))
    }

    pub(crate) fn end(&self, why: Ending, count: u64) {
        if let Some(counter) = self.ended.get(why as usize) {
            counter.add(count);
        }
    }

    /// This node has ended the session of `record` at `unix_ms`.
    pub(crate) fn close(&self, record: &SessionRecord, why: Ending, unix_ms: u64) {
        self.end(why, 1);
        let lived = unix_ms.saturating_sub(record.opened_unix_ms);
        self.spans.add(1, Duration::from_millis(lived));
    }
}

impl WorkerCounters {
    pub(crate) fn modify(&self, how: Modification) {
        self.modified.add(1);
        if let Some(counter) = self.session_stats.modified.get(how as usize) {
            counter.add(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_session_in_ten_thousand_is_a_sample_and_the_last_refusal() {
        let (session_stats, since) = (SessionStats::default(), Instant::START);
        let set_up = |transport, is_opened| {
            session_stats.set_up(
                Setup {
                    transport,
                    is_opened,
                    since,
                },
                since,
            );
        };
        let mut taken = Vec::new();
        for _ in 0..2 * SAMPLED {
            set_up(Transport::Tcp, true);
            taken.extend(session_stats.take_samples());
        }
        set_up(Transport::Tcp, false);
        set_up(Transport::Udp, false);
        taken.extend(session_stats.take_samples());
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
