//! Extracts one node's DHCP and DNS settings from the running configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use config::valid::{DhcpRelay, DhcpRole, DhcpServer, NetworkInterface, Node, Router};
use ipnet::{IpNet, Ipv4Net};
use session::policy::RangeSet;
use types::{Giid, Name};
use wire::dhcp::option;

use crate::client::ClientPlan;
use crate::table::OwnedPoolShare;
use crate::zones::Zones;

/// One node's DHCP and DNS settings.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Plan {
    /// DHCP servers, with their default options filled in.
    pub servers: BTreeMap<Giid, DhcpServer>,
    /// Relay agents.
    pub relays: BTreeMap<Giid, DhcpRelay>,
    /// DHCP clients.
    pub clients: BTreeMap<Giid, ClientPlan>,
    /// The addresses of each interface with a DNS forwarder.
    pub dns_listen_addresses: BTreeMap<Giid, Vec<IpAddr>>,
    /// Upstream resolvers.
    pub resolvers: Vec<IpAddr>,
    /// For each DHCP client, the provider's gateways and servers whose addresses are also NAT addresses.
    pub nat_address_conflicts: BTreeMap<Giid, Vec<IpAddr>>,
    /// The keys of the domains that each block list has downloaded, by the list's name.
    pub downloaded_domains: BTreeMap<Name, Arc<RangeSet>>,
    /// The domains that must resolve while the clock is wrong.
    pub(crate) time_server_domains: Vec<String>,
    pub(crate) dns_zones: Zones,
    pub(crate) owned_pool_share: OwnedPoolShare,
    /// The names of static DNS records, in lower case and without a final dot. No DHCP client gets one of them.
    pub(crate) static_dns_names: BTreeSet<String>,
    /// Whether either node has a DHCP server or client, and therefore needs the lease table.
    pub(crate) needs_lease_table: bool,
    /// The subnets in which either node runs a DHCP server.
    pub(crate) dhcp_server_subnets: Vec<Ipv4Net>,
    pub(crate) subnets: Vec<Ipv4Net>,
    /// The interfaces with a DNS forwarder that follow the active role.
    pub(crate) dns_interfaces_that_fail_over: Vec<Giid>,
    pub(crate) interface_names: BTreeMap<Giid, Name>,
}

impl Plan {
    /// Extracts the DHCP and DNS settings of `node`. Uses `last_resolvers` if `router` has no resolver.
    pub fn new(router: &Router, node: &Node, last_resolvers: &[IpAddr]) -> Self {
        let mut plan = Self {
            resolvers: if router.upstream_dns_servers.is_empty() {
                last_resolvers.to_vec()
            } else {
                router.upstream_dns_servers.clone()
            },
            dns_zones: Zones::new(router),
            time_server_domains: router.time_server_domains(),
            static_dns_names: router.dns.records.keys().cloned().collect(),
            owned_pool_share: match router.nodes.iter().find(|other| other.name != node.name) {
                None => OwnedPoolShare::All,
                Some(other) if node.name < other.name => OwnedPoolShare::Even,
                Some(_) => OwnedPoolShare::Odd,
            },
            needs_lease_table: router
                .all_interfaces()
                .any(|it| matches!(it.dhcp, DhcpRole::Client | DhcpRole::Server(_))),
            dhcp_server_subnets: router
                .all_interfaces()
                .filter_map(|it| Some(it.dhcp.server()?.address))
                .collect(),
            ..Self::default()
        };
        for device in &node.device_interfaces {
            for interface in &device.network_interfaces {
                plan.add_interface(interface);
                if interface.dns_forwarder && (device.is_shared() || device.is_tunnel) {
                    plan.dns_interfaces_that_fail_over.push(interface.giid);
                }
                if interface.dhcp == DhcpRole::Client {
                    let client = ClientPlan::new(router, device, interface);
                    plan.clients.insert(interface.giid, client);
                }
            }
        }
        let domains = crate::names::domain_names(&plan);
        plan.dns_zones
            .keep_private_domains_local(domains, &plan.resolvers);
        plan
    }

    fn add_interface(&mut self, interface: &NetworkInterface) {
        let giid = interface.giid;
        let addresses = interface.addresses.iter().map(|it| it.interface);
        self.interface_names.insert(giid, interface.name.clone());
        if interface.dns_forwarder {
            let is_global =
                |ip: &IpAddr| !matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
            let ips = addresses.clone().map(|it| it.ip).filter(is_global);
            self.dns_listen_addresses.insert(giid, ips.collect());
        }
        match &interface.dhcp {
            DhcpRole::Client => return,
            DhcpRole::Disabled => {}
            DhcpRole::Relay(relay) => {
                self.relays.insert(giid, relay.clone());
            }
            DhcpRole::Server(server) => {
                let mut server = DhcpServer::clone(server);
                let own = vec![server.address.addr()];
                let upstream = self.resolvers.iter().filter_map(|ip| match ip {
                    IpAddr::V4(ip) => Some(*ip),
                    IpAddr::V6(_) => None,
                });
                let resolvers = if interface.dns_forwarder {
                    own.clone()
                } else {
                    upstream.collect()
                };
                let options = &mut server.options.address_list_options;
                options.entry(option::DOMAIN_SERVER).or_insert(resolvers);
                if interface.serves_ntp {
                    options.entry(option::NTP_SERVERS).or_insert(own.clone());
                }
                options.entry(option::ROUTER).or_insert(own);
                self.servers.insert(giid, server);
            }
        }
        self.subnets
            .extend(addresses.filter_map(|it| match it.subnet()? {
                IpNet::V4(subnet) => Some(subnet),
                IpNet::V6(_) => None,
            }));
    }

    /// The name of one of this node's interfaces.
    pub fn interface_name(&self, interface: Giid) -> String {
        let name = self.interface_names.get(&interface);
        name.map_or_default(Name::to_string)
    }

    /// All servers that the DNS forwarder asks: the upstream resolvers and those of domains.
    pub fn dns_servers(&self) -> BTreeSet<IpAddr> {
        let of_domains = self.dns_zones.domain_servers().flat_map(|(_, it)| it);
        self.resolvers.iter().chain(of_domains).copied().collect()
    }

    /// The TCP port of `server`, if it is reached by TLS.
    pub fn tls_port_of(&self, server: IpAddr) -> Option<u16> {
        self.dns_zones
            .names
            .tls_servers
            .iter()
            .find(|it| it.address == server)
            .map(|it| it.port)
    }

    /// Whether `name` is in a reverse zone or a DHCP domain that no other server can know.
    pub fn is_in_implied_local_domain(&self, name: &str) -> bool {
        let (name, mut domains) = (
            format!(".{name}"),
            self.dns_zones.implied_local_domains.iter(),
        );
        domains.any(|it| name.ends_with(&format!(".{it}")))
    }

    /// All addresses on which the DNS forwarder answers.
    pub fn all_dns_listen_addresses(&self) -> BTreeSet<IpAddr> {
        self.dns_listen_addresses
            .values()
            .flatten()
            .copied()
            .collect()
    }

    /// Whether this node has the role to forward DNS queries. `is_active` gives its role on an interface.
    pub(crate) fn is_active_for_dns(&self, is_active: impl Fn(Giid) -> bool) -> bool {
        let shared = &self.dns_interfaces_that_fail_over;
        shared.is_empty() || shared.iter().copied().any(is_active)
    }
}
