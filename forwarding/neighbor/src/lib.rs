//! The neighbour cache: one state machine for ARP (RFC 826) and neighbour discovery (RFC 4861 §7.2–7.3).
//!
//! ```text
//!   Needed ──► Incomplete ──answer──► Reachable ──30 s──► Stale ──Used──► Probe ──answer──► Reachable
//!                  │ three requests                        ▲                │ six requests
//!                  ▼                                       │                ▼
//!              Unreachable          unsolicited message  ──┘            Unreachable
//! ```
//!
//! Stale entries stay in use, so packets never wait for confirmation. Replicated entries start as
//! stale, so a node forwards immediately after a takeover.

mod entry;
mod event;
mod machine;
mod schedule;

pub use event::{Action, Event, MessageKind, Settings};
pub use machine::NeighborCache;
