//! Tracks the peak of a value over the last 24 hours.

use std::collections::VecDeque;
use std::time::Duration;

use types::Instant;

const HOUR: Duration = Duration::from_hours(1);
const HOURS: usize = 24;

/// The highest figure of each of the last hours.
#[derive(Debug, Default)]
pub(super) struct Peak(VecDeque<(Instant, f64)>);

impl Peak {
    /// Notes a figure; returns the highest of the last day.
    pub(super) fn note(&mut self, figure: f64, now: Instant) -> f64 {
        match self.0.back_mut() {
            Some((begun, highest)) if now - *begun < HOUR => *highest = highest.max(figure),
            Some(_) | None => self.0.push_back((now, figure)),
        }
        while self.0.len() > HOURS {
            self.0.pop_front();
        }
        self.0
            .iter()
            .map(|(_, highest)| *highest)
            .fold(0.0, f64::max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peak_is_remembered_for_a_day() {
        let mut peak = Peak::default();
        let at = |hours: u32| Instant::START + HOUR * hours;
        peak.note(90.0, at(0));
        for hour in 1..24 {
            assert!((peak.note(10.0, at(hour)) - 90.0).abs() < 0.01, "{hour}");
        }
        assert!((peak.note(10.0, at(24)) - 10.0).abs() < 0.01);
    }
}
