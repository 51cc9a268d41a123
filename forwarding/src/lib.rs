//! The data plane: receives packets, tracks sessions, translates and forwards.
//!
//! ```text
//!            ┌────────────── SessionProc-NN, one thread each ───────────────┐
//!  device ──►│ Port ─► Worker ─► Shard (pipeline: session, NAT, egress) ─►──│──► device
//!            └───▲────────▲──────────────┬──────────────────┬───────────────┘
//!                │        │ commands     │ Needed, Received │ events
//!            EpochGate  Handle ◄─ node   ▼                  ▼
//!            (heartbeat thread)    NeighborActor ────────► node
//! ```
//!
//! Call [`start()`] with a [`Plan`], then control the data plane through its [`Handle`]. Most tests
//! drive a [`shard::Shard`], which needs no thread or socket.
//!
//! A module imports only from those above it in this table.
//!
//! | Module | Contents |
//! |---|---|
//! | `model` | Plan, routes, events and errors |
//! | `stats` | Counters |
//! | `io` | Devices, sockets and buffers |
//! | `neighbors` | Neighbour table, address conflicts and multicast reports |
//! | `diagnostics` | State of packet captures and pings |
//! | `peers` | State of secure vector routing (SVR) paths |
//! | `fabric` | Forwarding over the HA links |
//! | `fast_path` | XDP and TC attachment, and next hops |
//! | `shaping` | The kernel's queues for shaped uplinks |
//! | `state` | Per-shard and shared state |
//! | `decision` | Policy, route and NAT of a flow, without side effects |
//! | `pipeline` | Per-packet stages |
//! | `shard` | Runs the pipeline and background work on one session table |
//! | `worker` | Packet threads (session processors) and the neighbour actor |
//! | `control` | Startup, reconfiguration and [`Handle`] |
//!
//! A packet of a known session causes no allocation, and takes no lock except a read lock while NAT ports are shared or
//! steering has aliases.
//! Every drop has a
//! [`types::DropReason`]. The crate is independent of VRRP and Raft: workers load the epoch gate
//! once per batch to learn whether this node forwards, and a takeover needs nothing else.

mod control;
pub mod decision;
mod diagnostics;
mod fabric;
mod fast_path;
pub mod io;
pub mod model;
mod neighbors;
mod peers;
mod pipeline;
mod shaping;
pub mod shard;
pub mod state;
pub mod stats;
mod worker;

pub use control::capture::{Capture, CaptureError, CaptureStatus};
pub use control::fabric::FabricHandle;
pub use control::flows::FlowDiagnosticsHandle;
pub use control::handle::Handle;
pub use control::interfaces::InterfacesHandle;
pub use control::nat_ports::NatPortsHandle;
pub use control::neighbors::NeighborsHandle;
pub use control::peer_paths::PeerPathsHandle;
pub use control::ping::{EchoInjectionPoint, EchoOutcome, EchoPath, PingError, PingHandle};
pub use control::punt::{PuntHandle, PuntPort};
pub use control::reconfigure::ConfigHandle;
pub use control::replication::{PendingSessionTableReport, ReplicationHandle};
pub use control::reports::{
    DataPlaneCounters, DropCount, InterfaceRole, InterfaceStatus, MAX_NEIGHBORS,
    NAT_PORTS_PER_ADDRESS, ProcessorStatus, Traffic, WorkerTotals,
};
pub use control::routes::RoutesHandle;
pub use control::sessions::SessionsHandle;
pub use control::start::{start, start_on_devices};
pub use control::status::StatusHandle;
pub use diagnostics::capture_file::CaptureEndReason;
pub use diagnostics::echo::EchoResponse;
pub use diagnostics::tap::CaptureOptions;
pub use fabric::{FabricLink, FabricPlan};
pub use fast_path::{FastPathState, FlowEntry};
pub use io::backend::check_device;
pub use io::device::{
    Device, DeviceError, Driver, LinkState, device_rx_tx_bytes_by_address, driver,
    ip_disabling_sysctls, is_used_by_host, link_speed_mbps, link_state, save_device_settings_in,
};
pub use io::port::PortKind;
pub use io::punt_socket::PuntSocket;
pub use model::error::{ReconfigureError, StartError, Stopped};
pub use model::event::Event;
pub use model::flow::flow_of;
pub use model::plan::{Encapsulation, FastPathPreference, InterfacePlan, Plan};
pub use model::routing::{
    FrrPacketFilter, NextHopLiveness, ProbeResult, ProbeTarget, Routing, UplinkTrial,
};
pub use model::shaping::ShapingPlan;
pub use model::tunnel::{TunnelPlan, TunnelTransport};
pub use nat::PortLimits;
pub use neighbors::advertiser::{Advertiser, AdvertiserPlan};
pub use neighbors::conflicts::AddressConflict;
pub use neighbors::prefix_lease::PrefixLease;
pub use neighbors::table::{NeighborKey, NeighborMap};
pub use peers::{KeyExchangeProblem, KeyExchangeStatus, PeerKeyStore};
pub use peers::{
    PathCounter, PathCounters, PathMonitorExchange, PathSnapshot, SESSION_RECOVERY_TIME_BUCKETS,
    SvrPeersSnapshot,
};
pub use pipeline::Outcome;
pub use shaping::QueueStatus;
pub use shard::flows::SessionDeletion;
pub use shard::replicate::{RepairCounts, SessionTableReport};
pub use shard::table_reader::{SessionRow, SessionTableReader, SessionTraffic};
pub use state::punt::{
    PuntCandidate, PuntDispatcher, PuntService, PuntVerdict, PuntedFrame, Subscription,
};
pub use state::router_sessions::LocalFlowOrigin;
