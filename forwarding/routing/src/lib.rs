//! Builds the FIB from connected subnets, static routes and routing protocols.
//!
//! ```text
//!  subnets, static routes ──► compute ───────────► configured FIB ─┐
//!  zebra ──► Rib ──► learnt routes ──► overlay ──► dynamic FIB ────┴─► the better match wins
//!                        │                ▲
//!                  the other node    tracked and recursive static routes
//! ```
//!
//! Only [`Rib`] has state. The node that runs FRR rebuilds the RIB, and learnt routes are copied to the other node.

mod compute;
mod convergence;
mod held;
mod input;
mod neighbors;
mod overlay;
mod rib;
mod selected;

pub use compute::{ComputedRoutes, UnresolvedReason, UnresolvedRoute, compute};
pub use convergence::{Convergence, ConvergenceProgress, StaleRouteSweep, SweepCause};
pub use held::without_next_hops_on;
pub use input::{ConnectedInterface, StaticRoute, StaticTarget, TrackedOrRecursiveRoute};
pub use neighbors::{BgpNeighborLocation, Gateway, Neighbor};
pub use overlay::add_tracked_and_recursive_routes;
pub use rib::{Event, Rib};
