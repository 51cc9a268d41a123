//! Compiles the validated configuration into one plan per subsystem.
//!
//! ```text
//! config::Valid ─┬─ policy ──► session::Policy ─┐
//!                ├─ peers ───► svr::Plan ───────┤
//!                ├─ routes ──► fib::Fib ────────┴─► forwarding::Plan
//!                │     └──────────────────────────► routes::Intent ──► frr::Plan
//!                ├─ management ───────────────────► ops::web::Settings, telemetry::Collector
//!                └─ redundancy ───────────────────► vrrp::GroupPlan
//! Bootstrap ─────── cluster ──────────────────────► raft::ClusterPlan
//! ```
//!
//! A `Valid` has passed every rule, so the compilers do not validate again. The schema allows only what a
//! plan can express.

pub(crate) mod cluster;
pub(crate) mod forwarding;
pub(crate) mod host_services;
pub(crate) mod management;
pub(crate) mod neighbors;
mod peers;
mod policy;
pub(crate) mod redundancy;
pub(crate) mod router_advertisements;
pub(crate) mod routes;

use config::valid::{Node, Router, Valid};
use types::Vrid;

/// The committed configuration does not mention this process.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotConfigured {
    /// The authority has no such router.
    #[error("the configuration has no router {router}: correct 'router' in node.toml or add it")]
    Router {
        /// The name in node.toml.
        router: String,
    },
    /// The router has no such node.
    #[error("router {router} has no node {node}: correct 'node' in node.toml or add it")]
    Node {
        /// The router.
        router: String,
        /// The name in node.toml.
        node: String,
    },
}

/// The parts of the tree that are about this node.
pub(crate) fn locate<'a>(
    valid: &'a Valid,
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

/// The node of `router` that is not `here`.
pub(crate) fn other_node<'a>(router: &'a Router, here: &Node) -> Option<&'a Node> {
    router.nodes.iter().find(|node| node.name != here.name)
}

/// The virtual router behind a Linux device of `node`, which is the same on both nodes.
pub(crate) fn vrid_of(node: &Node, device: &str) -> Option<Vrid> {
    let mut devices = node.device_interfaces.iter();
    let found = devices.find(|found| found.interface_name == device)?;
    Some(found.vrrp?.vrid)
}

#[cfg(test)]
mod tests;
