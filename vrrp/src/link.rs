//! Tracks one HA link without I/O: reachability in each direction, round-trip time and loss.

use std::time::Duration;

use types::{Durations, Instant};
use wire::heartbeat::{Datagram, Echo};

/// This many of the intervals that heartbeats promise must pass without one before the peer counts as silent on the link.
pub const MISSED: u32 = 3;
/// So many missing in a row are an outage, and say nothing about a link that is up.
const OUTAGE: u64 = 10;
/// This many when the peer's kernel vouches for its process: with the skew that follows, no sooner
/// than the adverts' own timer.
pub const MISSED_VOUCHED: u32 = 6;
/// After this many the peer's kernel is asked.
const SUSPECT: u32 = 2;

/// No HA link has a longer way there and back: what is older was recorded.
const FARTHEST: Duration = Duration::from_millis(250);

/// A rejected heartbeat: replayed, or from an earlier incarnation.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("the heartbeat has been seen before or is older than what has been seen")]
pub struct Replayed;

/// How sure it is that a heartbeat was sent a moment ago.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Taken {
    /// It echoes one that we have just sent.
    Proven,
    /// Its numbers are new.
    Plausible,
}

/// How far heartbeats have come on a link; nowhere while it is down.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    /// When the newest one of the peer was sent, on its clock.
    pub(crate) heard: Option<Duration>,
    /// When the newest one of ours was sent that the peer has, on our clock.
    pub(crate) echoed: Option<Duration>,
}

/// The last heartbeat that was taken.
#[derive(Clone, Copy, Debug)]
struct Last {
    boot: u64,
    sequence: u64,
    at: Instant,
    sent_at: u64,
    interval: Duration,
    /// When ours was sent that it gave back, if that was a moment ago.
    echoed: Option<u64>,
}

/// One HA link.
#[derive(Clone, Debug)]
pub struct LinkTracker {
    own_boot: u64,
    last: Option<Last>,
    up: bool,
    /// Not silent before this moment, because our own thread was late.
    grace_until: Instant,
    /// The peer's kernel has answered since the last heartbeat.
    vouched: bool,
    /// When the peer's kernel was asked in this silence, first and last.
    asked: Option<(Instant, Instant)>,
    /// When the oldest ping since the last reply was sent.
    unanswered_since: Option<Instant>,
    /// See [`LinkTracker::tolerate_stalls`].
    stall_interval: Duration,
    /// Its kernel has said since the last heartbeat that the peer's process is gone.
    is_refused: bool,
    rtt: Option<Duration>,
    round_trips: Durations,
    received: u64,
    lost: u64,
    /// Those of them that were missing among others that came.
    scattered: u64,
    replayed: u64,
}

impl LinkTracker {
    /// A link on which nothing has been heard; `own_boot` is the number of our own run.
    pub const fn new(own_boot: u64) -> Self {
        Self {
            own_boot,
            last: None,
            up: false,
            grace_until: Instant::START,
            vouched: false,
            asked: None,
            unanswered_since: None,
            stall_interval: Duration::ZERO,
            is_refused: false,
            rtt: None,
            round_trips: Durations::NONE,
            received: 0,
            lost: 0,
            scattered: 0,
            replayed: 0,
        }
    }

    /// Takes a heartbeat. Within a run only a greater sequence is new. A run with a smaller number
    /// (the peer's wall clock was set back) must prove by a fresh echo that it lives.
    pub fn take(&mut self, datagram: &Datagram, now: Instant) -> Result<Taken, Replayed> {
        let hears_us = self.is_fresh_echo(datagram, now);
        match self.last {
            Some(last) if last.boot == datagram.boot => {
                let Some(step) = datagram
                    .sequence
                    .checked_sub(last.sequence)
                    .filter(|s| *s > 0)
                else {
                    self.replayed += 1;
                    return Err(Replayed);
                };
                self.lost += step - 1;
                if step <= OUTAGE {
                    self.scattered += step - 1;
                }
            }
            Some(last) if datagram.boot < last.boot && !hears_us => {
                self.replayed += 1;
                return Err(Replayed);
            }
            Some(_) | None => {}
        }
        self.received += 1;
        self.up = true;
        self.is_refused = false;
        self.vouched = false;
        self.asked = None;
        if hears_us {
            self.measure(datagram, now);
        }
        self.last = Some(Last {
            boot: datagram.boot,
            sequence: datagram.sequence,
            at: now,
            sent_at: datagram.sent_at,
            interval: datagram.interval,
            echoed: datagram.echo.filter(|_| hears_us).map(|echo| echo.sent_at),
        });
        Ok(if hears_us {
            Taken::Proven
        } else {
            Taken::Plausible
        })
    }

    /// The kernel says that nobody listens at the other end: the peer's process is gone.
    pub const fn refused(&mut self) {
        self.up = false;
        self.is_refused = true;
    }

    /// Whether that is the last that was heard.
    pub const fn is_refused(&self) -> bool {
        self.is_refused
    }

    /// Each that was measured.
    pub const fn round_trips(&self) -> Durations {
        self.round_trips
    }

    /// Our thread was late: one more heartbeat's time before anybody is called silent.
    pub fn allow_for_lateness(&mut self, now: Instant) {
        if let Some(last) = self.last {
            // Granted once: without a new heartbeat the next grace would begin where this one did.
            if self.grace_until < last.at {
                self.grace_until = now + last.interval;
            }
        }
    }

    /// Whether the link is up, after [`MISSED`] heartbeats' time without one it is not.
    pub fn check(&mut self, now: Instant) -> bool {
        if self.silent_at().is_none_or(|silent_at| now >= silent_at) {
            self.up = false;
        }
        self.up
    }

    /// When the peer will count as silent unless it is heard.
    pub fn silent_at(&self) -> Option<Instant> {
        let missed = if self.vouched { MISSED_VOUCHED } else { MISSED };
        let last = self.last.filter(|_| self.up)?;
        let mut silent_at = (last.at + last.interval * missed).max(self.grace_until);
        if self.vouched {
            let stalled_at = last.at + self.stall_interval * MISSED_VOUCHED;
            let failed_at = self
                .unanswered_since
                .map_or(stalled_at, |since| since + last.interval * MISSED);
            silent_at = silent_at.max(stalled_at.min(failed_at));
        }
        // Whoever was asked gets the time to answer, even if we came late to ask.
        let answered_by = self.asked.map(|(first, _)| first + last.interval);
        Some(answered_by.map_or(silent_at, |at| at.max(silent_at)))
    }

    /// When the peer's kernel should be asked whether it lives; each answerless interval again.
    pub fn ask_at(&self) -> Option<Instant> {
        let last = self
            .last
            .filter(|last| self.up && (!self.vouched || self.stall_interval > last.interval))?;
        Some(match self.asked {
            None => last.at + last.interval * SUSPECT,
            Some((_, again)) => again + last.interval,
        })
    }

    /// The peer's kernel has been asked.
    pub fn asked(&mut self, now: Instant) {
        let first = self.asked.map_or(now, |(first, _)| first);
        self.asked = Some((first, now));
        self.unanswered_since.get_or_insert(now);
    }

    /// The peer's kernel has answered, and has not refused a heartbeat: its process exists.
    pub const fn vouch(&mut self) {
        self.vouched = true;
        self.unanswered_since = None;
    }

    /// Keeps the link up for [`MISSED_VOUCHED`] times `interval` without heartbeats, as long as the peer's kernel answers.
    pub const fn tolerate_stalls(&mut self, interval: Duration) {
        self.stall_interval = interval;
    }

    /// Whether the last heartbeat proved that the peer hears us, too.
    pub fn peer_hears_us(&self) -> bool {
        self.last
            .is_some_and(|last| self.up && last.echoed.is_some())
    }

    /// How far the heartbeats of the peer's run `boot` have come.
    pub(crate) fn progress(&self, boot: u64) -> Progress {
        let last = self.last.filter(|last| self.up && last.boot == boot);
        Progress {
            heard: last.map(|last| Duration::from_nanos(last.sent_at)),
            echoed: last.and_then(|last| last.echoed).map(Duration::from_nanos),
        }
    }

    /// What our next heartbeat gives back.
    pub fn echo(&self, now: Instant) -> Option<Echo> {
        self.last.filter(|_| self.up).map(|last| Echo {
            boot: last.boot,
            sent_at: last.sent_at,
            held: u64::try_from((now - last.at).as_nanos()).unwrap_or(u64::MAX),
        })
    }

    /// Whether the peer is heard.
    pub const fn is_up(&self) -> bool {
        self.up
    }

    /// The smoothed round trip.
    pub const fn rtt(&self) -> Option<Duration> {
        self.rtt
    }

    /// By how many microseconds the peer's wall clock was ahead of ours at its last heartbeat, if that echoed one of ours: right
    /// to half a round trip. The number of a run is the wall time at which its clock began.
    pub fn clock_ahead_us(&self) -> Option<i64> {
        let last = self.last.filter(|last| last.echoed.is_some())?;
        let way = i128::try_from(self.rtt?.as_nanos() / 2).ok()?;
        let theirs = i128::from(last.boot) + i128::from(last.sent_at) + way;
        let ours = i128::from(self.own_boot) + i128::from(last.at.as_nanos());
        i64::try_from((theirs - ours) / 1_000).ok()
    }

    /// Heartbeats taken.
    pub const fn received(&self) -> u64 {
        self.received
    }

    /// Heartbeats that gaps in the sequence tell of.
    pub const fn lost(&self) -> u64 {
        self.lost
    }

    /// Those of them that were missing among others that came, and not in an outage.
    pub const fn scattered(&self) -> u64 {
        self.scattered
    }

    /// Heartbeats refused as old.
    pub const fn replayed(&self) -> u64 {
        self.replayed
    }

    /// An echo of a heartbeat that we sent a moment ago; nobody can have recorded it before.
    fn is_fresh_echo(&self, datagram: &Datagram, now: Instant) -> bool {
        datagram.echo.is_some_and(|echo| {
            let age = now - Instant::from_nanos(echo.sent_at);
            echo.boot == self.own_boot
                && echo.sent_at <= now.as_nanos()
                // A peer that does not hear us any more says so itself, by no echo.
                && age <= datagram.interval * MISSED * 2 + FARTHEST
        })
    }

    fn measure(&mut self, datagram: &Datagram, now: Instant) {
        let Some(echo) = datagram.echo.filter(|echo| echo.boot == self.own_boot) else {
            return;
        };
        let away = now - Instant::from_nanos(echo.sent_at);
        let Some(round_trip) = away.checked_sub(Duration::from_nanos(echo.held)) else {
            return;
        };
        self.round_trips.add(round_trip);
        // RFC 6298's weight: one in eight.
        self.rtt = Some(match self.rtt {
            None => round_trip,
            Some(smoothed) => (smoothed * 7 + round_trip) / 8,
        });
    }
}

#[cfg(test)]
mod tests;
