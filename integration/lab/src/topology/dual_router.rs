//! Dual-router topology: two single-node routers that share only VRRP on both networks. There is no HA link,
//! witness or session replication, so NAT is off and the server has a return route.

use super::Side;
use super::pair_witness::{CLIENT, WAN_ADDRESS, ip_prefix};
use crate::site::{HostSpec, RouterSpec, SiteSpec};

/// Makes `base` the router `edge-a` or `edge-b`, whose only node is on `side`.
pub fn edge_router(base: RouterSpec, side: Side) -> RouterSpec {
    base.named(side.name(), &format!("edge-{}", side.name()))
        .standalone(side.name())
}

/// An [`edge_router`] without NAT. `enforcement` sets how it handles mid-flow TCP without a session.
pub fn router(base: RouterSpec, side: Side, enforcement: &str) -> RouterSpec {
    edge_router(base, side).settings(&format!(
        "service-policy adopted transport-state-enforcement {enforcement}\n\
         service internet source-nat disabled\n\
         service internet service-policy adopted\n\
         service internet6 service-policy adopted"
    ))
}

/// A site with a [`router`] on each side, and the server's return route to the LAN.
pub fn site(base: &RouterSpec, enforcement: &str) -> SiteSpec {
    SiteSpec::dual_router(|side| router(base.clone(), side, enforcement))
        .host(HostSpec::new("server").route(ip_prefix(CLIENT, 24), WAN_ADDRESS))
}
