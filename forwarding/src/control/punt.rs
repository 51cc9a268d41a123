//! The interface between local services and the punt path.
//!
//! ```text
//!  session processors ─► filter ─► rate limit ─► queue ─► subscriber, or FRR's punt interface
//!  first session processor ◄──────── hand-over queue ◄────────┘
//! ```
//!
//! Both queues tail-drop as `queue-full`, so a slow service cannot delay forwarded packets.

use std::io;
use std::sync::Arc;

use runtime::mailbox::mailbox;
use runtime::watch;
use types::{DropReason, Giid};
use wire::Frame;
use wire::packet::parse;

use crate::control::context::DataPlaneContext;
use crate::io::port::{BATCH_SIZE, Offload};
use crate::io::punt_socket::PuntSocket;
use crate::model::plan::{PortIndex, Topology};
use crate::state::outbox::{PipelineStage, QueuedFrame};
use crate::state::punt::{PuntService, Subscription};
use crate::state::router_sessions::LocalFlowOrigin;
use crate::worker::inbox::InboxItem;

/// Capacity of a punt interface's frame queue. It exceeds the TCP window used to transfer a full BGP table.
const PUNT_QUEUE_CAPACITY: usize = 1024;

/// The data plane's end of one of FRR's punt interfaces.
pub struct PuntPort {
    interface: Giid,
    socket: PuntSocket,
}

impl PuntPort {
    /// Opens the veth device `ifindex` as [`PuntSocket::open`] does. Its other end represents `interface` in FRR.
    pub fn open(interface: Giid, ifindex: u32) -> io::Result<Self> {
        Ok(Self {
            interface,
            socket: PuntSocket::open(ifindex)?,
        })
    }
}

/// Receives and sends the packets of local services. It is owned, so that it can move into a task.
#[derive(Clone)]
pub struct PuntHandle(pub(super) Arc<DataPlaneContext>);

impl PuntHandle {
    /// Subscribes to the packets addressed to the local `service`. Routing protocols use [`Self::relay_routing_protocol_packets`] instead.
    pub fn subscribe_to_local_packets(&self, service: PuntService) -> Subscription {
        self.0.shared.punt_dispatcher.subscribe(service)
    }

    /// The running interfaces and policy, with the devices' MAC addresses and MTUs.
    pub fn topology(&self) -> Arc<Topology> {
        Arc::clone(&self.0.running_plan.load().topology)
    }

    /// Returns a receiver that wakes at each change of the running configuration or its devices.
    pub fn topology_changes(&self) -> watch::Receiver<()> {
        self.0.topology_changes.subscribe()
    }

    /// Whether `interface` is unshared, or this node is active on it.
    pub fn is_active(&self, interface: Giid) -> bool {
        let live = self.0.running_plan.load();
        let is_active = |group| self.0.epoch_gates.for_group(group).active_epoch().is_some();
        let interface = live.topology.by_giid(interface);
        interface.is_some_and(|it| !it.plan.shared || is_active(it.plan.group))
    }

    /// Sends an untagged frame on `interface`, whether this node is active or standby.
    pub fn send_frame(&self, interface: Giid, frame: &[u8]) {
        let target = (interface, PipelineStage::LocalFrame);
        self.queue_unless_half_full(target, (frame, Offload::None));
        self.flush();
    }

    /// Routes the IP packet in `frame`, whose source is a router address, and sets its MAC addresses. The standby drops
    /// packets from virtual addresses.
    pub fn route_and_send(&self, frame: &[u8], offload: Offload) {
        self.queue_ip_packet_at_stage(PipelineStage::LocalPacket, frame, offload);
        self.flush();
    }

    /// Sends the IP packet in `frame` like [`Self::route_and_send`] if its source is a router address. Otherwise it belongs
    /// to a flow that `sender` opens, which gets a session and a NAT port on the egress interface's address.
    ///
    /// Replies reach the filter of the sender's service, addressed to that address and the original port.
    pub fn send_with_nat_session(&self, sender: LocalFlowOrigin, frame: &[u8], offload: Offload) {
        self.queue_with_nat_session(sender, frame, offload);
        self.flush();
    }

    /// Like [`Self::send_with_nat_session`], but the packet may wait for the next [`Self::flush`].
    pub fn queue_with_nat_session(&self, sender: LocalFlowOrigin, frame: &[u8], offload: Offload) {
        self.queue_ip_packet_at_stage(PipelineStage::Outbound(sender), frame, offload);
    }

    /// Wakes the session processor if packets wait for it.
    pub fn flush(&self) {
        if let Some(worker) = self.0.worker_pool.load().workers.first()
            && !worker.inbox.queue.is_empty()
        {
            worker.inbox.waker.wake();
        }
    }

    fn queue_ip_packet_at_stage(&self, stage: PipelineStage, frame: &[u8], offload: Offload) {
        let topology = self.topology();
        let home = match parse(frame) {
            Ok(Frame::Ip(ip)) => topology.interface_with_address(ip.src),
            Ok(Frame::Arp(_)) | Err(_) => None,
        };
        if let Some(interface) = home.or(topology.interfaces.first()) {
            let target = (interface.plan.giid, stage);
            self.queue_unless_half_full(target, (frame, offload));
        }
    }

    /// Sends the BFD control packet in `frame` and sets its MAC addresses. `interface` is the link of a single-hop
    /// session; a multihop packet is routed. The standby drops packets from virtual and loopback addresses.
    pub fn send_bfd_packet(&self, interface: Option<Giid>, frame: &[u8]) {
        let any_interface = || Some(self.topology().interfaces.first()?.plan.giid);
        if let Some(interface) = interface.or_else(any_interface) {
            let (target, now) = ((interface, PipelineStage::Bfd), self.0.factory.clock.now());
            self.0.inject_frame(target, (frame, Offload::None), now);
        }
    }

    /// Passes a frame to FRR, if it runs, as if it had arrived on `interface`.
    pub fn send_to_frr(&self, interface: Giid, frame: Vec<u8>) {
        let queues = self.0.shared.frr_punt_queues.load();
        if let Some(queue) = queues.get(&interface)
            && !queue.is_closed()
            && queue.try_send((frame, Offload::None)).is_err()
        {
            self.count_drop(DropReason::QueueFull);
        }
    }

    /// Counts a packet that a local service has dropped.
    pub fn count_drop(&self, reason: DropReason) {
        if let Some(worker) = self.0.worker_pool.load().workers.first() {
            worker.counters.drops.increment(reason);
        }
    }

    /// Queues a frame from a local service, or drops it if the hand-over queue is half full. The rest is reserved for
    /// routing protocols and forwarded packets.
    fn queue_unless_half_full(
        &self,
        (interface, stage): (Giid, PipelineStage),
        (frame, offload): (&[u8], Offload),
    ) {
        let item = || {
            let input = QueuedFrame {
                // A placeholder: the session processor looks up the port in its current plan.
                ingress: PortIndex(usize::MAX),
                frame: self.0.shared.buffer_pool.copy_into_pooled_buffer(frame),
                offload,
                stage,
                queued_at: self.0.factory.clock.now(),
            };
            InboxItem::Injected(interface, input)
        };
        let pool = self.0.worker_pool.load();
        let queue = pool.workers.first().map(|worker| &worker.inbox.queue);
        if !queue.is_some_and(|it| it.len() < it.capacity() / 2 && it.push(item()).is_ok()) {
            self.count_drop(DropReason::QueueFull);
        }
    }

    /// Carries routing protocol packets to and from `punt_port`, until the future is dropped or the interface gets another port.
    pub async fn relay_routing_protocol_packets(self, punt_port: PuntPort) -> io::Result<()> {
        let (interface, mut socket) = (punt_port.interface, punt_port.socket);
        let (sender, mut frames) = mailbox(PUNT_QUEUE_CAPACITY);
        self.0.shared.frr_punt_queues.rcu(|punt_queues| {
            let mut punt_queues = Arc::unwrap_or_clone(Arc::clone(punt_queues));
            punt_queues.insert(interface, sender.clone());
            punt_queues
        });
        drop(sender);
        let clock = self.0.factory.clock;
        let inject = |frame: &mut [u8], offload| {
            let (target, now) = ((interface, PipelineStage::FromFrr), clock.now());
            self.0.inject_frame(target, (frame, offload), now);
        };
        loop {
            // Cancel safe: both branches only wait, and a frame is consumed only when its branch completes.
            tokio::select! {
                first = frames.next() => {
                    let Some(first) = first else { return Ok(()) };
                    let rest = core::iter::from_fn(|| frames.try_next());
                    for (frame, offload) in core::iter::once(first).chain(rest).take(BATCH_SIZE) {
                        socket.send(&frame, offload);
                    }
                }
                received = socket.receive(inject) => received?,
            }
            tokio::task::yield_now().await;
        }
    }
}
