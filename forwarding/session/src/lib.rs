//! Session policy, state tracking and expiry for one worker.
//!
//! [`policy`] evaluates first packets, [`table`] stores the resulting sessions, [`tcp_state`] tracks connections, and
//! [`fragment`] associates later fragments with their session. All of it is pure: time and randomness are passed in,
//! and nothing allocates for a packet of a known session.

pub mod fragment;
pub mod id;
pub mod policy;
pub mod table;
pub mod tcp_state;

mod expiry;
mod index;
mod slab;

pub use fragment::{FragmentKey, FragmentLimits, FragmentTracker};
pub use id::SessionIdGenerator;
pub use policy::{AllowVerdict, Policy, PolicyIngress, PolicyInput, ServiceRouting};
pub use table::{
    AuditEntry, InstallOutcome, NewSession, OwnerAndEpoch, PerServiceSessionStats, RepairOutcome,
    Session, SessionMatch, SessionMismatch, SessionTable, SessionTransitions, Shortage, Slot,
    Traffic, Translation,
};
pub use tcp_state::SegmentKind;
