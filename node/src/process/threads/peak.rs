//! Tracks the peak of a value over the last 24 hours.

use std::collections::VecDeque;
use std::time::Duration;

use types::Instant;

const HOUR: Duration = Duration::from_hours(1);
const PEAK_WINDOW_HOURS: usize = 24;

/// The maximum value of each of the last 24 hours, with the hour's start time.
#[derive(Debug, Default)]
pub(super) struct DailyPeak(VecDeque<(Instant, f64)>);

impl DailyPeak {
    /// Records a value, and returns the maximum of the last 24 hours.
    pub(super) fn record_and_get_peak(&mut self, value: f64, now: Instant) -> f64 {
        match self.0.back_mut() {
            Some((hour_start, highest)) if now - *hour_start < HOUR => {
                *highest = highest.max(value);
            }
            Some(_) | None => self.0.push_back((now, value)),
        }
        while self.0.len() > PEAK_WINDOW_HOURS {
            self.0.pop_front();
        }
        let maxima = self.0.iter().map(|(_, highest)| *highest);
        maxima.fold(0.0, f64::max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peak_value_expires_after_24_hours() {
        let mut peak = DailyPeak::default();
        let at = |hours: u32| Instant::START + HOUR * hours;
        peak.record_and_get_peak(90.0, at(0));
        for hour in 1..24 {
            assert!(
                (peak.record_and_get_peak(10.0, at(hour)) - 90.0).abs() < 0.01,
                "{hour}"
            );
        }
        assert!((peak.record_and_get_peak(10.0, at(24)) - 10.0).abs() < 0.01);
    }
}
