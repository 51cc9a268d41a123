//! The DHCP server, relay agent and client, and the DNS forwarder.
//!
//! ```text
//! DHCP frames ──► service ─┬─► server ──► table ──► store ──► lease file, peer
//!                    │     ├─► client ──────┘
//!       plan, names  │     └─► relay
//!                    ▼
//! DNS packets ──► forwarder ──► traffic ──► dnsmasq
//! ```
//!
//! `service` and `forwarder` are the actors. `table`, `server`, `reply`, `probe`, `client`, `relay` and `resolvers` do no
//! I/O. Times are monotonic milliseconds unless stated. `docs/design/dhcp.md` explains why no address is leased twice.

#![forbid(unsafe_code)]

mod client;
mod datagram;
mod dns_message;
mod file;
mod forwarder;
mod handle;
mod names;
mod network;
mod plan;
mod probe;
mod relay;
mod reply;
mod resolvers;
mod screen;
mod server;
mod service;
mod status;
mod store;
mod table;
mod time;
mod traffic;
mod zones;

pub use client::{
    ClientCommand, ClientCommandError, ClientCounters, ClientNetwork, ClientPlan, ClientStatus,
    Lease, LeaseDetails, UplinkHealth,
};
pub use forwarder::{SCREEN_PORT, TLS_RELAY_PORT, query_source_address};
pub use handle::{ClientLeases, Handle, Settings, start};
pub use names::client_address;
pub use network::{DnsNetwork, DnsmasqPacketPort, Input, Network};
pub use plan::Plan;
pub use service::{ClearedLeases, LeaseSelector};
pub use status::{Counters, Fault, GrantedLease, Status};
pub use status::{PoolUsage, pool_usage};
pub use table::{Acknowledgement, LeaseUpdate};
pub use traffic::{DnsCounters, DnsTrafficFilter, GeneratedFrame};
