//! Decides which names the DNS forwarder answers itself, and which servers it asks for the others.

use std::collections::BTreeSet;
use std::net::IpAddr;

use config::schema::Kind;
use config::valid::{DhcpRole, DnsDomain, DnsOverrides, NetworkInterface, Router};
use ipnet::IpNet;

/// The address blocks that have no reverse zone on the Internet (RFC 6303, RFC 6598 and RFC 2544).
const PREFIXES_WITHOUT_PUBLIC_RDNS: [&str; 10] = [
    "10.0.0.0/8",
    "100.64.0.0/10",
    "172.16.0.0/12",
    "192.0.2.0/24",
    "192.168.0.0/16",
    "198.18.0.0/15",
    "198.51.100.0/24",
    "203.0.113.0/24",
    "2001:db8::/32",
    "fc00::/7",
];

/// The domains that do not exist on the Internet (RFC 8375, and RFC 6762 with its appendix G), and `localdomain`.
pub(crate) const PRIVATE_DOMAINS: [&str; 9] = [
    "corp",
    "home",
    "home.arpa",
    "internal",
    "intranet",
    "lan",
    "local",
    "localdomain",
    "private",
];

/// The DNS forwarder's domains and records, both configured and implied.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct Zones {
    pub(crate) names: DnsOverrides,
    /// The reverse zones of the served subnets and the private DHCP domains, for which no other server can have an answer.
    pub(crate) implied_local_domains: BTreeSet<String>,
    /// Whether an upstream resolver is inside the site. Such a resolver, for example a directory server, knows more
    /// about local names than the forwarder does.
    pub(crate) has_site_resolver: bool,
}

impl Zones {
    pub(crate) fn new(router: &Router) -> Self {
        let mut zones = Self {
            names: router.dns.clone(),
            implied_local_domains: BTreeSet::new(),
            has_site_resolver: router
                .upstream_dns_servers
                .iter()
                .any(|it| is_internal_resolver(router, *it)),
        };
        let is_served = |it: &&NetworkInterface| {
            !is_uplink(it) && (it.dns_forwarder || it.dhcp.server().is_some())
        };
        let subnets = router
            .all_interfaces()
            .filter(is_served)
            .flat_map(subnets_of);
        let reverse = subnets.filter(is_undelegated).flat_map(reverse_zones);
        zones.implied_local_domains = reverse
            .filter(|it| zones.must_be_answered_locally(it))
            .collect();
        zones
    }

    /// Stops forwarding for those DHCP `domains` that no public resolver can know. A resolver with a private address,
    /// such as the router in front of this one, may serve the same domain.
    pub(crate) fn keep_private_domains_local(
        &mut self,
        domains: BTreeSet<String>,
        resolvers: &[IpAddr],
    ) {
        if resolvers.iter().copied().any(is_private) {
            return;
        }
        for domain in domains {
            let is_below = |parent: &&str| format!(".{domain}").ends_with(&format!(".{parent}"));
            if Kind::HostName.check(&domain).is_ok()
                && PRIVATE_DOMAINS.iter().any(is_below)
                && self.must_be_answered_locally(&domain)
            {
                self.implied_local_domains.insert(domain);
            }
        }
    }

    /// Whether no other server can know `name`, which belongs to a DHCP client or to a served subnet.
    pub(crate) fn must_be_answered_locally(&self, name: &str) -> bool {
        !self.has_site_resolver && self.names.longest_matching_domain(name).is_none()
    }

    pub(crate) fn domain_servers(&self) -> impl Iterator<Item = (&str, &[IpAddr])> {
        let domains = self.names.domains.iter();
        domains.filter_map(|(name, domain)| match domain {
            DnsDomain::Servers(servers) => Some((name.as_str(), servers.as_slice())),
            DnsDomain::Local | DnsDomain::Upstream => None,
        })
    }
}

fn is_uplink(interface: &NetworkInterface) -> bool {
    interface.source_nat || interface.dhcp == DhcpRole::Client
}

fn subnets_of(interface: &NetworkInterface) -> impl Iterator<Item = IpNet> {
    let addresses = interface.addresses.iter();
    addresses.filter_map(|it| it.interface.subnet())
}

/// Whether `resolver` is in the subnet of an inner interface, or has a private address that may be routed inside the
/// site.
fn is_internal_resolver(router: &Router, resolver: IpAddr) -> bool {
    let is_behind = |interface: &&NetworkInterface| {
        interface.dns_servers_from_dhcp.contains(&resolver)
            || subnets_of(interface).any(|it| it.contains(&resolver))
    };
    if let Some(interface) = router.all_interfaces().find(is_behind) {
        return !is_uplink(interface);
    }
    let mut prefixes = router.static_routes.iter().map(|it| it.prefix);
    let has_route = prefixes.any(|it| it.prefix_len() > 0 && it.contains(&resolver));
    let has_uplink = router.all_interfaces().any(is_uplink);
    is_private(resolver) && (has_route || router.protocols.is_some() || !has_uplink)
}

const fn is_private(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(ip) => ip.is_private(),
        IpAddr::V6(ip) => ip.is_unique_local(),
    }
}

fn is_undelegated(subnet: &IpNet) -> bool {
    let mut blocks = PREFIXES_WITHOUT_PUBLIC_RDNS
        .into_iter()
        .flat_map(str::parse::<IpNet>);
    blocks.any(|it| it.contains(subnet))
}

/// The zones below `in-addr.arpa` or `ip6.arpa` that together cover exactly `subnet`.
fn reverse_zones(subnet: IpNet) -> Vec<String> {
    let label_bits = if subnet.addr().is_ipv4() { 8 } else { 4 };
    let label_count = subnet.prefix_len().div_ceil(label_bits);
    let zone = |part: IpNet| {
        let (mut labels, suffix): (Vec<_>, _) = match part.network() {
            IpAddr::V4(ip) => (ip.octets().map(|it| it.to_string()).into(), "in-addr.arpa"),
            IpAddr::V6(ip) => {
                let digits = format!("{:032x}", ip.to_bits());
                (digits.chars().map(String::from).collect(), "ip6.arpa")
            }
        };
        labels.truncate(label_count.into());
        labels.reverse();
        format!("{}.{suffix}", labels.join("."))
    };
    let parts = subnet.trunc().subnets(label_count * label_bits);
    parts.into_iter().flatten().map(zone).collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::plan::Plan;

    const SITE_CONFIG: &str = "name lab
router r node a device-interface lan interface-name lan0
router r node a device-interface wan interface-name wan0
router r node a device-interface lan network-interface lan dns-forwarder true
router r node a device-interface lan network-interface lan address 192.0.2.1 prefix-length 24
router r node a device-interface wan network-interface wan source-nat true
router r node a device-interface wan network-interface wan address 203.0.113.1 prefix-length 24
router r routing default-instance static-route 10.0.0.0/8 1 next-hop 192.0.2.9";

    /// The plan of a router with a DNS forwarder on 192.0.2.1/24, and `lines` below its `dns`.
    pub(crate) fn plan_with(lines: &str) -> Plan {
        let more = lines.split("; ").map(|it| format!("router r dns {it}"));
        let all = SITE_CONFIG.lines().map(str::to_owned).chain(more);
        let all: Vec<_> = all.map(|it| format!("config authority {it}\n")).collect();
        let valid = config::check(&all.concat()).unwrap();
        let router = &valid.routers()[0];
        Plan::new(router, &router.nodes[0], &[])
    }

    #[test]
    fn reverse_zones_cover_exactly_the_subnet() {
        let zones = |subnet: &str| reverse_zones(subnet.parse().unwrap()).join(" ");
        assert_eq!(zones("192.0.2.1/24"), "2.0.192.in-addr.arpa");
        assert_eq!(
            zones("198.18.0.0/15"),
            "18.198.in-addr.arpa 19.198.in-addr.arpa"
        );
        assert_eq!(
            zones("192.0.2.9/31"),
            "8.2.0.192.in-addr.arpa 9.2.0.192.in-addr.arpa"
        );
        assert_eq!(
            zones("2001:db8:a000::1/35"),
            "a.8.b.d.0.1.0.0.2.ip6.arpa b.8.b.d.0.1.0.0.2.ip6.arpa"
        );
        assert!(!is_undelegated(&"198.16.0.0/14".parse().unwrap()));
    }

    #[test]
    fn private_dhcp_domain_is_local_unless_another_server_may_know_it() {
        for (domain, lines, is_local) in [
            ("lan", "server 198.51.100.53", true),
            ("office.home.arpa", "server 198.51.100.53", true),
            ("milan", "server 198.51.100.53", false),
            ("office.example", "server 198.51.100.53", false),
            ("lan", "server 192.168.1.1", false),
            ("lan", "server 192.0.2.53", false),
            ("lan", "domain lan local false", false),
        ] {
            let Plan {
                mut dns_zones,
                resolvers,
                ..
            } = plan_with(lines);
            dns_zones.keep_private_domains_local([domain.to_owned()].into(), &resolvers);
            assert_eq!(
                dns_zones.implied_local_domains.contains(domain),
                is_local,
                "{domain}: {lines}"
            );
        }
    }

    #[test]
    fn local_names_are_forwarded_if_an_internal_dns_server_is_configured() {
        for (lines, is_name_local, is_reverse_local) in [
            ("server 203.0.113.10", true, true),
            ("server 198.51.100.53", true, true),
            ("server 198.51.100.53; server 192.0.2.53", false, false),
            ("server 10.0.0.53", false, false),
            ("server 192.168.1.1", true, true),
            ("domain office.example server 192.0.2.53", false, true),
            ("domain 192.in-addr.arpa local false", true, false),
        ] {
            let zones = plan_with(lines).dns_zones;
            let found = zones.must_be_answered_locally("desk.office.example");
            assert_eq!(found, is_name_local, "{lines}");
            let expected = is_reverse_local.then(|| "2.0.192.in-addr.arpa".to_owned());
            let expected: BTreeSet<_> = expected.into_iter().collect();
            assert_eq!(zones.implied_local_domains, expected, "{lines}");
        }
    }
}
