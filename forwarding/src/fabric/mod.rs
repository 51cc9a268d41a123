//! Forwards frames over the HA links when the active node has lost a link that the other node still
//! has.
//!
//! ```text
//!  out: worker ─► FrameRelayToPeerNode ── HA link ─► FabricThread ─► device of the other node
//!  in:  worker ◄─ FabricThread ◄─ HA link ── FrameRelayToPeerNode ◄─ device of the other node
//! ```
//!
//! Sessions, NAT and ARP replies stay on the active node, and VRRP is unaffected. The kernel
//! fragments datagrams that exceed an HA link's MTU.
//!
//! With several redundancy groups, packets also cross to the node that owns their session
//! (`pipeline/cross_node.rs`), and the nodes exchange keepalives continuously.
//!
//! The fabric never decides which node is active. The election already prefers a node that has all
//! its links.

pub(crate) mod link_selection;
pub(crate) mod negotiation;
mod relay;

use core::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize, Ordering};
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::{Arc, OnceLock};

use ahash::HashMap;
use parking_lot::Mutex;
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use types::{Giid, Instant, NodeId};
use wire::SharedHmacKey;
use wire::fabric::{Codec, MAX_RELAYED_FRAME_LEN, RelayReason};

use crate::io::port::{Offload, VnetHeader};
use crate::io::waker::Waker;
use crate::stats::counters::InterfaceCounters;

pub(crate) use negotiation::LinkUsage;
pub(crate) use relay::FrameRelayToPeerNode;

/// The socket buffer size. It is large because frames arrive in bursts and the receiving thread shares its CPU.
const SOCKET_BUFFER_BYTES: usize = 4 << 20;

/// The fabric's configuration: the HA links to the peer, and the data that authenticates messages.
#[derive(Clone, Debug)]
pub struct FabricPlan {
    /// The HA links: the direct connections between the two nodes.
    pub links: Vec<FabricLink>,
    /// The cluster's name.
    pub cluster_name: String,
    /// The redundancy group's name.
    pub redundancy_group_name: String,
    /// The key that authenticates messages.
    pub key: SharedHmacKey,
    /// This node's ID and incarnation (a number that increases with each start of the node).
    pub node_id_and_incarnation: (NodeId, u32),
}

/// One HA link.
#[derive(Clone, Debug)]
pub struct FabricLink {
    /// This node's heartbeat address on the link. The fabric's socket uses this port number plus one.
    pub local: SocketAddr,
    /// The peer's address.
    pub remote: SocketAddr,
    /// The network device to send through, where routing alone would not choose it.
    pub device: Option<String>,
}

/// The fabric state that is shared between the ports and the fabric agent.
#[derive(Default)]
pub(crate) struct Fabric {
    interfaces: Mutex<HashMap<Giid, Arc<InterfaceLinkUsage>>>,
    pub(crate) interfaces_missing_peer_vrrp: Mutex<Vec<Giid>>,
    pub(crate) interfaces_up_without_traffic: Mutex<Vec<Giid>>,
    /// The connection to the peer. Set once, and only on a node that has a peer.
    pub(crate) peer_channel: OnceLock<PeerChannel>,
}

/// Which node's link one shared interface currently uses. Ports read it for every frame.
#[derive(Debug, Default)]
pub(crate) struct InterfaceLinkUsage {
    current_link_usage: AtomicU8,
    /// Counts the frames that the peer has sent through this interface.
    pub(crate) counters: InterfaceCounters,
}

/// The sockets and codec that connect this node to the other one.
pub(crate) struct PeerChannel {
    /// Unset until the node has HA links.
    links: OnceLock<Vec<HaLinkSocket>>,
    pub(crate) codec: Codec,
    /// The index of the HA link that carries frames.
    selected_link: AtomicUsize,
    /// When any link last worked in both directions, in nanoseconds of the node's clock.
    pub(crate) last_two_way_contact_at_ns: AtomicU64,
    /// Whether a link or the role has changed, so that the fabric thread should poll at once.
    pub(crate) needs_recheck: AtomicBool,
    /// Whether the virtual addresses must be announced again, because another node has claimed them.
    pub(crate) must_reannounce_addresses: AtomicBool,
    pub(crate) fabric_thread_waker: Waker,
}

pub(crate) struct HaLinkSocket {
    /// Whether the socket is not yet bound to its device, which did not exist when the socket was opened.
    awaits_device: AtomicBool,
    pub(crate) socket: UdpSocket,
    pub(crate) remote: SocketAddr,
    /// The device that datagrams must use.
    device: Option<String>,
    /// Whether heartbeats show that this HA link is down while another one works.
    pub(crate) is_dead: AtomicBool,
}

impl InterfaceLinkUsage {
    fn get(&self) -> LinkUsage {
        match self.current_link_usage.load(Ordering::Relaxed) {
            code if code == LinkUsage::ViaPeer as u8 => LinkUsage::ViaPeer,
            code if code == LinkUsage::ServingPeer as u8 => LinkUsage::ServingPeer,
            code if code == LinkUsage::Shared as u8 => LinkUsage::Shared,
            _ => LinkUsage::Local,
        }
    }

    /// Stores `usage`, and returns whether it changed.
    pub(crate) fn set(&self, usage: LinkUsage) -> bool {
        self.current_link_usage.swap(usage as u8, Ordering::Relaxed) != usage as u8
    }
}

impl Fabric {
    /// Opens a socket on each HA link. Only the first call takes effect.
    pub(crate) fn connect(&self, plan: &FabricPlan, now: Instant) -> io::Result<()> {
        let channel = PeerChannel {
            links: OnceLock::new(),
            codec: Codec::new(
                &plan.cluster_name,
                &plan.redundancy_group_name,
                plan.key.clone(),
                plan.node_id_and_incarnation,
            ),
            selected_link: AtomicUsize::new(0),
            last_two_way_contact_at_ns: AtomicU64::new(now.as_nanos()),
            needs_recheck: AtomicBool::new(false),
            must_reannounce_addresses: AtomicBool::new(false),
            fabric_thread_waker: Waker::new()?,
        };
        channel.add_links(&plan.links)?;
        let _once = self.peer_channel.set(channel);
        Ok(())
    }

    pub(crate) fn interface_usage(&self, interface: Giid) -> Arc<InterfaceLinkUsage> {
        let mut usages = self.interfaces.lock();
        Arc::clone(usages.entry(interface).or_default())
    }

    /// Resets every interface for which `is_shared` is false to local use.
    pub(crate) fn reset_unshared_interfaces(&self, is_shared: impl Fn(&Giid) -> bool) {
        let usages = self.interfaces.lock();
        for (_, usage) in usages.iter().filter(|(interface, _)| !is_shared(interface)) {
            usage.set(LinkUsage::Local);
        }
    }

    pub(crate) fn current_link_usage(&self, interface: Giid) -> LinkUsage {
        self.interface_usage(interface).get()
    }

    /// Sends a frame to the peer over the selected HA link, and returns whether it was sent. `datagram` is a scratch
    /// buffer.
    pub(crate) fn send_to_peer(
        &self,
        purpose: (RelayReason, Giid),
        (frame, offload): (&[u8], Offload),
        datagram: &mut Vec<u8>,
    ) -> bool {
        let Some(channel) = self
            .peer_channel
            .get()
            .filter(|_| frame.len() <= MAX_RELAYED_FRAME_LEN)
        else {
            return false;
        };
        let selected = channel.selected_link.load(Ordering::Relaxed);
        let (codec, offload) = (&channel.codec, VnetHeader::encode_for_peer(offload));
        codec.encode_frame(purpose, offload, frame, datagram);
        let link = channel.links().get(selected);
        link.is_some_and(|link| link.send(datagram))
    }
}

impl PeerChannel {
    pub(crate) fn links(&self) -> &[HaLinkSocket] {
        self.links.get().map_or(&[], Vec::as_slice)
    }

    /// Opens a socket on each of `links`, unless the channel already has some.
    pub(crate) fn add_links(&self, links: &[FabricLink]) -> io::Result<()> {
        if self.links.get().is_none() && !links.is_empty() {
            let sockets: io::Result<_> = links.iter().map(HaLinkSocket::open).collect();
            let _once = self.links.set(sockets?);
        }
        Ok(())
    }
}

impl HaLinkSocket {
    /// Opens the link's UDP socket, on the heartbeat port plus one. The device and address need not exist yet.
    fn open(plan: &FabricLink) -> io::Result<Self> {
        let next = |address: SocketAddr| -> io::Result<SocketAddr> {
            let port = address.port().checked_add(1);
            let port = port.ok_or(io::ErrorKind::AddrNotAvailable)?;
            Ok(SocketAddr::new(address.ip(), port))
        };
        let local = next(plan.local)?;
        let socket = Socket::new(Domain::for_address(local), Type::DGRAM, Some(Protocol::UDP))?;
        socket.set_nonblocking(true)?;
        let device = plan.device.as_ref();
        let awaits_device = match device.map(|it| socket.bind_device(Some(it.as_bytes()))) {
            None | Some(Ok(())) => false,
            Some(Err(error)) if error.raw_os_error() == Some(libc::ENODEV) => true,
            Some(Err(error)) => return Err(error),
        };
        match local {
            SocketAddr::V4(_) => socket.set_freebind_v4(true)?,
            SocketAddr::V6(_) => socket.set_freebind_v6(true)?,
        }
        // The system may cap the buffer size, which only limits the bursts that fit.
        let _best_effort = socket.set_recv_buffer_size(SOCKET_BUFFER_BYTES);
        let _best_effort = socket.set_send_buffer_size(SOCKET_BUFFER_BYTES);
        socket.bind(&local.into())?;
        Ok(Self {
            awaits_device: AtomicBool::new(awaits_device),
            socket: socket.into(),
            remote: next(plan.remote)?,
            device: plan.device.clone(),
            is_dead: AtomicBool::new(false),
        })
    }

    /// Sends `datagram`, and returns whether the kernel accepted it.
    fn send(&self, datagram: &[u8]) -> bool {
        if self.awaits_device.load(Ordering::Relaxed) {
            let device = self.device.as_deref().map(str::as_bytes);
            if SockRef::from(&self.socket).bind_device(device).is_err() {
                return false;
            }
            self.awaits_device.store(false, Ordering::Relaxed);
        }
        let sent = self.socket.send_to(datagram, self.remote);
        if let (Err(error), Some(device)) = (&sent, &self.device)
            && error.kind() != io::ErrorKind::WouldBlock
        {
            // The device may have been recreated. The socket is bound by interface index, so bind it again.
            let _is_gone = SockRef::from(&self.socket).bind_device(Some(device.as_bytes()));
        }
        sent.is_ok()
    }
}
