//! Compiles the prefix translations and stale addresses that follow from delegated prefixes.

use config::valid::{DelegatedSubnet, NetworkInterface, Router};
use ipnet::Ipv6Net;
use session::policy::{RangeSet, StaticMapping};

use super::service_routes::ServiceResolver;

/// The addresses of formerly delegated prefixes that the router does not use otherwise.
pub(super) fn stale_addresses(router: &Router) -> RangeSet {
    let connected = router.all_interfaces().flat_map(NetworkInterface::subnets);
    let in_use = RangeSet::of_prefixes(connected.chain(router.delegated_prefixes()));
    RangeSet::of_prefixes(router.stale_prefixes()).difference(&in_use)
}

/// Maps the other /64 subnets of each LAN to its subnet from `uplink`, whose provider accepts no other sources.
pub(super) fn outbound_translations(
    resolver: &ServiceResolver<'_>,
    uplink: &NetworkInterface,
) -> Vec<StaticMapping> {
    let mut all = Vec::new();
    if uplink.ipv6_lease.is_none() {
        return all;
    }
    for lan in resolver.interfaces.values() {
        for entry in lan
            .delegated_subnets
            .iter()
            .filter(|it| it.uplink == uplink.name)
        {
            let others = lan.slaac_subnets().filter(|it| Some(*it) != entry.subnet);
            all.extend(others.filter_map(|it| mapping(resolver, lan, it, entry)));
        }
    }
    all
}

/// Maps each `translate-only` subnet to the first /64 of its LAN.
pub(super) fn inbound_mappings(resolver: &ServiceResolver<'_>) -> Vec<StaticMapping> {
    let mut all = Vec::new();
    for lan in resolver.interfaces.values() {
        let entries = lan
            .delegated_subnets
            .iter()
            .filter(|it| it.is_translate_only);
        all.extend(
            entries.filter_map(|it| mapping(resolver, lan, lan.slaac_subnets().next()?, it)),
        );
    }
    all
}

fn mapping(
    resolver: &ServiceResolver<'_>,
    lan: &NetworkInterface,
    inside: Ipv6Net,
    entry: &DelegatedSubnet,
) -> Option<StaticMapping> {
    Some(StaticMapping {
        inside_interface: lan.giid,
        outside_interface: Some(resolver.interfaces.get(&entry.uplink)?.giid),
        inside_prefix: inside.into(),
        public_prefix: entry.subnet?.into(),
    })
}
