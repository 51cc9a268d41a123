//! Alarm hysteresis: a condition must persist for a time window to trigger or clear.
//!
//! ```text
//! Normal ──high──► PendingTrigger ──window over──► Triggered ──low──► PendingClear ──window over──► Normal
//!    ▲──── not high ────┘                              ▲──── not low ─────┘
//! ```
//! Time without readings neither counts towards a window nor restarts it.

use core::time::Duration;

use types::Instant;
use types::alarm::Thresholds;

/// A longer gap between readings does not count towards a hysteresis window.
const MAX_READING_GAP: Duration = Duration::from_secs(5);

/// A value's position relative to its thresholds.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Reading {
    /// At or above the trigger threshold.
    High,
    /// Between the thresholds, where nothing changes.
    Between,
    /// At or below the clear threshold.
    Low,
}

impl Reading {
    /// Classifies `percent` against the `trigger` and `clear` thresholds.
    pub fn of(percent: f64, trigger: u8, clear: u8) -> Self {
        if percent >= f64::from(trigger) {
            Self::High
        } else if percent <= f64::from(clear) {
            Self::Low
        } else {
            Self::Between
        }
    }
}

/// The hysteresis state.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum State {
    /// The alarm is not raised.
    #[default]
    Normal,
    /// The value is high, but not yet for the whole trigger window.
    PendingTrigger,
    /// The alarm is raised.
    Triggered,
    /// The alarm is still raised; the value is low, but not yet for the whole clear window.
    PendingClear,
}

impl State {
    /// The state's name in the API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Normal => "normal",
            Self::PendingTrigger => "pending-trigger",
            Self::Triggered => "triggered",
            Self::PendingClear => "pending-clear",
        }
    }
}

/// The hysteresis state machine of one alarm.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Hysteresis {
    raised_at: Option<Instant>,
    /// The elapsed time and the length of the trigger or clear window, while one is running.
    running: Option<(Duration, Duration)>,
    read_at: Instant,
}

impl Hysteresis {
    /// Creates the state of an alarm that is already raised.
    pub const fn raised(now: Instant) -> Self {
        Self {
            raised_at: Some(now),
            running: None,
            read_at: now,
        }
    }

    /// Updates the state with a measured percentage.
    pub fn measure(&mut self, percent: f64, limits: Thresholds, now: Instant) {
        let reading = Reading::of(percent, limits.trigger_percent, limits.clear_percent);
        self.update(reading, (limits.trigger_window, limits.clear_window), now);
    }

    /// Updates the state with a reading, given the current lengths of the trigger and clear windows.
    pub fn update(
        &mut self,
        reading: Reading,
        (trigger, clear): (Duration, Duration),
        now: Instant,
    ) {
        let passed = now.saturating_since(core::mem::replace(&mut self.read_at, now));
        let counted = if passed > MAX_READING_GAP {
            Duration::ZERO
        } else {
            passed
        };
        let (turns, window) = match self.raised_at {
            None => (reading == Reading::High, trigger),
            Some(_) => (reading == Reading::Low, clear),
        };
        let run = self
            .running
            .map_or(Duration::ZERO, |(run, _)| run + counted);
        self.running = (turns && run < window).then_some((run, window));
        if turns && run >= window {
            self.raised_at = self.raised_at.xor(Some(now));
        }
    }

    /// The current hysteresis state.
    pub const fn state(&self) -> State {
        match (self.raised_at, self.running) {
            (None, None) => State::Normal,
            (None, Some(_)) => State::PendingTrigger,
            (Some(_), None) => State::Triggered,
            (Some(_), Some(_)) => State::PendingClear,
        }
    }

    /// For how long the alarm had been raised at the last reading.
    pub fn raised_for(&self) -> Option<Duration> {
        self.raised_at.map(|at| self.read_at.saturating_since(at))
    }

    /// When the running trigger or clear window ends, if the readings do not change.
    pub fn ends_at(&self) -> Option<Instant> {
        self.running
            .map(|(run, window)| self.read_at + window.saturating_sub(run))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const THRESHOLDS: Thresholds = Thresholds {
        trigger_percent: 85,
        trigger_window: Duration::from_mins(3),
        clear_percent: 70,
        clear_window: Duration::from_mins(3),
    };

    /// Feeds `percent` at each of the `seconds`, and returns the state and the seconds left in the window.
    fn hold(
        window: &mut Hysteresis,
        percent: f64,
        seconds: core::ops::RangeInclusive<u64>,
    ) -> (State, Option<u64>) {
        for second in seconds {
            window.measure(
                percent,
                THRESHOLDS,
                Instant::START + Duration::from_secs(second),
            );
        }
        (
            window.state(),
            window.ends_at().map(|at| (at - window.read_at).as_secs()),
        )
    }

    #[test]
    fn alarm_triggers_and_clears_only_after_a_full_window() {
        let window = &mut Hysteresis::default();
        assert_eq!(
            hold(window, 85.0, 0..=179),
            (State::PendingTrigger, Some(1))
        );
        assert_eq!(hold(window, 84.9, 180..=180), (State::Normal, None));
        assert_eq!(
            hold(window, 99.0, 200..=379),
            (State::PendingTrigger, Some(1))
        );
        assert_eq!(hold(window, 99.0, 380..=380), (State::Triggered, None));
        assert_eq!(hold(window, 70.1, 381..=999), (State::Triggered, None));
        assert_eq!(
            hold(window, 70.0, 1_000..=1_179),
            (State::PendingClear, Some(1))
        );
        assert_eq!(window.raised_for(), Some(Duration::from_secs(799)));
        assert_eq!(hold(window, 70.0, 1_180..=1_180), (State::Normal, None));
    }

    #[test]
    fn time_without_readings_freezes_the_window() {
        let window = &mut Hysteresis::default();
        hold(window, 90.0, 0..=100);
        assert_eq!(
            hold(window, 90.0, 900..=900),
            (State::PendingTrigger, Some(80))
        );
    }
}
