//! Validates source NAT pools and 1:1 mappings: each address has one use.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;

use super::references::{self, cite};
use super::view::{Node, Router};
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::authority::TENANT;
use crate::schema::interface::SOURCE_NAT;
use crate::schema::nat::{
    ADDRESS_POOL, BIDIRECTIONAL_NAT, EGRESS_POOL, HOP_POOL, LOCAL_IP, MAPPING_EGRESS, NAT_POOL,
    POOL_PREFIX, POOL_TENANT, POOL_TYPE, REMOTE_IP,
};
use crate::schema::router::{GATEWAY_IP, NEXT_HOP, SERVICE_ROUTE};
use crate::valid::PoolType;

/// Each one has its own port blocks in the control group.
const MAX_DYNAMIC_ADDRESSES: u64 = 256;

/// Disjoint prefixes by their first address, each with the entry that uses it.
#[derive(Clone, Default)]
pub(super) struct Prefixes<'a>(BTreeMap<IpAddr, (IpNet, &'a Block)>);

impl<'a> Prefixes<'a> {
    pub(super) fn overlapping(&self, prefix: IpNet) -> Option<(IpNet, &'a Block)> {
        let (_, found) = self.0.range(..=prefix.broadcast()).next_back()?;
        (found.0.broadcast() >= prefix.network()).then_some(*found)
    }

    fn claim(&mut self, prefix: IpNet, block: &'a Block, findings: &mut Findings) {
        if !is_unicast(prefix) {
            findings.error(block.block_problem(
                format!("{prefix} is not routable unicast"),
                "type addresses that hosts can have",
            ));
        } else if let Some((theirs, other)) = self.overlapping(prefix) {
            findings.error(block.block_problem(
                format!("{prefix} overlaps {theirs} of {}", cite(other)),
                "use each address in one NAT rule",
            ));
        } else {
            self.0.insert(prefix.network(), (prefix, block));
        }
    }
}

/// Returns the public prefixes of the 1:1 mappings.
pub(super) fn check<'a>(
    authority: &Block,
    router: &Router<'a>,
    findings: &mut Findings,
) -> Prefixes<'a> {
    let (mut pooled, mut dynamic) = (Prefixes::default(), 0_u64);
    let taken = taken_addresses(router);
    for pool in router.block.blocks(&NAT_POOL) {
        check_tenants(authority, pool, findings);
        for entry in pool.blocks(&ADDRESS_POOL) {
            let Some(prefix) = entry.peek::<IpNet>(&POOL_PREFIX) else {
                continue;
            };
            let is_dynamic = entry.peek(&POOL_TYPE) == Some(PoolType::Dynamic);
            pooled.claim(prefix, entry, findings);
            check_free(&taken, (prefix, entry), is_dynamic, findings);
            if is_dynamic {
                dynamic += 1 << (prefix.max_prefix_len() - prefix.prefix_len()).min(16);
                if dynamic > MAX_DYNAMIC_ADDRESSES {
                    findings.error(entry.block_problem(
                        format!(
                            "dynamic pools have more than {MAX_DYNAMIC_ADDRESSES} addresses in all"
                        ),
                        "type a longer prefix, or set pool-type static",
                    ));
                }
            }
        }
    }
    check_pool_users(router, findings);
    let mut public = Prefixes::default();
    for node in &router.nodes {
        let mut claimed = pooled.clone();
        let interfaces = node.interfaces();
        for block in interfaces.flat_map(|it| it.block.blocks(&BIDIRECTIONAL_NAT)) {
            if let Some((local, remote)) = block.peek(&LOCAL_IP).zip(block.peek(&REMOTE_IP)) {
                check_mapping(node, block, [local, remote], findings);
                claimed.claim(local, block, findings);
                claimed.claim(remote, block, findings);
                check_free(&taken, (remote, block), false, findings);
                public.0.insert(remote.network(), (remote, block));
            }
        }
    }
    public
}

/// Whether the first and the last address of `prefix` can belong to hosts beyond a router.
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
pub(super) enum Use {
    Interface,
    Utility,
    Gateway,
    Broadcast,
}

impl Use {
    pub(super) const fn as_str(self) -> &'static str {
        match self {
            Self::Interface => "an interface address",
            Self::Utility => "a utility address",
            Self::Gateway => "a gateway",
            Self::Broadcast => "a broadcast address",
        }
    }
}

pub(super) type Taken<'a> = BTreeMap<IpAddr, (Use, &'a Block)>;

pub(super) fn taken_addresses<'a>(router: &Router<'a>) -> Taken<'a> {
    let mut taken: Taken<'a> = next_hops(router)
        .filter_map(|hop| Some((hop.peek(&GATEWAY_IP)?, (Use::Gateway, hop))))
        .collect();
    for address in router.interfaces().flat_map(|it| &it.addresses) {
        let broadcast = address
            .subnet
            .filter(|it| it.addr().is_ipv4() && it.prefix_len() < 31)
            .map(|it| it.broadcast());
        for (ip, usage) in [
            (address.gateway, Use::Gateway),
            (broadcast, Use::Broadcast),
            (address.utility, Use::Utility),
            (address.ip, Use::Interface),
        ] {
            taken.extend(ip.map(|ip| (ip, (usage, address.block))));
        }
    }
    taken
}

fn next_hops<'a>(router: &Router<'a>) -> impl Iterator<Item = &'a Block> {
    router
        .block
        .blocks(&SERVICE_ROUTE)
        .flat_map(|it| it.blocks(&NEXT_HOP))
}

/// Only a dynamic pool can share the ports of an interface address.
fn check_free(
    taken: &Taken<'_>,
    (prefix, block): (IpNet, &Block),
    is_dynamic: bool,
    findings: &mut Findings,
) {
    let mut inside = taken.range(prefix.network()..=prefix.broadcast());
    if let Some((ip, (usage, other))) =
        inside.find(|(_, (usage, _))| !(is_dynamic && *usage == Use::Interface))
    {
        let fix = match usage {
            Use::Interface => {
                "use other addresses; only a port forward or a dynamic pool can share this one"
            }
            Use::Utility | Use::Gateway | Use::Broadcast => "use other addresses",
        };
        findings.error(block.block_problem(
            format!(
                "{prefix} includes {ip}, which is {}: see {}",
                usage.as_str(),
                cite(other)
            ),
            fix,
        ));
    }
}

fn check_mapping(
    node: &Node<'_>,
    block: &Block,
    [local, remote]: [IpNet; 2],
    findings: &mut Findings,
) {
    if local.hostmask() != remote.hostmask() {
        let reason = format!("it differs from {local} in length or address family");
        let next_step = "type two prefixes of the same size";
        findings.error(block.leaf_problem(&REMOTE_IP, reason, next_step));
    }
    if block
        .words(&MAPPING_EGRESS)
        .any(|it| node.interface(&it.text).is_none())
    {
        findings.error_with(|| {
            let known = node.interfaces().map(|it| it.name);
            block.unknown_reference(&MAPPING_EGRESS, "network-interface", known)
        });
    }
}

/// A tenant has one entry per address family.
fn check_tenants(authority: &Block, pool: &Block, findings: &mut Findings) {
    if pool.block(&ADDRESS_POOL).is_none() {
        findings.error(pool.block_problem("it has no addresses", "add an address-pool"));
    }
    let mut served = BTreeMap::new();
    for entry in pool.blocks(&ADDRESS_POOL) {
        references::check(entry, &POOL_TENANT, (authority, &TENANT), findings);
        let Some(prefix) = entry.peek::<IpNet>(&POOL_PREFIX) else {
            continue;
        };
        let named = entry
            .words(&POOL_TENANT)
            .map(|it| format!("tenant {}", it.text));
        for users in named.chain((!entry.has(&POOL_TENANT)).then(|| "all other tenants".to_owned()))
        {
            if let Some(other) = served.insert((users.clone(), prefix.addr().is_ipv4()), entry) {
                findings.error(entry.block_problem(
                    format!("{} serves {users} already", cite(other)),
                    "give each entry its own tenant-name",
                ));
            }
        }
    }
}

fn check_pool_users(router: &Router<'_>, findings: &mut Findings) {
    let mut used = BTreeSet::new();
    let interfaces = router.interfaces().map(|it| (it.block, &EGRESS_POOL));
    for (block, leaf) in interfaces.chain(next_hops(router).map(|it| (it, &HOP_POOL))) {
        references::check(block, leaf, (router.block, &NAT_POOL), findings);
        used.extend(block.words(leaf).map(|it| it.text.as_str()));
        if block.has(&EGRESS_POOL) && block.is_true(&SOURCE_NAT) {
            findings.error(block.leaf_problem(
                leaf,
                "the interface has source-nat already",
                "keep one of the two; a dynamic pool may include the interface's address",
            ));
        }
    }
    let pools = router.block.blocks(&NAT_POOL);
    for pool in pools.filter(|it| !used.contains(it.key())) {
        findings.warning(pool.block_problem(
            "it has no effect: no network-interface or next-hop names it",
            "name it in egress-source-nat-pool or source-nat-pool, or remove it",
        ));
    }
}
