//! dnsmasq's namespaces, and the veth pair to the data plane. The inner end has the gateway's addresses.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use hickory_proto::op::Query;
use ipnet::IpNet;
use netlink::Connection;
use nix::net::if_::if_nametoindex;
use nix::sys::stat::{Mode, umask};
use rtnetlink::{LinkUnspec, LinkVeth, RouteMessageBuilder};
use runtime::daemon::{Namespace, mount_tmpfs};
use runtime::{Clock, watch};
use tokio::net::UdpSocket;
use types::MacAddr;

use crate::dns_message::{DNS_PORT, build_query, health_check_question};
use crate::network::{DnsNetwork, DnsmasqPacketPort};
use crate::plan::Plan;
use crate::traffic::DnsTrafficFilter;

/// The directory that dnsmasq watches for hosts files.
pub(super) const HOSTS_DIRECTORY: &str = "/run/dnsmasq";
/// The hosts file with the names of DHCP clients.
pub(super) const LEASES_PATH: &str = "/run/dnsmasq/leases";
/// The MTU of the veth pair to dnsmasq. Every path carries this size, so the forwarder needs no path MTU discovery.
const VETH_MTU: u32 = 1_280;
/// The number of resolver checks for which a probe's socket stays open, so that a late answer causes no ICMP error.
const PROBE_SOCKET_LIFETIME_ROUNDS: usize = 3;

/// The source address of the forwarder's queries to `resolver`. The data plane applies source NAT to it.
pub fn query_source_address(resolver: IpAddr) -> IpAddr {
    match resolver {
        IpAddr::V4(_) => Ipv4Addr::new(198, 19, 239, 253).into(),
        IpAddr::V6(_) => Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0xfffe, 0, 0, 0, 0x53).into(),
    }
}

pub(super) struct DnsmasqLink<P> {
    pub(super) namespace: Namespace,
    pub(super) addresses: BTreeSet<IpAddr>,
    pub(super) port: P,
    netlink: Connection,
    ifindex: u32,
    hosts_file: Arc<String>,
    health_socket: UdpSocket,
    /// The sockets of the most recent upstream resolver probes, grouped by check, newest first.
    probe_sockets: VecDeque<Vec<UdpSocket>>,
}

impl<P: DnsmasqPacketPort> DnsmasqLink<P> {
    /// Creates the namespaces. The new link takes over the packets that wait at `previous_port`.
    pub(super) async fn open(
        network: impl DnsNetwork<Port = P>,
        plan: watch::Receiver<Plan>,
        previous_port: Option<P>,
    ) -> io::Result<Self> {
        let namespace = Namespace::new("dns-namespace").await?;
        let prepare = || {
            mount_tmpfs("/run", "mode=755")?;
            // dnsmasq reads its hosts file as the user `nobody`.
            umask(Mode::from_bits_truncate(0o022));
            std::fs::create_dir(HOSTS_DIRECTORY)?;
            Connection::open()
        };
        let netlink = namespace.run(prepare).await?;
        let add = netlink.link().add(LinkVeth::new("dns", "punt").build());
        add.execute().await.map_err(io::Error::other)?;
        let indexes = || Ok((if_nametoindex("dns")?, if_nametoindex("punt")?));
        let (inner, outer) = namespace.run(indexes).await?;
        let end = |index| LinkUnspec::new_with_ifindex(index).mtu(VETH_MTU).arp(false);
        netlink.set_loopback_up().await?;
        netlink
            .set(end(inner).address(MacAddr::PUNT_INTERFACE.0.to_vec()).up())
            .await?;
        netlink.set(end(outer).up()).await?;
        let health_socket = bind_in_namespace(&namespace, Ipv4Addr::LOCALHOST.into()).await?;
        let open_port = move || network.open(outer, plan, previous_port);
        let port = namespace.run(open_port).await?;
        Ok(Self {
            namespace,
            addresses: BTreeSet::new(),
            port,
            netlink,
            ifindex: inner,
            hosts_file: Arc::default(),
            health_socket,
            probe_sockets: VecDeque::new(),
        })
    }

    /// Adds the missing `addresses` to dnsmasq's interface, and replaces its hosts file.
    pub(super) async fn update(
        &mut self,
        addresses: &BTreeSet<IpAddr>,
        hosts: Arc<String>,
    ) -> io::Result<()> {
        for ip in addresses - &self.addresses {
            let prefix_len = IpNet::from(ip).prefix_len();
            let add = self.netlink.address().add_ip(self.ifindex, ip, prefix_len);
            add.execute().await.map_err(io::Error::other)?;
            if self.addresses.iter().all(|it| it.is_ipv4() != ip.is_ipv4()) {
                let default_route = match ip {
                    IpAddr::V4(_) => RouteMessageBuilder::<Ipv4Addr>::new_static()
                        .output_interface(self.ifindex)
                        .build(),
                    IpAddr::V6(_) => RouteMessageBuilder::<Ipv6Addr>::new_static()
                        .output_interface(self.ifindex)
                        .build(),
                };
                let add = self.netlink.route().add(default_route);
                add.execute().await.map_err(io::Error::other)?;
            }
            self.addresses.insert(ip);
        }
        if hosts != self.hosts_file {
            self.hosts_file = Arc::clone(&hosts);
            let write = move || std::fs::write(LEASES_PATH, &*hosts);
            self.namespace.run(write).await?;
        }
        Ok(())
    }

    /// Discards the answers to all earlier health checks.
    pub(super) async fn replace_health_socket(&mut self) -> io::Result<()> {
        self.health_socket = bind_in_namespace(&self.namespace, Ipv4Addr::LOCALHOST.into()).await?;
        Ok(())
    }

    /// Sends a health check query to dnsmasq. A send error counts as an unanswered query.
    pub(super) async fn send_health_check(&mut self) {
        let query = build_query(health_check_question());
        let dnsmasq = (Ipv4Addr::LOCALHOST, DNS_PORT);
        let _may_fail = self.health_socket.send_to(&query, dnsmasq).await;
    }

    /// Forwards packets between the data plane and dnsmasq until dnsmasq answers a health check. Cancel safe.
    pub(super) async fn relay_until_health_check_reply(
        &mut self,
        traffic: &mut DnsTrafficFilter,
        clock: Clock,
    ) -> io::Result<()> {
        let mut id = [0; 2];
        tokio::select! {
            error = self.port.forward(traffic, clock) => Err(error),
            received = self.health_socket.recv(&mut id) => received.map(drop),
        }
    }

    /// Sends each of `probes` to its server, on the path that dnsmasq's queries take.
    pub(super) async fn probe_resolvers(&mut self, probes: Vec<(IpAddr, Query)>) {
        let (namespace, mut sockets) = (&self.namespace, Vec::new());
        for (resolver, question) in probes {
            // Each probe has a new port, because a translated session may have the last one.
            let send = async {
                let socket = bind_in_namespace(namespace, query_source_address(resolver)).await?;
                let query = build_query(question);
                socket.send_to(&query, (resolver, DNS_PORT)).await?;
                io::Result::Ok(socket)
            };
            match send.await {
                Ok(socket) => sockets.push(socket),
                Err(error) => tracing::debug!(%resolver, %error, "cannot probe the resolver"),
            }
        }
        self.probe_sockets.push_front(sockets);
        self.probe_sockets.truncate(PROBE_SOCKET_LIFETIME_ROUNDS);
    }
}

async fn bind_in_namespace(namespace: &Namespace, address: IpAddr) -> io::Result<UdpSocket> {
    let bind = move || std::net::UdpSocket::bind((address, 0));
    let socket = namespace.run(bind).await?;
    socket.set_nonblocking(true)?;
    UdpSocket::from_std(socket)
}
