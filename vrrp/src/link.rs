//! Tracks one HA link without I/O: reachability in each direction, round-trip time and loss.

use std::time::Duration;

use types::{DurationHistogram, Instant};
use wire::heartbeat::{HeartbeatEcho, HeartbeatFields};

/// A link times out if no heartbeat arrives for this many of the intervals that the peer announces.
pub const HEARTBEAT_TIMEOUT_INTERVALS: u32 = 3;
/// A gap of this many consecutive heartbeats is an outage, and does not count as sporadic loss.
const MIN_LOST_HEARTBEATS_FOR_OUTAGE: u64 = 10;
/// The link timeout in heartbeat intervals while the peer's kernel answers pings. With the skew time added, it is no
/// shorter than the VRRP down interval.
pub const STALLED_PEER_TIMEOUT_INTERVALS: u32 = 6;
/// The peer's kernel is pinged after this many heartbeat intervals without a heartbeat.
const MISSED_HEARTBEATS_BEFORE_PING: u32 = 2;

/// The longest round-trip time of an HA link. An older echo counts as replayed.
const MAX_ROUND_TRIP: Duration = Duration::from_millis(250);

/// A rejected heartbeat: replayed, or from an earlier incarnation.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("the heartbeat has been seen before or is older than what has been seen")]
pub struct ReplayedHeartbeat;

/// The evidence that an accepted heartbeat was sent recently.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum HeartbeatFreshness {
    /// The heartbeat echoes one that this node has just sent, which proves that it is recent.
    Proven,
    /// The heartbeat has a new incarnation or sequence number, but no recent echo.
    Plausible,
}

/// The newest heartbeats delivered on a link in each direction; both are `None` while the link is down.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HeartbeatProgress {
    /// The send time of the peer's newest heartbeat, on the peer's clock.
    pub(crate) newest_received_timestamp: Option<Duration>,
    /// The send time of the newest local heartbeat that the peer has echoed, on the local clock.
    pub(crate) newest_echoed_timestamp: Option<Duration>,
}

/// Cumulative counts of the peer's heartbeats on one link.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct HeartbeatCounts {
    pub(crate) received: u64,
    pub(crate) lost: u64,
    /// Heartbeats lost in short gaps, as opposed to outages.
    pub(crate) lost_sporadically: u64,
}

#[derive(Clone, Copy, Debug)]
struct LastHeartbeat {
    boot: u64,
    sequence: u64,
    at: Instant,
    sent_at: u64,
    interval: Duration,
    /// The send time of the local heartbeat that the peer's heartbeat echoed, if that echo was recent.
    echoed: Option<u64>,
}

/// Tracks the liveness, round-trip time and loss of one HA link from the peer's heartbeats.
#[derive(Clone, Debug, Default)]
pub struct LinkTracker {
    own_boot: u64,
    last: Option<LastHeartbeat>,
    up: bool,
    /// The end of a grace period in which the link does not time out, granted because the local thread was late.
    grace_until: Instant,
    /// Whether the peer's kernel has answered a ping since the last heartbeat.
    kernel_replied: bool,
    /// When the peer's kernel was first and last pinged since the last heartbeat.
    ping_times: Option<(Instant, Instant)>,
    /// When the oldest ping since the last reply was sent.
    unanswered_since: Option<Instant>,
    /// The heartbeat interval on which the timeout is based while the peer's process is stalled; see
    /// [`LinkTracker::tolerate_peer_stalls`].
    stall_interval: Duration,
    /// Whether the peer's kernel has reported since the last heartbeat that the process is gone.
    is_peer_port_unreachable: bool,
    rtt: Option<Duration>,
    rtt_histogram: DurationHistogram,
    pub(crate) counts: HeartbeatCounts,
    replayed_count: u64,
}

impl LinkTracker {
    /// Creates the tracker of a link that has received no heartbeat. `own_boot` identifies the local incarnation.
    pub fn new(own_boot: u64) -> Self {
        Self {
            own_boot,
            ..Self::default()
        }
    }

    /// Accepts a heartbeat unless it is a replay. Within an incarnation the sequence number must increase. An
    /// incarnation with a smaller ID, after the peer's wall clock was set back, must prove itself with a recent echo.
    pub fn accept(
        &mut self,
        datagram: &HeartbeatFields,
        now: Instant,
    ) -> Result<HeartbeatFreshness, ReplayedHeartbeat> {
        let fresh_echo = self.echo_if_recent(datagram, now);
        match self.last {
            Some(last) if last.boot == datagram.incarnation => {
                let step = datagram.sequence.saturating_sub(last.sequence);
                if step == 0 {
                    self.replayed_count += 1;
                    return Err(ReplayedHeartbeat);
                }
                self.counts.lost += step - 1;
                if step <= MIN_LOST_HEARTBEATS_FOR_OUTAGE {
                    self.counts.lost_sporadically += step - 1;
                }
            }
            Some(last) if datagram.incarnation < last.boot && fresh_echo.is_none() => {
                self.replayed_count += 1;
                return Err(ReplayedHeartbeat);
            }
            Some(_) | None => {}
        }
        self.counts.received += 1;
        self.up = true;
        self.is_peer_port_unreachable = false;
        self.kernel_replied = false;
        self.ping_times = None;
        if let Some(echo) = fresh_echo {
            self.measure_rtt(echo, now);
        }
        self.last = Some(LastHeartbeat {
            boot: datagram.incarnation,
            sequence: datagram.sequence,
            at: now,
            sent_at: datagram.sent_at_ns,
            interval: datagram.interval,
            echoed: fresh_echo.map(|echo| echo.sent_at_ns),
        });
        Ok(fresh_echo.map_or(HeartbeatFreshness::Plausible, |_| {
            HeartbeatFreshness::Proven
        }))
    }

    /// Marks the link down after a port unreachable error, which shows that the peer's process is gone.
    pub const fn on_port_unreachable(&mut self) {
        self.up = false;
        self.is_peer_port_unreachable = true;
    }

    /// Marks the link down until the next heartbeat.
    pub(crate) const fn time_out(&mut self) {
        self.up = false;
    }

    /// Whether a port unreachable error has arrived since the last heartbeat.
    pub const fn is_peer_port_unreachable(&self) -> bool {
        self.is_peer_port_unreachable
    }

    /// The distribution of all measured round-trip times.
    pub const fn rtt_histogram(&self) -> DurationHistogram {
        self.rtt_histogram
    }

    /// Delays the link's timeout by one heartbeat interval, because the local thread was late.
    pub fn compensate_for_late_wakeup(&mut self, now: Instant) {
        if let Some(last) = self.last {
            // The grace period is granted only once per received heartbeat.
            if self.grace_until < last.at {
                self.grace_until = now + last.interval;
            }
        }
    }

    /// Marks the link down after [`HEARTBEAT_TIMEOUT_INTERVALS`] intervals without a heartbeat, and returns whether it is up.
    pub fn check_timeout(&mut self, now: Instant) -> bool {
        if self.timeout_at().is_none_or(|silent_at| now >= silent_at) {
            self.up = false;
        }
        self.up
    }

    /// When the link times out unless a heartbeat arrives; `None` while it is down.
    pub fn timeout_at(&self) -> Option<Instant> {
        let missed = if self.kernel_replied {
            STALLED_PEER_TIMEOUT_INTERVALS
        } else {
            HEARTBEAT_TIMEOUT_INTERVALS
        };
        let last = self.last.filter(|_| self.up)?;
        let mut silent_at = (last.at + last.interval * missed).max(self.grace_until);
        if self.kernel_replied {
            let stalled_at = last.at + self.stall_interval * STALLED_PEER_TIMEOUT_INTERVALS;
            let failed_at = self.unanswered_since.map_or(stalled_at, |since| {
                since + last.interval * HEARTBEAT_TIMEOUT_INTERVALS
            });
            silent_at = silent_at.max(stalled_at.min(failed_at));
        }
        // Allow one interval for the reply to the first ping, even if that was sent late.
        let answered_by = self.ping_times.map(|(first, _)| first + last.interval);
        Some(answered_by.map_or(silent_at, |at| at.max(silent_at)))
    }

    /// When to ping the peer's kernel next. Pings repeat once per heartbeat interval.
    pub fn next_ping_at(&self) -> Option<Instant> {
        let last = self.last.filter(|last| {
            self.up && (!self.kernel_replied || self.stall_interval > last.interval)
        })?;
        Some(match self.ping_times {
            None => last.at + last.interval * MISSED_HEARTBEATS_BEFORE_PING,
            Some((_, again)) => again + last.interval,
        })
    }

    /// Records that the peer's kernel was pinged.
    pub fn on_ping_sent(&mut self, now: Instant) {
        let first = self.ping_times.map_or(now, |(first, _)| first);
        self.ping_times = Some((first, now));
        self.unanswered_since.get_or_insert(now);
    }

    /// Records an echo reply from the peer's kernel. Without a port unreachable error, it shows that the peer's process
    /// exists. That matters only once heartbeats are missing.
    pub const fn on_ping_reply(&mut self) {
        self.kernel_replied = self.ping_times.is_some();
        self.unanswered_since = None;
    }

    /// Keeps the link up for [`STALLED_PEER_TIMEOUT_INTERVALS`] times `interval` without heartbeats, as long as the peer's kernel answers.
    pub const fn tolerate_peer_stalls(&mut self, interval: Duration) {
        self.stall_interval = interval;
    }

    /// Whether the last heartbeat proved by its echo that the peer receives this node's heartbeats.
    pub fn is_bidirectional(&self) -> bool {
        self.last
            .is_some_and(|last| self.up && last.echoed.is_some())
    }

    /// The link's heartbeat progress in the peer's incarnation `boot`.
    pub(crate) fn progress(&self, boot: u64) -> HeartbeatProgress {
        let last = self.last.filter(|last| self.up && last.boot == boot);
        HeartbeatProgress {
            newest_received_timestamp: last.map(|last| Duration::from_nanos(last.sent_at)),
            newest_echoed_timestamp: last.and_then(|last| last.echoed).map(Duration::from_nanos),
        }
    }

    /// The echo of the peer's last heartbeat, to include in the next local one.
    pub fn echo_for_next_heartbeat(&self, now: Instant) -> Option<HeartbeatEcho> {
        self.last.filter(|_| self.up).map(|last| HeartbeatEcho {
            incarnation: last.boot,
            sent_at_ns: last.sent_at,
            echo_delay_ns: u64::try_from((now - last.at).as_nanos()).unwrap_or(u64::MAX),
        })
    }

    /// Whether the peer's heartbeats arrive on the link.
    pub const fn is_up(&self) -> bool {
        self.up
    }

    /// The HA link's smoothed round-trip time.
    pub const fn rtt(&self) -> Option<Duration> {
        self.rtt
    }

    /// How many microseconds the peer's wall clock was ahead of the local one at its last heartbeat, if that had a
    /// recent echo. It is accurate to half a round trip, and relies on an incarnation ID being the wall time at which
    /// the process's clock started.
    pub fn clock_ahead_us(&self) -> Option<i64> {
        let last = self.last.filter(|last| last.echoed.is_some())?;
        let one_way = i128::try_from(self.rtt?.as_nanos() / 2).ok()?;
        let theirs = i128::from(last.boot) + i128::from(last.sent_at) + one_way;
        let ours = i128::from(self.own_boot) + i128::from(last.at.as_nanos());
        i64::try_from((theirs - ours) / 1_000).ok()
    }

    /// When the peer's last heartbeat arrived.
    pub(crate) fn last_heartbeat_at(&self) -> Option<Instant> {
        self.last.map(|last| last.at)
    }

    /// The number of heartbeats rejected as replays.
    pub const fn replayed_count(&self) -> u64 {
        self.replayed_count
    }

    /// The echo in `datagram`, if it is of a recent local heartbeat, which proves that it is not an old replay.
    fn echo_if_recent(&self, datagram: &HeartbeatFields, now: Instant) -> Option<HeartbeatEcho> {
        datagram.echo.filter(|echo| {
            let age = now - Instant::from_nanos(echo.sent_at_ns);
            echo.incarnation == self.own_boot
                && echo.sent_at_ns <= now.as_nanos()
                // A peer that no longer receives heartbeats reports that by omitting the echo.
                && age <= datagram.interval * HEARTBEAT_TIMEOUT_INTERVALS * 2 + MAX_ROUND_TRIP
        })
    }

    fn measure_rtt(&mut self, echo: HeartbeatEcho, now: Instant) {
        let away = now - Instant::from_nanos(echo.sent_at_ns);
        let Some(round_trip) = away.checked_sub(Duration::from_nanos(echo.echo_delay_ns)) else {
            return;
        };
        self.rtt_histogram.add(round_trip);
        // RFC 6298's weight: one in eight.
        self.rtt = Some(match self.rtt {
            None => round_trip,
            Some(smoothed) => (smoothed * 7 + round_trip) / 8,
        });
    }
}

#[cfg(test)]
mod tests;
