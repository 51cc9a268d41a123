//! Compiles the validated configuration into one plan per subsystem.
//!
//! ```text
//! config::Valid ─┬─ policy ──► session::Policy ─┐
//!                ├─ peers ───► svr::Plan ───────┤
//!                ├─ routes ──► fib::Fib ────────┴─► forwarding::Plan
//!                │     └──────────────────────────► routes::Intent ──► frr::Plan
//!                ├─ management ───────────────────► ops::web::Settings, telemetry::Collector
//!                └─ redundancy ───────────────────► vrrp::GroupPlan
//! Bootstrap ─────── cluster ──────────────────────► raft::ClusterStartupConfig
//! ```
//!
//! A `Valid` has passed every rule, so the compilers do not validate again. The schema allows only what a
//! plan can express. Leases and fetched address-sets are further inputs: [`Operational`] holds the router with its
//! leases, and [`incremental`] recompiles the parts of the data-plane plan that a change of either affects.

#![expect(missing_docs, reason = "only the node uses these items")]

pub mod clients;
pub mod cluster;
mod delegation;
mod dynamic_addresses;
pub mod fetched;
pub mod firewall;
pub mod forwarding;
pub mod host_services;
pub mod incremental;
pub mod management;
pub mod mdns;
pub mod multicast;
pub mod nat;
pub mod negation;
pub mod neighbors;
mod operational;
mod peer_trust;
pub mod peers;
pub mod policy;
pub mod redundancy;
pub mod router_advertisements;
pub mod routes;
pub mod schedules;
pub mod service_routes;
mod shaping;
mod shared_networks;
pub mod site_networks;
pub mod tunnel_hosts;
mod tunnel_routes;
pub mod tunnel_users;
mod tunnels;
pub mod virtual_routers;

use std::net::IpAddr;

use config::valid::{DeviceInterface, NetworkInterface, Node, Router};
use types::Giid;

pub use operational::{Operational, Routers};

/// The committed configuration lacks the router or node that node.toml names.
#[derive(Debug, thiserror::Error)]
pub enum NotConfigured {
    #[error("the configuration has no router {router}: correct 'router' in node.toml or add it")]
    Router { router: String },
    #[error("router {router} has no node {node}: correct 'node' in node.toml or add it")]
    Node { router: String, node: String },
}

pub fn find_router_and_node<'a>(
    valid: &'a impl Routers,
    router: &str,
    node: &str,
) -> Result<(&'a Router, &'a Node), NotConfigured> {
    let found = valid.router(router).ok_or_else(|| NotConfigured::Router {
        router: router.to_owned(),
    })?;
    let local = found.node(node).ok_or_else(|| NotConfigured::Node {
        router: router.to_owned(),
        node: node.to_owned(),
    })?;
    Ok((found, local))
}

pub fn other_node<'a>(router: &'a Router, here: &Node) -> Option<&'a Node> {
    router.nodes.iter().find(|node| node.name != here.name)
}

pub fn network_interfaces(node: &Node) -> impl Iterator<Item = &NetworkInterface> + Clone {
    let devices = node.device_interfaces.iter();
    devices.flat_map(|it| &it.network_interfaces)
}

/// The network-interfaces of `node` that are not tunnels.
pub fn interfaces_without_tunnels(node: &Node) -> impl Iterator<Item = &NetworkInterface> + Clone {
    let devices = node.device_interfaces.iter().filter(|it| !it.is_tunnel);
    devices.flat_map(|it| &it.network_interfaces)
}

/// Whether `ip` is an IPv6 link-local unicast address.
pub const fn is_link_local(ip: IpAddr) -> bool {
    matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
}

/// Identifies the link of a shared device on both nodes: the lowest global interface ID (`Giid`) on it.
pub(crate) fn cluster_wide_link_id(device: &DeviceInterface) -> Option<Giid> {
    let ids = device.network_interfaces.iter().map(|it| it.giid);
    ids.min().filter(|_| device.is_shared())
}

/// The `cluster_wide_link_id` of the device-interface of `node` whose Linux device is named `device`.
pub fn link_id_by_device_name(node: &Node, device: &str) -> Option<Giid> {
    let mut devices = node.device_interfaces.iter();
    cluster_wide_link_id(devices.find(|it| it.linux_device_name == device)?)
}

#[cfg(any(test, feature = "test-support"))]
pub mod test_support;
#[cfg(test)]
mod tests;
