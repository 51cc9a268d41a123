//! Packets: where each one goes, and sending it there.
//!
//! ```text
//!            ┌────────────── SessionProc-NN, one thread each ───────────────┐
//!  device ──►│ Port ─► Worker ─► Shard (pipeline: session, NAT, egress) ─►──│──► device
//!            └───▲────────▲──────────────┬──────────────────┬───────────────┘
//!                │        │ commands     │ Needed, Heard    │ events
//!            EpochGate  Handle ◄─ node   ▼                  ▼
//!            (heartbeat thread)    NeighborActor ────────► node
//! ```
//!
//! The way in: [`start()`] with a [`Plan`], then the [`Handle`]. A packet's way is `pipeline/`; what a
//! shard decides without a thread or a socket is [`shard::Shard`], and that is what most tests drive.
//!
//! What is deliberately absent: a lock or an allocation for a packet of a known session, a packet that
//! vanishes without a [`types::DropReason`], and any knowledge of VRRP or Raft. The gate says whether
//! this node forwards, and one load of it a batch is all that a takeover takes.

mod audit;
mod claims;
mod command;
mod crew;
mod device;
mod driver;
mod error;
mod event;
mod fabric;
mod fast_path;
mod first_packets;
mod fragments;
mod handle;
mod inbox;
mod io;
mod limiter;
mod listing;
mod modifying;
mod moving;
mod neighbors;
mod offload;
mod opening;
mod orphans;
mod peers;
mod pending;
mod pipeline;
mod pool;
mod premiere;
mod reconfigure;
mod resharding;
mod routing;
mod start;
mod status;
mod step;
mod timers;
mod twin;
mod upkeep;
mod waker;
mod worker;

pub mod counters;
pub mod lives;
pub mod outbox;
pub mod plan;
pub mod port;
pub mod ports;
pub mod shard;
pub mod shared;
pub mod steering;

pub use audit::{Asked, RepairCounts, TableReport};
pub use claims::Claim;
pub use device::{
    Device, DeviceError, Driver, LinkState, bytes_at, check as check_device, driver, speed,
};
pub use error::{StartError, Stopped};
pub use event::Event;
pub use fabric::{FabricLink, FabricPlan};
pub use fast_path::{Shortcut, Way};
pub use handle::Handle;
pub use listing::{Listed, Volumes};
pub use neighbors::NeighborMap;
pub use peers::{Count, KnownPath, Peers, RECOVERY_BOUNDS, Tally};
pub use pending::NeighborKey;
pub use pipeline::Outcome;
pub use plan::{InterfacePlan, Plan, Vlans};
pub use port::PortKind;
pub use reconfigure::ReconfigureError;
pub use routing::{NextHops, Routing, Speaker};
pub use start::{start, start_on};
pub use status::{
    Counts, DropCount, InterfaceRole, InterfaceStatus, MAX_NEIGHBORS, PORTS_OF_AN_ADDRESS,
    ProcessorStatus, Traffic, Work,
};
pub use twin::Twin;
