//! Keeps the metric history and its recording intact when the clock is stepped.
//!
//! A forward step looks like an outage, and leaves a gap. After a step back into a gap, either date may be the wrong
//! one, so the later frames are set aside and recording continues. They return if the clock steps forward again, and
//! are deleted as new samples cover their time.

use std::io;

use types::retention::{Retention, Tier};

use super::{FrameBatch, HistoryStore};
use crate::tier::TierSegments;

/// The length in seconds above which a gap between samples may be a clock step.
const MIN_CLOCK_STEP_S: u64 = 300;
/// The same for a step to before the first sample, which would set the whole history aside.
const MIN_CLOCK_STEP_BEFORE_HISTORY_S: u64 = 900;

impl HistoryStore {
    /// Prepares the store for a sample that begins at `now`. Call it before each sample.
    pub fn follow_clock(&mut self, now: u64, tiers: &[Retention]) -> io::Result<()> {
        let end = self.segments_of(Tier::Short).end_time();
        if now > end.saturating_add(MIN_CLOCK_STEP_S) {
            for (retention, stored, set_aside) in self.tiers_coarsest_first(tiers) {
                stored.take_segments_before(now, set_aside, retention)?;
            }
        } else if now < end && self.is_in_gap(now) {
            for (retention, stored, set_aside) in self.tiers_coarsest_first(tiers) {
                stored.move_frames_after(now, set_aside, retention)?;
            }
        } else {
            for set_aside in &mut self.set_aside {
                set_aside.delete_segments_ended_by(now.min(end));
            }
        }
        Ok(())
    }

    /// The short tier is last, so that a step is repeated after a failure.
    fn tiers_coarsest_first<'a>(
        &'a mut self,
        tiers: &'a [Retention],
    ) -> impl Iterator<Item = (Retention, &'a mut TierSegments, &'a mut TierSegments)> {
        let stores = self.tier_segments.iter_mut().zip(&mut self.set_aside);
        let all = tiers.iter().zip(stores).rev();
        all.map(|(retention, (stored, set_aside))| (*retention, stored, set_aside))
    }

    /// Whether no tier has a frame that begins soon after `now`.
    fn is_in_gap(&self, now: u64) -> bool {
        let tiers = || self.tier_segments.iter();
        let is_short = |it: &TierSegments| it.tier == Tier::Short;
        let has_earlier =
            |it: &TierSegments| it.frame_times().next().is_some_and(|it| it.end <= now);
        let margin = if tiers().any(has_earlier) {
            MIN_CLOCK_STEP_S
        } else {
            MIN_CLOCK_STEP_BEFORE_HISTORY_S
        };
        tiers().all(|stored| {
            // A coarse frame can span the start of a gap.
            let mut later = stored
                .frame_times()
                .filter(|it| it.start >= now || is_short(stored) && it.end > now);
            later.next().is_none_or(|next| {
                next.start.saturating_sub(now) > margin.max(next.end - next.start)
            })
        })
    }
}

impl FrameBatch {
    /// Removes the frames that are in the future at `now`. A later fetch brings them again.
    pub fn defer_future_frames(&mut self, now: u64) {
        let (before, latest) = (self.frames.len(), now.saturating_add(MIN_CLOCK_STEP_S));
        self.frames.retain(|it| it.end_unix_s() <= latest);
        self.is_partial &= self.frames.len() == before;
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;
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
            store.follow_clock(now - 60, &tiers).unwrap();
            let sample = Sampler::default().sample(now, 60, &readings);
            let _refused_in_the_past =
                store.record(&sample, std::iter::once(&series), &tiers, |_| Tier::Long);
            store.delete_expired_segments(&tiers);
        }
        Tier::ALL.map(|tier| {
            store.usage(tier).oldest_unix_s.unwrap()..store.segments_of(tier).end_time()
        })
    }

    #[test]
    fn history_survives_a_brief_clock_step() {
        for wrong in [NOW_UNIX_S - 480, NOW_UNIX_S + 86_400, NOW_UNIX_S + YEAR_S] {
            let directory = tempfile::tempdir().unwrap();
            let mut store = HistoryStore::open(directory.path());
            record_minutes(&mut store, NOW_UNIX_S, 12);
            record_minutes(&mut store, wrong, 12);
            record_minutes(&mut store, NOW_UNIX_S + 24 * 60, 4);
            let mut store = HistoryStore::open(directory.path());
            for time in record_minutes(&mut store, NOW_UNIX_S + 28 * 60, 8) {
                assert_eq!(time, NOW_UNIX_S..NOW_UNIX_S + 36 * 60, "{wrong}");
            }
        }
    }

    /// The number of samples that the long tier and the finer ones hold for `time`.
    fn sample_count(store: &HistoryStore, time: Range<u64>) -> u64 {
        let series = store.series().next().unwrap();
        let all = store.history(series, time, Tier::Long).merged_bucket();
        all.map_or(0, |it| it.count.into())
    }

    #[test]
    fn a_clock_that_is_wrong_for_hours_erases_nothing_and_recording_resumes() {
        let (day, hours) = (86_400, 3 * 3_600);
        for wrong in [
            0,
            NOW_UNIX_S - day,
            NOW_UNIX_S + day,
            NOW_UNIX_S + 9 * YEAR_S,
        ] {
            let directory = tempfile::tempdir().unwrap();
            let mut store = HistoryStore::open(directory.path());
            record_minutes(&mut store, NOW_UNIX_S, 30);
            record_minutes(&mut store, wrong, 180);
            let (mut store, corrected) = (
                HistoryStore::open(directory.path()),
                NOW_UNIX_S + hours + 3_600,
            );
            record_minutes(&mut store, corrected, 8);
            for store in [store, HistoryStore::open(directory.path())] {
                assert_eq!(sample_count(&store, NOW_UNIX_S..corrected), 30, "{wrong}");
                assert_eq!(sample_count(&store, corrected..u64::MAX), 8, "{wrong}");
            }
        }
    }

    #[test]
    fn a_first_start_with_the_clock_ahead_does_not_stop_recording() {
        let directory = tempfile::tempdir().unwrap();
        let mut store = HistoryStore::open(directory.path());
        record_minutes(&mut store, NOW_UNIX_S + 3_600, 12);
        record_minutes(&mut store, NOW_UNIX_S, 80);
        assert_eq!(sample_count(&store, 0..u64::MAX), 80);
        assert!(store.set_aside.iter().all(|it| it.segments.is_empty()));
    }

    #[test]
    fn history_from_before_an_outage_expires_when_new_samples_fill_its_tier() {
        let directory = tempfile::tempdir().unwrap();
        let (mut store, back) = (HistoryStore::open(directory.path()), NOW_UNIX_S + YEAR_S);
        record_minutes(&mut store, NOW_UNIX_S, 12);
        let starts = record_minutes(&mut store, back, 120).map(|it| it.start);
        assert_eq!(starts, [back, NOW_UNIX_S, NOW_UNIX_S]);
    }
}
