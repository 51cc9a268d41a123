//! What a node keeps on its disk for operators: the history of metrics, and the journal.
//!
//! ```text
//! metrics/<node>/series.json                  which series the ids stand for
//! metrics/<node>/<tier>/<first second>.seg    frames of the same series, only ever appended to
//! journal.jsonl                               events, one a line
//! ```
//! Everything is written when it comes, so a process that is killed loses nothing that it had. Files are synced when they are
//! complete: a machine that loses power may lose the end of each, and finds out when it opens them. All calls block.

mod journal;
mod segment;
mod shelf;
mod store;

pub use journal::JournalFile;
pub use store::{Shipment, Store, Usage, Wanted};
