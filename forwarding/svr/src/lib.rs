//! Secure vector routing (SVR): tunnel-free sessions between two routers, as state machines without I/O or clocks.
//!
//! ```text
//!  client ──► initiator ══ waypoints; metadata until the peer has answered ══► responder ──► server
//! ```
//!
//! [`PeerPath`] tracks the liveness and quality of a path, [`PathPreference`] selects a path, and [`waypoint`]
//! allocates ports. [`MetadataHandshake`] decides which packets carry metadata, [`SecurityPolicy`] authenticates it,
//! and [`DuplicationSequenceState`] numbers duplicated packets. The protocol is specified in docs/protocol/svr-metadata.md.
//! [`KeyExchange`] negotiates the keys for a peer that has a key pair, and [`PeerTrust`] limits what a peer may claim.

mod cipher;
mod hole_punch;
pub mod key_exchange;
mod link_test;
pub mod path;
mod path_selection;
mod plan;
mod security;
mod sequence;
pub mod session_handshake;
mod session_uuid;
mod trust;
pub mod waypoint;

pub use cipher::Cipher;
pub use key_exchange::{KeyExchange, NegotiatedKeys};
pub use link_test::MeasuredQuality;
pub use path::{PathState, PeerPath, Status};
pub use path_selection::{PathFailoverMode, PathPreference, Sla};
pub use plan::{LostSessionDetection, PathPlan, PathTimers, Plan};
pub use security::SecurityPolicy;
pub use sequence::DuplicationSequenceState;
pub use session_handshake::MetadataHandshake;
pub use session_uuid::{SessionUuidKey, random_uuid};
pub use trust::{KeyBytes, PeerTrust, StaticKeys, TrustedPeer};
