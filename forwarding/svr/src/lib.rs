//! Secure vector routing (SVR): tunnel-free sessions between two routers, as state machines without
//! I/O or clocks.
//!
//! ```text
//!  client ──► initiator ══ waypoints; metadata until the peer has answered ══► responder ──► server
//! ```
//!
//! [`PeerPath`] tracks the liveness and quality of a path, [`Preference`] selects a path, and
//! [`waypoint`] allocates ports. [`Dialogue`] decides which packets carry metadata, [`Security`]
//! authenticates it, and [`Sequence`] numbers duplicated packets. The protocol is specified in
//! docs/protocol/svr-metadata.md.

mod cipher;
pub mod dialogue;
mod hole_punch;
mod link_test;
pub mod path;
mod path_selection;
mod plan;
mod security;
mod sequence;
pub mod waypoint;

pub use cipher::Cipher;
pub use dialogue::Dialogue;
pub use link_test::Quality;
pub use path::{PathState, PeerPath, Status};
pub use path_selection::{Preference, Resiliency, Sla};
pub use plan::{PathPlan, Plan, Recovery, Timers};
pub use security::Security;
pub use sequence::Sequence;
