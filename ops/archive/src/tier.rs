//! Manages the segment files of one retention tier.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use metrics::Frame;
use types::retention::{Retention, Tier};

use crate::segment::Segment;

/// Into how many segments a tier's duration is cut: one of them is what it takes of the disk beyond its need.
const SEGMENTS: u64 = 32;

/// The segments of one tier, oldest first. None is empty.
#[derive(Debug)]
pub(crate) struct TierSegments {
    folder: PathBuf,
    pub(crate) segments: Vec<Segment>,
}

impl TierSegments {
    /// Takes what is in `folder`, and deletes files that hold nothing.
    pub(crate) fn open(folder: PathBuf, tier: Tier) -> Self {
        let files = std::fs::read_dir(&folder)
            .into_iter()
            .flatten()
            .flatten()
            .map(|it| it.path());
        let ends_in = |path: &PathBuf, end: &str| path.extension().is_some_and(|it| it == end);
        let (mut paths, others): (Vec<_>, Vec<_>) = files.partition(|path| ends_in(path, "seg"));
        for half_made in others.iter().filter(|path| ends_in(path, "new")) {
            drop(std::fs::remove_file(half_made));
        }
        paths.sort();
        let mut shelf = Self {
            folder,
            segments: Vec::new(),
        };
        let mut paths = paths.into_iter().peekable();
        while let Some(path) = paths.next() {
            let is_damaged = |kind| {
                matches!(
                    kind,
                    io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof
                )
            };
            match Segment::open(path.clone(), tier, shelf.end(), paths.peek().is_none()) {
                Ok(segment) if !segment.times.is_empty() => shelf.push(segment),
                // It may be readable at the next start.
                Err(error) if !is_damaged(error.kind()) => {}
                Ok(_) | Err(_) => drop(std::fs::remove_file(path)),
            }
        }
        shelf
    }

    /// Where its last frame ends; 0 without one.
    pub(crate) fn end(&self) -> u64 {
        self.times().next_back().map_or(0, |time| time.end)
    }

    pub(crate) fn times(&self) -> impl DoubleEndedIterator<Item = &Range<u64>> {
        self.segments.iter().flat_map(|segment| &segment.times)
    }

    pub(crate) fn frames(&self, time: Range<u64>) -> impl Iterator<Item = Frame> {
        self.segments
            .iter()
            .flat_map(move |segment| segment.frames(time.clone()))
    }

    /// Adds a frame that begins at [`TierSegments::end`] or later.
    pub(crate) fn append(&mut self, frame: &Frame, retention: Retention) -> io::Result<()> {
        if let Some(newest) = self.segments.last_mut() {
            let age = newest
                .times
                .first()
                .map_or(0, |first| frame.start - first.start);
            let is_young = age < retention.duration.as_secs() / SEGMENTS;
            if is_young && newest.is_open() && newest.ids == frame.ids {
                match newest.append(frame) {
                    // Somebody has made room: what was there is gone, and the history goes on.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {
                        self.segments.pop();
                    }
                    done => return done,
                }
            } else if newest.is_open() {
                let _or_a_gap_after_a_power_cut = newest.seal();
            }
        }
        let segment = Segment::create(&self.folder, frame)?;
        self.push(segment);
        Ok(())
    }

    /// Deletes the segments that end at `time` or before it; whether there were any.
    pub(crate) fn forget_until(&mut self, time: u64) -> bool {
        let before = self.segments.len();
        let is_old = |segment: &Segment| segment.times.last().is_none_or(|last| last.end <= time);
        self.segments
            .retain(|segment| !is_old(segment) || segment.delete().is_err());
        self.segments.len() < before
    }

    /// Does a small part of making the complete segments quick to read.
    pub(crate) fn tidy(&mut self) {
        let _or_all_are = self
            .segments
            .iter_mut()
            .rev()
            .skip(1)
            .any(Segment::convert_some);
    }

    fn push(&mut self, mut segment: Segment) {
        if let Some(alike) = self.segments.last().filter(|last| last.ids == segment.ids) {
            segment.ids = Arc::clone(&alike.ids);
        }
        self.segments.push(segment);
    }
}
