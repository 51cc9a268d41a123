//! FRR as the routing stack: started, configured, watched and listened to.
//!
//! ```text
//!  ┌─ namespaces of its own ──────────────────────────────┐
//!  │ bgpd  ospfd  ospf6d  staticd  bfdd ──► zebra ─ FPM ──┼──► Stack ──routing::Event──► node
//!  │      │ sockets                 ▲ vty ◄───────────────┼─── Stack ◄──Plan──────────── node
//!  │   g1 ═ t1    g2 ═ t2    a twin for each interface    │
//!  └────────┼──────────┼───────────────────────────────────┘
//!        the data plane carries their packets
//! ```
//! FRR sees neither the machine's devices nor its processes. What zebra installs is in a kernel that forwards nothing, and
//! whatever ends the node ends FRR. Its daemons are killed and never stopped, which neighbours take for a restart; where it
//! is none, they [`take_leave`] first.

mod daemon;
mod fpm;
mod shutdown;
mod namespace;
mod observation;
mod plan;
mod stack;
mod punt_interfaces;
mod vty;

pub use daemon::{Daemon, DaemonState, missing};
pub use shutdown::take_leave;
pub use namespace::{Namespace, NamespaceError, THREAD};
pub use observation::{BgpSession, Observation, OspfAdjacency};
pub use plan::{Plan, Setting, Twin};
pub use stack::{Orders, Stack, Status};
pub use punt_interfaces::Ends;
