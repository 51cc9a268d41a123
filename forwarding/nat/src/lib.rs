//! Source NAT with endpoint-independent mappings (RFC 4787 REQ-1, RFC 5382 REQ-1, RFC 5508 REQ-1).
//! A session keeps its source port if that is free, and otherwise gets one from the port blocks that the cluster has
//! granted to this node.
//!
//! The session table provides address- and port-dependent filtering (RFC 4787 REQ-8). Callers pass in the time.
//!
//! ```text
//!  inside endpoint ──map──►  Nat: address ► protocol ► Space ► block ► port   (one lock, at setup)
//!  outside endpoint ─steer─► Directory                                        (no lock, each packet)
//! ```

mod bitmap;
mod directory;
mod inside_index;
mod nat;
mod port_block;
mod port_space;
mod random;
mod shared_ports;

pub use directory::OutsideToInsideMap;
pub use nat::{Mapping, Nat, Settings, SourcePort};
pub use port_block::{PortBlock, PortLimits};
pub use port_space::ReserveOutcome;
