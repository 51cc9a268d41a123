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

/// The encoded values of all metric series, for one interval at one resolution (retention tier).
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Frame {
    /// The retention tier, which determines the cell format.
    pub tier: Tier,
    /// Start of the interval, in Unix seconds.
    pub start: u64,
    /// Length of the interval, in seconds.
    pub step: u32,
    /// The IDs of the series in this frame, in ascending order.
    pub ids: Arc<[SeriesId]>,
    /// The encoded values, one fixed-size cell for each of `ids`, in the same order.
    pub cells: Vec<u8>,
}

/// The size in bytes of one cell (the encoded values of one series for one interval) in the retention `tier`.
pub const fn cell_size_bytes(tier: Tier) -> usize {
    match tier {
        Tier::Short => 10,
        Tier::Intermediate | Tier::Long => 20,
    }
}

/// Estimates the disk space in bytes of a full retention tier with `series` series.
pub fn estimated_disk_bytes(retention: Retention, series: usize) -> u64 {
    let frame = u64::try_from(series * cell_size_bytes(retention.tier)).unwrap_or(u64::MAX);
    let whole = frame
        .saturating_add(16)
        .saturating_mul(retention.points_per_series());
    // Overhead: old data is deleted one segment at a time, and each segment lists its series.
    whole + whole / 16
}

impl Frame {
    /// Encodes `buckets` as the frame of the `step` seconds from `start`.
    pub fn new(tier: Tier, start: u64, step: u32, buckets: &BTreeMap<SeriesId, Bucket>) -> Self {
        let mut cells = Vec::with_capacity(buckets.len() * cell_size_bytes(tier));
        for bucket in buckets.values() {
            encode_cell(&mut cells, tier, bucket);
        }
        Self {
            tier,
            start,
            step,
            ids: buckets.keys().copied().collect(),
            cells,
        }
    }

    /// End of the interval, in Unix seconds.
    pub fn end_unix_s(&self) -> u64 {
        self.start.saturating_add(self.step.into())
    }

    /// Whether the frame satisfies the invariants of [`Frame::new`]. A frame received from the peer may not.
    pub fn is_well_formed(&self) -> bool {
        self.step > 0
            && self.cells.len() == self.ids.len() * cell_size_bytes(self.tier)
            && self.ids.is_sorted_by(|one, next| one < next)
    }

    /// Decodes the bucket in `cell`. Returns `None` if the bytes are not a valid cell.
    pub fn decode_cell(tier: Tier, cell: &[u8]) -> Option<Bucket> {
        let (&[a, b, c, d, e, f], rest) = cell.split_first_chunk()?;
        let latest_value = f64::from_le_bytes([0, 0, a, b, c, d, e, f]);
        let float = |at: usize| {
            let bytes = rest.get(at..)?.first_chunk()?;
            Some(f64::from(f32::from_le_bytes(*bytes)))
        };
        if tier == Tier::Short {
            // For a gauge, the sample equals `last`, which is stored with more precision.
            let is_last = rest.first_chunk() == Some(&to_f32_bytes(latest_value));
            let observed = if is_last { latest_value } else { float(0)? };
            return Some(Bucket::from_sample(observed, latest_value));
        }
        let count = u16::from_le_bytes(*rest.get(12..)?.first_chunk()?).into();
        (count > 0).then_some(Bucket {
            sum: float(0)?,
            min: float(4)?,
            max: float(8)?,
            count,
            latest_value,
        })
    }
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "only seven digits are stored"
)]
fn to_f32_bytes(value: f64) -> [u8; 4] {
    (value as f32).to_le_bytes()
}

fn encode_cell(cells: &mut Vec<u8>, tier: Tier, bucket: &Bucket) {
    let [_, _, last @ ..] = bucket.latest_value.to_le_bytes();
    cells.extend_from_slice(&last);
    cells.extend_from_slice(&to_f32_bytes(bucket.sum));
    if tier != Tier::Short {
        cells.extend_from_slice(&to_f32_bytes(bucket.min));
        cells.extend_from_slice(&to_f32_bytes(bucket.max));
        let count = u16::try_from(bucket.count).unwrap_or(u16::MAX);
        cells.extend_from_slice(&count.to_le_bytes());
    }
}

/// Aggregates the metric frames of one retention tier into one frame of the next coarser tier.
#[derive(Debug, Default)]
pub struct FrameAggregator {
    merged: BTreeMap<SeriesId, Bucket>,
    /// The series of the previous frame. Consecutive frames nearly always have the same series, so
    /// `current_buckets` accumulates them by index.
    ids: Arc<[SeriesId]>,
    current_buckets: Vec<Option<Bucket>>,
}

impl FrameAggregator {
    /// Adds the next frame, in time order, to the roll-up.
    pub fn add(&mut self, frame: &Frame) {
        if !Arc::ptr_eq(&self.ids, &frame.ids) && self.ids != frame.ids {
            self.merge_current_buckets();
            self.ids = Arc::clone(&frame.ids);
            self.current_buckets = vec![None; frame.ids.len()];
        }
        let cells = frame.cells.chunks_exact(cell_size_bytes(frame.tier));
        for (sum, cell) in self.current_buckets.iter_mut().zip(cells) {
            if let Some(later) = Frame::decode_cell(frame.tier, cell) {
                *sum = Some(sum.map_or(later, |sum| sum.merge(later)));
            }
        }
    }

    /// Returns the merged bucket of each series that occurred in any added frame.
    pub fn finish(mut self) -> BTreeMap<SeriesId, Bucket> {
        self.merge_current_buckets();
        self.merged
    }

    fn merge_current_buckets(&mut self) {
        for (id, later) in self.ids.iter().zip(self.current_buckets.drain(..)) {
            if let Some(later) = later {
                self.merged
                    .entry(*id)
                    .and_modify(|sum| *sum = sum.merge(later))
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
        fn counter_value_round_trips_exactly_through_a_frame(latest_value in 0_u32.., factor in 1_u8..30, count in 1_u16..) {
            let latest_value = f64::from(latest_value) * f64::from(factor);
            let bucket = Bucket { min: 0.5, max: 9.0, sum: 70.0, count: count.into(), latest_value };
            let frame = Frame::new(Tier::Long, 0, 1, &[(SeriesId(1), bucket)].into());
            prop_assert!(frame.is_well_formed());
            prop_assert_eq!(Frame::decode_cell(Tier::Long, &frame.cells), Some(bucket));
        }

        #[test]
        fn arbitrary_cell_bytes_decode_to_a_valid_bucket_or_none(cell: Vec<u8>) {
            for tier in Tier::ALL {
                prop_assert!(Frame::decode_cell(tier, &cell).is_none_or(|it| it.count > 0 && cell.len() >= cell_size_bytes(tier)));
            }
        }
    }

    #[test]
    fn large_gauge_keeps_full_precision_in_the_short_tier() {
        let (term, mut cell) = (
            Bucket::from_sample(1_798_351_574.0, 1_798_351_574.0),
            Vec::new(),
        );
        encode_cell(&mut cell, Tier::Short, &term);
        assert_eq!(Frame::decode_cell(Tier::Short, &cell), Some(term));
    }
}
