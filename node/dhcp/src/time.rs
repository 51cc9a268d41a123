//! Monotonic lease timers, and their transfer to the peer and the lease file.
//!
//! A record's Unix time only orders its versions, and serves builds that have no timers. A node
//! decides by its own [`MonotonicDeadline`], and passes on the time that remains.

use runtime::Clock;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The value of the monotonic clock at process start. It is large, so that earlier times can be represented.
const MONOTONIC_MS_AT_PROCESS_START: u64 = 1 << 40;
const DAY_MS: u64 = 86_400_000;
/// The longest plausible span of Unix time; a longer one means a wrong clock. It exceeds any `max-lease-time`.
pub(crate) const MAX_PLAUSIBLE_LEASE_SPAN_MS: u64 = 367 * DAY_MS;
/// The smallest shift of the wall clock against the monotonic clock that counts as a clock step.
const CLOCK_STEP_THRESHOLD_MS: u64 = 2_000;

/// The current time on both the monotonic clock and the wall clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Now {
    pub(crate) monotonic_ms: u64,
    pub(crate) unix_ms: u64,
}

impl Now {
    pub(crate) fn read(clock: Clock) -> Self {
        Self {
            monotonic_ms: MONOTONIC_MS_AT_PROCESS_START + clock.now().as_nanos() / 1_000_000,
            unix_ms: clock.unix_millis(),
        }
    }

    /// A time at which both the monotonic clock and the wall clock show `monotonic_ms`.
    #[cfg(test)]
    pub(crate) fn at(monotonic_ms: u64) -> Self {
        Self {
            monotonic_ms,
            unix_ms: monotonic_ms,
        }
    }

    pub(crate) fn to_unix_ms(self, at_ms: u64) -> u64 {
        self.unix_ms
            .saturating_add(at_ms)
            .saturating_sub(self.monotonic_ms)
    }

    /// Converts the monotonic time `at_ms` to Unix time for display. Returns `recorded_ms` if it is within the clock
    /// tolerance, so that both nodes show one constant value.
    pub(crate) fn unix_ms_for_display(self, at_ms: u64, recorded_ms: u64) -> u64 {
        let unix_ms = self.to_unix_ms(at_ms);
        if unix_ms.abs_diff(recorded_ms) < CLOCK_STEP_THRESHOLD_MS {
            recorded_ms
        } else {
            unix_ms
        }
    }

    pub(crate) fn wall_clock_stepped_since(self, earlier: Self) -> bool {
        earlier.to_unix_ms(self.monotonic_ms).abs_diff(self.unix_ms) >= CLOCK_STEP_THRESHOLD_MS
    }
}

/// A deadline in this process's monotonic time.
///
/// Two copies of a record are the same version whatever their timers, so all timers compare equal.
#[derive(Clone, Copy, Debug, Default, Eq)]
pub(crate) struct MonotonicDeadline {
    pub(crate) ends_ms: u64,
}

impl PartialEq for MonotonicDeadline {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

/// A lease record's end in Unix milliseconds, paired with its monotonic timer.
pub(crate) type ExpiryAndTimer<'a> = (u64, &'a mut MonotonicDeadline);

/// The milliseconds left on each lease timer of a peer message or the lease file, in the order of its records.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(crate) struct RemainingTimes(Vec<i64>);

impl RemainingTimes {
    pub(crate) fn from_timers<'a>(
        timers: impl Iterator<Item = ExpiryAndTimer<'a>>,
        now_ms: u64,
    ) -> Self {
        let left =
            |(_, timer): ExpiryAndTimer<'_>| timer.ends_ms.wrapping_sub(now_ms).cast_signed();
        Self(timers.map(left).collect())
    }

    /// Sets each of `timers` to end after its remaining time from `now`. One without an entry follows the wall clock.
    pub(crate) fn restore_timers<'a>(
        &self,
        timers: impl Iterator<Item = ExpiryAndTimer<'a>>,
        now: Now,
    ) {
        for (index, (unix_ms, timer)) in timers.enumerate() {
            timer.ends_ms = match self.0.get(index) {
                Some(left_ms) => now.monotonic_ms.saturating_add_signed(*left_ms),
                None if unix_ms == 0 => 0,
                None if unix_ms > now.unix_ms + MAX_PLAUSIBLE_LEASE_SPAN_MS => {
                    now.monotonic_ms + DAY_MS
                }
                None => (now.monotonic_ms + unix_ms).saturating_sub(now.unix_ms),
            };
        }
    }

    /// Whether the message or file contained remaining times. Older releases write none.
    pub(crate) fn has_entries(&self) -> bool {
        !self.0.is_empty()
    }

    /// Writes the last field of a peer message as extension 1 (`types::extensions`), which older
    /// builds skip. postcard encodes the pair as a tag, a LEB128 length and the value.
    pub(crate) fn write_extension<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let value = postcard::to_vec(self).map_err(serde::ser::Error::custom)?;
        (1_u8, value).serialize(out)
    }

    /// Reads the remaining times from extension 1 of a peer message. They are empty from an older release.
    pub(crate) fn read_extension<'de, D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        match <(u8, Vec<u8>)>::deserialize(input) {
            Ok((1, value)) => postcard::from_bytes(&value).map_err(serde::de::Error::custom),
            Ok(_) | Err(_) => Ok(Self::default()),
        }
    }
}
