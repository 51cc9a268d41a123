//! The DHCP server, relay agent and client, and the DNS forwarder.
//!
//! ```text
//! punt path ──► service ─┬─► server ──► table ──► store ──► lease file, peer
//!                        │     └──────► dnsmasq     ▲
//!                        ├─► client ────────────────┘
//!                        └─► relay
//! ```
//!
//! `table`, `server`, `probe`, `client`, `relay` and `resolvers` do no I/O. Times are monotonic
//! milliseconds unless stated. `docs/design/dhcp.md` explains why no address is leased twice.

#![forbid(unsafe_code)]

mod client;
mod datagram;
mod dnsmasq;
mod file;
mod network;
mod plan;
mod probe;
mod relay;
mod resolvers;
mod server;
mod service;
mod status;
mod store;
mod table;
mod time;

pub use client::Lease;
pub use dnsmasq::dns::query_source;
pub use network::{Network, Task};
pub use plan::Plan;
pub use resolvers::DnsTraffic;
pub use service::{Handle, Leases, Settings, start};
pub use status::{ClientStatus, Counters, Fault, Granted, Status};
pub use store::Peer;
pub use table::{Acknowledgement, Update};
