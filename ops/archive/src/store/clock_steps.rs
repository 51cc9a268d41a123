//! Protects the metric history from a clock that is ahead for a short time.
//!
//! A forward step looks like an outage: it leaves a gap in the short tier. A recent gap does not count towards the age
//! of older samples. If the clock is set back into the gap, the samples after the gap are discarded, so that recording
//! can continue.

use std::io;
use std::ops::Range;

use types::retention::{Retention, Tier};

use super::HistoryStore;

/// The length in seconds above which a gap between samples may be a clock step.
const MIN_SUSPECTED_CLOCK_STEP_S: u64 = 300;
/// A gap between samples counts as recent until the samples after it cover this many seconds.
const CLOCK_STEP_LOOKBACK_S: u64 = 3_600;

impl HistoryStore {
    /// The time to pass to [`HistoryStore::delete_expired_segments`]: `now` minus the length of the recent gaps between
    /// samples, which may be steps of the clock. If the newest sample does not end at `now`, returns `now` unchanged.
    pub fn now_without_clock_steps(&self, now: u64) -> u64 {
        if self.segments_of(Tier::Short).end_time() != now {
            return now;
        }
        now.saturating_sub(
            self.recent_suspected_clock_steps()
                .map(|gap| gap.end - gap.start)
                .sum(),
        )
    }

    /// Discards the frames that end after `now`, if the clock was set back into a recent gap between samples.
    pub fn discard_future_frames(&mut self, now: u64, tiers: &[Retention]) -> io::Result<()> {
        let has_now =
            |gap: Range<u64>| (gap.start..gap.end - MIN_SUSPECTED_CLOCK_STEP_S).contains(&now);
        if !self.recent_suspected_clock_steps().any(has_now) {
            return Ok(());
        }
        // The short tier is last, so that its gap remains after a failure.
        for (retention, stored) in tiers.iter().zip(&mut self.tier_segments).rev() {
            while let Some(segment) = stored.segments.last().filter(|_| stored.end_time() > now) {
                let frames = segment.frames(0..now);
                let kept: Vec<_> = frames.filter(|it| it.end_unix_s() <= now).collect();
                segment.delete()?;
                stored.segments.pop();
                kept.iter()
                    .try_for_each(|it| stored.append(it, *retention))?;
            }
        }
        Ok(())
    }

    fn recent_suspected_clock_steps(&self) -> impl Iterator<Item = Range<u64>> {
        let times = || self.segments_of(Tier::Short).frame_times().rev();
        let pairs = times().zip(times().skip(1));
        let gaps = pairs.scan(0, |covered, (later, earlier)| {
            *covered += later.end - later.start;
            (*covered <= CLOCK_STEP_LOOKBACK_S).then_some(earlier.end..later.start)
        });
        gaps.filter(|gap| gap.end.saturating_sub(gap.start) > MIN_SUSPECTED_CLOCK_STEP_S)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use metrics::{Reading, Sampler, Series};
    use types::stat::MetricKind;

    use super::*;

    const NOW_UNIX_S: u64 = 1_800_000_000;
    const YEAR_S: u64 = 365 * 86_400;

    /// Records one sample per minute after `start`, and returns the time range that each tier covers.
    fn record_minutes(store: &mut HistoryStore, start: u64, minutes: u64) -> [Range<u64>; 3] {
        let tiers = [
            (Tier::Short, 1, 2),
            (Tier::Intermediate, 2, 24),
            (Tier::Long, 4, 2_400),
        ]
        .map(|(tier, minutes, hours)| Retention {
            tier,
            interval: Duration::from_mins(minutes),
            keep_for: Duration::from_hours(hours),
        });
        let series = Series {
            metric: "load".to_owned(),
            labels: Vec::new(),
        };
        let readings = [Reading {
            series: series.clone(),
            kind: MetricKind::Gauge,
            value: 1_u16.into(),
        }];
        for now in (1..=minutes).map(|it| start + it * 60) {
            store.discard_future_frames(now, &tiers).unwrap();
            let sample = Sampler::default().sample(now, 60, &readings);
            let _refused_in_the_past =
                store.record(&sample, std::iter::once(&series), &tiers, |_| Tier::Long);
            store.delete_expired_segments(store.now_without_clock_steps(now), &tiers);
        }
        Tier::ALL.map(|tier| {
            store.usage(tier).oldest_unix_s.unwrap()..store.segments_of(tier).end_time()
        })
    }

    #[test]
    fn history_survives_a_brief_clock_step_and_expires_after_a_long_outage() {
        for wrong in [
            0,
            NOW_UNIX_S - 480,
            NOW_UNIX_S + 86_400,
            NOW_UNIX_S + YEAR_S,
        ] {
            let directory = tempfile::tempdir().unwrap();
            let mut store = HistoryStore::open(directory.path());
            record_minutes(&mut store, NOW_UNIX_S, 12);
            record_minutes(&mut store, wrong, 12);
            record_minutes(&mut store, NOW_UNIX_S + 24 * 60, 4);
            let mut store = HistoryStore::open(directory.path());
            for time in record_minutes(&mut store, NOW_UNIX_S + 28 * 60, 8) {
                assert_eq!(time, NOW_UNIX_S..NOW_UNIX_S + 36 * 60, "{wrong}");
            }
            assert!(
                record_minutes(&mut store, NOW_UNIX_S + YEAR_S, 64)
                    .iter()
                    .all(|it| it.start == NOW_UNIX_S + YEAR_S)
            );
        }
    }
}
