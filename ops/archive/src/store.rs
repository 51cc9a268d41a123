//! Stores one node's metric history, sampled locally or replicated from the peer.
//!
//! A coarser frame is rolled up from the finer frames on disk when its interval ends. A crash therefore loses
//! no in-memory aggregate, and a restarted node completes pending roll-ups.

mod clock_steps;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use metrics::{Frame, FrameAggregator, History, Series, SeriesId};
use serde::{Deserialize, Serialize};
use types::retention::{Retention, Tier};

use crate::segment::Segment;
use crate::tier::TierSegments;

/// The on-disk metric history of one node.
#[derive(Debug)]
pub struct HistoryStore {
    series_file: PathBuf,
    series_by_id: BTreeMap<SeriesId, Series>,
    tier_segments: [TierSegments; 3],
    /// The frames that were in the future when the clock was set back. They are neither queried nor replicated.
    set_aside: [TierSegments; 3],
}

/// The metric history that a replica already holds, so that only newer frames are sent.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct ReplicaPosition {
    /// For each tier, the end of the replica's last frame; `u64::MAX` for a tier that it does not keep.
    after: [u64; 3],
    /// The wrapping sum of the series IDs whose names the replica has.
    names: u64,
}

/// A batch of metric frames sent to a replica, with the names of their series if it lacks any.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct FrameBatch {
    series: Vec<Series>,
    frames: Vec<Frame>,
    /// Whether more frames remain to be sent.
    pub is_partial: bool,
}

/// The size and time span of one retention tier (the metric history at one resolution).
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct TierUsage {
    /// The number of series in the tier's newest frame.
    pub series_count: usize,
    /// The tier's size on disk, in bytes.
    pub bytes: u64,
    /// The start of the tier's oldest frame, in seconds of Unix time.
    pub oldest_unix_s: Option<u64>,
}

impl HistoryStore {
    /// Loads the readable history in `directory`, which is created on the first write.
    pub fn open(directory: &Path) -> Self {
        let series_file = directory.join("series.json");
        let names = std::fs::read(&series_file).ok();
        let names: Option<Vec<Series>> =
            names.and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let names = names.into_iter().flatten().map(|it| (it.id(), it));
        Self {
            series_file,
            series_by_id: names.collect(),
            tier_segments: Tier::ALL
                .map(|tier| TierSegments::open(directory.join(tier.as_str()), tier)),
            set_aside: Tier::ALL
                .map(|tier| TierSegments::open(directory.join("ahead").join(tier.as_str()), tier)),
        }
    }

    /// Stores `sample`, whose series must be among `series`, and aggregates the frames of the coarser tiers whose
    /// intervals it completes. `tier_of` gives the coarsest tier in which each series is kept.
    ///
    /// Fails if the sample is older than the last one.
    pub fn record<'a>(
        &mut self,
        sample: &Frame,
        series: impl Iterator<Item = &'a Series>,
        tiers: &[Retention],
        tier_of: impl Fn(&Series) -> Tier,
    ) -> io::Result<()> {
        if sample.start < self.segments_of(Tier::Short).end_time() {
            return Err(io::Error::other("the clock is behind the last sample"));
        }
        let sampled = series.filter(|it| sample.ids.binary_search(&it.id()).is_ok());
        self.save_new_series(sampled)?;
        self.append(sample, tiers)?;
        for (finer, coarser) in tiers.iter().zip(tiers.iter().skip(1)) {
            while let Some(time) = self
                .next_roll_up_interval(finer.tier, *coarser)
                .filter(|it| it.end <= sample.end_unix_s())
            {
                let mut roll_up = FrameAggregator::default();
                self.segments_of(finer.tier)
                    .frames(time.clone())
                    .for_each(|frame| roll_up.add(&frame));
                let mut buckets = roll_up.finish();
                let is_kept = |it: &Series| tier_of(it) >= coarser.tier;
                buckets.retain(|id, _| self.series_by_id.get(id).is_some_and(is_kept));
                while buckets.len() > Segment::MAX_SERIES_COUNT {
                    buckets.pop_last();
                }
                let step = u32::try_from(time.end - time.start).map_err(io::Error::other)?;
                self.append(&Frame::new(coarser.tier, time.start, step, &buckets), tiers)?;
            }
        }
        Ok(())
    }

    /// Deletes expired segments, and tiers that are not in `tiers`. Call it with each sample: it also advances the long
    /// tier's conversion to the tiled format.
    pub fn delete_expired_segments(&mut self, tiers: &[Retention]) {
        let [.., long] = &mut self.tier_segments;
        long.step_tile_conversion();
        for stored in &mut self.set_aside {
            // Twice the retention, so that the samples of an earlier wrong date cannot displace a whole history.
            stored.delete_segments_ended_by(stored.expiry_time(tiers, 2));
        }
        self.delete_segments_ended_by(self.expiry_times(tiers));
    }

    /// For each tier, the time up to which its frames have expired. Only recorded time counts, so neither the date nor
    /// an outage expires anything.
    pub fn expiry_times(&self, tiers: &[Retention]) -> [u64; 3] {
        let stored = self.tier_segments.each_ref();
        stored.map(|it| it.expiry_time(tiers, 1))
    }

    /// Deletes each tier's segments that end at or before its time, and forgets the series that have no frames left.
    pub fn delete_segments_ended_by(&mut self, times: [u64; 3]) {
        let mut has_deleted = false;
        for (stored, time) in self.tier_segments.iter_mut().zip(times) {
            has_deleted |= stored.delete_segments_ended_by(time);
        }
        if has_deleted {
            let tiers = self.tier_segments.iter().chain(&self.set_aside);
            let segments = tiers.flat_map(|it| &it.segments);
            let mut lists: Vec<_> = segments.map(|it| &it.ids).collect();
            lists.dedup();
            self.series_by_id
                .retain(|id, _| lists.iter().any(|ids| ids.binary_search(id).is_ok()));
        }
    }

    /// All series with stored data.
    pub fn series(&self) -> impl Iterator<Item = &Series> {
        self.series_by_id.values()
    }

    /// The points of `series` during `time`. They come from `tier`, and from finer tiers for the recent part that
    /// `tier` does not cover yet.
    pub fn history(&self, series: &Series, mut time: Range<u64>, tier: Tier) -> History {
        let (id, mut points) = (series.id(), Vec::new());
        for tier in Tier::ALL.into_iter().rev().filter(|finer| *finer <= tier) {
            for segment in &self.segments_of(tier).segments {
                points.extend(segment.points(id, &time));
            }
            time.start = points.last().map_or(time.start, |last| last.time.end);
        }
        History(points)
    }

    /// The series count, disk usage and oldest frame of `tier`.
    pub fn usage(&self, tier: Tier) -> TierUsage {
        let of = self.segments_of(tier);
        let set_aside = self.set_aside.iter().filter(|it| it.tier == tier);
        let segments = set_aside.chain([of]).flat_map(|it| &it.segments);
        TierUsage {
            series_count: of.segments.last().map_or(0, |newest| newest.ids.len()),
            bytes: segments.map(Segment::size_bytes).sum(),
            oldest_unix_s: of.frame_times().next().map(|time| time.start),
        }
    }

    /// Describes what this replica holds, so that the source sends only newer frames.
    pub fn replica_position(&self, now: u64, tiers: &[Retention]) -> ReplicaPosition {
        let after =
            |tier| expiry_cutoff_unix_s(tier, tiers, now).max(self.segments_of(tier).end_time());
        ReplicaPosition {
            after: Tier::ALL.map(after),
            names: self.series_id_checksum(),
        }
    }

    /// Collects the frames that a replica lacks, oldest first, up to about `max_bytes`.
    pub fn frames_missing_from_replica(
        &self,
        wanted: ReplicaPosition,
        max_bytes: usize,
    ) -> FrameBatch {
        let (mut batch, mut bytes) = (FrameBatch::default(), 0);
        let tiers = self.tier_segments.iter().zip(wanted.after);
        let lacking = tiers.flat_map(|(stored, after)| stored.frames(after..u64::MAX));
        for frame in lacking {
            if bytes >= max_bytes {
                batch.is_partial = true;
                break;
            }
            bytes += size_of::<Frame>() + frame.cells.len() + size_of_val(&*frame.ids);
            batch.frames.push(frame);
        }
        if wanted.names != self.series_id_checksum() {
            let ids: BTreeSet<_> = batch.frames.iter().flat_map(|it| it.ids.iter()).collect();
            let series = ids.into_iter().filter_map(|id| self.series_by_id.get(id));
            batch.series = series.cloned().collect();
        }
        batch
    }

    /// Stores the frames of a replicated batch that are new and well formed.
    pub fn receive(&mut self, batch: &FrameBatch, tiers: &[Retention]) -> io::Result<()> {
        self.save_new_series(batch.series.iter())?;
        for frame in &batch.frames {
            let fits = frame.is_well_formed() && frame.ids.len() <= Segment::MAX_SERIES_COUNT;
            if fits && frame.start >= self.segments_of(frame.tier).end_time() {
                self.append(frame, tiers)?;
            }
        }
        Ok(())
    }

    /// The earliest time interval that the `finer` tier has data for and that is not yet rolled up into the `coarser`
    /// tier.
    fn next_roll_up_interval(&self, finer: Tier, coarser: Retention) -> Option<Range<u64>> {
        let done = self.segments_of(coarser.tier).end_time();
        let step = coarser.interval.as_secs().max(1);
        let times = self.segments_of(finer).frame_times().rev();
        let first = times.take_while(|time| time.start >= done).last()?;
        let start = first.start - first.start % step;
        // After the configured interval changes, the first interval is shorter.
        Some(start.max(done)..start + step)
    }

    fn append(&mut self, frame: &Frame, tiers: &[Retention]) -> io::Result<()> {
        let mut kept = tiers.iter().zip(&mut self.tier_segments);
        let found = kept.find(|(retention, _)| retention.tier == frame.tier);
        found.map_or(Ok(()), |(retention, it)| it.append(frame, *retention))
    }

    /// Saves the names of new series. This must precede any frame that refers to them.
    fn save_new_series<'a>(&mut self, series: impl Iterator<Item = &'a Series>) -> io::Result<()> {
        let known = &self.series_by_id;
        let new = series.filter(|it| !known.contains_key(&it.id()));
        let new: Vec<_> = new.collect();
        if new.is_empty() && (known.is_empty() || self.series_file.exists()) {
            return Ok(());
        }
        let all: Vec<_> = known.values().chain(new.iter().copied()).collect();
        crate::journal::replace_file(&self.series_file, &serde_json::to_vec(&all)?)?;
        self.series_by_id
            .extend(new.into_iter().map(|it| (it.id(), it.clone())));
        Ok(())
    }

    fn series_id_checksum(&self) -> u64 {
        let ids = self.series_by_id.keys();
        ids.fold(0, |sum, id| sum.wrapping_add(id.0))
    }

    const fn segments_of(&self, tier: Tier) -> &TierSegments {
        let [short, intermediate, long] = &self.tier_segments;
        match tier {
            Tier::Short => short,
            Tier::Intermediate => intermediate,
            Tier::Long => long,
        }
    }
}

/// The time up to which a replica does not need the data of `tier`; `u64::MAX` if the tier is not kept.
fn expiry_cutoff_unix_s(tier: Tier, tiers: &[Retention], now: u64) -> u64 {
    let kept = tiers.iter().find(|kept| kept.tier == tier);
    kept.map_or(u64::MAX, |it| now.saturating_sub(it.keep_for.as_secs()))
}
