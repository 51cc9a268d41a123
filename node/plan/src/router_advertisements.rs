//! Compiles the router advertisements of this node's interfaces.

mod delegation;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use config::valid::{NetworkInterface, Node, Router, RouterPreference};
pub use delegation::Ipv6Exits;
use forwarding::AdvertiserPlan;
use forwarding::model::plan::{Interface, Topology};
use ipnet::{IpNet, Ipv6Net};
use types::Giid;
use wire::build::{PrefixInformation, RouterAdvertisement};
use wire::ndp::HostAddresses;

/// Compiles the advertisements of `node`. A LAN with a delegated subnet gets a default route only if `has_ipv6_uplink`.
pub fn compile(
    router: &Router,
    node: &Node,
    topology: &Topology,
    has_ipv6_uplink: bool,
) -> BTreeMap<Giid, AdvertiserPlan> {
    let compile_one = |network: &NetworkInterface| {
        let mut plan = advertiser_plan(router, network, topology.by_giid(network.giid)?)?;
        if !network.delegated_subnets.is_empty() {
            delegation::adapt_to_delegation(
                &mut plan.advertisement,
                node,
                network,
                has_ipv6_uplink,
            );
        }
        Some((network.giid, plan))
    };
    super::network_interfaces(node)
        .filter_map(compile_one)
        .collect()
}

const fn as_ipv6(prefix: IpNet) -> Option<Ipv6Net> {
    match prefix {
        IpNet::V4(_) => None,
        IpNet::V6(prefix) => Some(prefix),
    }
}

/// The configured resolvers of `network`, or else its DNS forwarder's addresses in delegated subnets.
fn dns_servers(
    router: &Router,
    network: &NetworkInterface,
    settings: &config::valid::RouterAdvertisement,
) -> Vec<Ipv6Addr> {
    if delegation::advertises_own_resolver(network) {
        return network
            .delegated_subnets
            .iter()
            .filter_map(config::valid::DelegatedSubnet::router_address)
            .collect();
    }
    let hosts = settings
        .dns_hosts
        .iter()
        .flat_map(|it| router.resolve_subnet(it));
    let hosts = hosts.filter_map(as_ipv6).map(|it| it.addr());
    settings.dns_servers.iter().copied().chain(hosts).collect()
}

fn advertiser_plan(
    router: &Router,
    network: &NetworkInterface,
    interface: &Interface,
) -> Option<AdvertiserPlan> {
    let settings = network.router_advertisement.as_ref()?;
    let ip = interface.plan.addresses.iter().find_map(|it| match it.ip {
        IpAddr::V4(_) => None,
        IpAddr::V6(ip) => ip.is_unicast_link_local().then_some(ip),
    })?;
    // The data plane gets a new subnet before the configuration says that it is delegated, so it is not asked here.
    let subnets = network.subnets().filter_map(as_ipv6);
    let subnets = subnets.filter(|it| it.prefix_len() < 128 && !it.addr().is_unicast_link_local());
    let subnets: BTreeSet<_> = subnets.map(|it| it.trunc()).collect();
    let prefixes = subnets.iter().map(|it| PrefixInformation {
        network: it.network(),
        length: it.prefix_len(),
        valid_lifetime_s: settings.valid_lifetime_s,
        preferred_lifetime_s: settings.preferred_lifetime_s,
    });
    // RFC 8106 §5.1.
    let dns_lifetime_s = u32::from(settings.router_lifetime_s.max(3 * settings.max_interval_s));
    let (servers, domains) = (
        dns_servers(router, network, settings).into_iter(),
        settings.search_domains.iter(),
    );
    Some(AdvertiserPlan {
        source: HostAddresses {
            mac: interface.source_mac_for_forwarding(ip.into()),
            ip,
        },
        max_interval: Duration::from_secs(settings.max_interval_s.into()),
        advertisement: RouterAdvertisement {
            router_lifetime_s: settings.router_lifetime_s,
            // RFC 4191 §2.2: only a default router has a preference.
            router_preference: match settings.router_lifetime_s {
                0 => std::cmp::Ordering::Equal,
                _ => settings.preference.cmp(&RouterPreference::Medium),
            },
            managed_address_flag: settings.managed_address_flag,
            other_config_flag: settings.other_config_flag,
            mtu: interface.plan.mtu,
            prefixes: prefixes.collect(),
            routes: Vec::new(),
            dns_servers: servers.map(|it| (it, dns_lifetime_s)).collect(),
            search_domains: domains.map(|it| (it.clone(), dns_lifetime_s)).collect(),
        },
    })
}
