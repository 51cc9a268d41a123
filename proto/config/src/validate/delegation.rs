//! Validates the subnets that LANs take from delegated prefixes.

use std::collections::BTreeMap;

use super::uplink::{is_ipv6_client, is_pppoe};
use super::view::{Interface, Node, Router};
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::delegation::{DELEGATED_SUBNET, DELEGATING_UPLINK, SUBNET_ID, TRANSLATE_ONLY};
use crate::schema::interface::ROUTER_ADVERTISEMENT;
use crate::schema::uplink::{IPV6_CLIENT, PREFIX_DELEGATION, PREFIX_LENGTH_HINT};
use crate::valid::as_slaac_subnet;

impl Interface<'_> {
    /// Whether the interface takes an address from a delegated prefix.
    pub(super) fn has_delegated_address(&self) -> bool {
        self.block
            .blocks(&DELEGATED_SUBNET)
            .any(|it| !it.is_true(&TRANSLATE_ONLY))
    }

    /// Whether the interface has a routable IPv6 /64, configured or delegated.
    pub(super) fn has_slaac_subnet(&self) -> bool {
        let mut subnets = self.addresses.iter().filter_map(|it| it.subnet);
        self.has_delegated_address() || subnets.any(|it| as_slaac_subnet(it).is_some())
    }
}

pub(super) fn check_delegated_subnets(router: &Router<'_>, findings: &mut Findings) {
    let mut users = BTreeMap::new();
    for node in &router.nodes {
        for lan in node.interfaces() {
            for entry in lan.block.blocks(&DELEGATED_SUBNET) {
                check_lan(lan, entry, findings);
                let Some(uplink) = check_uplink(node, entry, findings) else {
                    continue;
                };
                if lan.is_shared_by_vrrp && !uplink.is_shared_by_vrrp && router.nodes.len() > 1 {
                    let reason = format!(
                        "{} is not shared, so a failover would change the prefix",
                        uplink.name
                    );
                    findings.error(
                        entry.block_problem(reason, "enable vrrp on the uplink's device-interface"),
                    );
                }
                let Some(id) = entry.get_if_valid::<u16>(&SUBNET_ID) else {
                    continue;
                };
                warn_if_beyond_hint(uplink, entry, id, findings);
                let first = *users.entry((uplink.giid, id)).or_insert(lan);
                if first.giid != lan.giid {
                    let reason = format!("{} has this subnet already", first.name);
                    findings.error(entry.leaf_problem(
                        &SUBNET_ID,
                        reason,
                        "give each interface its own number",
                    ));
                }
            }
        }
    }
}

fn check_lan(lan: &Interface<'_>, entry: &Block, findings: &mut Findings) {
    if is_ipv6_client(lan.block) || is_pppoe(lan.block) {
        findings
            .error(entry.block_problem("the interface is an uplink", "move the entry to a LAN"));
    } else if !lan.has_slaac_subnet() {
        let reason = "the interface has no IPv6 /64 to translate";
        let next_step = "add an address with prefix-length 64, or set translate-only false";
        findings.error(entry.leaf_problem(&TRANSLATE_ONLY, reason, next_step));
    } else if !entry.is_true(&TRANSLATE_ONLY) {
        if lan.is_host_veth {
            let reason = "a host interface needs fixed addresses";
            findings.error(
                entry.block_problem(reason, "add a /64 address, and set translate-only true"),
            );
        } else if !lan.block.is_true(&ROUTER_ADVERTISEMENT) {
            let reason = "without router advertisements, hosts do not learn the subnet";
            findings.add_warning(entry.block_problem(reason, "set router-advertisement true"));
        }
    }
}

/// Returns the uplink of `entry`. An uplink on a disabled port is no error, and has no prefix.
fn check_uplink<'a>(
    node: &'a Node<'a>,
    entry: &Block,
    findings: &mut Findings,
) -> Option<&'a Interface<'a>> {
    if !node
        .configured_interface_names()
        .any(|it| it == entry.key())
    {
        let known = node.configured_interface_names();
        findings.error(entry.unknown_reference(&DELEGATING_UPLINK, "network-interface", known));
    }
    let uplink = node.interface(entry.key())?;
    let client = uplink.block.child_or_self(&IPV6_CLIENT);
    if !is_ipv6_client(uplink.block) || !client.is_true(&PREFIX_DELEGATION) {
        let reason = format!("{} requests no prefix", uplink.name);
        let next_step = "enable its ipv6-client with prefix-delegation, or remove this entry";
        findings.error(entry.block_problem(reason, next_step));
    }
    Some(uplink)
}

fn warn_if_beyond_hint(uplink: &Interface<'_>, entry: &Block, id: u16, findings: &mut Findings) {
    let client = uplink.block.child_or_self(&IPV6_CLIENT);
    let Some(length) = client.get_if_valid::<u8>(&PREFIX_LENGTH_HINT) else {
        return;
    };
    let count = 1_u128 << 64_u8.saturating_sub(length);
    if u128::from(id) >= count {
        let reason = format!(
            "it does not fit the /{length} that {} requests",
            uplink.name
        );
        findings.add_warning(entry.leaf_problem(
            &SUBNET_ID,
            reason,
            format!("type a number below {count}"),
        ));
    }
}
