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

/// The longest gap between two readings that still counts towards a hysteresis window.
const MAX_READING_GAP: Duration = Duration::from_secs(5);

/// A measured value's position relative to an alarm's trigger and clear thresholds.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ThresholdLevel {
    /// At or above the trigger threshold.
    High,
    /// Between the clear and trigger thresholds, where the alarm is neither raised nor cleared.
    Between,
    /// At or below the clear threshold.
    Low,
}

impl ThresholdLevel {
    /// Classifies `percent` against the `trigger` and `clear` thresholds.
    pub fn from_percent(percent: f64, trigger: u8, clear: u8) -> Self {
        if percent >= f64::from(trigger) {
            Self::High
        } else if percent <= f64::from(clear) {
            Self::Low
        } else {
            Self::Between
        }
    }
}

/// Whether an alarm is raised, and whether its trigger or clear window is running.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum HysteresisState {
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

impl HysteresisState {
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
    running_window: Option<(Duration, Duration)>,
    last_reading_at: Instant,
}

impl Hysteresis {
    /// Creates the state of an alarm that is already raised.
    pub const fn already_raised(now: Instant) -> Self {
        Self {
            raised_at: Some(now),
            running_window: None,
            last_reading_at: now,
        }
    }

    /// Updates the state with a measured percentage.
    pub fn update_from_percent(&mut self, percent: f64, limits: Thresholds, now: Instant) {
        let reading =
            ThresholdLevel::from_percent(percent, limits.trigger_percent, limits.clear_percent);
        self.update(reading, (limits.trigger_after, limits.clear_after), now);
    }

    /// Updates the state with a reading, given the current lengths of the trigger and clear windows.
    pub fn update(
        &mut self,
        reading: ThresholdLevel,
        (trigger, clear): (Duration, Duration),
        now: Instant,
    ) {
        let gap = now.saturating_since(core::mem::replace(&mut self.last_reading_at, now));
        let counted = Some(gap).filter(|it| *it <= MAX_READING_GAP);
        let (is_crossed, window) = match self.raised_at {
            None => (reading == ThresholdLevel::High, trigger),
            Some(_) => (reading == ThresholdLevel::Low, clear),
        };
        let so_far = self.running_window.map(|(run, _)| run);
        let run = so_far.map_or(Duration::ZERO, |run| run + counted.unwrap_or_default());
        self.running_window = (is_crossed && run < window).then_some((run, window));
        if is_crossed && run >= window {
            self.raised_at = self.raised_at.xor(Some(now));
        }
    }

    /// The current hysteresis state.
    pub const fn state(&self) -> HysteresisState {
        match (self.raised_at, self.running_window) {
            (None, None) => HysteresisState::Normal,
            (None, Some(_)) => HysteresisState::PendingTrigger,
            (Some(_), None) => HysteresisState::Triggered,
            (Some(_), Some(_)) => HysteresisState::PendingClear,
        }
    }

    /// How long the alarm had been raised at the last reading; `None` if it is not raised.
    pub fn raised_duration(&self) -> Option<Duration> {
        self.raised_at
            .map(|at| self.last_reading_at.saturating_since(at))
    }

    /// When the running trigger or clear window ends, if the readings do not change.
    pub fn next_state_change_at(&self) -> Option<Instant> {
        self.running_window
            .map(|(run, window)| self.last_reading_at + window.saturating_sub(run))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const THRESHOLDS: Thresholds = Thresholds {
        trigger_percent: 85,
        trigger_after: Duration::from_mins(3),
        clear_percent: 70,
        clear_after: Duration::from_mins(3),
    };

    /// Feeds `percent` at each of the `seconds`, and returns the state and the seconds left in the window.
    fn feed_readings(
        window: &mut Hysteresis,
        percent: f64,
        seconds: core::ops::RangeInclusive<u64>,
    ) -> (HysteresisState, Option<u64>) {
        for second in seconds {
            window.update_from_percent(
                percent,
                THRESHOLDS,
                Instant::START + Duration::from_secs(second),
            );
        }
        (
            window.state(),
            window
                .next_state_change_at()
                .map(|at| (at - window.last_reading_at).as_secs()),
        )
    }

    #[test]
    fn alarm_triggers_and_clears_only_after_a_full_window() {
        let window = &mut Hysteresis::default();
        assert_eq!(
            feed_readings(window, 85.0, 0..=179),
            (HysteresisState::PendingTrigger, Some(1))
        );
        assert_eq!(
            feed_readings(window, 84.9, 180..=180),
            (HysteresisState::Normal, None)
        );
        assert_eq!(
            feed_readings(window, 99.0, 200..=379),
            (HysteresisState::PendingTrigger, Some(1))
        );
        assert_eq!(
            feed_readings(window, 99.0, 380..=380),
            (HysteresisState::Triggered, None)
        );
        assert_eq!(
            feed_readings(window, 70.1, 381..=999),
            (HysteresisState::Triggered, None)
        );
        assert_eq!(
            feed_readings(window, 70.0, 1_000..=1_179),
            (HysteresisState::PendingClear, Some(1))
        );
        assert_eq!(window.raised_duration(), Some(Duration::from_secs(799)));
        assert_eq!(
            feed_readings(window, 70.0, 1_180..=1_180),
            (HysteresisState::Normal, None)
        );
    }

    #[test]
    fn time_without_readings_does_not_advance_the_trigger_window() {
        let window = &mut Hysteresis::default();
        feed_readings(window, 90.0, 0..=100);
        assert_eq!(
            feed_readings(window, 90.0, 900..=900),
            (HysteresisState::PendingTrigger, Some(80))
        );
    }
}
