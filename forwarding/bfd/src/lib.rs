//! Bidirectional Forwarding Detection (RFC 5880) as a state machine without I/O or clocks.
//!
//! ```text
//!   control packets, deadlines ──► Session ──► control packets, changes of state
//! ```
//!
//! It implements asynchronous mode in the active role, without authentication or echo, and honours
//! a neighbour's request for demand mode. Another node can continue a session from its [`Checkpoint`].

mod neighbor;
mod session;
mod timers;

pub use neighbor::{NeighborCheckpoint, SessionKey};
pub use session::{Action, Checkpoint, Event, Session, SessionConfig, StateChange, Status};
