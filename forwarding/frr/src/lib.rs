//! Starts, configures and supervises FRR, and receives its routes.
//!
//! ```text
//!  ┌─ namespaces of its own ──────────────────────────────┐
//!  │ bgpd  ospfd  ospf6d  staticd  bfdd ──► zebra ─ FPM ──┼──► FrrStack ──routing::Event──► node
//!  │      │ sockets                 ▲ vty ◄───────────────┼─── FrrStack ◄──Plan──────────── node
//!  │   g1 ═ t1    g2 ═ t2    a veth for each interface    │
//!  └────────┼──────────┼───────────────────────────────────┘
//!        the data plane carries their packets
//! ```
//!
//! FRR sees neither the host's devices nor its processes. Zebra installs routes in a namespace that
//! forwards nothing, and FRR exits whenever the node does. Daemons are always killed, which
//! neighbours treat as a graceful restart. For a permanent shutdown, call [`shut_down_protocols`] first.

mod bfdd_link;
mod clear;
mod collision;
mod daemon;
mod fpm;
mod grace_lsa;
mod installation;
mod namespace;
mod observation;
mod ospf_restart;
mod pim;
mod plan;
mod punt_interfaces;
mod shutdown;
mod stack;
mod vty;

pub use bfdd_link::BfddLink;
pub use clear::{BgpResetError, BgpResetMode, close_open_bgp_session, reset_bgp_session};
pub use collision::BgpCollisionGuard;
pub use daemon::Daemon;
pub use installation::{Installation, MissingComponent, Version};
pub use namespace::NAMESPACE_THREAD_NAME;
pub use observation::{BgpSession, Holds, OspfAdjacency, ProtocolSnapshot};
pub use pim::pim_state;
pub use plan::{Plan, PlanInputs, PuntInterface};
pub use punt_interfaces::VethPair;
pub use runtime::daemon::{DaemonState, Namespace, NamespaceError};
pub use shutdown::shut_down_protocols;
pub use stack::{DesiredState, FrrStack, Status};
