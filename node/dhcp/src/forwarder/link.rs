//! dnsmasq's namespaces, and the veth pair to the data plane. The inner end has the gateway's addresses.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use hickory_proto::op::Query;
use ipnet::IpNet;
use netlink::Connection;
use nix::net::if_::if_nametoindex;
use nix::sys::stat::{Mode, umask};
use rtnetlink::{LinkUnspec, LinkVeth, RouteMessageBuilder};
use runtime::daemon::{Namespace, mount_tmpfs};
use runtime::{Clock, watch};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use tokio::task::JoinSet;
use types::{Endpoint, FlowKey, MacAddr, Protocol};

use super::{tcp, tls};

use crate::dns_message::{DNS_PORT, build_query, health_check_question};
use crate::network::{DnsNetwork, DnsmasqPacketPort};
use crate::plan::Plan;
use crate::traffic::DnsTrafficFilter;

/// The directory that dnsmasq watches for hosts files.
pub(super) const HOSTS_DIRECTORY: &str = "/run/dnsmasq";
/// The hosts file with the names of DHCP clients.
pub(super) const LEASES_PATH: &str = "/run/dnsmasq/leases";
/// The port that stands for TCP port 53 in dnsmasq's namespace. No packet from outside can have it.
pub const SCREEN_PORT: u16 = 54;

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
    pub(super) namespace: Arc<Namespace>,
    pub(super) addresses: BTreeSet<IpAddr>,
    pub(super) port: P,
    netlink: Connection,
    ifindex: u32,
    hosts_file: Arc<String>,
    health_socket: UdpSocket,
    /// The sockets of the most recent upstream resolver probes, grouped by check, newest first.
    probe_sockets: VecDeque<Vec<UdpSocket>>,
    client_listener: TcpListener,
    client_connections: JoinSet<io::Result<()>>,
    tls_sockets: Arc<tls::Sockets>,
    /// The relay to the servers that are reached by TLS, and its settings.
    tls_relay: (JoinSet<()>, tls::Settings),
    pub(super) tls_error: watch::Sender<Option<String>>,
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
        let listen = || {
            let listener = std::net::TcpListener::bind(&wildcard_addresses(SCREEN_PORT)[..])?;
            listener.set_nonblocking(true)?;
            Ok((TcpListener::from_std(listener)?, tls::Sockets::bind()?))
        };
        let (client_listener, tls_sockets) = namespace.run(listen).await?;
        Ok(Self {
            client_listener,
            client_connections: JoinSet::new(),
            tls_sockets: Arc::new(tls_sockets),
            tls_relay: Default::default(),
            tls_error: watch::Sender::default(),
            namespace: Arc::new(namespace),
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

    /// Restarts the relay to the servers that are reached by TLS, if they have changed.
    pub(super) fn update_tls_relay(&mut self, plan: &Plan) {
        let settings = tls::settings_of(plan);
        if settings != self.tls_relay.1 {
            self.tls_relay = (JoinSet::new(), settings.clone());
            self.tls_error.send(None);
            let (sockets, namespace) = (Arc::clone(&self.tls_sockets), Arc::clone(&self.namespace));
            self.tls_relay.0.spawn(tls::relay(
                settings,
                sockets,
                namespace,
                self.tls_error.clone(),
            ));
        }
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
        loop {
            let (client, from) = tokio::select! {
                error = self.port.forward(traffic, clock) => return Err(error),
                received = self.health_socket.recv(&mut id) => return received.map(drop),
                Some(_) = self.client_connections.join_next() => continue,
                Ok(accepted) = self.client_listener.accept() => accepted,
            };
            let key = FlowKey {
                src: Endpoint::new(from.ip().to_canonical(), from.port()),
                dst: Endpoint::new(client.local_addr()?.ip().to_canonical(), DNS_PORT),
                protocol: Protocol::TCP,
            };
            if let Some(interface) = traffic.interface_of_connection(&key) {
                let (namespace, screen) = (Arc::clone(&self.namespace), traffic.screen.subscribe());
                self.client_connections
                    .spawn(tcp::relay_connection(client, interface, namespace, screen));
            }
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

/// The addresses to try for a socket of both IP versions. The second one is for a kernel without IPv6.
pub(super) fn wildcard_addresses(port: u16) -> [SocketAddr; 2] {
    [
        (Ipv6Addr::UNSPECIFIED, port).into(),
        (Ipv4Addr::UNSPECIFIED, port).into(),
    ]
}

pub(super) async fn connect_in_namespace(
    namespace: &Namespace,
    source: IpAddr,
    server: SocketAddr,
) -> io::Result<TcpStream> {
    let socket = namespace
        .run(if source.is_ipv4() {
            TcpSocket::new_v4
        } else {
            TcpSocket::new_v6
        })
        .await?;
    socket.bind((source, 0).into())?;
    socket.connect(server).await
}
