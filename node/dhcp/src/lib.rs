//! The DHCP server, relay agent and client, and the DNS forwarder.
//!
//! ```text
//! DHCP frames ──► service ─┬─► server ──► table ──► store ──► lease file, peer
//!                    │     ├─► client ──────┘
//!       plan, names  │     └─► relay
//!                    ▼
//! DNS packets ──► forwarder ──► dnsmasq
//! ```
//!
//! `service` and `forwarder` are the actors. `table`, `server`, `reply`, `probe`, `client`, `relay` and `resolvers` do no
//! I/O. Times are monotonic milliseconds unless stated. `docs/design/dhcp.md` explains why no address is leased twice.

#![forbid(unsafe_code)]

mod client;
mod datagram;
mod file;
mod forwarder;
mod handle;
mod network;
mod plan;
mod probe;
mod relay;
mod reply;
mod resolvers;
mod server;
mod service;
mod status;
mod store;
mod table;
mod time;

pub use client::Lease;
pub use forwarder::query_source_address;
pub use handle::{Handle, Leases, Settings, start};
pub use network::{DnsNetwork, DnsPort, Input, Network};
pub use plan::Plan;
pub use resolvers::DnsTrafficObserver;
pub use status::{ClientStatus, Counters, Fault, GrantedLease, Status};
pub use table::{Acknowledgement, LeaseUpdate};
