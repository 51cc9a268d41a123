//! Metric sampling, roll-up and history queries. Performs no I/O and reads no clock.
//!
//! ```text
//! readings ─► Sampler ─► Frame ─► FrameAggregator ─► Frame ─► FrameAggregator ─► Frame   (for all series)
//!                        short                       intermediate                long
//!                          └───────────────── one series of each ─────────────────┴──► History: points, gaps, functions
//! ```
//! Times are Unix seconds. Missing samples are reported as gaps, never as zero or interpolated values.

mod bucket;
mod frame;
mod history;
mod sampler;
mod series;

pub use bucket::Bucket;
pub use frame::{Frame, FrameAggregator, cell_size_bytes, estimated_disk_bytes};
pub use history::{AggregateFunction, History, Point};
pub use sampler::{Reading, Sampler};
pub use series::{Series, SeriesId};
