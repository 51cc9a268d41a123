//! From what interfaces are connected to, what operators typed and what routing protocols say, to the FIB.
//!
//! ```text
//!  subnets, static routes ──► compute ─────────────────► FIB of the configuration ─┐
//!  zebra ──► Rib ──► learnt routes ──► overlay ────────► FIB of the moment ────────┴─► packets take the better of both
//!                        │                ▲
//!                  the other node    static routes that depend on something
//! ```
//! Only [`Rib`] remembers. The RIB is rebuilt by whoever runs the routing stack; what is learnt is copied.

mod compute;
mod convergence;
mod input;
mod overlay;
mod rib;
mod selected;

pub use compute::{Computed, Unresolved, UnresolvedReason, compute};
pub use convergence::{Convergence, Progress, Sweep, SweepCause};
pub use input::{ConnectedInterface, DependentRoute, StaticRoute, StaticTarget};
pub use overlay::overlay;
pub use rib::{Event, Rib};
