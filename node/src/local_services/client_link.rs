//! Lets the node open connections through the data plane, from the address of the egress interface.
//!
//! The sockets are in a private network namespace, whose only link leads to the punt path. The node's Linux gains no
//! route, and only replies to an open socket enter the namespace.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, Result};
use forwarding::{PuntHandle, PuntService, PuntSocket, flow_of};
use ipnet::IpNet;
use nix::sched::{CloneFlags, unshare};
use runtime::watch;
use tokio::net::{TcpSocket, TcpStream, UdpSocket};
use types::{Endpoint, Protocol};

use super::netlink::{Netlink, Veth};
use super::service_link::deliver;

/// Every path carries this size, so the sockets need no path MTU discovery.
const MTU: u16 = 1_280;
/// The namespace's addresses. They are in the internal prefixes of host services, which no interface may overlap.
const SOURCES: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(198, 19, 240, 1)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0xffff, 0, 0, 0, 1)),
];

/// The protocol, remote endpoint and local port of a socket.
type Flow = (Protocol, Endpoint, u16);

/// Opens sockets. It works only on the thread that called [`Self::enter`].
#[derive(Clone)]
pub(crate) struct ClientLink {
    flows: watch::Sender<BTreeSet<Flow>>,
}

/// Admits the replies to one socket until it is dropped.
pub(crate) struct Admission {
    link: ClientLink,
    flow: Flow,
}

impl Drop for Admission {
    fn drop(&mut self) {
        self.link.flows.send_modify(|all| {
            all.remove(&self.flow);
        });
    }
}

impl ClientLink {
    /// Moves this thread, which must have its own runtime, to a new namespace. The future carries the packets until it fails.
    pub(crate) async fn enter(punt: PuntHandle) -> Result<(Self, impl Future<Output = io::Error>)> {
        unshare(CloneFlags::CLONE_NEWNET)
            .context("cannot create a network namespace (requires root)")?;
        let ifindex = match create_link(&SOURCES).await {
            Ok(ifindex) => ifindex,
            // The kernel may lack IPv6.
            Err(_) => create_link(&[SOURCES[0]]).await?,
        };
        let socket = PuntSocket::open(ifindex).context("cannot open a packet socket")?;
        let (flows, open) = watch::channel(BTreeSet::new());
        Ok((Self { flows }, carry(socket, punt, open)))
    }

    pub(crate) async fn tcp(&self, to: SocketAddr) -> io::Result<(TcpStream, Admission)> {
        let socket = if to.is_ipv4() {
            TcpSocket::new_v4()?
        } else {
            TcpSocket::new_v6()?
        };
        // A reset needs no reply, which the punt path would no longer admit.
        socket2::SockRef::from(&socket).set_linger(Some(Duration::ZERO))?;
        socket.bind((source(to.ip()), 0).into())?;
        let admission = self.admit(Protocol::TCP, to, socket.local_addr()?);
        Ok((socket.connect(to).await?, admission))
    }

    pub(crate) async fn udp(&self, to: SocketAddr) -> io::Result<(UdpSocket, Admission)> {
        let socket = UdpSocket::bind((source(to.ip()), 0)).await?;
        socket.connect(to).await?;
        let admission = self.admit(Protocol::UDP, to, socket.local_addr()?);
        Ok((socket, admission))
    }

    fn admit(&self, protocol: Protocol, to: SocketAddr, from: SocketAddr) -> Admission {
        let flow = (protocol, Endpoint::new(to.ip(), to.port()), from.port());
        self.flows.send_modify(|all| {
            all.insert(flow);
        });
        Admission {
            link: self.clone(),
            flow,
        }
    }
}

const fn source(remote: IpAddr) -> IpAddr {
    if remote.is_ipv4() {
        SOURCES[0]
    } else {
        SOURCES[1]
    }
}

/// Returns the index of the data plane's end.
async fn create_link(addresses: &[IpAddr]) -> Result<u32> {
    let veth = Veth {
        inner: "client",
        outer: "punt",
        mtu: MTU,
        addresses: addresses.iter().copied().map(IpNet::from).collect(),
        is_internal: true,
    };
    let netlink = Netlink::open()?;
    let [inner, outer] = netlink.ensure_veth(&veth).await?;
    for address in veth.addresses {
        netlink.route_source(address, inner, MTU, false).await?;
    }
    Ok(outer)
}

async fn carry(
    mut socket: PuntSocket,
    punt: PuntHandle,
    mut open: watch::Receiver<BTreeSet<Flow>>,
) -> io::Error {
    let mut replies = punt.subscribe(PuntService::Client);
    loop {
        // Cancel safe: a frame is taken only when its branch wins. Biased, so that the filter precedes a socket's first packet.
        tokio::select! {
            biased;
            Ok(()) = open.changed() => {
                let flows = open.get_and_update();
                replies.set_filter(move |packet| {
                    let flow = flow_of(packet.ip);
                    (packet.is_local && flows.contains(&(flow.protocol, flow.src, flow.dst.port))).into()
                });
            }
            received = socket.receive(|frame, offload| punt.send_routed(frame, offload)) => {
                if let Err(error) = received {
                    return error;
                }
            }
            punted = replies.next() => {
                let delivered = deliver(&mut socket, punted, |ip| Some(source(ip)));
                delivered.unwrap_or_else(|reason| punt.count_drop(reason));
            }
        }
    }
}
