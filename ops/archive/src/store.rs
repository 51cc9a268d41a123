//! Stores one node's metric history, sampled locally or replicated from the peer.
//!
//! A coarser frame is rolled up from the finer frames on disk when its interval ends. A crash therefore loses
//! no in-memory aggregate, and a restarted node completes pending roll-ups.

mod clock_steps;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use metrics::{Frame, History, RollUp, Series, SeriesId};
use serde::{Deserialize, Serialize};
use types::retention::{Retention, Tier};

use crate::segment::Segment;
use crate::tier::TierSegments;

/// One node's history.
#[derive(Debug)]
pub struct Store {
    names_file: PathBuf,
    names: BTreeMap<SeriesId, Series>,
    shelves: [TierSegments; 3],
}

/// What a replica already holds, so that only the rest is sent.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Wanted {
    /// Of each tier, where its last frame ends; the end of time for a tier that it does not keep.
    after: [u64; 3],
    /// A sum of the ids that it has names for.
    names: u64,
}

/// A batch of frames sent to a replica.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct FrameBatch {
    series: Vec<Series>,
    frames: Vec<Frame>,
    /// More is waiting.
    pub is_partial: bool,
}

/// How full a tier is.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Usage {
    /// In its newest frame.
    pub series: usize,
    /// On the disk.
    pub bytes: u64,
    /// When its oldest frame begins.
    pub since: Option<u64>,
}

impl Store {
    /// Takes what is readable in `folder`, which is made when there is something to write.
    pub fn open(folder: &Path) -> Self {
        let names_file = folder.join("series.json");
        let names = std::fs::read(&names_file).ok();
        let names: Option<Vec<Series>> =
            names.and_then(|bytes| serde_json::from_slice(&bytes).ok());
        Self {
            names_file,
            names: names
                .into_iter()
                .flatten()
                .map(|it| (it.id(), it))
                .collect(),
            shelves: Tier::ALL.map(|tier| TierSegments::open(folder.join(tier.as_str()), tier)),
        }
    }

    /// Adds the `sample`, whose series are among `series`, and makes the coarser frames that are complete with it, of the
    /// series for which `tier_of` wants them. Fails for a sample from before the last one.
    pub fn record<'a>(
        &mut self,
        sample: &Frame,
        series: impl Iterator<Item = &'a Series>,
        tiers: &[Retention],
        tier_of: impl Fn(&Series) -> Tier,
    ) -> io::Result<()> {
        if sample.start < self.shelf(Tier::Short).end() {
            return Err(io::Error::other("the clock is behind the last sample"));
        }
        self.name(series.filter(|series| sample.ids.binary_search(&series.id()).is_ok()))?;
        self.append(sample, tiers)?;
        for (finer, coarser) in tiers.iter().zip(tiers.iter().skip(1)) {
            while let Some(time) = self
                .next_interval(finer.tier, *coarser)
                .filter(|it| it.end <= sample.end())
            {
                let mut roll_up = RollUp::default();
                self.shelf(finer.tier)
                    .frames(time.clone())
                    .for_each(|frame| roll_up.add(&frame));
                let mut buckets = roll_up.finish();
                buckets.retain(|id, _| {
                    self.names
                        .get(id)
                        .is_some_and(|it| tier_of(it) >= coarser.tier)
                });
                while buckets.len() > Segment::MAX_WIDTH {
                    buckets.pop_last();
                }
                let step = u32::try_from(time.end - time.start).map_err(io::Error::other)?;
                self.append(&Frame::new(coarser.tier, time.start, step, &buckets), tiers)?;
            }
        }
        Ok(())
    }

    /// Deletes what is older than its tier keeps, and tiers that are not among `tiers`. To be called with each sample: it also
    /// goes on with making the long tier quick to read.
    pub fn expire(&mut self, now: u64, tiers: &[Retention]) {
        let [.., long] = &mut self.shelves;
        long.tidy();
        let mut is_less = false;
        for (tier, shelf) in Tier::ALL.into_iter().zip(&mut self.shelves) {
            let kept = tiers.iter().find(|kept| kept.tier == tier);
            is_less |= shelf.forget_until(
                kept.map_or(u64::MAX, |it| now.saturating_sub(it.duration.as_secs())),
            );
        }
        if is_less {
            let mut lists: Vec<_> = self
                .shelves
                .iter()
                .flat_map(|it| &it.segments)
                .map(|it| &it.ids)
                .collect();
            lists.dedup();
            self.names
                .retain(|id, _| lists.iter().any(|ids| ids.binary_search(id).is_ok()));
        }
    }

    /// Every series of which something is kept.
    pub fn series(&self) -> impl Iterator<Item = &Series> {
        self.names.values()
    }

    /// `series` during `time`: from `tier` as far as that goes, and from the finer ones behind it.
    pub fn history(&self, series: &Series, mut time: Range<u64>, tier: Tier) -> History {
        let (id, mut points) = (series.id(), Vec::new());
        for tier in Tier::ALL.into_iter().rev().filter(|finer| *finer <= tier) {
            for segment in &self.shelf(tier).segments {
                points.extend(segment.points(id, &time));
            }
            time.start = points.last().map_or(time.start, |last| last.time.end);
        }
        History(points)
    }

    /// How full `tier` is.
    pub fn usage(&self, tier: Tier) -> Usage {
        let of = self.shelf(tier);
        Usage {
            series: of.segments.last().map_or(0, |newest| newest.ids.len()),
            bytes: of.segments.iter().map(Segment::bytes).sum(),
            since: of.times().next().map(|time| time.start),
        }
    }

    /// What this copy has.
    pub fn wanted(&self, now: u64, tiers: &[Retention]) -> Wanted {
        let after = |tier| {
            let kept = tiers.iter().find(|kept| kept.tier == tier);
            kept.map_or(u64::MAX, |it| {
                self.shelf(tier)
                    .end()
                    .max(now.saturating_sub(it.duration.as_secs()))
            })
        };
        Wanted {
            after: Tier::ALL.map(after),
            names: self.names_sum(),
        }
    }

    /// What a copy lacks, oldest first, as far as about `most` bytes go.
    pub fn ship(&self, wanted: Wanted, most: usize) -> FrameBatch {
        let (mut shipment, mut bytes) = (FrameBatch::default(), 0);
        let lacking = self
            .shelves
            .iter()
            .zip(wanted.after)
            .flat_map(|(shelf, after)| shelf.frames(after..u64::MAX));
        for frame in lacking {
            if bytes >= most {
                shipment.is_partial = true;
                break;
            }
            bytes += size_of::<Frame>() + frame.cells.len() + size_of_val(&*frame.ids);
            shipment.frames.push(frame);
        }
        if wanted.names != self.names_sum() {
            let ids: BTreeSet<_> = shipment
                .frames
                .iter()
                .flat_map(|frame| frame.ids.iter())
                .collect();
            shipment.series = ids
                .into_iter()
                .filter_map(|id| self.names.get(id).cloned())
                .collect();
        }
        shipment
    }

    /// Adds what was shipped, as far as it is new and makes sense.
    pub fn receive(&mut self, shipment: &FrameBatch, tiers: &[Retention]) -> io::Result<()> {
        self.name(shipment.series.iter())?;
        for frame in &shipment.frames {
            let fits = frame.is_well_formed() && frame.ids.len() <= Segment::MAX_WIDTH;
            if fits && frame.start >= self.shelf(frame.tier).end() {
                self.append(frame, tiers)?;
            }
        }
        Ok(())
    }

    /// The first interval of `coarser` that it lacks and that `finer` has something of.
    fn next_interval(&self, finer: Tier, coarser: Retention) -> Option<Range<u64>> {
        let (done, step) = (
            self.shelf(coarser.tier).end(),
            coarser.interval.as_secs().max(1),
        );
        let first = self
            .shelf(finer)
            .times()
            .rev()
            .take_while(|time| time.start >= done)
            .last()?;
        let start = first.start - first.start % step;
        // After a change of the interval the first one is shorter.
        Some(start.max(done)..start + step)
    }

    fn append(&mut self, frame: &Frame, tiers: &[Retention]) -> io::Result<()> {
        let mut kept = tiers.iter().zip(&mut self.shelves);
        let found = kept.find(|(retention, _)| retention.tier == frame.tier);
        found.map_or(Ok(()), |(retention, shelf)| shelf.append(frame, *retention))
    }

    /// Writes the names down if there are new ones: before any frame that needs them.
    fn name<'a>(&mut self, series: impl Iterator<Item = &'a Series>) -> io::Result<()> {
        let new: Vec<_> = series
            .filter(|it| !self.names.contains_key(&it.id()))
            .collect();
        if new.is_empty() && (self.names.is_empty() || self.names_file.exists()) {
            return Ok(());
        }
        let all: Vec<_> = self.names.values().chain(new.iter().copied()).collect();
        crate::journal::replace(&self.names_file, &serde_json::to_vec(&all)?)?;
        self.names
            .extend(new.into_iter().map(|it| (it.id(), it.clone())));
        Ok(())
    }

    fn names_sum(&self) -> u64 {
        self.names.keys().fold(0, |sum, id| sum.wrapping_add(id.0))
    }

    const fn shelf(&self, tier: Tier) -> &TierSegments {
        let [short, intermediate, long] = &self.shelves;
        match tier {
            Tier::Short => short,
            Tier::Intermediate => intermediate,
            Tier::Long => long,
        }
    }
}
