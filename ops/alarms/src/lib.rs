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
mod causes;
mod change;
mod commit;
mod definition;
mod evaluator;
mod incidents;
mod journal;
mod shelving;
mod view;
mod window;

pub use catalog::{AlarmKind, CATALOG};
pub use causes::root_cause_indices;
pub use change::{GroupInfo, StateChange, VirtualRouter};
pub use definition::{AlarmDefinition, AlarmScope};
pub use evaluator::{AlarmEvaluator, FaultCondition};
pub use incidents::{Announced, IncidentTracker, Notice, Observation, ObservedAlarm};
pub use journal::{
    AlarmKey, Author, Entry, EntryPayload, EventNote, Journal, SequenceParity, Topic, VersionVector,
};
pub use shelving::AlarmShelves;
pub use view::{Alarm, Event, JournalView};
pub use window::{Hysteresis, HysteresisState, ThresholdLevel};
