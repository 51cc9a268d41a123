//! Configures and supervises WireGuard, strongSwan and OpenVPN. Each tunnel has one actor and its own namespaces.
//!
//! ```text
//! data plane ── inner link ── VPN device ── outer link ── data plane
//! ```
//!
//! `docs/design/tunnels.md` gives the reasons.

mod context;
pub mod ipsec;
mod links;
pub mod openvpn;
mod programs;
mod radius;
mod roster;
mod status;
pub mod wireguard;

pub use self::context::{AssignedAddresses, Desired, TunnelContext};
pub use self::programs::missing_program;
pub use self::status::{DownReason, NodeFault, PeerStatus, TunnelStatus};
