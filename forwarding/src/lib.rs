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

mod control;
mod fabric;
mod fast_path;
pub mod io;
pub mod model;
mod neighbors;
mod peers;
mod pipeline;
pub mod shard;
pub mod state;
pub mod stats;
mod worker;

pub use shard::replicate::{ RepairCounts, TableReport};
pub use neighbors::conflicts::AddressConflict;
pub use io::device::{
    Device, DeviceError, Driver, LinkState, bytes_at, check as check_device, driver, speed,
};
pub use model::error::{StartError, Stopped};
pub use model::event::Event;
pub use fabric::{FabricLink, FabricPlan};
pub use fast_path::{FlowEntry, FastPathState};
pub use control::handle::Handle;
pub use shard::reader::{SessionRow, Volumes};
pub use neighbors::table::NeighborMap;
pub use peers::{Count, KnownPath, Peers, RECOVERY_BOUNDS, PathCounters};
pub use neighbors::table::NeighborKey;
pub use pipeline::Outcome;
pub use model::plan::{InterfacePlan, Plan, Vlans};
pub use io::port::PortKind;
pub use model::error::ReconfigureError;
pub use model::routing::{NextHops, Routing, Speaker};
pub use control::start::{start, start_on};
pub use control::reports::{
    Counts, DropCount, InterfaceRole, InterfaceStatus, MAX_NEIGHBORS, PORTS_OF_AN_ADDRESS,
    ProcessorStatus, Traffic, Work,
};
pub use control::punt::PuntPort;
pub use control::sessions::SessionsHandle;
pub use control::replication::ReplicationHandle;
pub use control::nat_ports::NatPortsHandle;
pub use control::routes::RoutesHandle;
pub use control::status::StatusHandle;
pub use control::interfaces::InterfacesHandle;
pub use control::fabric::FabricHandle;
pub use control::reconfigure::ConfigHandle;
pub use control::punt::PuntHandle;
pub use control::replication::PendingReport;
pub use shard::reader::TableReader;
