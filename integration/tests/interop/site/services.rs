//! The services of a site: the client of each one, and what it needs in the model.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use anyhow::{Context as _, Result};
use lab::host::Host;
use lab::traffic::EchoServer;
use parking_lot::Mutex;

use super::clients::dhcp::{self, Dhclient};
use super::clients::{Client, ClientRecord, datagram, tcp};
use super::layout::{INTERNET_HOST, INTERNET_HOST_V6, PUBLISHED_ADDRESS, WAN_DEVICE};
use super::machine::SSH_PORT;
use super::model::Dependency;
use super::topology::{HOST_DEVICE, LanHosts, STATIC_HOST_NUMBER, Topology};
use crate::gateway::run_on_host;

/// The name of the service whose client, a continuous UDP flow, measures the length of outages.
pub(super) const UDP_FLOW_SERVICE: &str = "UDP flow";
const ECHO_PORT: u16 = 7;
const WEB_PORT: u16 = 80;
/// The target port of the port forward.
const INTERNAL_WEB_PORT: u16 = 8080;

pub(super) struct Service {
    pub(super) name: String,
    pub(super) needs: Vec<Dependency>,
    pub(super) record: Arc<Mutex<ClientRecord>>,
    /// If the service is one long-lived connection, a flag that makes its client open a new one.
    pub(super) may_reconnect: Option<Arc<AtomicBool>>,
}

pub(super) struct Services {
    pub(super) all: Vec<Service>,
    servers: Vec<tcp::TcpEchoServer>,
    _echo: EchoServer,
}

impl Services {
    pub(super) fn start(topology: &Topology) -> Result<Self> {
        let mut services = Self {
            all: Vec::new(),
            servers: vec![tcp::TcpEchoServer::start(&topology.internet, WEB_PORT)?],
            _echo: EchoServer::start(&topology.internet, ECHO_PORT)?,
        };
        for (hosts, number) in topology.lans.iter().zip(0..) {
            services.add_outbound_clients(topology, hosts)?;
            services.add_lan_service_clients(topology, hosts, number)?;
            if hosts.lan.name == topology.layout.server_lan() {
                services.add_inbound_clients(topology, hosts)?;
            }
        }
        let LanHosts {
            lan, static_host, ..
        } = topology.first_lan()?;
        let client = datagram::udp_flow_client(static_host, (INTERNET_HOST, ECHO_PORT).into())?;
        services.start_client(
            UDP_FLOW_SERVICE,
            static_host,
            &[Dependency::Lan(*lan), Dependency::AnyUplink],
            client,
        )?;
        if topology.layout.has_host_service() {
            let client = tcp::new_connection_client((lan.address(1), SSH_PORT).into());
            services.start_client(
                "host service",
                static_host,
                &[Dependency::Lan(*lan)],
                client,
            )?;
        }
        for provider in topology.providers.iter().filter(|it| it.uplink.uses_dhcp) {
            let needs = [Dependency::ProviderDhcp(provider.uplink.device)];
            let client = dhcp::provider_lease_client(provider.lease_file.clone());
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

    fn add_outbound_clients(&mut self, topology: &Topology, hosts: &LanHosts) -> Result<()> {
        let (name, lan, desk) = (
            hosts.lan.name,
            Dependency::Lan(hosts.lan),
            &hosts.static_host,
        );
        let client = tcp::new_connection_client((INTERNET_HOST, WEB_PORT).into());
        self.start_client(
            &format!("new TCP from {name}"),
            desk,
            &[lan, Dependency::AnyUplink],
            client,
        )?;
        let public = IpAddr::from(topology.preferred_uplink()?.address(1));
        let client = tcp::long_connection_client((INTERNET_HOST, WEB_PORT).into(), Some(public));
        self.start_client(
            &format!("long TCP from {name}"),
            desk,
            &[lan, Dependency::Uplink(WAN_DEVICE)],
            client,
        )?;
        if topology.layout.has_ipv6() {
            self.add_tcp_clients(
                &format!("over IPv6 from {name}"),
                desk,
                &[lan, Dependency::Ipv6Uplink],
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
        let lan = Dependency::Lan(target.lan);
        for uplink in topology
            .layout
            .uplinks()
            .iter()
            .filter(|it| it.has_port_forward)
        {
            let (name, needs) = (
                format!("in through {}", uplink.name),
                [lan, Dependency::Uplink(uplink.device)],
            );
            self.add_tcp_clients(
                &name,
                &topology.internet,
                &needs,
                (uplink.address(1), WEB_PORT).into(),
            )?;
        }
        if topology.layout.has_firewall_rules() {
            // The desk's own connections must keep the address that it has from router advertisements.
            let address = format!("{PUBLISHED_ADDRESS}/128 dev {HOST_DEVICE} preferred_lft 0");
            run_on_host(&target.static_host, &format!("ip address add {address}"))?;
            self.add_tcp_clients(
                "in by a firewall rule",
                &topology.internet,
                &[lan, Dependency::Ipv6Uplink],
                (PUBLISHED_ADDRESS, INTERNAL_WEB_PORT).into(),
            )?;
        }
        let first = topology.first_lan()?;
        if first.lan.name != target.lan.name {
            let server = (target.lan.address(STATIC_HOST_NUMBER), INTERNAL_WEB_PORT).into();
            self.add_tcp_clients(
                "between VLANs",
                &first.static_host,
                &[lan, Dependency::Lan(first.lan)],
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
            Dependency::Lan(hosts.lan),
            &hosts.static_host,
        );
        let needs = [
            lan,
            Dependency::Dnsmasq,
            Dependency::AnyUplink,
            Dependency::Resolver,
        ];
        self.start_client(
            &format!("DNS on {name}"),
            desk,
            &needs,
            datagram::dns_client(hosts.lan.address(1)),
        )?;

        let needs = [lan];
        let resident = Dhclient::new(&hosts.renewing_host, &topology.directory)?;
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
            &hosts.renewing_host,
            &needs,
            resident.renewing_client()?,
        )?;

        if topology.layout.has_ipv6() {
            let client = datagram::router_discovery_client(hosts.lan);
            self.start_client(&format!("router discovery on {name}"), desk, &[lan], client)?;
        }
        Ok(())
    }

    fn add_tcp_clients(
        &mut self,
        path: &str,
        host: &Host,
        needs: &[Dependency],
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

    fn start_client(
        &mut self,
        name: &str,
        host: &Host,
        needs: &[Dependency],
        client: Client,
    ) -> Result<()> {
        self.all.push(Service {
            name: name.to_owned(),
            needs: needs.to_vec(),
            may_reconnect: client.may_reconnect.clone(),
            record: client.start(name.to_owned(), host)?,
        });
        Ok(())
    }
}
