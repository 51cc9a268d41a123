//! Validates that no port forward, service of the router or other tunnel needs a port of a tunnel.

use std::net::IpAddr;

use super::port_forward::PublicAddress;
use super::references::describe_entry;
use super::service::{ProtocolPorts, matched_protocols_and_ports};
use super::view::{Interface, Router};
use crate::candidate::Block;
use crate::findings::Findings;
use crate::keyword::parse_keyword;
use crate::schema::Leaf;
use crate::schema::api::{API, HTTPS_PORT};
use crate::schema::host_service::{HOST_SERVICE_ENABLED, host_service_entries};
use crate::schema::interface::DNS_FORWARDER;
use crate::schema::openvpn::{OPENVPN_CLIENT, OPENVPN_PORT, OPENVPN_SERVER, OPENVPN_TRANSPORT};
use crate::schema::remote_access::IKEV2_SERVER;
use crate::schema::router::SYSTEM;
use crate::schema::tunnel::{
    IPSEC, LISTEN_PORT, LOCAL_ADDRESS, MAX_TUNNELS, TUNNEL, TUNNEL_ENABLED, TUNNEL_UPLINK,
    WIREGUARD,
};
use crate::valid::TransportProtocol::{self, Tcp, Udp};
use crate::valid::{HostServiceType, OpenVpnTransport};

const ESP: TransportProtocol = TransportProtocol::Other(types::Protocol::ESP.0);
const DNS: [ProtocolPorts; 2] = [(Udp, 53, 53), (Tcp, 53, 53)];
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
    /// The block and leaf of the port, unless it is one of IKEv2.
    setting: Option<(&'a Block, &'static Leaf)>,
    local_address: Option<IpAddr>,
}

/// Checks the tunnels of `router` against its services, and against the `forwarded` ports with their services.
pub(super) fn check_tunnel_ports(
    router: &Router<'_>,
    forwarded: &[(PublicAddress<'_>, Option<ProtocolPorts>, &Block)],
    findings: &mut Findings,
) {
    check_ports_differ(router, findings);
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
        let web_port = router
            .block
            .child_or_self(&SYSTEM)
            .child_or_self(&API)
            .get_if_valid(&HTTPS_PORT)
            .unwrap_or_default();
        let service = || interfaces().find_map(|it| opened.conflict_with_service(it, web_port));
        if let Some(reason) = fixed.or(forward).or_else(service) {
            let next_step = if opened.setting.is_some() {
                "free the port, or give the tunnel another listen-port"
            } else {
                "free the port, or give the tunnel another uplink or local-address"
            };
            findings.error(opened.tunnel.block_problem(reason, next_step));
        }
    }
}

fn check_ports_differ(router: &Router<'_>, findings: &mut Findings) {
    let mut all: Vec<_> = router
        .block
        .blocks(&TUNNEL)
        .take(MAX_TUNNELS)
        .map(TunnelPorts::of)
        .collect();
    all.sort_by_key(|it| it.setting.is_some());
    for (position, opened) in all.iter().enumerate() {
        let mut earlier = all.iter().take(position);
        if let Some((block, leaf)) = opened.setting
            && let Some(other) =
                earlier.find(|it| it.ports.iter().any(|port| opened.ports.contains(port)))
        {
            let reason = format!("tunnel {} has this port", other.tunnel.key());
            findings.error(block.leaf_problem(
                leaf,
                reason,
                "give each tunnel its own listen-port",
            ));
        }
    }
}

impl<'a> TunnelPorts<'a> {
    fn of(tunnel: &'a Block) -> Self {
        let ipsec = tunnel.block(&IPSEC).or_else(|| tunnel.block(&IKEV2_SERVER));
        let settings = [
            (&WIREGUARD, &LISTEN_PORT),
            (&OPENVPN_SERVER, &OPENVPN_PORT),
            (&OPENVPN_CLIENT, &OPENVPN_PORT),
        ];
        let setting = settings
            .into_iter()
            .find_map(|(branch, leaf)| Some((tunnel.block(branch)?, leaf)));
        let configured = setting.and_then(|(block, leaf)| {
            let is_tcp = block.get_if_valid(&OPENVPN_TRANSPORT) == Some(OpenVpnTransport::Tcp);
            Some((if is_tcp { Tcp } else { Udp }, block.get_if_valid(leaf)?))
        });
        let fixed = ipsec
            .iter()
            .flat_map(|_| [(Udp, 500), (Udp, 4_500), (ESP, 0)]);
        Self {
            tunnel,
            ports: fixed.chain(configured).collect(),
            setting,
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

    /// Names a port of the tunnel in a range. A range of all ports is no conflict: it gets the remaining ones.
    fn port_in(&self, (protocol, first, last): ProtocolPorts) -> Option<String> {
        let (_, port) = self
            .ports
            .iter()
            .find(|it| it.0 == protocol && (first..=last).contains(&it.1))?;
        if protocol == ESP {
            return Some("ESP".to_owned());
        }
        (first > 0).then(|| {
            format!(
                "{} port {port}",
                if protocol == Tcp { "TCP" } else { "UDP" }
            )
        })
    }

    fn conflict_with_service(&self, interface: &Interface<'_>, web_port: u16) -> Option<String> {
        let name = interface.name;
        if let Some(port) = DNS
            .into_iter()
            .find_map(|it| self.port_in(it))
            .filter(|_| interface.block.is_true(&DNS_FORWARDER))
        {
            return Some(format!("the DNS forwarder uses {port} on {name}"));
        }
        let mut entries = host_service_entries(interface.block).filter(|(address, entry)| {
            entry.is_true(&HOST_SERVICE_ENABLED) && address.is_none_or(|it| self.may_use(it))
        });
        entries.find_map(|(_, entry)| {
            let port = ports_of(entry, web_port)
                .into_iter()
                .find_map(|it| self.port_in(it))?;
            Some(format!("{} uses {port} on {name}", describe_entry(entry)))
        })
    }
}

fn ports_of(host_service: &Block, web_port: u16) -> Vec<ProtocolPorts> {
    match parse_keyword(host_service.key()) {
        Some(HostServiceType::Dns) => DNS.into(),
        Some(HostServiceType::Ntp) => vec![(Udp, 123, 123)],
        Some(HostServiceType::Snmp) => vec![(Udp, 161, 161)],
        Some(HostServiceType::Custom) => matched_protocols_and_ports(host_service)
            .into_iter()
            .flatten()
            .collect(),
        Some(HostServiceType::Ssh) => vec![(Tcp, 22, 22)],
        Some(HostServiceType::Web) => vec![(Tcp, web_port, web_port)],
        None => Vec::new(),
    }
}
