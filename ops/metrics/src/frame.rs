//! Encodes all series of one interval as fixed-size cells, so that each series can be read on its own.
//!
//! ```text
//! short     last (48 bits)  observed (f32)                          10 bytes
//! coarser   last (48 bits)  sum (f32)  min (f32)  max (f32)  count  20 bytes
//! ```
//! All fields are little-endian. `last` is an f64 without its lowest 16 bits, so integers are exact up to 1.3
//! × 10^11. The other values keep seven digits. This fits 180 days of 20,000 series into 2 GiB.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use types::retention::{Retention, Tier};

use crate::{Bucket, SeriesId};

/// One interval of one tier.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Frame {
    /// Whose cells these are.
    pub tier: Tier,
    /// When it begins.
    pub start: u64,
    /// How many seconds it stands for.
    pub step: u32,
    /// Ascending.
    pub ids: Arc<[SeriesId]>,
    /// One for each of them.
    pub cells: Vec<u8>,
}

/// How long a cell of `tier` is.
pub const fn cell_bytes(tier: Tier) -> usize {
    match tier {
        Tier::Short => 10,
        Tier::Intermediate | Tier::Long => 20,
    }
}

/// About how much a tier takes of a disk once it is full with so many `series`.
pub fn bytes_of(retention: Retention, series: usize) -> u64 {
    let frame = u64::try_from(series * cell_bytes(retention.tier)).unwrap_or(u64::MAX);
    let whole = frame.saturating_add(16).saturating_mul(retention.points());
    // What is too old goes a segment at a time, and each segment names its series.
    whole + whole / 16
}

impl Frame {
    /// The frame of these buckets.
    pub fn new(tier: Tier, start: u64, step: u32, buckets: &BTreeMap<SeriesId, Bucket>) -> Self {
        let mut cells = Vec::with_capacity(buckets.len() * cell_bytes(tier));
        for bucket in buckets.values() {
            write(&mut cells, tier, bucket);
        }
        Self {
            tier,
            start,
            step,
            ids: buckets.keys().copied().collect(),
            cells,
        }
    }

    /// When it ends.
    pub fn end(&self) -> u64 {
        self.start.saturating_add(self.step.into())
    }

    /// Whether it is what [`Frame::new`] makes; one from another node need not be.
    pub fn is_well_formed(&self) -> bool {
        self.step > 0
            && self.cells.len() == self.ids.len() * cell_bytes(self.tier)
            && self.ids.is_sorted_by(|one, next| one < next)
    }

    /// The bucket in one cell; `None` for bytes that are none.
    pub fn read(tier: Tier, cell: &[u8]) -> Option<Bucket> {
        let (&[a, b, c, d, e, f], rest) = cell.split_first_chunk()?;
        let last = f64::from_le_bytes([0, 0, a, b, c, d, e, f]);
        let float = |at: usize| {
            Some(f64::from(f32::from_le_bytes(
                *rest.get(at..)?.first_chunk()?,
            )))
        };
        if tier == Tier::Short {
            // A gauge is its last value, which has more digits.
            let is_last = rest.first_chunk() == Some(&narrow(last));
            return Some(Bucket::of(if is_last { last } else { float(0)? }, last));
        }
        let count = u16::from_le_bytes(*rest.get(12..)?.first_chunk()?).into();
        (count > 0).then_some(Bucket {
            sum: float(0)?,
            min: float(4)?,
            max: float(8)?,
            count,
            last,
        })
    }
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "seven digits are what is kept"
)]
fn narrow(figure: f64) -> [u8; 4] {
    (figure as f32).to_le_bytes()
}

fn write(cells: &mut Vec<u8>, tier: Tier, bucket: &Bucket) {
    let [_, _, last @ ..] = bucket.last.to_le_bytes();
    cells.extend_from_slice(&last);
    cells.extend_from_slice(&narrow(bucket.sum));
    if tier != Tier::Short {
        cells.extend_from_slice(&narrow(bucket.min));
        cells.extend_from_slice(&narrow(bucket.max));
        cells.extend_from_slice(
            &u16::try_from(bucket.count)
                .unwrap_or(u16::MAX)
                .to_le_bytes(),
        );
    }
}

/// Accumulates frames of one tier into one frame of the next.
#[derive(Debug, Default)]
pub struct RollUp {
    done: BTreeMap<SeriesId, Bucket>,
    /// Frames in a row nearly always have the same series: those are added up by their place.
    ids: Arc<[SeriesId]>,
    row: Vec<Option<Bucket>>,
}

impl RollUp {
    /// Takes the next frame.
    pub fn add(&mut self, frame: &Frame) {
        if !Arc::ptr_eq(&self.ids, &frame.ids) && self.ids != frame.ids {
            self.settle();
            self.ids = Arc::clone(&frame.ids);
            self.row = vec![None; frame.ids.len()];
        }
        for (sum, cell) in self
            .row
            .iter_mut()
            .zip(frame.cells.chunks_exact(cell_bytes(frame.tier)))
        {
            if let Some(later) = Frame::read(frame.tier, cell) {
                *sum = Some(sum.map_or(later, |sum| sum.and(later)));
            }
        }
    }

    /// Each series that was in any of them.
    pub fn finish(mut self) -> BTreeMap<SeriesId, Bucket> {
        self.settle();
        self.done
    }

    fn settle(&mut self) {
        for (id, later) in self.ids.iter().zip(self.row.drain(..)) {
            if let Some(later) = later {
                self.done
                    .entry(*id)
                    .and_modify(|sum| *sum = sum.and(later))
                    .or_insert(later);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_counter_comes_back_exactly(last in 0_u32.., factor in 1_u8..30, count in 1_u16..) {
            let last = f64::from(last) * f64::from(factor);
            let bucket = Bucket { min: 0.5, max: 9.0, sum: 70.0, count: count.into(), last };
            let frame = Frame::new(Tier::Long, 0, 1, &[(SeriesId(1), bucket)].into());
            prop_assert!(frame.is_well_formed());
            prop_assert_eq!(Frame::read(Tier::Long, &frame.cells), Some(bucket));
        }

        #[test]
        fn any_bytes_are_a_bucket_or_none(cell: Vec<u8>) {
            for tier in Tier::ALL {
                prop_assert!(Frame::read(tier, &cell).is_none_or(|it| it.count > 0 && cell.len() >= cell_bytes(tier)));
            }
        }
    }

    #[test]
    fn a_large_gauge_keeps_its_last_digit_in_the_short_tier() {
        let (term, mut cell) = (Bucket::of(1_798_351_574.0, 1_798_351_574.0), Vec::new());
        write(&mut cell, Tier::Short, &term);
        assert_eq!(Frame::read(Tier::Short, &cell), Some(term));
    }
}
