//! Alarms and events of a cluster, without a clock, a disk or a quorum (RFC 8632, ssr-model 11, ADR 35).
//!
//! ```text
//! conditions ─► Sentry ─► entries ─► Journal ◄──► the other node's journal
//!               windows                 │
//!                  ▲                    ▼
//!                  └──────────────── Picture: the alarms that are active, the events that operators read
//! ```
//! Each node says which alarms it holds. One is active while any node holds it, so what both see is one alarm.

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
