//! Compiles host services into a filter for the punt path.

use std::collections::BTreeMap;
use std::net::IpAddr;

use config::valid::{HostService, HostServiceType, Node, Router};
use forwarding::model::plan::Topology;
use forwarding::{PuntCandidate, PuntVerdict, flow_of};
use session::policy::{DefaultAccess, ServiceAccessList, Transport};
use types::{Giid, Protocol};

use super::policy;

/// The host services on each router address, compiled as a filter for the punt path.
#[derive(Default)]
pub struct HostServices {
    by_address: BTreeMap<IpAddr, Vec<CompiledHostService>>,
    pub min_interface_mtu: u16,
}

#[derive(Clone)]
pub struct CompiledHostService {
    pub kind: HostServiceType,
    pub interface: Giid,
    pub transports: Vec<Transport>,
    pub access_policy: ServiceAccessList,
    /// Whether the host service is enabled. A disabled one closes its ports, even if a firewall rule allows them.
    pub is_enabled: bool,
}

impl HostServices {
    /// Compiles the host services of `node`. Their addresses come from `topology`, which includes those leased by DHCP.
    pub fn compile(router: &Router, node: &Node, topology: &Topology) -> Self {
        let mut all = Self {
            by_address: BTreeMap::new(),
            min_interface_mtu: u16::MAX,
        };
        for network in super::network_interfaces(node) {
            let Some(interface) = topology.by_giid(network.giid) else {
                continue;
            };
            for entry in &network.host_services {
                all.min_interface_mtu = all.min_interface_mtu.min(interface.plan.mtu);
                let rules = entry
                    .access_policies
                    .iter()
                    .map(policy::compile_access_rule);
                let service = CompiledHostService {
                    kind: entry.kind,
                    is_enabled: entry.is_enabled,
                    interface: network.giid,
                    transports: service_transports(entry, router.api.port),
                    access_policy: ServiceAccessList::new(rules.collect(), DefaultAccess::Private),
                };
                let addresses = interface.plan.addresses.iter();
                let addresses =
                    addresses.filter(|it| entry.address.is_none_or(|only| only == it.ip));
                let ips = addresses.flat_map(|it| [Some(it.ip), it.utility]).flatten();
                for ip in ips.filter(|ip| !super::is_link_local(*ip)) {
                    all.by_address.entry(ip).or_default().push(service.clone());
                }
            }
        }
        all
    }

    pub fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.by_address.keys().copied()
    }

    pub fn addresses_of(&self, kind: HostServiceType) -> impl Iterator<Item = IpAddr> {
        self.addresses()
            .filter(move |ip| self.services_on(*ip).any(|it| it.kind == kind))
    }

    /// The type, protocol and port of each host service transport that has exactly one port, once for each address.
    pub fn single_port_services(&self) -> impl Iterator<Item = (HostServiceType, Protocol, u16)> {
        self.by_address.values().flatten().flat_map(|service| {
            let single = service.transports.iter().filter(|it| it.ports.len() == 1);
            single.map(|it| (service.kind, it.protocol, *it.ports.start()))
        })
    }

    /// Whether a host service uses this address, protocol and port. `None`, for a non-first fragment, matches any port.
    pub fn has_service_on(&self, address: IpAddr, protocol: Protocol, port: Option<u16>) -> bool {
        self.services_on(address)
            .any(|it| it.matches_port(protocol, port))
    }

    pub fn punt_verdict(&self, candidate: &PuntCandidate<'_>) -> PuntVerdict {
        let (flow, port) = (flow_of(candidate.ip), candidate.ports.map(|(_, dst)| dst));
        let mut verdict = PuntVerdict::Ignore;
        let services = self.services_on(flow.dst.ip).filter(|_| candidate.is_local);
        for service in services.filter(|it| it.matches_port(flow.protocol, port)) {
            if service.interface != candidate.interface.giid {
                if verdict == PuntVerdict::Ignore {
                    verdict = PuntVerdict::Deny;
                }
                // A PPPoE uplink and an inner interface can have the same address.
                continue;
            }
            if service
                .access_policy
                .allows_sender(candidate.tenant, flow.src.ip)
            {
                return PuntVerdict::AcceptClass(service.kind as u8);
            } else if service.is_enabled
                && !service
                    .access_policy
                    .denies_explicitly(candidate.tenant, flow.src.ip)
            {
                verdict = PuntVerdict::AcceptIfRuleAllows(service.kind as u8);
            } else if verdict == PuntVerdict::Ignore {
                verdict = PuntVerdict::Deny;
            }
            // Any service may admit a later fragment: Linux discards it unless the first one was admitted too.
            if port.is_some() {
                break;
            }
        }
        verdict
    }

    /// The host services on `address`, in order. The first that matches a packet's port decides its verdict.
    pub fn services_on(&self, address: IpAddr) -> impl Iterator<Item = &CompiledHostService> {
        self.by_address.get(&address).into_iter().flatten()
    }
}

impl CompiledHostService {
    fn matches_port(&self, protocol: Protocol, port: Option<u16>) -> bool {
        let mut transports = self.transports.iter();
        transports
            .any(|it| it.protocol == protocol && port.is_none_or(|port| it.ports.contains(&port)))
    }
}

pub fn service_transports(service: &HostService, web_port: u16) -> Vec<Transport> {
    let one = |protocol, port| Transport {
        protocol,
        ports: port..=port,
    };
    match service.kind {
        HostServiceType::Ssh => vec![one(Protocol::TCP, 22)],
        HostServiceType::Web => vec![one(Protocol::TCP, web_port)],
        HostServiceType::Dns => vec![one(Protocol::UDP, 53), one(Protocol::TCP, 53)],
        HostServiceType::Ntp => vec![one(Protocol::UDP, 123)],
        HostServiceType::Snmp => vec![one(Protocol::UDP, config::valid::Snmp::PORT)],
        HostServiceType::Custom => policy::compile_transports(&service.transports),
    }
}

/// Whether an interface of `node` offers SNMP.
pub fn offers_snmp(node: &Node) -> bool {
    let mut services = crate::network_interfaces(node).flat_map(|it| &it.host_services);
    services.any(|it| it.kind == HostServiceType::Snmp && it.is_enabled)
}
