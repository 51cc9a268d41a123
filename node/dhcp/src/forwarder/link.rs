//! dnsmasq's namespaces, and the veth pair to the data plane. The inner end has the gateway's addresses.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use ipnet::IpNet;
use nix::net::if_::if_nametoindex;
use nix::sys::stat::{Mode, umask};
use rtnetlink::{LinkUnspec, LinkVeth, RouteMessageBuilder};
use runtime::daemon::{Namespace, mount_tmpfs};
use runtime::watch;
use tokio::net::UdpSocket;
use tokio::task::JoinSet;
use types::MacAddr;

use crate::network::{DnsNetwork, DnsPort};
use crate::plan::Plan;
use crate::resolvers::{DNS_PORT, DnsTraffic, ROOT_QUESTION, query};

/// The directory from which dnsmasq reads the names of DHCP clients.
pub(super) const HOSTS: &str = "/run/hosts";
const LOOPBACK_IFINDEX: u32 = 1;
/// Every path carries this size, so the forwarder needs no path MTU discovery.
const MTU: u32 = 1_280;
/// `version.bind CH TXT`, which dnsmasq answers without a resolver.
const LOCAL_QUESTION: &[u8] = b"\x07version\x04bind\0\0\x10\0\x03";
/// The rounds for which a probe's socket stays open, so that its answer causes no ICMP error.
const OPEN_ROUNDS: usize = 3;

/// The source of the forwarder's queries to `resolver`. The data plane translates it.
pub fn query_source(resolver: IpAddr) -> IpAddr {
    match resolver {
        IpAddr::V4(_) => Ipv4Addr::new(198, 19, 239, 253).into(),
        IpAddr::V6(_) => Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0xfffe, 0, 0, 0, 0x53).into(),
    }
}

pub(super) struct Link<P> {
    pub(super) namespace: Namespace,
    pub(super) addresses: BTreeSet<IpAddr>,
    pub(super) traffic: DnsTraffic,
    port: P,
    netlink: rtnetlink::Handle,
    _connection: JoinSet<()>,
    ifindex: u32,
    hosts: Arc<String>,
    /// The socket for health checks, on the loopback.
    local: UdpSocket,
    /// The sockets of the last rounds of probes.
    probes: VecDeque<Vec<UdpSocket>>,
}

impl<P: DnsPort> Link<P> {
    pub(super) async fn open(
        network: impl DnsNetwork<Port = P>,
        plan: watch::Receiver<Plan>,
        addresses: &BTreeSet<IpAddr>,
    ) -> io::Result<Self> {
        let namespace = Namespace::new("dns-namespace").await?;
        let prepare = || {
            mount_tmpfs("/run", "mode=755")?;
            // dnsmasq reads its hosts file as nobody.
            umask(Mode::from_bits_truncate(0o022));
            std::fs::create_dir(HOSTS)?;
            rtnetlink::new_connection()
        };
        let (socket, netlink, _) = namespace.run(prepare).await?;
        let mut connection = JoinSet::new();
        connection.spawn(socket);
        let add = netlink.link().add(LinkVeth::new("dns", "punt").build());
        add.execute().await.map_err(io::Error::other)?;
        let indexes = || Ok((if_nametoindex("dns")?, if_nametoindex("punt")?));
        let (inner, outer) = namespace.run(indexes).await?;
        let end = |index| LinkUnspec::new_with_index(index).mtu(MTU).arp(false);
        for device in [
            LinkUnspec::new_with_index(LOOPBACK_IFINDEX),
            end(inner).address(MacAddr::PUNT_INTERFACE.0.to_vec()),
            end(outer),
        ] {
            let set = netlink.link().set(device.up().build());
            set.execute().await.map_err(io::Error::other)?;
        }
        let local = bind(&namespace, Ipv4Addr::LOCALHOST.into()).await?;
        let port = namespace.run(move || network.open(outer, plan)).await?;
        let mut link = Self {
            namespace,
            addresses: BTreeSet::new(),
            traffic: DnsTraffic::default(),
            port,
            netlink,
            _connection: connection,
            ifindex: inner,
            hosts: Arc::default(),
            local,
            probes: VecDeque::new(),
        };
        link.update(addresses, Arc::default()).await?;
        Ok(link)
    }

    /// Adds the missing `addresses`, and replaces the hosts file.
    pub(super) async fn update(
        &mut self,
        addresses: &BTreeSet<IpAddr>,
        hosts: Arc<String>,
    ) -> io::Result<()> {
        for ip in addresses - &self.addresses {
            let prefix_len = IpNet::from(ip).prefix_len();
            let add = self.netlink.address().add(self.ifindex, ip, prefix_len);
            add.execute().await.map_err(io::Error::other)?;
            if self.addresses.iter().all(|it| it.is_ipv4() != ip.is_ipv4()) {
                let default_route = match ip {
                    IpAddr::V4(_) => RouteMessageBuilder::<Ipv4Addr>::new()
                        .output_interface(self.ifindex)
                        .build(),
                    IpAddr::V6(_) => RouteMessageBuilder::<Ipv6Addr>::new()
                        .output_interface(self.ifindex)
                        .build(),
                };
                let add = self.netlink.route().add(default_route);
                add.execute().await.map_err(io::Error::other)?;
            }
            self.addresses.insert(ip);
        }
        if hosts != self.hosts {
            self.hosts = Arc::clone(&hosts);
            let write = move || std::fs::write(format!("{HOSTS}/leases"), &*hosts);
            self.namespace.run(write).await?;
        }
        Ok(())
    }

    /// Sends dnsmasq a query. A failure counts as an unanswered one.
    pub(super) async fn send_health_check(&mut self) {
        let (query, dnsmasq) = (query(LOCAL_QUESTION), (Ipv4Addr::LOCALHOST, DNS_PORT));
        let _may_fail = self.local.send_to(&query, dnsmasq).await;
    }

    /// Carries packets until dnsmasq answers a health check. Cancel safe.
    pub(super) async fn carry_until_answer(&mut self) -> io::Result<()> {
        let mut id = [0; 2];
        tokio::select! {
            error = self.port.carry(&mut self.traffic) => Err(error),
            received = self.local.recv(&mut id) => received.map(drop),
        }
    }

    /// Sends a query to each of `resolvers`, on the path that dnsmasq's queries take.
    pub(super) async fn probe(&mut self, resolvers: Vec<IpAddr>) {
        let (namespace, mut sockets) = (&self.namespace, Vec::new());
        for resolver in resolvers {
            // Each probe has a new port, because a translated session may have the last one.
            let send = async {
                let socket = bind(namespace, query_source(resolver)).await?;
                socket
                    .send_to(&query(ROOT_QUESTION), (resolver, DNS_PORT))
                    .await?;
                io::Result::Ok(socket)
            };
            match send.await {
                Ok(socket) => sockets.push(socket),
                Err(error) => tracing::debug!(%resolver, %error, "cannot probe the resolver"),
            }
        }
        self.probes.push_front(sockets);
        self.probes.truncate(OPEN_ROUNDS);
    }
}

async fn bind(namespace: &Namespace, address: IpAddr) -> io::Result<UdpSocket> {
    let socket = namespace
        .run(move || std::net::UdpSocket::bind((address, 0)))
        .await?;
    socket.set_nonblocking(true)?;
    UdpSocket::from_std(socket)
}
