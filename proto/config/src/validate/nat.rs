//! Validates source NAT pools and 1:1 mappings: each address has one use.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;

use super::references::{self, describe_entry};
use super::view::{Node, Router};
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::authority::TENANT;
use crate::schema::interface::{EGRESS_NAT_POOL, SOURCE_NAT};
use crate::schema::nat::{
    ADDRESS_POOL, BIDIRECTIONAL_NAT, BIDIRECTIONAL_NAT_EGRESS, INTERNAL_PREFIX, NAT_POOL,
    POOL_PORT_ALLOCATION, POOL_PREFIX, POOL_TENANT, PUBLIC_PREFIX,
};
use crate::schema::service_route::{GATEWAY_IP, NEXT_HOP, NEXT_HOP_NAT_POOL, SERVICE_ROUTE};
use crate::valid::PoolPortAllocation;

/// The maximum number of addresses in a router's dynamic NAT pools; each has its own port blocks in the control group.
const MAX_DYNAMIC_POOL_ADDRESSES: u64 = 256;

/// The disjoint prefixes that NAT rules use, by first address, each with its configuration entry.
#[derive(Clone, Default)]
pub(super) struct NatPrefixes<'a>(BTreeMap<IpAddr, (IpNet, &'a Block)>);

impl<'a> NatPrefixes<'a> {
    pub(super) fn overlapping(&self, prefix: IpNet) -> Option<(IpNet, &'a Block)> {
        let (_, found) = self.0.range(..=prefix.broadcast()).next_back()?;
        (found.0.broadcast() >= prefix.network()).then_some(*found)
    }

    /// Adds `prefix`, or reports that it is not unicast or overlaps another one.
    fn insert_or_report(&mut self, prefix: IpNet, block: &'a Block, findings: &mut Findings) {
        if !is_unicast(prefix) {
            let reason = format!("{prefix} is not routable unicast");
            let next_step = "type addresses that hosts can have";
            findings.error(block.block_problem(reason, next_step));
        } else if let Some((theirs, other)) = self.overlapping(prefix) {
            let reason = format!("{prefix} overlaps {theirs} of {}", describe_entry(other));
            let next_step = "use each address in one NAT rule";
            findings.error(block.block_problem(reason, next_step));
        } else {
            self.0.insert(prefix.network(), (prefix, block));
        }
    }
}

/// Checks a router's NAT pools and 1:1 mappings, and returns the public prefixes of the mappings.
pub(super) fn check_nat<'a>(
    authority: &Block,
    router: &Router<'a>,
    findings: &mut Findings,
) -> NatPrefixes<'a> {
    let (mut pooled, mut dynamic) = (NatPrefixes::default(), 0_u64);
    let taken = addresses_in_use(router);
    for pool in router.block.blocks(&NAT_POOL) {
        check_pool_tenants(authority, pool, findings);
        for entry in pool.blocks(&ADDRESS_POOL) {
            let Some(prefix) = entry.get_if_valid::<IpNet>(&POOL_PREFIX) else {
                continue;
            };
            let is_dynamic =
                entry.get_if_valid(&POOL_PORT_ALLOCATION) == Some(PoolPortAllocation::Dynamic);
            pooled.insert_or_report(prefix, entry, findings);
            check_prefix_is_free(&taken, (prefix, entry), is_dynamic, findings);
            if is_dynamic {
                dynamic += 1 << (prefix.max_prefix_len() - prefix.prefix_len()).min(16);
                if dynamic > MAX_DYNAMIC_POOL_ADDRESSES {
                    let reason = format!(
                        "dynamic pools have more than {MAX_DYNAMIC_POOL_ADDRESSES} addresses in all"
                    );
                    let next_step = "type a longer prefix, or set pool-type static";
                    findings.error(entry.block_problem(reason, next_step));
                }
            }
        }
    }
    check_pool_references(router, findings);
    let mut public = NatPrefixes::default();
    for node in &router.nodes {
        let mut claimed = pooled.clone();
        let interfaces = node.interfaces();
        for block in interfaces.flat_map(|it| it.block.blocks(&BIDIRECTIONAL_NAT)) {
            if let Some((local, remote)) = block
                .get_if_valid(&INTERNAL_PREFIX)
                .zip(block.get_if_valid(&PUBLIC_PREFIX))
            {
                check_bidirectional_nat(node, block, [local, remote], findings);
                if local == remote {
                    let next_step = "type the public address, or use a nat-rule with 'action no-nat' to exempt these hosts from NAT";
                    findings.error(block.leaf_problem(
                        &PUBLIC_PREFIX,
                        "it equals the local address",
                        next_step,
                    ));
                    continue;
                }
                claimed.insert_or_report(local, block, findings);
                claimed.insert_or_report(remote, block, findings);
                check_prefix_is_free(&taken, (remote, block), false, findings);
                public.0.insert(remote.network(), (remote, block));
            }
        }
    }
    public
}

/// Whether the first and the last address of `prefix` are routable unicast addresses: not loopback, link-local,
/// multicast, unspecified or IPv4-mapped.
pub(super) fn is_unicast(prefix: IpNet) -> bool {
    [prefix.network(), prefix.broadcast()].iter().all(|ip| {
        !ip.is_loopback()
            && match ip {
                IpAddr::V4(ip) => matches!(ip.octets(), [1..224, ..]) && !ip.is_link_local(),
                IpAddr::V6(ip) => {
                    !(ip.is_unspecified()
                        || ip.is_multicast()
                        || ip.is_unicast_link_local()
                        || ip.to_ipv4_mapped().is_some())
                }
            }
    })
}

/// What an address is used for, apart from NAT.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum AddressPurpose {
    Interface,
    Utility,
    Gateway,
    Broadcast,
}

impl AddressPurpose {
    pub(super) const fn as_str(self) -> &'static str {
        match self {
            Self::Interface => "an interface address",
            Self::Utility => "a utility address",
            Self::Gateway => "a gateway",
            Self::Broadcast => "a broadcast address",
        }
    }
}

pub(super) type AddressesInUse<'a> = BTreeMap<IpAddr, (AddressPurpose, &'a Block)>;

pub(super) fn addresses_in_use<'a>(router: &Router<'a>) -> AddressesInUse<'a> {
    let mut taken = AddressesInUse::new();
    for hop in next_hops(router) {
        if let Some(gateway) = hop.get_if_valid(&GATEWAY_IP) {
            // Errors name the first next hop, because a later one may be its copy for the other node.
            let entry = taken.entry(gateway);
            entry.or_insert((AddressPurpose::Gateway, hop));
        }
    }
    for address in router.interfaces().flat_map(|it| &it.addresses) {
        let broadcast = address
            .subnet
            .filter(|it| it.addr().is_ipv4() && it.prefix_len() < 31)
            .map(|it| it.broadcast());
        for (ip, usage) in [
            (address.gateway, AddressPurpose::Gateway),
            (broadcast, AddressPurpose::Broadcast),
            (address.per_node_ip, AddressPurpose::Utility),
            (address.ip, AddressPurpose::Interface),
        ] {
            taken.extend(ip.map(|ip| (ip, (usage, address.block))));
        }
    }
    taken
}

fn next_hops<'a>(router: &Router<'a>) -> impl Iterator<Item = &'a Block> {
    let blocks = router.block.blocks(&SERVICE_ROUTE);
    blocks.flat_map(|it| it.blocks(&NEXT_HOP))
}

/// Checks that a NAT `prefix` contains no interface, utility, gateway or broadcast address. A dynamic pool may include
/// an interface address.
fn check_prefix_is_free(
    taken: &AddressesInUse<'_>,
    (prefix, block): (IpNet, &Block),
    is_dynamic: bool,
    findings: &mut Findings,
) {
    let mut inside = taken.range(prefix.network()..=prefix.broadcast());
    if let Some((ip, (usage, other))) =
        inside.find(|(_, (usage, _))| !(is_dynamic && *usage == AddressPurpose::Interface))
    {
        let fix = match usage {
            AddressPurpose::Interface => {
                "use other addresses; only a port forward, a dynamic pool or a nat-rule can share this one"
            }
            AddressPurpose::Utility | AddressPurpose::Gateway | AddressPurpose::Broadcast => {
                "use other addresses"
            }
        };
        findings.error(block.block_problem(
            format!(
                "{prefix} includes {ip}, which is {}: see {}",
                usage.as_str(),
                describe_entry(other)
            ),
            fix,
        ));
    }
}

fn check_bidirectional_nat(
    node: &Node<'_>,
    block: &Block,
    [local, remote]: [IpNet; 2],
    findings: &mut Findings,
) {
    if local.hostmask() != remote.hostmask() {
        let reason = format!("it differs from {local} in length or address family");
        let next_step = "type two prefixes of the same size";
        findings.error(block.leaf_problem(&PUBLIC_PREFIX, reason, next_step));
    }
    let mut egress = block.value_texts(&BIDIRECTIONAL_NAT_EGRESS);
    if egress.any(|it| node.interface(it).is_none()) {
        findings.add_error_with(|| {
            let known = node.interfaces().map(|it| it.name);
            block.unknown_reference(&BIDIRECTIONAL_NAT_EGRESS, "network-interface", known)
        });
    }
}

/// Checks that a NAT pool has entries, that their tenants exist, and that each tenant has at most one entry per address
/// family.
fn check_pool_tenants(authority: &Block, pool: &Block, findings: &mut Findings) {
    if pool.block(&ADDRESS_POOL).is_none() {
        findings.error(pool.block_problem("it has no addresses", "add an address-pool"));
    }
    let mut served = BTreeMap::new();
    for entry in pool.blocks(&ADDRESS_POOL) {
        references::check_reference(entry, &POOL_TENANT, (authority, &TENANT), findings);
        let Some(prefix) = entry.get_if_valid::<IpNet>(&POOL_PREFIX) else {
            continue;
        };
        let named = entry
            .value_texts(&POOL_TENANT)
            .map(|it| format!("tenant {it}"));
        for users in named.chain((!entry.has(&POOL_TENANT)).then(|| "all other tenants".to_owned()))
        {
            if let Some(other) = served.insert((users.clone(), prefix.addr().is_ipv4()), entry) {
                let reason = format!("{} serves {users} already", describe_entry(other));
                let next_step = "give each entry its own tenant-name";
                findings.error(entry.block_problem(reason, next_step));
            }
        }
    }
}

fn check_pool_references(router: &Router<'_>, findings: &mut Findings) {
    let mut used = BTreeSet::new();
    let interfaces = router.interfaces().map(|it| (it.block, &EGRESS_NAT_POOL));
    for (block, leaf) in interfaces.chain(next_hops(router).map(|it| (it, &NEXT_HOP_NAT_POOL))) {
        references::check_reference(block, leaf, (router.block, &NAT_POOL), findings);
        used.extend(block.value_texts(leaf));
        if block.has(&EGRESS_NAT_POOL) && block.is_true(&SOURCE_NAT) {
            findings.error(block.leaf_problem(
                leaf,
                "the interface has source-nat already",
                "keep one of the two; a dynamic pool may include the interface's address",
            ));
        }
    }
    let pools = router.block.blocks(&NAT_POOL);
    for pool in pools.filter(|it| !used.contains(it.key())) {
        let reason = "it has no effect: no network-interface or next-hop names it";
        let next_step = "name it in egress-source-nat-pool or source-nat-pool, or remove it";
        findings.add_warning(pool.block_problem(reason, next_step));
    }
}
