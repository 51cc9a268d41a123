//! Forwards frames over the HA links when the active node has lost a link that the other node still
//! has.
//!
//! ```text
//!  out: worker ─► LinkRelay ─── HA link ──► FabricAgent ─► device of the other node
//!  in:  worker ◄─ FabricAgent ◄── HA link ─── LinkRelay ◄─ device of the other node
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
use wire::PairKey;
use wire::fabric::{Codec, MAX_FRAME, RelayReason};

use crate::io::port::{Offload, VnetHeader};
use crate::io::waker::Waker;
use crate::stats::counters::InterfaceCounters;

pub(crate) use negotiation::Use;
pub(crate) use relay::LinkRelay;

/// Frames come in bursts, and the thread that takes them has others beside it.
const BUFFER: usize = 4 << 20;

/// The ways to the other node, and whose messages count.
#[derive(Clone, Debug)]
pub struct FabricPlan {
    /// The HA links.
    pub links: Vec<FabricLink>,
    /// The cluster's name.
    pub cluster: String,
    /// The redundancy group's name.
    pub group: String,
    /// What messages are signed with.
    pub key: PairKey,
    /// This node, and which of its lives it is: later ones have greater numbers.
    pub node: (NodeId, u32),
}

/// One HA link.
#[derive(Clone, Debug)]
pub struct FabricLink {
    /// Our end.
    pub local: SocketAddr,
    /// The other node's end.
    pub remote: SocketAddr,
    /// The network device to send through, where routing alone would not choose it.
    pub device: Option<String>,
}

/// What ports and their attendant share.
#[derive(Default)]
pub(crate) struct Fabric {
    lanes: Mutex<HashMap<Giid, Arc<InterfaceUsage>>>,
    /// See [`crate::FabricHandle::set_peer_unheard`].
    pub(crate) deaf: Mutex<Vec<Giid>>,
    /// See [`crate::FabricHandle::set_isolated`].
    pub(crate) isolated: Mutex<Vec<Giid>>,
    /// Set once, on a node that has a peer.
    pub(crate) channel: OnceLock<PeerChannel>,
}

/// How one interface is currently used. Ports read it for every frame.
#[derive(Debug, Default)]
pub(crate) struct InterfaceUsage {
    usage: AtomicU8,
    /// Frames that the other node has sent by it.
    pub(crate) counters: InterfaceCounters,
}

/// The sockets and codec that connect this node to the other one.
pub(crate) struct PeerChannel {
    pub(crate) links: Vec<Link>,
    pub(crate) codec: Codec,
    /// The link that carries frames.
    chosen: AtomicUsize,
    /// When any link was last known to carry both ways, in nanoseconds of the node's clock.
    pub(crate) worked_at: AtomicU64,
    /// Links or role have changed.
    pub(crate) is_news: AtomicBool,
    /// Somebody else has said that he has the virtual addresses.
    pub(crate) is_contested: AtomicBool,
    pub(crate) agent: Waker,
}

pub(crate) struct Link {
    /// The device did not exist when the socket was opened, and has not been bound since.
    awaits_device: AtomicBool,
    pub(crate) socket: UdpSocket,
    pub(crate) remote: SocketAddr,
    /// The device that datagrams must use.
    device: Option<String>,
    /// Heartbeats have found that it carries nothing, while another one does.
    pub(crate) is_dead: AtomicBool,
}

impl InterfaceUsage {
    fn now(&self) -> Use {
        match self.usage.load(Ordering::Relaxed) {
            code if code == Use::Borrowed as u8 => Use::Borrowed,
            code if code == Use::Lent as u8 => Use::Lent,
            code if code == Use::Shared as u8 => Use::Shared,
            _ => Use::Own,
        }
    }

    /// Returns whether that is news.
    pub(crate) fn set(&self, usage: Use) -> bool {
        self.usage.swap(usage as u8, Ordering::Relaxed) != usage as u8
    }
}

impl Fabric {
    /// Opens a socket on each HA link. Only the first call takes effect.
    pub(crate) fn connect(&self, plan: &FabricPlan, now: Instant) -> io::Result<()> {
        let links: io::Result<Vec<_>> = plan.links.iter().map(Link::open).collect();
        let channel = PeerChannel {
            links: links?,
            codec: Codec::new(&plan.cluster, &plan.group, plan.key.clone(), plan.node),
            chosen: AtomicUsize::new(0),
            worked_at: AtomicU64::new(now.as_nanos()),
            is_news: AtomicBool::new(false),
            is_contested: AtomicBool::new(false),
            agent: Waker::new()?,
        };
        let _once = self.channel.set(channel);
        Ok(())
    }

    pub(crate) fn lane(&self, interface: Giid) -> Arc<InterfaceUsage> {
        let mut lanes = self.lanes.lock();
        Arc::clone(lanes.entry(interface).or_default())
    }

    /// Other interfaces than these are not this router's any more.
    pub(crate) fn forget_all_but(&self, is_shared: impl Fn(&Giid) -> bool) {
        let lanes = self.lanes.lock();
        for (_, lane) in lanes.iter().filter(|(interface, _)| !is_shared(interface)) {
            lane.set(Use::Own);
        }
    }

    /// How an interface is used now.
    pub(crate) fn usage(&self, interface: Giid) -> Use {
        self.lane(interface).now()
    }

    /// Gives the other node a frame; `false` when the link did not take it. `datagram` is memory to write it in.
    pub(crate) fn carry(
        &self,
        errand: (RelayReason, Giid),
        (frame, offload): (&[u8], Offload),
        datagram: &mut Vec<u8>,
    ) -> bool {
        let Some(channel) = self.channel.get().filter(|_| frame.len() <= MAX_FRAME) else {
            return false;
        };
        let link = channel.links.get(channel.chosen.load(Ordering::Relaxed));
        let offload = VnetHeader::for_peer(offload);
        channel.codec.encode_frame(errand, offload, frame, datagram);
        link.is_some_and(|link| link.send(datagram))
    }
}

impl Link {
    /// One port above the heartbeats. An HA link may come up long after the node.
    fn open(plan: &FabricLink) -> io::Result<Self> {
        let next = |address: SocketAddr| -> io::Result<SocketAddr> {
            let port = address.port().checked_add(1);
            let port = port.ok_or(io::ErrorKind::AddrNotAvailable)?;
            Ok(SocketAddr::new(address.ip(), port))
        };
        let local = next(plan.local)?;
        let socket = Socket::new(Domain::for_address(local), Type::DGRAM, Some(Protocol::UDP))?;
        socket.set_nonblocking(true)?;
        let awaits_device = match plan
            .device
            .as_ref()
            .map(|it| socket.bind_device(Some(it.as_bytes())))
        {
            None | Some(Ok(())) => false,
            Some(Err(error)) if error.raw_os_error() == Some(libc::ENODEV) => true,
            Some(Err(error)) => return Err(error),
        };
        match local {
            SocketAddr::V4(_) => socket.set_freebind_v4(true)?,
            SocketAddr::V6(_) => socket.set_freebind_v6(true)?,
        }
        // The system's limit may be lower: then bursts are shorter.
        let _as_far_as_allowed = socket.set_recv_buffer_size(BUFFER);
        let _as_far_as_allowed = socket.set_send_buffer_size(BUFFER);
        socket.bind(&local.into())?;
        Ok(Self {
            awaits_device: AtomicBool::new(awaits_device),
            socket: socket.into(),
            remote: next(plan.remote)?,
            device: plan.device.clone(),
            is_dead: AtomicBool::new(false),
        })
    }

    /// Whether it has left.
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
            // It may have been made anew: the kernel knows the socket's by number.
            let _is_gone = SockRef::from(&self.socket).bind_device(Some(device.as_bytes()));
        }
        sent.is_ok()
    }
}
