//! On-disk storage for metric history and the event journal.
//!
//! ```text
//! metrics/<node>/series.json                  which series the ids stand for
//! metrics/<node>/<tier>/<first second>.seg    frames of the same series, only ever appended to
//! journal.jsonl                               events, one a line
//! ```
//! Data is written on arrival, so killing the process loses nothing. Files are synced once complete: a power
//! loss may truncate them, which is detected on opening. All calls block.

mod journal;
mod segment;
mod store;
mod tier;

pub use journal::JournalFile;
pub use store::{FrameBatch, ReplicaPosition, Store, Usage};
