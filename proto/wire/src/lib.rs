//! Packet parsers and encoders. No other crate knows field offsets.
//!
//! - [`packet::parse`] turns a frame into a small `Copy` value in one pass.
//! - [`rewrite`] changes a frame in place and updates its checksums (RFC 1624).
//! - [`build`] writes frames into a caller-owned buffer.
//! - [`merged`] splits a frame that GRO has merged.
//! - [`vrrp`] parses advertisements with the receive checks of RFC 9568.
//! - [`heartbeat`] and [`fabric`] encode the messages on the HA links.
//! - [`presence`] builds reachability probes.
//! - [`fpm`] decodes routes from the routing stack.
//! - [`svr`] encodes secure vector routing metadata.
//!
//! The crate never panics on input, allocates per forwarded packet or makes forwarding decisions.

#![forbid(unsafe_code)]

mod auth;
mod bytes;

pub mod arp;
pub mod bfd;
pub mod build;
pub mod capture;
pub mod checksum;
pub mod dhcp;
pub mod dhcpv6;
pub mod ethernet;
pub mod fabric;
pub mod fpm;
pub mod heartbeat;
pub mod icmp;
pub mod ipv4;
pub mod ipv6;
pub mod link_hello;
pub mod liveness;
pub mod mdns;
pub mod membership;
pub mod merged;
pub mod ndp;
pub mod ospf;
pub mod packet;
pub mod pim;
pub mod pppoe;
pub mod presence;
pub mod probe;
pub mod rewrite;
pub mod router_discovery;
pub mod sender_mark;
pub mod signed_vrrp;
pub mod svr;
pub mod tcp;
pub mod udp;
pub mod vlan;
pub mod vrrp;

pub use auth::SharedHmacKey;
pub use packet::{Frame, IpPacket, Payload};
