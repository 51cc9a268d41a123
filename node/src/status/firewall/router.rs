//! Lists the policy for traffic to the router itself.

use config::valid::{HostService, HostServiceType, NetworkInterface, Node, Router, Tunnel};
use proto::ops::FirewallEntry;
use session::policy::{DefaultAccess, ServiceAccessList};

use super::{
    action_text, condition_text, join_conditions, join_with_omitted_count,
    row_matching_any_traffic, source_text, transport_text,
};

/// The name, source and transport of each kind of traffic that is exempt from firewall rules.
const TRAFFIC_EXEMPT_FROM_RULES: [(&str, &str, &str); 7] = [
    ("arp-nd", "any", "arp, icmpv6 neighbor discovery"),
    ("dhcp", "any", "udp 67-68"),
    ("vrrp", "any", "vrrp"),
    ("bfd", "any", "udp 3784"),
    ("igmp-mld", "any", "igmp, icmpv6 mld"),
    ("routing", "configured neighbors", "bgp, ospf, pim"),
    ("dns-answers", "configured resolvers", "tcp, udp"),
];

/// The `show firewall` rows for traffic to the router itself, in order of evaluation and without the default row.
pub(super) fn router_bound_policy_entries(router: &Router, node: &Node) -> Vec<FirewallEntry> {
    let exempt = TRAFFIC_EXEMPT_FROM_RULES.map(|(name, source, transport)| FirewallEntry {
        source: source.to_owned(),
        transport: transport.to_owned(),
        options: vec!["exempt from rules".to_owned()],
        ..router_bound_traffic_entry("built-in", name, "allow")
    });
    let mut all = Vec::from(exempt);
    all.extend(
        router
            .tunnels
            .iter()
            .filter(|it| it.is_enabled)
            .map(tunnel_entry),
    );
    let interfaces = plan::network_interfaces(node);
    let forwarders = interfaces.clone().filter(|it| it.dns_forwarder);
    let forwarders: Vec<_> = forwarders.map(|it| &it.name).collect();
    if !forwarders.is_empty() {
        all.push(FirewallEntry {
            source: format!("interface {}", join_with_omitted_count(&forwarders)),
            transport: "udp 53, tcp 53".to_owned(),
            ..router_bound_traffic_entry("built-in", "dns-forwarder", "allow")
        });
    }
    for interface in interfaces {
        for service in &interface.host_services {
            all.extend(host_service_entries(service, interface, router.api.port));
        }
    }
    all.push(FirewallEntry {
        transport: "icmp; type echo-request".to_owned(),
        options: vec!["not from an uplink to an inner address".to_owned()],
        ..router_bound_traffic_entry("built-in", "ping", "allow")
    });
    all
}

pub(super) fn default_reject_entry() -> FirewallEntry {
    FirewallEntry {
        options: vec!["drop on a NAT address, or from an uplink to an inner address".to_owned()],
        ..router_bound_traffic_entry("default", "default", "reject")
    }
}

fn router_bound_traffic_entry(kind: &str, name: &str, action: &str) -> FirewallEntry {
    FirewallEntry {
        destination: "router".to_owned(),
        ..row_matching_any_traffic(kind, name, action)
    }
}

fn tunnel_entry(tunnel: &Tunnel) -> FirewallEntry {
    let entry = router_bound_traffic_entry("tunnel", tunnel.name.as_str(), "allow");
    let remote = tunnel.ipsec().and_then(|it| it.remote_address.as_ref());
    let local = tunnel.local_address();
    FirewallEntry {
        source: join_conditions([
            condition_text("interface ", &tunnel.uplinks),
            remote.map(ToString::to_string),
        ]),
        destination: local.map_or(entry.destination, |it| it.to_string()),
        transport: tunnel.listen_port().map_or_else(
            || "udp 500, udp 4500, esp".to_owned(),
            |(protocol, port)| format!("{protocol} {port}"),
        ),
        ..entry
    }
}

/// The `show firewall` rows of a host service: one per access-policy entry, and one for the default.
fn host_service_entries(
    service: &HostService,
    interface: &NetworkInterface,
    web_port: u16,
) -> Vec<FirewallEntry> {
    let name = match service.kind {
        HostServiceType::Ssh => "ssh",
        HostServiceType::Web => "web",
        HostServiceType::Dns => "dns",
        HostServiceType::Ntp => "ntp",
        HostServiceType::Snmp => "snmp",
        HostServiceType::Custom => "custom",
    };
    let transports = plan::host_services::service_transports(service, web_port);
    let transports: Vec<_> = transports.iter().map(transport_text).collect();
    let addresses = interface.addresses.iter();
    let addresses = addresses.filter(|it| service.address.is_none_or(|ip| ip == it.interface.ip));
    let addresses = addresses.flat_map(|it| [Some(it.interface.ip), it.interface.utility]);
    let addresses: Vec<_> = addresses.flatten().collect();
    let row = |allows, source| FirewallEntry {
        source: join_conditions([Some(format!("interface {}", interface.name)), source]),
        destination: join_with_omitted_count(&addresses),
        transport: join_with_omitted_count(&transports),
        ..row_matching_any_traffic("host-service", name, action_text(allows))
    };
    let lines = service
        .access_policies
        .iter()
        .map(plan::policy::compile_access_rule);
    let access = ServiceAccessList::new(lines.collect(), DefaultAccess::Private);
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
