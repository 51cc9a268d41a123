//! The fabric thread: negotiates link use with the other node and receives its frames.

use core::sync::atomic::Ordering;
use std::io;
use std::net::IpAddr;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use ahash::HashMap;
use runtime::Shutdown;
use types::shaping::QueueMark;
use types::{DropReason, ForwardingState, Giid, Instant, PerGroup, VlanId};
use wire::fabric::{InterfaceSharing, Message, OFFLOAD_HEADER_LEN, RelayReason, ReplayWindow};
use wire::{arp, build, ndp, pppoe, sender_mark};

use crate::control::context::DataPlaneContext;
use crate::control::devices::RunningDataPlaneConfig;
use crate::control::relayed_frames::RelayedFrames;
use crate::fabric::link_selection::LinkSelector;
use crate::fabric::negotiation::{
    GroupActivity, LinkSharingInputs, LocalLinkState, PEER_KEEPALIVE_TIMEOUT,
};
use crate::fabric::{LinkUsage, PeerChannel};
use crate::io::device::Device;
use crate::io::port::{Offload, Port, VlanTagger, VnetHeader};
use crate::model::plan::{Encapsulation, Interface};
use crate::state::outbox::PipelineStage;

/// How often links and roles are polled while either node uses the other's link. Otherwise changes wake the thread.
const SHARED_LINK_POLL_INTERVAL: Duration = Duration::from_millis(50);
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The polling interval while this node drains traffic after giving up the active role. It is short because the node
/// needs its own links as soon as the drain ends.
const POLL_INTERVAL_AFTER_ROLE_RELEASE: Duration = Duration::from_millis(5);
/// Maximum number of messages read from one HA link before the next link is served.
const RECEIVE_BATCH: usize = 64;
/// When the virtual addresses are announced on the peer's link, as numbers of polls since this node started to use that
/// link.
const ANNOUNCE_ADDRESSES_AT_POLLS: [u32; 4] = [0, 2, 10, 100];

/// The state of the thread that receives frames from the peer node over the HA links, and negotiates which node's link
/// each shared interface uses.
pub(super) struct FabricThread {
    context: Arc<DataPlaneContext>,
    /// Tracks the sequence numbers of the peer's messages, to reject duplicates.
    replay_window: ReplayWindow,
    /// The links that the peer last requested and offered, and when that message arrived.
    peer_sharing: Option<(InterfaceSharing, Instant)>,
    link_selector: LinkSelector,
    /// Whether the last keepalive to the peer requested or offered a link, so that an empty one must follow to withdraw
    /// it.
    has_advertised_links: bool,
    /// Whether an interface has switched between the local and the peer's link since the fast path was last refreshed.
    has_usage_changed: bool,
    next_poll_at: Instant,
    /// For each interface that uses the peer's link, the number of polls since it started to.
    polls_via_peer: HashMap<Giid, u32>,
    /// The device index and VLAN of each interface that carries frames for the peer.
    serving_peer: HashMap<Giid, (u32, VlanId)>,
    /// The send ports of the devices that carry frames for the peer, by device index.
    send_ports: HashMap<u32, PortForRelayedFrames>,
    relayed_frames: RelayedFrames,
    tagger: VlanTagger,
    datagram: Vec<u8>,
}

struct PortForRelayedFrames {
    /// The interface that last queued a frame on this port. The next flush is added to its counters.
    last_interface: Giid,
    port: io::Result<Box<dyn Port>>,
    control_port: Option<Box<dyn Port>>,
}

impl FabricThread {
    pub(super) fn new(context: Arc<DataPlaneContext>) -> Self {
        Self {
            context,
            replay_window: ReplayWindow::default(),
            peer_sharing: None,
            link_selector: LinkSelector::new(types::MAX_HA_LINKS),
            has_advertised_links: false,
            has_usage_changed: false,
            next_poll_at: Instant::START,
            polls_via_peer: HashMap::default(),
            serving_peer: HashMap::default(),
            send_ports: HashMap::default(),
            relayed_frames: RelayedFrames::default(),
            tagger: VlanTagger::default(),
            datagram: Vec::new(),
        }
    }

    /// Receives fabric messages and polls the links until the subsystem stops.
    pub(super) fn run(mut self, shutdown: &Shutdown) {
        let shared = Arc::clone(&self.context.shared);
        let Some(channel) = shared.fabric.peer_channel.get() else {
            return;
        };
        let serve = || self.serve(channel, shutdown);
        channel
            .fabric_thread_waker
            .wake_on_shutdown(shutdown, serve);
    }

    fn serve(&mut self, channel: &PeerChannel, shutdown: &Shutdown) {
        let mut buffer = vec![0; 1 << 16];
        while !shutdown.is_requested() {
            let now = self.now();
            if channel.needs_recheck.swap(false, Ordering::AcqRel) || now >= self.next_poll_at {
                self.negotiate_link_sharing(channel, now);
            }
            self.wait_for_input(channel);
            if channel.needs_recheck.load(Ordering::Acquire) {
                // Poll first: a received frame may be for an interface that uses its own link again.
                continue;
            }
            for (index, link) in channel.links().iter().enumerate() {
                for _ in 0..RECEIVE_BATCH {
                    let Ok((length, from)) = link.socket.recv_from(&mut buffer) else {
                        break;
                    };
                    let datagram = buffer.get(..length).filter(|_| from == link.remote);
                    match datagram.map(|datagram| channel.codec.decode(datagram)) {
                        Some(Ok((mark, message))) if self.replay_window.record_if_new(mark) => {
                            self.handle_message(message, index, channel);
                        }
                        Some(Ok(_) | Err(_)) | None => self.count_drops(DropReason::NotForUs, 1),
                    }
                }
            }
            self.flush_send_ports();
            let now = self.now();
            self.relayed_frames.send_ready(&self.context, now);
        }
    }

    fn now(&self) -> Instant {
        self.context.factory.clock.now()
    }

    fn wait_for_input(&self, channel: &PeerChannel) {
        let rest = self.next_poll_at.saturating_since(self.now());
        let rest = rest.min(self.relayed_frames.poll_interval());
        let sockets = channel.links().iter().map(|link| link.socket.as_fd());
        let has_work = || channel.needs_recheck.load(Ordering::Acquire);
        channel.fabric_thread_waker.sleep(sockets, rest, has_work);
    }

    /// Counts frames dropped by the fabric thread in the first session processor's drop counters.
    fn count_drops(&self, reason: DropReason, frames: u64) {
        let pool = self.context.worker_pool.load();
        if let Some(worker) = pool.workers.first() {
            for _ in 0..frames {
                worker.counters.drops.increment(reason);
            }
        }
    }

    fn handle_message(&mut self, message: Message<'_>, index: usize, channel: &PeerChannel) {
        let now = self.now();
        match message {
            Message::InterfaceSharing {
                links,
                receives_peer,
            } => {
                self.link_selector
                    .on_keepalive(channel, index, receives_peer, now);
                let before = self.peer_sharing.replace((links.clone(), now));
                if before.is_none_or(|(before, _)| before != links) {
                    self.negotiate_link_sharing(channel, now);
                }
            }
            Message::Frame {
                reason,
                interface,
                offload,
                frame,
            } => self.relay_frame((reason, interface), (frame, offload), now),
        }
    }

    /// Relays a frame from the peer: out of a local link that serves the peer, or into the session processors.
    fn relay_frame(
        &mut self,
        (reason, interface): (RelayReason, Giid),
        (frame, offload): (&[u8], [u8; OFFLOAD_HEADER_LEN]),
        now: Instant,
    ) {
        let offload = VnetHeader::decode_from_peer(offload).offload();
        if !matches!(reason, RelayReason::SessionOwner)
            && !self.serving_peer.contains_key(&interface)
            && let Some(queued) =
                self.relayed_frames
                    .offer(&self.context, interface, (frame, offload), now)
        {
            return queued.unwrap_or_else(|reason| self.count_drops(reason, 1));
        }
        let mark = match reason {
            RelayReason::ShapedLink(mark) => mark,
            RelayReason::SharedLink | RelayReason::SessionOwner => QueueMark::NONE,
        };
        let stage = match (reason, self.serving_peer.get(&interface)) {
            (RelayReason::SessionOwner, _) => PipelineStage::FromPeer,
            (_, Some(&(device, vlan))) => {
                let sender = self.send_ports.get(&device);
                if sender.is_some_and(|it| it.last_interface != interface) {
                    self.flush_send_ports();
                }
                if let Some(sender) = self.send_ports.get_mut(&device)
                    && let Ok(port) = &mut sender.port
                {
                    sender.last_interface = interface;
                    let control = sender.control_port.as_mut();
                    let port = control.filter(|_| is_link_control(frame)).unwrap_or(port);
                    port.set_mark(mark);
                    return self.tagger.queue(port.as_mut(), vlan, frame, offload);
                }
                return self.count_drops(DropReason::EgressDown, 1);
            }
            (RelayReason::SharedLink, _) if self.polls_via_peer.contains_key(&interface) => {
                PipelineStage::Arrived
            }
            // Late frames for a link that is no longer used over the fabric.
            (_, None) => return self.count_drops(DropReason::EgressDown, 1),
        };
        self.context
            .inject_frame((interface, stage), (frame, offload), now);
    }

    fn flush_send_ports(&mut self) {
        let (fabric, mut refused, mut down) = (&self.context.shared.fabric, 0, 0);
        for sender in self.send_ports.values_mut() {
            if let Ok(port) = &mut sender.port {
                let control = sender.control_port.as_mut().map(|it| it.flush());
                let mut flushed = port.flush();
                flushed.add(control.unwrap_or_default());
                let usage = fabric.interface_usage(sender.last_interface);
                usage.counters.tx_packets.add(flushed.packets);
                usage.counters.tx_bytes.add(flushed.bytes);
                usage
                    .counters
                    .tx_drops
                    .add(flushed.tx_queue_drops + flushed.device_down_drops);
                refused += flushed.tx_queue_drops;
                down += flushed.device_down_drops;
            }
        }
        self.count_drops(DropReason::EgressFull, refused);
        self.count_drops(DropReason::EgressDown, down);
    }

    /// Decides which node's link each shared interface uses, and sends the resulting link requests and offers to the
    /// peer.
    fn negotiate_link_sharing(&mut self, channel: &PeerChannel, now: Instant) {
        let live = self.context.running_plan.load_full();
        let roles = self.context.epoch_gates.forwarding_states();
        if channel
            .must_reannounce_addresses
            .swap(false, Ordering::AcqRel)
        {
            self.polls_via_peer.values_mut().for_each(|it| *it = 0);
        }
        let sharing = self.decide_link_requests_and_offers(&live, &roles, now);
        self.send_ports
            .retain(|device, _| self.serving_peer.values().any(|(it, _)| it == device));
        let shared = &self.context.shared;
        if std::mem::take(&mut self.has_usage_changed)
            && let Some(fast_path) = shared.fast_path()
        {
            fast_path.refresh_redirect_targets(&shared.neighbors.load(), &shared.fabric);
        }
        // With several groups, keep sending, so that both nodes always know whether the fabric works.
        let is_silent = sharing == InterfaceSharing::default()
            && !self.context.epoch_gates.has_multiple_groups();
        if !is_silent || self.has_advertised_links {
            self.link_selector
                .send_keepalives(channel, &sharing, &mut self.datagram, now);
        }
        self.has_advertised_links = !is_silent;
        self.link_selector.select_link(channel, now);
        let is_busy =
            !is_silent || !self.serving_peer.is_empty() || !self.polls_via_peer.is_empty();
        let is_draining = roles.any(|role| matches!(role, ForwardingState::Draining(_)));
        self.next_poll_at = now
            + match (is_draining, is_busy) {
                (true, _) => POLL_INTERVAL_AFTER_ROLE_RELEASE,
                (false, true) => SHARED_LINK_POLL_INTERVAL,
                (false, false) => IDLE_POLL_INTERVAL,
            };
    }

    fn decide_link_requests_and_offers(
        &mut self,
        live: &RunningDataPlaneConfig,
        roles: &PerGroup<ForwardingState>,
        now: Instant,
    ) -> InterfaceSharing {
        let peer_links = self.peer_sharing.as_ref();
        let peer_links =
            peer_links.filter(|(_, at)| now.saturating_since(*at) < PEER_KEEPALIVE_TIMEOUT);
        let peer_links = peer_links.map_or_default(|it| it.0.clone());
        let is_shared = |id: &Giid| {
            let found = live.topology.by_giid(*id);
            found.is_some_and(|interface| interface.plan.shared)
        };
        // The configuration may have changed.
        self.serving_peer.retain(|id, _| is_shared(id));
        self.polls_via_peer.retain(|id, _| is_shared(id));
        self.context
            .shared
            .fabric
            .reset_unshared_interfaces(is_shared);
        let has_multiple_groups = self.context.epoch_gates.has_multiple_groups();
        let role_across_groups = match (has_multiple_groups, roles.is_any_active()) {
            (false, _) => GroupActivity::SingleGroup,
            (true, false) => GroupActivity::ActiveForNone,
            (true, true) => GroupActivity::ActiveForSome,
        };
        let (mut sharing, mut carriers) = (InterfaceSharing::default(), HashMap::default());
        for (interface, device) in live.topology.interfaces.iter().zip(&live.prepared.devices) {
            let id = interface.plan.giid;
            // The other node's end of a tunnel has no traffic keys.
            if !interface.plan.shared || interface.plan.is_tunnel {
                continue;
            }
            let peer_requests_our_link = peer_links.requested_from_peer.contains(&id);
            let is_of_interest = roles.is_any_active() || peer_requests_our_link;
            let (context, fabric) = (&self.context, &self.context.shared.fabric);
            let has_link = is_of_interest
                && *device != Device::NONE
                && !fabric.interfaces_up_without_traffic.lock().contains(&id)
                && *carriers
                    .entry(device.ifindex)
                    .or_insert_with(|| context.devices.link_state(&interface.plan).oper_up);
            let is_unreachable = fabric.interfaces_missing_peer_vrrp.lock().contains(&id);
            let inputs = LinkSharingInputs {
                forwarding_state: roles[interface.plan.group],
                role_across_groups,
                link: match (has_link, is_unreachable) {
                    (true, false) => LocalLinkState::Up,
                    (true, true) => LocalLinkState::PeerUnreachable,
                    (false, _) => LocalLinkState::Down,
                },
                peer_requests_our_link,
                peer_offers_its_link: peer_links.offered_to_peer.contains(&id),
            };
            // Switches can follow an interface to the peer's link only if it has a virtual MAC address.
            if inputs.needs_peer_link() && has_virtual_mac(interface) {
                sharing.requested_from_peer.push(id);
            }
            let usage = self.choose_local_or_peer_link(interface, *device, inputs);
            if usage.is_offered_to_peer() {
                sharing.offered_to_peer.push(id);
            }
        }
        sharing
    }

    /// Chooses from `inputs` whether `interface` uses the local link, uses the peer's or serves the peer, and applies
    /// that if possible. Returns the usage in effect.
    fn choose_local_or_peer_link(
        &mut self,
        interface: &Interface,
        device: Device,
        inputs: LinkSharingInputs,
    ) -> LinkUsage {
        let (id, wanted) = (interface.plan.giid, inputs.decide_link_usage());
        let is_refused =
            wanted.is_offered_to_peer() && !self.try_open_device_for_peer_frames(interface, device);
        let usage = if is_refused { LinkUsage::Local } else { wanted };
        if !wanted.is_offered_to_peer() && self.serving_peer.remove(&id).is_some() {
            self.context.shaper.request_flush();
        }
        let shared = &self.context.shared;
        if shared.fabric.interface_usage(id).set(usage) {
            log_link_usage_change(interface, usage);
            self.has_usage_changed = true;
        }
        if usage == LinkUsage::ViaPeer {
            let polls = self.polls_via_peer.entry(id).or_default();
            let has_role = inputs.forwarding_state.is_active();
            let is_due = has_role && ANNOUNCE_ADDRESSES_AT_POLLS.contains(polls);
            *polls = if has_role { polls.saturating_add(1) } else { 0 };
            if is_due {
                self.announce_addresses(interface);
            }
        } else {
            self.polls_via_peer.remove(&id);
        }
        usage
    }

    /// Opens the interface's device for the peer's frames, and returns whether that succeeded.
    fn try_open_device_for_peer_frames(&mut self, interface: &Interface, device: Device) -> bool {
        let id = interface.plan.giid;
        self.serving_peer
            .insert(id, (device.ifindex, interface.plan.vlan));
        let sender = self.send_ports.entry(device.ifindex).or_insert_with(|| {
            let port = self.context.devices.open_sender(&interface.plan, device);
            if let Err(error) = &port {
                let name = &interface.plan.name;
                tracing::warn!(interface = %name, %error, "cannot open this link for the peer node's fabric traffic");
            }
            let control_port = self.context.devices.open_control_sender(device).ok().flatten();
            PortForRelayedFrames { last_interface: id, port, control_port } });
        sender.port.is_ok()
    }

    /// Sends gratuitous ARP and neighbour advertisements for the virtual addresses through the peer's link, or a frame
    /// of the PPPoE session.
    fn announce_addresses(&mut self, interface: &Interface) {
        let mut frame = Vec::new();
        let (fabric, purpose) = (
            &self.context.shared.fabric,
            (RelayReason::SharedLink, interface.plan.giid),
        );
        let mut send = |frame: &[u8]| {
            // A lost announcement is repeated at a later poll.
            let _lost = fabric.send_to_peer(purpose, (frame, Offload::None), &mut self.datagram);
        };
        if let Encapsulation::Pppoe(session) = interface.plan.encapsulation {
            if let Some(session) = session {
                session.write_discard_request(&mut frame, interface.pppoe_mac());
                send(&frame);
            }
            return;
        }
        for address in &interface.plan.addresses {
            let Some(mac) = interface.plan.virtual_mac(address.ip) else {
                continue;
            };
            match address.ip {
                IpAddr::V4(ip) => build::gratuitous_arp(&mut frame, arp::HostAddresses { mac, ip }),
                IpAddr::V6(ip) => build::unsolicited_na(&mut frame, ndp::HostAddresses { mac, ip }),
            }
            sender_mark::write(&mut frame, interface.mac);
            send(&frame);
        }
    }
}

/// Whether `frame` keeps a link working: ARP, Neighbor Discovery or PPPoE's control traffic.
fn is_link_control(frame: &[u8]) -> bool {
    sender_mark::applies_to(frame) || pppoe::is_pppoe(frame) && !pppoe::carries_ip(frame)
}

fn log_link_usage_change(interface: &Interface, usage: LinkUsage) {
    let interface = &interface.plan.name;
    match usage {
        LinkUsage::Local => tracing::info!(%interface, "interface no longer uses the fabric"),
        LinkUsage::ViaPeer => {
            tracing::warn!(event = "fabric", %interface, "local link unusable; forwarding through the peer node");
        }
        LinkUsage::ServingPeer | LinkUsage::Shared => {
            tracing::warn!(event = "fabric", %interface, "active node's link unusable; carrying its traffic on the local link");
        }
    }
}

/// Whether all addresses of the interface use a virtual MAC address that differs from the device's.
fn has_virtual_mac(interface: &Interface) -> bool {
    if interface.plan.encapsulation.is_pppoe() {
        return interface.pppoe_mac() != interface.mac;
    }
    let mut addresses = interface.plan.addresses.iter();
    addresses.all(|address| {
        let mac = interface.plan.virtual_mac(address.ip);
        mac.is_some_and(|mac| mac != interface.mac)
    })
}
