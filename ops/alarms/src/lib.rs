//! Cluster alarms and events (RFC 8632). Needs no clock, disk or quorum.
//!
//! ```text
//! conditions ─► AlarmEvaluator ─► entries ─► Journal ◄──► the peer's journal
//!                     ▲                         ▼
//!                     └─────────────────── JournalView: active alarms and the event log
//! ```
//! Each node reports the alarms that it holds. An alarm is active while any node holds it, so a fault that
//! both nodes detect raises one alarm.

mod catalog;
mod change;
mod journal;
mod picture;
mod sentry;
mod shelving;
mod window;

pub use catalog::{CATALOG, Definition};
pub use change::{Change, Group, VirtualRouter};
pub use journal::{Author, Entry, Fact, Journal, Key, Knowledge, Lane, Note, Topic};
pub use picture::{Alarm, Event, Picture};
pub use sentry::{Condition, Sentry};
pub use shelving::Shelves;
pub use window::{Reading, State, Window};
