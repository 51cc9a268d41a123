//! Validates that WireGuard can tell its peers apart.

use std::collections::BTreeMap;

use ipnet::IpNet;

use crate::candidate::Block;
use crate::findings::Findings;
use crate::key_pair::{PrivateKey, PublicKey};
use crate::schema::InvalidValue;
use crate::schema::tunnel::{
    ALLOWED_IP, ALLOWED_UPLINK, ENDPOINT, ENDPOINT_PORT, MAX_WIREGUARD_PEERS, ROUTE_ALLOWED_IPS,
    TUNNEL, WIREGUARD, WIREGUARD_PEER, WIREGUARD_PEER_ENABLED, WIREGUARD_PRIVATE_KEY,
    WIREGUARD_PUBLIC_KEY,
};
use crate::validate::references::check_interface_names;
use crate::validate::view::Router;
use crate::value::Value as _;

pub(super) fn check_wireguard(router: &Router<'_>, findings: &mut Findings) {
    let tunnels = || router.block.blocks(&TUNNEL);
    for wireguard in tunnels().flat_map(|it| it.blocks(&WIREGUARD)) {
        check_peers(router, wireguard, findings);
    }
    let mut peers = tunnels()
        .flat_map(|it| it.blocks(&WIREGUARD))
        .flat_map(|it| it.blocks(&WIREGUARD_PEER));
    if let Some(excess) = peers.nth(MAX_WIREGUARD_PEERS) {
        let reason = format!("a router has at most {MAX_WIREGUARD_PEERS} WireGuard peers");
        findings.error(excess.block_problem(reason, "remove one"));
    }
}

fn check_peers(router: &Router<'_>, wireguard: &Block, findings: &mut Findings) {
    let own = wireguard
        .get_if_valid(&WIREGUARD_PRIVATE_KEY)
        .map(|it: PrivateKey| it.public_key());
    let (mut keys, mut prefixes) = (BTreeMap::new(), BTreeMap::new());
    for peer in wireguard
        .blocks(&WIREGUARD_PEER)
        .filter(|it| it.is_true(&WIREGUARD_PEER_ENABLED))
    {
        if let Some(key) = peer.get_if_valid::<PublicKey>(&WIREGUARD_PUBLIC_KEY) {
            let other = keys
                .insert(key, peer.key())
                .map(|it| format!("peer {it} has this key"));
            if let Some(reason) = other
                .or_else(|| (own == Some(key)).then(|| "it is the tunnel's own key".to_owned()))
            {
                findings.error(peer.leaf_problem(
                    &WIREGUARD_PUBLIC_KEY,
                    reason,
                    "give each peer its own key pair",
                ));
            }
        }
        for word in peer.leaf_values(&ALLOWED_IP) {
            let other = IpNet::read(&word.text).and_then(|it| prefixes.insert(it, peer.key()));
            if let Some(other) = other.filter(|it| *it != peer.key()) {
                let fault = InvalidValue::new(
                    format!("peer {other} has this prefix, and WireGuard sends it to only one"),
                    "use other addresses, or give each of the two peers its own tunnel",
                );
                findings.error(peer.invalid_value_problem(&ALLOWED_IP, word, fault));
            }
        }
        check_interface_names(router, peer, &ALLOWED_UPLINK, findings);
        if peer.has(&ENDPOINT_PORT) && !peer.has(&ENDPOINT) {
            findings.add_warning(peer.leaf_problem(
                &ENDPOINT_PORT,
                "the peer has no endpoint",
                "set endpoint, or leave the port out",
            ));
        }
        if wireguard.is_true(&ROUTE_ALLOWED_IPS) {
            super::check_networks_are_remote(router, peer, &ALLOWED_IP, findings);
        }
    }
}
