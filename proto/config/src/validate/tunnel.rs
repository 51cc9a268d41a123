//! Validates what all tunnels have: one protocol, uplinks, routes and a pair of global IDs.

mod certificates;
mod interface;
mod ipsec;
mod remote_access;
mod wireguard;

use ipnet::IpNet;

pub(super) use self::interface::add_tunnel_interfaces;
pub(crate) use self::interface::{global_id_of, mtu_of};
use super::view::Router;
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::tunnel::{
    MAX_TUNNELS, REMOTE_NETWORK, TUNNEL, TUNNEL_GLOBAL_ID, TUNNEL_PROTOCOLS, TUNNEL_UPLINK,
};
use crate::schema::{InvalidValue, Leaf};
use crate::value::Value as _;

pub(super) fn check_tunnels(router: &Router<'_>, findings: &mut Findings) {
    if let Some(excess) = router.block.blocks(&TUNNEL).nth(MAX_TUNNELS) {
        let reason = format!("a router has at most {MAX_TUNNELS} tunnels");
        return findings
            .error(excess.block_problem(reason, "put several WireGuard peers into one tunnel"));
    }
    for tunnel in router.block.blocks(&TUNNEL) {
        if TUNNEL_PROTOCOLS
            .iter()
            .filter_map(|it| tunnel.block(it))
            .count()
            != 1
        {
            findings.error(tunnel.block_problem(
                "a tunnel has exactly one protocol",
                "configure one of wireguard, ipsec, ikev2-server, openvpn-server and openvpn-client",
            ));
        }
        let outer = global_id_of(tunnel) + 1;
        if let Some(other) = router.interfaces().find(|it| it.giid == Some(outer)) {
            let reason = format!(
                "a tunnel also takes the next id, {outer}, which {} has",
                other.name
            );
            findings.error(tunnel.leaf_problem(
                &TUNNEL_GLOBAL_ID,
                reason,
                "choose one below 1023 whose successor is unused",
            ));
        }
        check_uplinks(router, tunnel, findings);
        check_networks_are_remote(router, tunnel, &REMOTE_NETWORK, findings);
        remote_access::check_servers_and_client(router, tunnel, findings);
    }
    wireguard::check_wireguard(router, findings);
    ipsec::check_ipsec(router, findings);
}

fn check_uplinks(router: &Router<'_>, tunnel: &Block, findings: &mut Findings) {
    for word in tunnel.leaf_values(&TUNNEL_UPLINK) {
        let mut names = router
            .nodes
            .iter()
            .flat_map(super::view::Node::configured_interface_names);
        let reason = if router
            .block
            .entry(&TUNNEL, core::slice::from_ref(word))
            .is_some()
        {
            "a tunnel cannot run inside a tunnel"
        } else if names.any(|it| it == word.text) {
            continue;
        } else {
            "there is no network-interface of this name"
        };
        let fault = InvalidValue::new(reason, "name the network-interface that leads to the peer");
        findings.error(tunnel.invalid_value_problem(&TUNNEL_UPLINK, word, fault));
    }
}

/// Refuses a prefix in `leaf` that equals a connected subnet, whose route would win.
fn check_networks_are_remote(
    router: &Router<'_>,
    block: &Block,
    leaf: &'static Leaf,
    findings: &mut Findings,
) {
    for word in block.leaf_values(leaf) {
        let Some(prefix) = IpNet::read(&word.text) else {
            continue;
        };
        let mut ports = router.interfaces().filter(|it| !it.is_tunnel);
        if let Some(local) = ports.find(|it| {
            it.addresses
                .iter()
                .any(|address| address.subnet == Some(prefix))
        }) {
            let fault = InvalidValue::new(
                format!("it is the subnet of {}", local.name),
                "list only the networks at the far end",
            );
            findings.error(block.invalid_value_problem(leaf, word, fault));
        }
    }
}
