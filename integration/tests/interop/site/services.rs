//! The services of a site: the client of each one, and what it needs in the model.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use anyhow::{Context as _, Result};
use lab::host::Host;
use lab::traffic::EchoServer;
use parking_lot::Mutex;

use super::broadband;
use super::clients::dhcp::{self, Dhclient};
use super::clients::{Client, ClientResults, datagram, dns, network_boot, tcp};
use super::layout::{
    INTERNET_HOST, INTERNET_HOST_V6, LAN_SERVER_PUBLIC_IPV6, NO_NAT_RULE_SERVER,
    OTHER_INTERNET_HOSTS, SOURCE_NAT_RULE_PUBLIC_ADDRESS, SOURCE_NAT_RULE_SERVER, WAN_DEVICE,
};
use super::machine::SSH_PORT;
use super::model::ServiceDependency;
use super::remote_site::REMOTE_SITE_HOST;
use super::topology::{HOST_DEVICE, LanHosts, Provider, STATIC_HOST_NUMBER, Topology};
use crate::gateway::run_on_host;

/// The name of the service whose client, a continuous UDP flow, measures the length of outages.
pub(super) const UDP_FLOW_SERVICE_NAME: &str = "UDP flow";
const ECHO_PORT: u16 = 7;
pub(super) const WEB_PORT: u16 = 80;
/// The target port of the port forward.
pub(super) const INTERNAL_WEB_PORT: u16 = 8080;
/// A port in the forwarded range of UDP ports 49152 to 65535, above Linux's ephemeral port range.
const TURN_PORT: u16 = 65_000;
/// An address without a host, whose DNS queries `extended.conf` redirects to the forwarder.
const REDIRECTED_DNS_SERVER_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 18, 200, 53);
/// The name of the DNS record in `extended.conf`.
const LOCAL_DNS_RECORD_NAME: &str = "printer.site.test";

pub(super) struct Service {
    pub(super) name: String,
    pub(super) dependencies: Vec<ServiceDependency>,
    pub(super) client_results: Arc<Mutex<ClientResults>>,
    /// If the service is one long-lived connection, a flag that makes its client open a new one.
    pub(super) may_reconnect: Option<Arc<AtomicBool>>,
}

pub(super) struct Services {
    pub(super) all: Vec<Service>,
    servers: Vec<tcp::TcpEchoServer>,
    echo_servers: Vec<EchoServer>,
    /// The hosts that exist for one client only.
    client_hosts: Vec<Host>,
}

impl Services {
    pub(super) fn start(topology: &Topology) -> Result<Self> {
        let mut services = Self {
            all: Vec::new(),
            servers: vec![tcp::TcpEchoServer::start(&topology.internet, WEB_PORT)?],
            echo_servers: vec![EchoServer::start(&topology.internet, ECHO_PORT)?],
            client_hosts: Vec::new(),
        };
        for (hosts, number) in topology.lans.iter().zip(0..) {
            services.add_outbound_clients(topology, hosts)?;
            services.add_lan_service_clients(topology, hosts, number)?;
            if hosts.lan.name == topology.layout.port_forward_target_lan() {
                services.add_inbound_clients(topology, hosts)?;
            }
        }
        let LanHosts {
            lan, static_host, ..
        } = topology.first_lan()?;
        let client = datagram::udp_flow_client(static_host, (INTERNET_HOST, ECHO_PORT).into())?;
        services.start_client(
            UDP_FLOW_SERVICE_NAME,
            static_host,
            &[ServiceDependency::Lan(*lan), ServiceDependency::AnyUplink],
            client,
        )?;
        for server in OTHER_INTERNET_HOSTS {
            services.start_client(
                &format!("new TCP to {server}"),
                static_host,
                &[ServiceDependency::Lan(*lan), ServiceDependency::AnyUplink],
                tcp::new_connection_client((server, WEB_PORT).into()),
            )?;
        }
        if topology.layout.exposes_linux_host_service() {
            let client = tcp::new_connection_client((lan.address(1), SSH_PORT).into());
            services.start_client(
                "host service",
                static_host,
                &[ServiceDependency::Lan(*lan)],
                client,
            )?;
        }
        if topology.layout.uses_extended_config_file() {
            services.add_clients_for_extended_conf(topology)?;
            services.add_source_nat_rule_clients(topology)?;
            services.add_network_boot_client(topology)?;
            services.add_tunnel_clients(topology)?;
        }
        if topology.layout.has_peer() {
            services.add_remote_site_clients(topology)?;
        }
        if topology.layout.is_broadband() {
            broadband::clients::start(&mut services, topology)?;
        }
        for provider in topology.providers.iter().filter(|it| it.uplink.uses_dhcp) {
            let needs = [ServiceDependency::ProviderDhcp(provider.uplink.device)];
            let client = dhcp::wan_lease_checking_client(provider.lease_file.clone());
            services.start_client("provider's lease", &provider.host, &needs, client)?;
        }
        Ok(services)
    }

    pub(super) fn find_by_name(&self, name: &str) -> Result<&Service> {
        self.all
            .iter()
            .find(|it| it.name == name)
            .with_context(|| format!("no service {name}"))
    }

    /// Adds a client whose mDNS queries must cross from the LAN `from` to the LAN `to`.
    pub(super) fn add_mdns_client(&mut self, from: &LanHosts, to: &LanHosts) -> Result<()> {
        let open =
            |it: &LanHosts| dns::mdns_socket(&it.static_host, it.lan.address(STATIC_HOST_NUMBER));
        let client = dns::mdns_client(open(from)?, open(to)?);
        let needs = [
            ServiceDependency::Lan(from.lan),
            ServiceDependency::Lan(to.lan),
        ];
        self.start_client("mDNS between VLANs", &from.static_host, &needs, client)
    }

    /// Adds the clients of the wide port forward, SNMP, the DNS redirect and the local DNS record.
    fn add_clients_for_extended_conf(&mut self, topology: &Topology) -> Result<()> {
        let LanHosts {
            lan, static_host, ..
        } = topology.first_lan()?;
        let provider = topology
            .providers
            .first()
            .context("the layout has no uplink")?;
        self.echo_servers
            .push(EchoServer::start(static_host, TURN_PORT)?);
        self.start_client(
            "UDP in through the wide port forward",
            &topology.internet,
            &[
                ServiceDependency::Lan(*lan),
                ServiceDependency::CurrentAddress(WAN_DEVICE),
            ],
            datagram::new_flow_client(public_endpoint(provider, TURN_PORT)),
        )?;
        let (gateway, desk) = (lan.address(1), lan.address(STATIC_HOST_NUMBER));
        let poller = datagram::snmp_client(gateway, topology.directory.join("poller"));
        self.start_client("SNMP", static_host, &[ServiceDependency::Lan(*lan)], poller)?;
        // No host has this address, so only the NAT rule can lead to a server.
        self.start_client(
            "new TCP by a destination-nat rule",
            static_host,
            &[ServiceDependency::Lan(*lan), ServiceDependency::AnyUplink],
            tcp::new_connection_client(([198, 18, 200, 54], WEB_PORT).into()),
        )?;
        self.start_client(
            "redirected DNS",
            static_host,
            &[
                ServiceDependency::Lan(*lan),
                ServiceDependency::Dnsmasq,
                ServiceDependency::AnyUplink,
            ],
            dns::local_name_client(REDIRECTED_DNS_SERVER_ADDRESS, LOCAL_DNS_RECORD_NAME, desk),
        )?;
        self.start_client(
            "local DNS name",
            static_host,
            &[ServiceDependency::Lan(*lan), ServiceDependency::Dnsmasq],
            dns::local_name_client(gateway, LOCAL_DNS_RECORD_NAME, desk),
        )
    }

    /// Adds the clients of the `no-nat` and `source-nat` rules. Their flows use the gateway outside the subnet.
    fn add_source_nat_rule_clients(&mut self, topology: &Topology) -> Result<()> {
        let (hosts, provider) = (topology.first_lan()?, topology.backup_provider()?);
        self.servers
            .push(tcp::TcpEchoServer::start(&provider.host, WEB_PORT)?);
        let needs = [
            ServiceDependency::Lan(hosts.lan),
            ServiceDependency::Uplink(provider.uplink.device),
        ];
        let desk = hosts.lan.address(STATIC_HOST_NUMBER);
        for (action, server, source) in [
            ("no-nat", NO_NAT_RULE_SERVER, desk),
            (
                "source-nat",
                SOURCE_NAT_RULE_SERVER,
                SOURCE_NAT_RULE_PUBLIC_ADDRESS,
            ),
        ] {
            let (server, source) = (SocketAddr::from((server, WEB_PORT)), IpAddr::from(source));
            for (kind, client) in [
                ("new", tcp::source_address_checking_client(server, source)),
                ("long", tcp::long_connection_client(server, Some(source))),
            ] {
                let name = format!("{kind} TCP by a {action} rule");
                self.start_client(&name, &hosts.static_host, &needs, client)?;
            }
        }
        Ok(())
    }

    /// Adds the clients of the encrypted service behind the peer. Their sessions outlast a change of the WAN address.
    fn add_remote_site_clients(&mut self, topology: &Topology) -> Result<()> {
        let (hosts, remote) = (topology.first_lan()?, topology.remote_site.as_ref());
        let server = &remote.context("the layout has no peer")?.host;
        self.servers
            .push(tcp::TcpEchoServer::start(server, WEB_PORT)?);
        let uplink = if topology.layout.is_broadband() {
            ServiceDependency::AnyUplink
        } else {
            ServiceDependency::CurrentAddress(WAN_DEVICE)
        };
        self.add_tcp_clients(
            "through the peer",
            &hosts.static_host,
            &[ServiceDependency::Lan(hosts.lan), uplink],
            (REMOTE_SITE_HOST, WEB_PORT).into(),
        )
    }

    /// Adds clients at both ends of each tunnel. Their connections outlast a change of the uplink or its address.
    fn add_tunnel_clients(&mut self, topology: &Topology) -> Result<()> {
        let hosts = topology.first_lan()?;
        let needs = [
            ServiceDependency::Lan(hosts.lan),
            ServiceDependency::AnyUplink,
        ];
        let desk = (hosts.lan.address(STATIC_HOST_NUMBER), INTERNAL_WEB_PORT).into();
        for peer in topology.tunnel_peers() {
            self.servers
                .push(tcp::TcpEchoServer::start(&peer.host, WEB_PORT)?);
            let (protocol, server) = (peer.protocol, (peer.inner_address, WEB_PORT).into());
            self.add_tcp_clients(
                &format!("out through {protocol}"),
                &hosts.static_host,
                &needs,
                server,
            )?;
            self.add_tcp_clients(&format!("in through {protocol}"), &peer.host, &needs, desk)?;
        }
        Ok(())
    }

    fn add_network_boot_client(&mut self, topology: &Topology) -> Result<()> {
        let hosts = topology.first_lan()?;
        let host = hosts.add_host(&topology.switch, "netboot")?;
        let client = network_boot::bios_and_uefi_boot_client(&host, &topology.directory)?;
        let needs = [ServiceDependency::Lan(hosts.lan)];
        self.start_client("network boot", &host, &needs, client)?;
        self.client_hosts.push(host);
        Ok(())
    }

    fn add_outbound_clients(&mut self, topology: &Topology, hosts: &LanHosts) -> Result<()> {
        let (name, lan, desk) = (
            hosts.lan.name,
            ServiceDependency::Lan(hosts.lan),
            &hosts.static_host,
        );
        let client = tcp::new_connection_client((INTERNET_HOST, WEB_PORT).into());
        self.start_client(
            &format!("new TCP from {name}"),
            desk,
            &[lan, ServiceDependency::AnyUplink],
            client,
        )?;
        let public = IpAddr::from(topology.preferred_uplink()?.address(1));
        let client = tcp::long_connection_client((INTERNET_HOST, WEB_PORT).into(), Some(public));
        self.start_client(
            &format!("long TCP from {name}"),
            desk,
            &[lan, ServiceDependency::Uplink(WAN_DEVICE)],
            client,
        )?;
        if topology.layout.has_static_ipv6() {
            self.add_tcp_clients(
                &format!("over IPv6 from {name}"),
                desk,
                &[lan, ServiceDependency::Ipv6Uplink],
                (INTERNET_HOST_V6, WEB_PORT).into(),
            )?;
        }
        Ok(())
    }

    fn add_inbound_clients(&mut self, topology: &Topology, target: &LanHosts) -> Result<()> {
        self.servers.push(tcp::TcpEchoServer::start(
            &target.static_host,
            INTERNAL_WEB_PORT,
        )?);
        let lan = ServiceDependency::Lan(target.lan);
        for provider in topology
            .providers
            .iter()
            .filter(|it| it.uplink.has_port_forward)
        {
            let (uplink, internet) = (provider.uplink, &topology.internet);
            self.start_client(
                &format!("new TCP in through {}", uplink.name),
                internet,
                &[lan, ServiceDependency::CurrentAddress(uplink.device)],
                tcp::client_for_changing_address(public_endpoint(provider, WEB_PORT)),
            )?;
            self.start_client(
                &format!("long TCP in through {}", uplink.name),
                internet,
                &[lan, ServiceDependency::Uplink(uplink.device)],
                tcp::long_connection_client((uplink.address(1), WEB_PORT).into(), None),
            )?;
        }
        if topology.layout.has_firewall_rules() {
            // The desk's own connections must keep the address that it has from router advertisements.
            let address = format!("{LAN_SERVER_PUBLIC_IPV6}/128 dev {HOST_DEVICE} preferred_lft 0");
            run_on_host(&target.static_host, &format!("ip address add {address}"))?;
            self.add_tcp_clients(
                "in by a firewall rule",
                &topology.internet,
                &[lan, ServiceDependency::Ipv6Uplink],
                (LAN_SERVER_PUBLIC_IPV6, INTERNAL_WEB_PORT).into(),
            )?;
        }
        let first = topology.first_lan()?;
        if first.lan.name != target.lan.name {
            let server = (target.lan.address(STATIC_HOST_NUMBER), INTERNAL_WEB_PORT).into();
            self.add_tcp_clients(
                "between VLANs",
                &first.static_host,
                &[lan, ServiceDependency::Lan(first.lan)],
                server,
            )?;
        }
        Ok(())
    }

    fn add_lan_service_clients(
        &mut self,
        topology: &Topology,
        hosts: &LanHosts,
        number: u8,
    ) -> Result<()> {
        let (name, lan, desk) = (
            hosts.lan.name,
            ServiceDependency::Lan(hosts.lan),
            &hosts.static_host,
        );
        let needs = [
            lan,
            ServiceDependency::Dnsmasq,
            ServiceDependency::AnyUplink,
            ServiceDependency::Resolver,
        ];
        self.start_client(
            &format!("DNS on {name}"),
            desk,
            &needs,
            dns::udp_client(hosts.lan.address(1), "example"),
        )?;
        let client = dns::tcp_client(hosts.lan.address(1));
        self.start_client(&format!("DNS over TCP on {name}"), desk, &needs, client)?;

        let needs = [lan];
        let resident = Dhclient::new(&hosts.lease_renewing_host, &topology.directory)?;
        let client = Dhclient::new(&hosts.new_lease_host, &topology.directory)?
            .new_lease_client(number, resident.clone());
        self.start_client(
            &format!("new lease on {name}"),
            &hosts.new_lease_host,
            &needs,
            client,
        )?;
        self.start_client(
            &format!("renewal on {name}"),
            &hosts.lease_renewing_host,
            &needs,
            resident.renewing_client()?,
        )?;

        if topology.layout.has_static_ipv6() {
            let subnet = hosts.lan.ipv6_address(0);
            let client = datagram::router_discovery_client(move || subnet);
            self.start_client(&format!("router discovery on {name}"), desk, &[lan], client)?;
        }
        Ok(())
    }

    pub(super) fn add_tcp_clients(
        &mut self,
        path: &str,
        host: &Host,
        needs: &[ServiceDependency],
        server: SocketAddr,
    ) -> Result<()> {
        self.start_client(
            &format!("new TCP {path}"),
            host,
            needs,
            tcp::new_connection_client(server),
        )?;
        self.start_client(
            &format!("long TCP {path}"),
            host,
            needs,
            tcp::long_connection_client(server, None),
        )
    }

    pub(super) fn start_client(
        &mut self,
        name: &str,
        host: &Host,
        needs: &[ServiceDependency],
        client: Client,
    ) -> Result<()> {
        self.all.push(Service {
            name: name.to_owned(),
            dependencies: needs.to_vec(),
            may_reconnect: client.may_reconnect.clone(),
            client_results: client.start(name.to_owned(), host)?,
        });
        Ok(())
    }
}

/// Returns a function that gives `port` at the address that `provider` currently assigns to the router.
fn public_endpoint(provider: &Provider, port: u16) -> impl Fn() -> SocketAddr + Send + 'static {
    let address = Arc::clone(&provider.public_address);
    move || (*address.lock(), port).into()
}
