//! Validates that no port forward or service of the router needs a port of a tunnel.

use std::net::IpAddr;

use super::port_forward::PublicAddress;
use super::references::describe_entry;
use super::service::{ProtocolPorts, matched_protocols_and_ports};
use super::view::{Interface, Router};
use crate::candidate::Block;
use crate::findings::Findings;
use crate::keyword::parse_keyword;
use crate::schema::host_service::{HOST_SERVICE_ENABLED, host_service_entries};
use crate::schema::interface::DNS_FORWARDER;
use crate::schema::tunnel::{
    IPSEC, LISTEN_PORT, LOCAL_ADDRESS, TUNNEL, TUNNEL_ENABLED, TUNNEL_UPLINK, WIREGUARD,
};
use crate::valid::HostServiceType;
use crate::valid::TransportProtocol::{self, Udp};

const ESP: TransportProtocol = TransportProtocol::Other(types::Protocol::ESP.0);
const DNS: ProtocolPorts = (Udp, 53, 53);
/// The UDP ports whose packets the data plane takes before it looks for a tunnel.
const ROUTER_PORTS: [(u16, &str); 5] = [
    (67, "DHCP"),
    (68, "DHCP"),
    (1_280, "peering"),
    (3_784, "BFD"),
    (4_784, "BFD"),
];

/// The ports that a tunnel opens, and where.
struct TunnelPorts<'a> {
    tunnel: &'a Block,
    ports: Vec<(TransportProtocol, u16)>,
    local_address: Option<IpAddr>,
}

/// Checks the tunnels of `router` against its services, and against the `forwarded` ports with their services.
pub(super) fn check_tunnel_ports(
    router: &Router<'_>,
    forwarded: &[(PublicAddress<'_>, Option<ProtocolPorts>, &Block)],
    findings: &mut Findings,
) {
    let tunnels = router.block.blocks(&TUNNEL);
    for opened in tunnels
        .filter(|it| it.is_true(&TUNNEL_ENABLED))
        .map(TunnelPorts::of)
    {
        let interfaces = || router.interfaces().filter(|it| opened.are_open_on(it));
        let fixed = ROUTER_PORTS.iter().find_map(|&(port, user)| {
            Some(format!(
                "the router uses {} for {user}",
                opened.port_in((Udp, port, port))?
            ))
        });
        let forward = forwarded.iter().find_map(|(public, range, service)| {
            let port = opened.port_in((*range)?)?;
            let interface = interfaces().find(|it| opened.share_address(it, *public))?;
            Some(format!(
                "{} forwards {port} on {}",
                describe_entry(service),
                interface.name
            ))
        });
        let service = || interfaces().find_map(|it| opened.conflict_with_service(it));
        if let Some(reason) = fixed.or(forward).or_else(service) {
            let next_step = if opened.tunnel.block(&WIREGUARD).is_some() {
                "free the port, or give the tunnel another listen-port"
            } else {
                "free the port, or give the tunnel another uplink or local-address"
            };
            findings.error(opened.tunnel.block_problem(reason, next_step));
        }
    }
}

impl<'a> TunnelPorts<'a> {
    fn of(tunnel: &'a Block) -> Self {
        let ipsec = tunnel.block(&IPSEC);
        let wireguard = tunnel
            .block(&WIREGUARD)
            .and_then(|it| Some((Udp, it.get_if_valid(&LISTEN_PORT)?)));
        let ports = ipsec
            .iter()
            .flat_map(|_| [(Udp, 500), (Udp, 4_500), (ESP, 0)]);
        Self {
            tunnel,
            ports: ports.chain(wireguard).collect(),
            local_address: ipsec.and_then(|it| it.get_if_valid(&LOCAL_ADDRESS)),
        }
    }

    fn are_open_on(&self, interface: &Interface<'_>) -> bool {
        if self.local_address.is_some() {
            return interface
                .addresses
                .iter()
                .any(|it| it.ip == self.local_address);
        }
        let is_listed = || {
            self.tunnel
                .leaf_values(&TUNNEL_UPLINK)
                .any(|it| it.text == interface.name)
        };
        !interface.is_tunnel && (!self.tunnel.has(&TUNNEL_UPLINK) || is_listed())
    }

    fn may_use(&self, address: IpAddr) -> bool {
        self.local_address.is_none_or(|it| it == address)
    }

    fn share_address(&self, interface: &Interface<'_>, public: PublicAddress<'_>) -> bool {
        match public {
            PublicAddress::Prefix(prefix) => {
                let mut addresses = interface.addresses.iter().filter_map(|it| it.ip);
                addresses.any(|it| prefix.contains(&it) && self.may_use(it))
            }
            PublicAddress::Lease {
                interface: name, ..
            } => name == interface.name && self.local_address.is_none(),
        }
    }

    /// Names a port of the tunnel in a range. A range of all UDP ports is no conflict: it gets the remaining ones.
    fn port_in(&self, (protocol, first, last): ProtocolPorts) -> Option<String> {
        let (_, port) = self
            .ports
            .iter()
            .find(|it| it.0 == protocol && (first..=last).contains(&it.1))?;
        if protocol == ESP {
            return Some("ESP".to_owned());
        }
        (first > 0).then(|| format!("UDP port {port}"))
    }

    fn conflict_with_service(&self, interface: &Interface<'_>) -> Option<String> {
        let name = interface.name;
        if let Some(port) = self
            .port_in(DNS)
            .filter(|_| interface.block.is_true(&DNS_FORWARDER))
        {
            return Some(format!("the DNS forwarder uses {port} on {name}"));
        }
        let mut entries = host_service_entries(interface.block).filter(|(address, entry)| {
            entry.is_true(&HOST_SERVICE_ENABLED) && address.is_none_or(|it| self.may_use(it))
        });
        entries.find_map(|(_, entry)| {
            let port = udp_ports_of(entry)
                .into_iter()
                .find_map(|it| self.port_in(it))?;
            Some(format!("{} uses {port} on {name}", describe_entry(entry)))
        })
    }
}

fn udp_ports_of(host_service: &Block) -> Vec<ProtocolPorts> {
    match parse_keyword(host_service.key()) {
        Some(HostServiceType::Dns) => vec![DNS],
        Some(HostServiceType::Ntp) => vec![(Udp, 123, 123)],
        Some(HostServiceType::Snmp) => vec![(Udp, 161, 161)],
        Some(HostServiceType::Custom) => matched_protocols_and_ports(host_service)
            .into_iter()
            .flatten()
            .collect(),
        Some(HostServiceType::Ssh | HostServiceType::Web) | None => Vec::new(),
    }
}
