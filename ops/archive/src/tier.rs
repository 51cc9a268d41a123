//! Manages the segment files of one retention tier.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use metrics::Frame;
use types::retention::{Retention, Tier};

use crate::segment::Segment;

/// The number of segments that a tier's retention time is divided into. Disk usage exceeds the need by at most one
/// segment.
const SEGMENTS_PER_TIER: u64 = 32;

/// The segment files of one retention tier, oldest first. None is empty.
#[derive(Debug)]
pub(crate) struct TierSegments {
    directory: PathBuf,
    pub(crate) tier: Tier,
    pub(crate) segments: Vec<Segment>,
}

impl TierSegments {
    /// Loads the segments in `directory`, and deletes empty, damaged and temporary files.
    pub(crate) fn open(directory: PathBuf, tier: Tier) -> Self {
        let entries = std::fs::read_dir(&directory).into_iter().flatten();
        let files = entries.flatten().map(|it| it.path());
        let ends_in = |path: &PathBuf, end: &str| path.extension().is_some_and(|it| it == end);
        let (mut paths, others): (Vec<_>, Vec<_>) = files.partition(|path| ends_in(path, "seg"));
        for temporary in others.iter().filter(|path| ends_in(path, "new")) {
            drop(std::fs::remove_file(temporary));
        }
        paths.sort();
        let mut stored = Self {
            directory,
            tier,
            segments: Vec::new(),
        };
        let mut paths = paths.into_iter().peekable();
        while let Some(path) = paths.next() {
            let is_damaged =
                |kind| matches!(kind, ErrorKind::InvalidData | ErrorKind::UnexpectedEof);
            let is_newest = paths.peek().is_none();
            match Segment::open(path.clone(), tier, stored.end_time(), is_newest) {
                Ok(segment) if !segment.frame_times.is_empty() => stored.push(segment),
                // Keep the file after an I/O error, because it may be readable at the next start.
                Err(error) if !is_damaged(error.kind()) => {}
                Ok(_) | Err(_) => drop(std::fs::remove_file(path)),
            }
        }
        stored
    }

    /// The end of the tier's last frame, in seconds of Unix time; 0 if it has none.
    pub(crate) fn end_time(&self) -> u64 {
        self.frame_times().next_back().map_or(0, |time| time.end)
    }

    pub(crate) fn frame_times(&self) -> impl DoubleEndedIterator<Item = &Range<u64>> {
        self.segments.iter().flat_map(|it| &it.frame_times)
    }

    pub(crate) fn frames(&self, time: Range<u64>) -> impl Iterator<Item = Frame> {
        let segments = self.segments.iter();
        segments.flat_map(move |segment| segment.frames(time.clone()))
    }

    /// Adds a frame that begins at [`TierSegments::end_time`] or later.
    pub(crate) fn append(&mut self, frame: &Frame, retention: Retention) -> io::Result<()> {
        if let Some(newest) = self.segments.last_mut() {
            let first = newest.frame_times.first();
            let age = first.map_or(0, |it| frame.start - it.start);
            let is_young = age < retention.keep_for.as_secs() / SEGMENTS_PER_TIER;
            if is_young && newest.is_appendable() && newest.ids == frame.ids {
                match newest.append(frame) {
                    // The file was deleted externally, so continue in a new segment.
                    Err(error) if error.kind() == ErrorKind::NotFound => {
                        self.segments.pop();
                    }
                    done => return done,
                }
            } else if newest.is_appendable() {
                let _best_effort = newest.truncate_and_sync();
            }
        }
        let segment = Segment::create(&self.directory, frame)?;
        self.push(segment);
        Ok(())
    }

    /// The latest time after which the frames cover `factor` times the tier's retention; `u64::MAX` if the tier is not
    /// in `tiers`.
    pub(crate) fn expiry_time(&self, tiers: &[Retention], factor: u64) -> u64 {
        let Some(retention) = tiers.iter().find(|it| it.tier == self.tier) else {
            return u64::MAX;
        };
        let mut missing = retention.keep_for.as_secs().saturating_mul(factor);
        let oldest = self.frame_times().rev().find(|time| {
            missing = missing.saturating_sub(time.end - time.start);
            missing == 0
        });
        oldest.map_or(0, |time| time.start)
    }

    /// Moves the frames that end after `time` to `target`. Only a segment that spans `time` is copied.
    pub(crate) fn move_frames_after(
        &mut self,
        time: u64,
        target: &mut Self,
        retention: Retention,
    ) -> io::Result<()> {
        let mut moved = Self {
            directory: target.directory.clone(),
            tier: self.tier,
            segments: Vec::new(),
        };
        let mut result = Ok(());
        while result.is_ok() && self.end_time() > time {
            result = self.move_last_segment_after(time, &mut moved, retention);
        }
        *target = Self::open(moved.directory, self.tier);
        result
    }

    fn move_last_segment_after(
        &mut self,
        time: u64,
        target: &mut Self,
        retention: Retention,
    ) -> io::Result<()> {
        let Some(segment) = self.segments.last_mut() else {
            return Ok(());
        };
        if segment.frame_times.first().is_some_and(|it| it.end > time) {
            segment.move_to(&target.directory)?;
            self.segments.pop();
            return Ok(());
        }
        let frames = segment.frames(0..u64::MAX);
        let (kept, later): (Vec<_>, Vec<_>) = frames.partition(|it| it.end_unix_s() <= time);
        later
            .iter()
            .try_for_each(|it| target.append(it, retention))?;
        segment.delete()?;
        self.segments.pop();
        kept.iter().try_for_each(|it| self.append(it, retention))
    }

    /// Takes over the segments of `source` that begin before `time`, without the frames whose time is already covered.
    pub(crate) fn take_segments_before(
        &mut self,
        time: u64,
        source: &mut Self,
        retention: Retention,
    ) -> io::Result<()> {
        while let Some(segment) = source.segments.first_mut()
            && let Some(start) = segment.frame_times.first().map(|it| it.start)
            && start < time
        {
            if start >= self.end_time() {
                segment.move_to(&self.directory)?;
                self.push(source.segments.remove(0));
            } else {
                for frame in segment.frames(self.end_time()..u64::MAX) {
                    self.append(&frame, retention)?;
                }
                segment.delete()?;
                source.segments.remove(0);
            }
        }
        Ok(())
    }

    /// Deletes the segments that end at or before `time`. Returns whether any was deleted.
    pub(crate) fn delete_segments_ended_by(&mut self, time: u64) -> bool {
        let before = self.segments.len();
        let is_old = |it: &Segment| it.frame_times.last().is_none_or(|last| last.end <= time);
        self.segments
            .retain(|segment| !is_old(segment) || segment.delete().is_err());
        self.segments.len() < before
    }

    /// Runs one step of converting the complete segments to the tiled format.
    pub(crate) fn step_tile_conversion(&mut self) {
        let mut complete = self.segments.iter_mut().rev().skip(1);
        let _had_work = complete.any(Segment::step_tile_conversion);
    }

    fn push(&mut self, mut segment: Segment) {
        if let Some(alike) = self.segments.last().filter(|last| last.ids == segment.ids) {
            segment.ids = Arc::clone(&alike.ids);
        }
        self.segments.push(segment);
    }
}
