//! Configures and supervises WireGuard and strongSwan. Each tunnel has one actor and its own namespaces.
//!
//! ```text
//! data plane ── inner link ── VPN device ── outer link ── data plane
//! ```
//!
//! `docs/design/tunnels.md` gives the reasons.

mod context;
pub mod ipsec;
mod links;
mod programs;
mod status;
pub mod wireguard;

pub use self::context::{Desired, TunnelContext};
pub use self::status::{DownReason, NodeFault, PeerStatus, TunnelStatus};
