//! Gives each node's Linux, and the node's own process, a way to the router's networks and to the Internet.
//!
//! ```text
//! standby: Linux ─► tandem-out ─► relay ──peer call──┐
//! active:  Linux ─► tandem-out ─► relay ◄────────────┘ ─► a session with the address of the egress interface
//! ```
//! Only the replies of those sessions enter the link, so it opens no port.

mod addresses;
mod peer;
mod relay;
mod resolver;
mod routes;
mod stub;

use std::net::{IpAddr, SocketAddr};

use alarms::AlarmKind;
use anyhow::{Context as _, Result, anyhow, ensure};
use config::valid::{DnsDomain, DnsRecord};
use context::faults::FaultCheck;
use context::{Feature, NodeContext, Setup};
use forwarding::model::plan::Topology;
use futures::FutureExt as _;
use futures::future::{BoxFuture, select_ok};
use ha::measured::FaultImpact;
use remote::{Network, Path};
pub(crate) use resolver::{NoAddress, Resolver};
pub use routes::LINUX_END;
use runtime::mailbox::mailbox;
use runtime::watch;
use socket2::{Domain, Socket, Type};
use tokio::net::TcpListener;
use types::{DropReason, Giid, NodeId};

use self::addresses::{FAMILIES, Sender};
use crate::dhcp::Dhcp;

const LISTEN_BACKLOG: i32 = 64;

/// Whether the link could be created; `None` before the first attempt.
type LinkState = Option<Result<(), String>>;

/// The link between the node's Linux and the data plane. Clones share their state.
#[derive(Clone)]
pub struct Link {
    node: NodeId,
    context: NodeContext,
    state: watch::Sender<LinkState>,
    /// The local port that stands for TCP port 80 of the router's addresses.
    challenge_port: watch::Sender<Option<u16>>,
}

/// Keeps TCP port 80 of the router's addresses open until it is dropped.
pub(crate) struct OpenHttpPort(Link);

impl Drop for OpenHttpPort {
    fn drop(&mut self) {
        self.0.challenge_port.send(None);
    }
}

impl Link {
    /// The way to `destination` that no management network and no firewall rule affects.
    async fn path_through_router(&self, destination: IpAddr) -> Result<Path> {
        let state = self
            .state
            .subscribe()
            .wait_for(Option::is_some)
            .await
            .ok()
            .context("the node is stopping")?;
        if let Some(Err(error)) = &*state {
            return Err(anyhow!("device {LINUX_END}: {error}"));
        }
        let source = Sender::Process.address(self.node, destination);
        Ok(Path {
            source,
            destination,
        })
    }

    /// Listens on TCP port 80 of the router's addresses, with a socket for each family that the kernel has.
    pub(crate) fn open_http_port(&self) -> Result<(Vec<TcpListener>, OpenHttpPort)> {
        let listen = |family, port| {
            let socket = bind_absent_address(
                (Sender::Process.address(self.node, family), port).into(),
                Type::STREAM,
            )?;
            TcpListener::from_std(socket.into())
        };
        let ipv4 = listen(FAMILIES[0], 0)?;
        let port = ipv4.local_addr()?.port();
        self.challenge_port.send(Some(port));
        let listeners = std::iter::once(ipv4).chain(listen(FAMILIES[1], port));
        Ok((listeners.collect(), OpenHttpPort(self.clone())))
    }
}

/// Binds a non-blocking socket to an address that the link may not have yet. A stream socket also listens.
fn bind_absent_address(address: SocketAddr, kind: Type) -> std::io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), kind, None)?;
    socket.set_freebind_v4(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    if kind == Type::STREAM {
        socket.listen(LISTEN_BACKLOG)?;
    }
    Ok(socket)
}

/// The interface whose subnet has `address`.
fn connected_interface(topology: &Topology, address: IpAddr) -> Option<Giid> {
    let mut plans = topology.interfaces.iter().map(|it| &it.plan);
    let found = plans.find(|plan| {
        plan.addresses
            .iter()
            .any(|it| it.subnet().is_some_and(|it| it.contains(&address)))
    });
    found.map(|it| it.giid)
}

/// Who knows a name.
enum NameSource {
    /// The router; there are no addresses if the name does not exist.
    Local(Vec<IpAddr>),
    /// Other servers, which are asked for this name after following an alias.
    Servers(Box<Resolver>, String),
}

#[derive(Clone)]
pub struct Outbound {
    pub(crate) node: NodeContext,
    pub(crate) link: Link,
    dhcp: Dhcp,
}

impl Feature for Outbound {
    fn fault_check(&self) -> Option<FaultCheck> {
        let state = self.link.state.subscribe();
        let check = FaultCheck::new(move |report, _| {
            if let Some(Err(error)) = &*state.get() {
                let message = format!("device {LINUX_END}: {error}");
                report.add(
                    FaultImpact::Warning,
                    AlarmKind::HostLinkFailed,
                    LINUX_END,
                    message,
                );
            }
        });
        Some(check.on(self.link.state.subscribe()))
    }
}

impl Outbound {
    pub(crate) fn start(
        setup: &mut Setup<'_>,
        dhcp: Dhcp,
        devices: watch::Receiver<()>,
    ) -> Result<Self> {
        let node = setup.node.clone();
        let link = Link {
            node: node.identity.id,
            context: node.clone(),
            state: watch::Sender::default(),
            challenge_port: watch::Sender::default(),
        };
        let outbound = Self {
            node: node.clone(),
            link,
            dhcp,
        };
        let (stub, ports) = stub::StubResolver::bind(outbound.clone())
            .context("cannot open the resolver's sockets")?;
        setup.spawn("Linux resolver", stub);
        let ((to_relay, from_peer), (to_peer, queue)) =
            (mailbox(peer::QUEUE_CAPACITY), mailbox(peer::QUEUE_CAPACITY));
        let relay = relay::LinkRelay::new(
            &node,
            (&outbound.link, ports),
            devices,
            (from_peer, to_peer),
        );
        setup.spawn_on_thread("outbound link", "outbound", relay)?;
        let receiver = (to_relay, node.data_plane.punt());
        setup
            .peer_handlers
            .answer(peer::PACKETS, &receiver, |(relay, punt), packets| {
                for _ in packets
                    .into_iter()
                    .filter_map(|it| relay.try_send(it).err())
                {
                    punt.count_drop(DropReason::QueueFull);
                }
            });
        setup.spawn("outbound packets", peer::PacketSender { node, queue });
        Ok(outbound)
    }

    /// The addresses of `name`, from the same sources as those of the DNS forwarder.
    pub async fn addresses_of(&self, name: &str) -> Result<Vec<IpAddr>> {
        match self.source_of(name).await? {
            NameSource::Local(addresses) => Ok(addresses),
            NameSource::Servers(resolver, name) => Ok(resolver.resolve(&name).await?.0),
        }
    }

    async fn source_of(&self, name: &str) -> Result<NameSource> {
        let name = name.trim_end_matches('.').to_ascii_lowercase();
        let (valid, plan) = (self.node.valid_config(), self.dhcp.service().plan());
        let (router, _) = self.node.identity.find_router_and_node(&valid)?;
        let name = match router.dns.records.get(&name).map(Vec::as_slice) {
            Some([DnsRecord::AliasOf(target)]) => target,
            Some(_) | None => &name,
        };
        let mut addresses = Vec::new();
        for record in router.dns.records.get(name).into_iter().flatten() {
            if let DnsRecord::Address(address) = record {
                addresses.push(*address);
            }
        }
        if addresses.is_empty() {
            let leases = self.dhcp.service().granted_leases().await;
            addresses.extend(dhcp::client_address(&plan, &leases, name).map(IpAddr::from));
        }
        let servers = match router.dns.longest_matching_domain(name) {
            _ if !addresses.is_empty() => return Ok(NameSource::Local(addresses)),
            Some(DnsDomain::Local) => return Ok(NameSource::Local(addresses)),
            None if plan.is_in_implied_local_domain(name) => {
                return Ok(NameSource::Local(addresses));
            }
            Some(DnsDomain::Servers(servers)) => servers.clone(),
            Some(DnsDomain::Upstream) | None => plan.resolvers.clone(),
        };
        let link = self.link.clone();
        Ok(NameSource::Servers(
            Box::new(Resolver { link, servers }),
            name.clone(),
        ))
    }

    /// The router and the machine's own resolver, which may be in a management network, are asked at once.
    async fn resolve_anywhere(&self, host: &str) -> Result<Vec<IpAddr>> {
        if let Ok(address) = host.parse() {
            return Ok(vec![address]);
        }
        let by_router = async {
            let addresses = self.addresses_of(host).await?;
            ensure!(!addresses.is_empty(), NoAddress);
            Ok(addresses)
        };
        let by_router = by_router
            .map(|it| it.map_err(|error: anyhow::Error| format!("{error:#}")))
            .shared();
        let by_machine = async {
            match tokio::net::lookup_host((host, 0)).await {
                Ok(found) => Ok(found.map(|it| it.ip()).collect()),
                Err(_) => by_router.clone().await,
            }
        };
        let first = select_ok([by_router.clone().boxed(), by_machine.boxed()]).await;
        Ok(first.map_err(anyhow::Error::msg)?.0)
    }

    /// The source address with which Linux reaches `destination` by a route of its own.
    fn management_source(&self, destination: IpAddr) -> Option<IpAddr> {
        let any = FAMILIES
            .into_iter()
            .find(|it| it.is_ipv4() == destination.is_ipv4())?;
        // Connecting a UDP socket selects a route, and sends nothing.
        let socket = std::net::UdpSocket::bind((any, 0)).ok()?;
        socket.connect((destination, 1)).ok()?;
        Some(socket.local_addr().ok()?.ip()).filter(|it| Sender::of(self.link.node, *it).is_none())
    }
}

/// A route of the node's Linux comes first. The router's own subnets are also tried directly, because a management
/// network's default route may not lead there.
impl Network for Outbound {
    fn paths<'a>(&'a self, host: &'a str) -> BoxFuture<'a, Result<Vec<Path>>> {
        Box::pin(async move {
            let (mut paths, topology) = (Vec::new(), self.node.data_plane.punt().topology());
            for destination in self.resolve_anywhere(host).await? {
                let source = self.management_source(destination);
                paths.extend(source.map(|source| Path {
                    source,
                    destination,
                }));
                if source.is_none() || connected_interface(&topology, destination).is_some() {
                    paths.push(self.link.path_through_router(destination).await?);
                }
            }
            Ok(paths)
        })
    }
}
