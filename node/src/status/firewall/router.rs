//! Lists the policy for traffic to the router itself.

use config::valid::{HostService, HostServiceType, NetworkInterface, Node, Router};
use proto::ops::FirewallEntry;
use session::policy::{Access, Scope};

use super::{all_of, entry, listed, permission, source_text, transport_text};
use crate::plan;

/// The name, senders and transport of the traffic to which no firewall rule applies.
const EXEMPTIONS: [(&str, &str, &str); 7] = [
    ("arp-nd", "any", "arp, icmpv6 neighbor discovery"),
    ("dhcp", "any", "udp 67-68"),
    ("vrrp", "any", "vrrp"),
    ("bfd", "any", "udp 3784"),
    ("igmp-mld", "any", "igmp, icmpv6 mld"),
    ("routing", "configured neighbors", "bgp, ospf, pim"),
    ("dns-answers", "configured resolvers", "tcp, udp"),
];

/// The entries in order of evaluation, without the default.
pub(super) fn entries(router: &Router, node: &Node) -> Vec<FirewallEntry> {
    let exempt = EXEMPTIONS.map(|(name, source, transport)| FirewallEntry {
        source: source.to_owned(),
        transport: transport.to_owned(),
        options: vec!["exempt from rules".to_owned()],
        ..to_router("built-in", name, "allow")
    });
    let mut all = Vec::from(exempt);
    let interfaces = plan::networks(node);
    let forwarders = interfaces.clone().filter(|it| it.dns_forwarder);
    let forwarders: Vec<_> = forwarders.map(|it| &it.name).collect();
    if !forwarders.is_empty() {
        all.push(FirewallEntry {
            source: format!("interface {}", listed(&forwarders)),
            transport: "udp 53, tcp 53".to_owned(),
            ..to_router("built-in", "dns-forwarder", "allow")
        });
    }
    for interface in interfaces {
        for service in &interface.host_services {
            all.extend(host_service(service, interface, router.api.port));
        }
    }
    all.push(FirewallEntry {
        transport: "icmp; type echo-request".to_owned(),
        options: vec!["not from an uplink to an inner address".to_owned()],
        ..to_router("built-in", "ping", "allow")
    });
    all
}

pub(super) fn default_entry() -> FirewallEntry {
    FirewallEntry {
        options: vec!["drop on a NAT address, or from an uplink to an inner address".to_owned()],
        ..to_router("default", "default", "reject")
    }
}

fn to_router(kind: &str, name: &str, action: &str) -> FirewallEntry {
    FirewallEntry {
        destination: "router".to_owned(),
        ..entry(kind, name, action)
    }
}

/// One entry for each line of the access policy, and one for its default.
fn host_service(
    service: &HostService,
    interface: &NetworkInterface,
    web_port: u16,
) -> Vec<FirewallEntry> {
    let name = match service.kind {
        HostServiceType::Ssh => "ssh",
        HostServiceType::Web => "web",
        HostServiceType::Dns => "dns",
        HostServiceType::Ntp => "ntp",
        HostServiceType::Custom => "custom",
    };
    let transports = plan::host_services::transports(service, web_port);
    let transports: Vec<_> = transports.iter().map(transport_text).collect();
    let addresses = interface.addresses.iter();
    let addresses = addresses.filter(|it| service.address.is_none_or(|ip| ip == it.interface.ip));
    let addresses = addresses.flat_map(|it| [Some(it.interface.ip), it.interface.utility]);
    let addresses: Vec<_> = addresses.flatten().collect();
    let row = |allows, source| FirewallEntry {
        source: all_of([Some(format!("interface {}", interface.name)), source]),
        destination: listed(&addresses),
        transport: listed(&transports),
        ..entry("host-service", name, permission(allows))
    };
    let lines = service.access.iter().map(plan::policy::access);
    let access = Access::new(lines.collect(), Scope::Private);
    let last = if service.is_enabled {
        "default"
    } else {
        "disabled"
    };
    let default = FirewallEntry {
        options: vec![last.to_owned()],
        ..row(false, None)
    };
    let rules = access.rules().iter();
    let rows = rules.map(|it| row(it.allow, source_text(it)));
    rows.chain([default]).collect()
}
