//! Protects the history from a clock that is ahead for a short time.
//!
//! A step forward looks like an outage: it leaves a gap in the short tier. A recent gap does not count towards the age
//! of older samples. If the clock returns into it, the samples after it are discarded, so that recording can continue.

use std::io;
use std::ops::Range;

use types::retention::{Retention, Tier};

use super::Store;

/// Shorter gaps are ignored.
const MIN_GAP_S: u64 = 300;
/// A gap is recent until the samples after it cover this time.
const RECENT_S: u64 = 3_600;

impl Store {
    /// The time to pass to [`Store::expire`]: `now` without the recent gaps, if the newest sample ends at `now`.
    pub fn expiry_time(&self, now: u64) -> u64 {
        if self.segments_of(Tier::Short).end() != now {
            return now;
        }
        now.saturating_sub(self.recent_gaps().map(|gap| gap.end - gap.start).sum())
    }

    /// Discards the frames that end after `now`, if `now` is in a recent gap.
    pub fn discard_future(&mut self, now: u64, tiers: &[Retention]) -> io::Result<()> {
        let has_now = |gap: Range<u64>| (gap.start..gap.end - MIN_GAP_S).contains(&now);
        if !self.recent_gaps().any(has_now) {
            return Ok(());
        }
        // The short tier is last, so that its gap remains after a failure.
        for (retention, stored) in tiers.iter().zip(&mut self.tier_segments).rev() {
            while let Some(segment) = stored.segments.last().filter(|_| stored.end() > now) {
                let frames = segment.frames(0..now);
                let kept: Vec<_> = frames.filter(|it| it.end() <= now).collect();
                segment.delete()?;
                stored.segments.pop();
                kept.iter()
                    .try_for_each(|it| stored.append(it, *retention))?;
            }
        }
        Ok(())
    }

    fn recent_gaps(&self) -> impl Iterator<Item = Range<u64>> {
        let times = || self.segments_of(Tier::Short).times().rev();
        let gaps = times()
            .zip(times().skip(1))
            .scan(0, |covered, (later, earlier)| {
                *covered += later.end - later.start;
                (*covered <= RECENT_S).then_some(earlier.end..later.start)
            });
        gaps.filter(|gap| gap.end.saturating_sub(gap.start) > MIN_GAP_S)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use metrics::{Reading, Sampler, Series};
    use types::stat::Kind;

    use super::*;

    const NOW: u64 = 1_800_000_000;
    const YEAR: u64 = 365 * 86_400;

    /// Takes one sample a minute after `start`, and returns the times of each tier.
    fn record(store: &mut Store, start: u64, minutes: u64) -> [Range<u64>; 3] {
        let tiers = [
            (Tier::Short, 1, 2),
            (Tier::Intermediate, 2, 24),
            (Tier::Long, 4, 2_400),
        ]
        .map(|(tier, minutes, hours)| Retention {
            tier,
            interval: Duration::from_mins(minutes),
            duration: Duration::from_hours(hours),
        });
        let series = Series {
            metric: "load".to_owned(),
            labels: Vec::new(),
        };
        let readings = [Reading {
            series: series.clone(),
            kind: Kind::Gauge,
            value: 1_u16.into(),
        }];
        for now in (1..=minutes).map(|it| start + it * 60) {
            store.discard_future(now, &tiers).unwrap();
            let sample = Sampler::default().sample(now, 60, &readings);
            let _refused_in_the_past =
                store.record(&sample, std::iter::once(&series), &tiers, |_| Tier::Long);
            store.expire(store.expiry_time(now), &tiers);
        }
        Tier::ALL.map(|tier| store.usage(tier).since.unwrap()..store.segments_of(tier).end())
    }

    #[test]
    fn history_survives_a_short_excursion_and_expires_after_a_long_outage() {
        for wrong in [0, NOW - 480, NOW + 86_400, NOW + YEAR] {
            let directory = tempfile::tempdir().unwrap();
            let mut store = Store::open(directory.path());
            record(&mut store, NOW, 12);
            record(&mut store, wrong, 12);
            record(&mut store, NOW + 24 * 60, 4);
            let mut store = Store::open(directory.path());
            for time in record(&mut store, NOW + 28 * 60, 8) {
                assert_eq!(time, NOW..NOW + 36 * 60, "{wrong}");
            }
            assert!(
                record(&mut store, NOW + YEAR, 64)
                    .iter()
                    .all(|it| it.start == NOW + YEAR)
            );
        }
    }
}
