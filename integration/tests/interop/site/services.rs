//! The services of a site: the client of each one, and what it needs in the model.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use anyhow::{Context as _, Result};
use lab::host::Host;
use lab::traffic::EchoServer;
use parking_lot::Mutex;

use super::clients::dhcp::{self, Dhclient};
use super::clients::{Client, Record, datagram, tcp};
use super::layout::{FAR, FAR6, PUBLISHED, WAN};
use super::machine::SSH;
use super::model::Need;
use super::topology::{DESK, DEVICE, LanHosts, Topology};
use crate::gateway::run;

/// The service that measures outages.
pub(super) const UDP_FLOW: &str = "UDP flow";
const ECHO: u16 = 7;
const WEB: u16 = 80;
/// The target port of the port forward.
const INNER_WEB: u16 = 8080;

pub(super) struct Service {
    pub(super) name: String,
    pub(super) needs: Vec<Need>,
    pub(super) record: Arc<Mutex<Record>>,
    /// Present if the service is one established connection.
    pub(super) reconnect: Option<Arc<AtomicBool>>,
}

pub(super) struct Services {
    pub(super) all: Vec<Service>,
    servers: Vec<tcp::Server>,
    _echo: EchoServer,
}

impl Services {
    pub(super) fn start(topology: &Topology) -> Result<Self> {
        let mut services = Self {
            all: Vec::new(),
            servers: vec![tcp::Server::start(&topology.internet, WEB)?],
            _echo: EchoServer::start(&topology.internet, ECHO)?,
        };
        for (hosts, number) in topology.lans.iter().zip(0..) {
            services.add_outbound(topology, hosts)?;
            services.add_local(topology, hosts, number)?;
            if hosts.lan.name == topology.layout.server_lan() {
                services.add_inbound(topology, hosts)?;
            }
        }
        let LanHosts { lan, desk, .. } = topology.first_lan()?;
        let client = datagram::udp_flow(desk, (FAR, ECHO).into())?;
        services.add(UDP_FLOW, desk, &[Need::Lan(*lan), Need::AnyUplink], client)?;
        if topology.layout.has_host_service() {
            let client = tcp::new_connections((lan.address(1), SSH).into());
            services.add("host service", desk, &[Need::Lan(*lan)], client)?;
        }
        for provider in topology.providers.iter().filter(|it| it.uplink.uses_dhcp) {
            let needs = [Need::ProviderDhcp(provider.uplink.device)];
            let client = dhcp::provider_lease(provider.lease_file.clone());
            services.add("provider's lease", &provider.host, &needs, client)?;
        }
        Ok(services)
    }

    pub(super) fn named(&self, name: &str) -> Result<&Service> {
        self.all
            .iter()
            .find(|it| it.name == name)
            .with_context(|| format!("no service {name}"))
    }

    fn add_outbound(&mut self, topology: &Topology, hosts: &LanHosts) -> Result<()> {
        let (name, lan, desk) = (hosts.lan.name, Need::Lan(hosts.lan), &hosts.desk);
        let client = tcp::new_connections((FAR, WEB).into());
        self.add(
            &format!("new TCP from {name}"),
            desk,
            &[lan, Need::AnyUplink],
            client,
        )?;
        let public = IpAddr::from(topology.preferred_uplink()?.address(1));
        let client = tcp::long_connection((FAR, WEB).into(), Some(public));
        self.add(
            &format!("long TCP from {name}"),
            desk,
            &[lan, Need::Uplink(WAN)],
            client,
        )?;
        if topology.layout.has_ipv6() {
            self.add_tcp(
                &format!("over IPv6 from {name}"),
                desk,
                &[lan, Need::Ipv6Uplink],
                (FAR6, WEB).into(),
            )?;
        }
        Ok(())
    }

    fn add_inbound(&mut self, topology: &Topology, target: &LanHosts) -> Result<()> {
        self.servers
            .push(tcp::Server::start(&target.desk, INNER_WEB)?);
        let lan = Need::Lan(target.lan);
        for uplink in topology
            .layout
            .uplinks()
            .iter()
            .filter(|it| it.has_port_forward)
        {
            let (name, needs) = (
                format!("in through {}", uplink.name),
                [lan, Need::Uplink(uplink.device)],
            );
            self.add_tcp(
                &name,
                &topology.internet,
                &needs,
                (uplink.address(1), WEB).into(),
            )?;
        }
        if topology.layout.has_rules() {
            // The desk's own connections must keep the address that it has from router advertisements.
            let address = format!("{PUBLISHED}/128 dev {DEVICE} preferred_lft 0");
            run(&target.desk, &format!("ip address add {address}"))?;
            self.add_tcp(
                "in by a firewall rule",
                &topology.internet,
                &[lan, Need::Ipv6Uplink],
                (PUBLISHED, INNER_WEB).into(),
            )?;
        }
        let first = topology.first_lan()?;
        if first.lan.name != target.lan.name {
            let server = (target.lan.address(DESK), INNER_WEB).into();
            self.add_tcp(
                "between VLANs",
                &first.desk,
                &[lan, Need::Lan(first.lan)],
                server,
            )?;
        }
        Ok(())
    }

    fn add_local(&mut self, topology: &Topology, hosts: &LanHosts, number: u8) -> Result<()> {
        let (name, lan, desk) = (hosts.lan.name, Need::Lan(hosts.lan), &hosts.desk);
        let needs = [lan, Need::Dnsmasq, Need::AnyUplink, Need::Resolver];
        self.add(
            &format!("DNS on {name}"),
            desk,
            &needs,
            datagram::dns(hosts.lan.address(1)),
        )?;

        let needs = [lan];
        let resident = Dhclient::new(&hosts.resident, &topology.directory)?;
        let client = Dhclient::new(&hosts.visitor, &topology.directory)?
            .new_leases(number, resident.clone());
        self.add(
            &format!("new lease on {name}"),
            &hosts.visitor,
            &needs,
            client,
        )?;
        self.add(
            &format!("renewal on {name}"),
            &hosts.resident,
            &needs,
            resident.renewals()?,
        )?;

        if topology.layout.has_ipv6() {
            let client = datagram::router_solicitation(hosts.lan);
            self.add(&format!("router discovery on {name}"), desk, &[lan], client)?;
        }
        Ok(())
    }

    fn add_tcp(
        &mut self,
        path: &str,
        host: &Host,
        needs: &[Need],
        server: SocketAddr,
    ) -> Result<()> {
        self.add(
            &format!("new TCP {path}"),
            host,
            needs,
            tcp::new_connections(server),
        )?;
        self.add(
            &format!("long TCP {path}"),
            host,
            needs,
            tcp::long_connection(server, None),
        )
    }

    fn add(&mut self, name: &str, host: &Host, needs: &[Need], client: Client) -> Result<()> {
        self.all.push(Service {
            name: name.to_owned(),
            needs: needs.to_vec(),
            reconnect: client.reconnect.clone(),
            record: client.start(name.to_owned(), host)?,
        });
        Ok(())
    }
}
