//! On-disk storage for metric history and the event journal.
//!
//! ```text
//! metrics/<node>/series.json                  the series of each ID
//! metrics/<node>/<tier>/<first second>.seg    frames with the same series; append-only
//! journal.jsonl                               events, one per line
//! ```
//! Data is written on arrival, so killing the process loses nothing. Files are synced once complete: a power loss may
//! truncate them, which is detected on opening. All calls block.

mod journal;
mod segment;
mod store;
mod tier;

pub use journal::JournalFile;
pub use store::{FrameBatch, HistoryStore, ReplicaPosition, TierUsage};
