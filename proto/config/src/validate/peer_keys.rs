//! Validates the key pairs of routers, and the permissions of their peers.

use std::collections::BTreeMap;

use ipnet::IpNet;

use super::peer::{peer_paths, peering_name};
use super::references::resolve_reference;
use super::view::Router;
use crate::candidate::Block;
use crate::findings::Findings;
use crate::key_pair::{PrivateKey, PublicKey};
use crate::schema::authority::TENANT;
use crate::schema::interface::INTERFACE_SECURITY_POLICY;
use crate::schema::peer::{PRE_SHARED_KEY, SECURITY_POLICY};
use crate::schema::peer_keys::{PEER, PEER_PREFIX, PEER_PUBLIC_KEY, PEER_TENANT};
use crate::schema::router::PRIVATE_KEY;
use crate::schema::service_route::{
    SERVICE_ROUTE, SERVICE_ROUTE_PEER, SHARED_NETWORK, USE_LEARNED_ROUTES,
};
use crate::value::Value;

/// Enough for two routers with one peering name, while both rotate their keys.
const MAX_PUBLIC_KEYS_PER_PEER: usize = 4;

impl Value for PrivateKey {
    fn read(text: &str) -> Option<Self> {
        Self::parse(text)
    }
}

impl Value for PublicKey {
    fn read(text: &str) -> Option<Self> {
        Self::parse(text)
    }
}

pub(super) fn check_peer_keys(authority: &Block, routers: &[Router<'_>], findings: &mut Findings) {
    for route in routers
        .iter()
        .flat_map(|it| it.block.blocks(&SERVICE_ROUTE))
    {
        let is_shared =
            route.is_true(&USE_LEARNED_ROUTES) && route.block(&SERVICE_ROUTE_PEER).is_some();
        if route.has(&SHARED_NETWORK) && !is_shared {
            let reason = "it applies only to a route with a peer and use-learned-routes";
            findings.error(route.leaf_problem(&SHARED_NETWORK, reason, "add both, or delete it"));
        }
    }
    let has_key = |it: &&Router<'_>| it.block.has(&PRIVATE_KEY);
    let first_with_key = routers.iter().find(has_key);
    for router in routers {
        check_public_keys(router, findings);
        check_tenants_exist(authority, router.block, findings);
        check_prefixes_are_disjoint(router.block, findings);
        // A configuration with a private key is meant for the router that has it, and may describe others in part.
        if first_with_key.is_none() || has_key(&router) {
            check_paths_have_keys(authority, routers, router, findings);
        }
        if let Some(first) = first_with_key.map(|it| it.block.key())
            && first != router.block.key()
            && has_key(&router)
        {
            findings.add_warning(router.block.leaf_problem(
                &PRIVATE_KEY,
                format!("router {first} has its private key in this configuration too, so each router can impersonate the other"),
                "give each router a configuration with only its own private-key",
            ));
        }
    }
}

fn check_public_keys(router: &Router<'_>, findings: &mut Findings) {
    let private = router.block.get_if_valid::<PrivateKey>(&PRIVATE_KEY);
    let own = private.as_ref().map(PrivateKey::public_key);
    let mut owners = BTreeMap::new();
    for peer in router.block.blocks(&PEER) {
        let mut refuse = |reason: String, next_step: &str| {
            findings.error(peer.block_problem(reason, next_step));
        };
        if peer.key() == peering_name(router) {
            let reason = "it names this router itself".to_owned();
            refuse(reason, "type the other router's name");
        }
        let keys = peer.get_all_if_valid::<PublicKey>(&PEER_PUBLIC_KEY);
        if keys.len() > MAX_PUBLIC_KEYS_PER_PEER {
            let reason = format!("it has more than {MAX_PUBLIC_KEYS_PER_PEER} public keys");
            refuse(reason, "delete those that are no longer in use");
        }
        for key in keys {
            let is_private = |it: &PrivateKey| it.as_bytes() == key.as_bytes();
            let owner = *owners.entry(key).or_insert(peer.key());
            if own == Some(key) || private.as_ref().is_some_and(is_private) {
                let reason = "its public-key is a key of this router".to_owned();
                refuse(reason, "type the key that 'show peers' prints on the peer");
            } else if owner != peer.key() {
                let reason =
                    format!("peer {owner} has the same public-key, and could use this name");
                refuse(reason, "give each router a key pair of its own");
            }
        }
    }
}

fn check_tenants_exist(authority: &Block, router: &Block, findings: &mut Findings) {
    for peer in router.blocks(&PEER) {
        for word in peer.leaf_values(&PEER_TENANT) {
            let tenant = authority.entry(&TENANT, core::slice::from_ref(word));
            if tenant.is_none() {
                let reason = format!("there is no tenant {} in this configuration", word.text);
                let next_step = "correct the name, or add the tenant";
                findings.add_warning(peer.block_problem(reason, next_step));
            }
        }
    }
}

/// Warns about prefixes that two peers may claim. That is intended if one peer is the other's backup.
fn check_prefixes_are_disjoint(router: &Block, findings: &mut Findings) {
    let mut claims = Vec::new();
    for peer in router.blocks(&PEER) {
        let prefixes = peer.get_all_if_valid::<IpNet>(&PEER_PREFIX);
        claims.extend(prefixes.into_iter().map(|it| (it, peer)));
    }
    // In this order, a prefix follows all that contain it.
    claims.sort_by_key(|(it, _)| (it.network(), it.prefix_len()));
    let mut enclosing: Vec<(IpNet, &Block)> = Vec::new();
    for (prefix, peer) in claims {
        enclosing.retain(|(it, _)| it.contains(&prefix));
        if let Some((wider, other)) = enclosing.iter().find(|(_, it)| it.key() != peer.key()) {
            let other = other.key();
            findings.add_warning(peer.block_problem(
                format!("its prefix {prefix} overlaps {wider} of peer {other}, so both may claim these addresses"),
                "unless both peers lead to the same hosts, give them separate prefixes",
            ));
        }
        enclosing.push((prefix, peer));
    }
}

fn check_paths_have_keys<'a>(
    authority: &Block,
    routers: &[Router<'a>],
    router: &Router<'a>,
    findings: &mut Findings,
) {
    let peers = router.block.blocks(&PEER);
    let with_public_key: BTreeMap<_, _> = peers
        .filter(|it| it.has(&PEER_PUBLIC_KEY))
        .map(|it| (it.key(), it))
        .collect();
    if let Some(peer) = with_public_key.values().next()
        && !router.block.has(&PRIVATE_KEY)
    {
        findings.error(peer.block_problem(
            "it has a public-key, and this router has no private-key",
            "add private-key to the router, such as the output of: wg genkey",
        ));
    }
    for interface in router.interfaces() {
        let list = (authority, &SECURITY_POLICY);
        let security = resolve_reference(interface.block, &INTERFACE_SECURITY_POLICY, list);
        let Some(security) = security.filter(|it| it.block(&PRE_SHARED_KEY).is_none()) else {
            continue;
        };
        for path in peer_paths(routers, router, interface) {
            if !with_public_key.contains_key(path.peer) {
                let (peer, security) = (path.peer, security.key());
                findings.error(path.defining_block.block_problem(
                    format!("peer {peer} has no public-key, and security {security} has no key"),
                    format!("add 'peer {peer} public-key KEY' to the router, or key 1 with a secret to the security"),
                ));
            }
        }
    }
}
