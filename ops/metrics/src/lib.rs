//! The history of figures, without a disk and without a clock (observability.md 6).
//!
//! ```text
//! readings ─► Sampler ─► Frame ─► RollUp ─► Frame ─► RollUp ─► Frame      one of each interval, for all series
//!                        short              intermediate       long
//!                          └──────── one series of each ────────┴──► History: points, gaps, functions
//! ```
//! Times are seconds of Unix time. What was not sampled is a gap: never zero, never guessed.

mod bucket;
mod frame;
mod history;
mod sampler;
mod series;

pub use bucket::Bucket;
pub use frame::{Frame, RollUp, bytes_of, cell_bytes};
pub use history::{Function, History, Point};
pub use sampler::{Reading, Sampler};
pub use series::{Series, SeriesId};
