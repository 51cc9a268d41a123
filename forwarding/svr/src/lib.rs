//! Secure vector routing without sockets, threads or clocks: sessions between two routers, with no tunnel around them.
//!
//! ```text
//!  client ──► initiator ══ waypoints; metadata until the peer has answered ══► responder ──► server
//! ```
//! A [`PeerPath`] says whether a way to a peer works and how well, [`Preference`] which of them a session takes,
//! [`waypoint`] between which ports, its [`Dialogue`] which of its packets carry metadata, and [`Security`] whose that is.
//! A [`Sequence`] numbers those that go two ways.
//! The protocol is docs/protocol/svr-metadata.md, the reasons are ADR 34.

mod path_selection;
pub mod dialogue;
mod hole_punch;
mod link_test;
pub mod path;
mod plan;
mod security;
mod sequence;
pub mod waypoint;

pub use path_selection::{Preference, Resiliency, Sla};
pub use dialogue::Dialogue;
pub use link_test::Quality;
pub use path::{PathState, PeerPath, Status};
pub use plan::{PathPlan, Plan, Recovery, Timers};
pub use security::Security;
pub use sequence::Sequence;
