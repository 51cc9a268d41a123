//! Lets the node open connections through the data plane, each with a session on the address of the egress interface.
//!
//! The sockets are in a private network namespace, whose only link leads to the punt path. The node's Linux gains no
//! route, and only replies to an open socket enter the namespace.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, Result};
use forwarding::{LocalFlowOrigin, PuntHandle, PuntService, PuntSocket, flow_of};
use ipnet::IpNet;
use nix::sched::{CloneFlags, unshare};
use runtime::watch;
use tokio::net::{TcpSocket, TcpStream, UdpSocket};
use types::{Endpoint, Protocol};

use super::netlink::{Netlink, Veth};
use super::service_link::deliver_to_linux;

/// The MTU of the node's own connections: the IPv6 minimum, so that they need no path MTU discovery.
const OUTGOING_CONNECTION_MTU: u16 = 1_280;
/// The IPv4 and IPv6 source addresses in the client namespace. They are in the internal prefixes of host services,
/// which no interface may overlap.
const SOURCE_ADDRESSES: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(198, 19, 240, 1)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0xffff, 0, 0, 0, 1)),
];

const CLIENT_FLOW_ORIGIN: LocalFlowOrigin = LocalFlowOrigin {
    service: PuntService::OutboundClient,
    uplink: None,
};

/// The protocol, remote endpoint and local port of a socket.
type SocketFlow = (Protocol, Endpoint, u16);

/// Opens TCP and UDP sockets that connect through the data plane. It works only on the thread that called
/// [`Self::enter_namespace`].
#[derive(Clone)]
pub(crate) struct DataPlaneConnector {
    open_flows: watch::Sender<BTreeSet<SocketFlow>>,
}

/// A guard that lets the punt path deliver replies to one socket until it is dropped.
pub(crate) struct ReplyDeliveryGuard {
    link: DataPlaneConnector,
    flow: SocketFlow,
}

impl Drop for ReplyDeliveryGuard {
    fn drop(&mut self) {
        self.link.open_flows.send_modify(|all| {
            all.remove(&self.flow);
        });
    }
}

impl DataPlaneConnector {
    /// Moves this thread, which must have its own runtime, to a new network namespace. Returns the link, and a future
    /// that relays its packets until it fails.
    pub(crate) async fn enter_namespace(
        punt: PuntHandle,
    ) -> Result<(Self, impl Future<Output = io::Error>)> {
        unshare(CloneFlags::CLONE_NEWNET)
            .context("cannot create a network namespace (requires root)")?;
        let ifindex = match create_link(&SOURCE_ADDRESSES).await {
            Ok(ifindex) => ifindex,
            // The kernel may lack IPv6.
            Err(_) => create_link(&[SOURCE_ADDRESSES[0]]).await?,
        };
        let socket = PuntSocket::open(ifindex).context("cannot open a packet socket")?;
        let (open_flows, open) = watch::channel(BTreeSet::new());
        Ok((Self { open_flows }, relay_packets(socket, punt, open)))
    }

    pub(crate) async fn connect_tcp(
        &self,
        to: SocketAddr,
    ) -> io::Result<(TcpStream, ReplyDeliveryGuard)> {
        let socket = if to.is_ipv4() {
            TcpSocket::new_v4()?
        } else {
            TcpSocket::new_v6()?
        };
        // A reset needs no reply, which the punt path would no longer admit.
        socket2::SockRef::from(&socket).set_linger(Some(Duration::ZERO))?;
        socket.bind((source_address_for(to.ip()), 0).into())?;
        let admission = self.allow_replies(Protocol::TCP, to, socket.local_addr()?);
        Ok((socket.connect(to).await?, admission))
    }

    pub(crate) async fn connect_udp(
        &self,
        to: SocketAddr,
    ) -> io::Result<(UdpSocket, ReplyDeliveryGuard)> {
        let socket = UdpSocket::bind((source_address_for(to.ip()), 0)).await?;
        socket.connect(to).await?;
        let admission = self.allow_replies(Protocol::UDP, to, socket.local_addr()?);
        Ok((socket, admission))
    }

    fn allow_replies(
        &self,
        protocol: Protocol,
        to: SocketAddr,
        from: SocketAddr,
    ) -> ReplyDeliveryGuard {
        let flow = (protocol, Endpoint::new(to.ip(), to.port()), from.port());
        self.open_flows.send_modify(|all| {
            all.insert(flow);
        });
        let link = self.clone();
        ReplyDeliveryGuard { link, flow }
    }
}

const fn source_address_for(remote: IpAddr) -> IpAddr {
    if remote.is_ipv4() {
        SOURCE_ADDRESSES[0]
    } else {
        SOURCE_ADDRESSES[1]
    }
}

/// Creates a veth pair with `addresses` in this thread's private namespace, and routes all packets of their families to
/// it. Returns the device index of the data plane's end.
pub(super) async fn create_link(addresses: &[IpAddr]) -> Result<u32> {
    let veth = Veth {
        linux_device: "client",
        data_plane_device: "punt",
        mtu: OUTGOING_CONNECTION_MTU,
        addresses: addresses.iter().copied().map(IpNet::from).collect(),
        is_noarp_and_link_scoped: true,
    };
    let netlink = Netlink::open()?;
    let [inner, outer] = netlink.ensure_veth(&veth).await?;
    netlink.set_loopback_up().await?;
    for address in addresses {
        let any_source = IpNet::new(*address, 0)?.trunc();
        let adding = netlink.add_source_route(any_source, inner, OUTGOING_CONNECTION_MTU, false);
        adding.await?;
    }
    Ok(outer)
}

async fn relay_packets(
    mut socket: PuntSocket,
    punt: PuntHandle,
    mut open: watch::Receiver<BTreeSet<SocketFlow>>,
) -> io::Error {
    let mut replies = punt.subscribe_to_local_packets(CLIENT_FLOW_ORIGIN.service);
    loop {
        // Cancel safe: a frame is taken only when its branch wins. Biased, so that the filter precedes a socket's first packet.
        tokio::select! {
            biased;
            Ok(()) = open.changed() => {
                let flows = open.get_and_mark_seen();
                replies.set_filter(move |packet| {
                    let flow = flow_of(packet.ip);
                    (packet.is_local && flows.contains(&(flow.protocol, flow.src, flow.dst.port))).into()
                });
            }
            received = socket.receive(|frame, offload| punt.send_with_nat_session(CLIENT_FLOW_ORIGIN, frame, offload)) => {
                if let Err(error) = received {
                    return error;
                }
            }
            punted = replies.next() => {
                let delivered = deliver_to_linux(&mut socket, punted, |ip| Some(source_address_for(ip)));
                delivered.unwrap_or_else(|reason| punt.count_drop(reason));
            }
        }
    }
}
