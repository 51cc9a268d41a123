//! Maps one thread's interfaces onto its sockets.
//!
//! A device has one port, whatever the number of its VLANs. Tags and PPPoE headers are removed and added here, so the
//! pipeline sees only plain, untagged frames. The interface counters are also kept here.

use std::io;
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::sync::Arc;

use ahash::HashSet;
use types::shaping::QueueMark;
use types::{DropReason, ForwardingState, Giid, MacAddr, PerGroup, TrafficCounts, VlanId};

use crate::diagnostics::tap::CaptureTap;
use crate::fabric::FrameRelayToPeerNode;
use crate::io::port::{FlushReport, MergeableSegment, Offload, Port, TcpSegmentMerger, VlanTagger};
use crate::model::plan::PortIndex;
use crate::stats::counters::InterfaceCounters;
use crate::worker::pppoe::{PppoeBuffers, PppoeLine};

/// The frames that a device must receive besides those for its own MAC address.
pub(crate) struct ReceiveFilter {
    pub(crate) macs: Vec<MacAddr>,
    pub(crate) is_trunk: bool,
}

pub(crate) struct DevicePort {
    pub(crate) port: Box<dyn Port>,
    /// See [`Devices::open_control_sender`](crate::io::backend::Devices::open_control_sender).
    pub(crate) control_port: Option<Box<dyn Port>>,
    accepted_macs: HashSet<MacAddr>,
    /// The device's VLANs with their interface indexes, sorted by VLAN ID.
    interfaces: Vec<(VlanId, PortIndex)>,
    /// The interface and wire counts of each frame since the last flush, if the device has several interfaces.
    queued: Vec<(PortIndex, TrafficCounts)>,
}

impl DevicePort {
    pub(crate) fn new(port: Box<dyn Port>) -> Self {
        Self {
            port,
            control_port: None,
            accepted_macs: HashSet::default(),
            interfaces: Vec::new(),
            queued: Vec::new(),
        }
    }

    /// Adds the MAC addresses and trunk mode of `filter` to the device's receive filter.
    pub(crate) fn extend_receive_filter(&mut self, filter: &ReceiveFilter) -> io::Result<()> {
        if filter.is_trunk {
            self.port.accept_vlan_tagged_frames()?;
        }
        for mac in &filter.macs {
            if !self.accepted_macs.contains(mac) {
                self.port.accept_mac(*mac)?;
                self.accepted_macs.insert(*mac);
            }
        }
        Ok(())
    }
}

/// Whether a reconfiguration keeps a device's open port or uses a newly opened one.
pub(crate) enum PortChange {
    /// Keep the open port at this index of the previous layout, and extend its receive filter.
    Keep(usize, ReceiveFilter),
    Open(DevicePort),
}

/// The I/O state of one interface, which is one VLAN of a device.
pub(crate) struct InterfacePort {
    pub(crate) giid: Giid,
    /// The index of the interface's device in `Ports::devices`.
    pub(crate) device_index: usize,
    pub(crate) vlan: VlanId,
    pub(crate) pppoe: Option<PppoeLine>,
    pub(crate) device_mac: MacAddr,
    /// The redundancy group whose active node alone may send here. In a tunnel only that node has the traffic keys, and on an
    /// uplink with one MAC address only that node may use it.
    pub(crate) exclusive_group: Option<types::GroupId>,
    pub(crate) counters: Arc<InterfaceCounters>,
    /// Relays frames over the fabric when one node uses the other's link. Present only on an interface that both nodes
    /// share.
    pub(crate) peer_node_link_relay: Option<FrameRelayToPeerNode>,
}

/// The device ports and interfaces that a thread must use for a configuration.
pub(crate) struct PortLayout {
    pub(crate) devices: Vec<PortChange>,
    /// The configured interfaces, indexed by [`PortIndex`].
    pub(crate) interfaces: Vec<InterfacePort>,
}

/// The device ports and interfaces through which one thread sends and receives frames.
#[derive(Default)]
pub(crate) struct Ports {
    pub(crate) devices: Vec<DevicePort>,
    interfaces: Vec<InterfacePort>,
    tagger: VlanTagger,
    /// Allocated on first use.
    merger: Option<Box<TcpSegmentMerger>>,
    /// The egress interface of the frame in `merger`; `None` if it has none.
    merger_egress: Option<PortIndex>,
    /// The tap of the running packet capture, as loaded at the start of the batch.
    pub(crate) capture_tap: Option<Arc<CaptureTap>>,
    /// Counts of the frames since the last flush that could not be queued on any port.
    unsent_counts: FlushReport,
    /// This node's roles, as loaded at the start of the batch.
    pub(crate) roles: PerGroup<ForwardingState>,
    pppoe_buffers: PppoeBuffers,
    /// Whether the frame that is being queued belongs to one of the router's own protocols.
    is_control_frame: bool,
    control_frame_buffer: Vec<u8>,
    /// The packets since the last flush that could not be sent on a PPPoE line or into a tunnel.
    pppoe_drops: Vec<(DropReason, u64)>,
}

impl Ports {
    pub(crate) fn new(layout: PortLayout) -> Self {
        let mut ports = Self::default();
        ports.apply_layout(layout);
        ports
    }

    /// Replaces the ports and interfaces with those of `layout`, and returns the ports that are no longer used. The
    /// caller must flush first.
    pub(crate) fn apply_layout(&mut self, layout: PortLayout) -> Vec<Box<dyn Port>> {
        let mut old: Vec<_> = self.devices.drain(..).map(Some).collect();
        let changes = layout.devices.into_iter();
        let devices = changes.filter_map(|change| match change {
            PortChange::Open(device) => Some(device),
            PortChange::Keep(position, filter) => {
                let mut device = old.get_mut(position)?.take()?;
                device.interfaces.clear();
                if let Err(error) = device.extend_receive_filter(&filter) {
                    tracing::warn!(%error, "cannot change the receive filter of a device");
                }
                Some(device)
            }
        });
        self.devices = devices.collect();
        self.interfaces = layout.interfaces;
        for (index, interface) in self.interfaces.iter().enumerate() {
            if let Some(device) = self.devices.get_mut(interface.device_index) {
                device.interfaces.push((interface.vlan, PortIndex(index)));
            }
        }
        for device in &mut self.devices {
            device.interfaces.sort_unstable();
        }
        let unused = old.into_iter().flatten();
        unused
            .flat_map(|it| it.control_port.into_iter().chain([it.port]))
            .collect()
    }

    pub(crate) fn interface(&self, index: PortIndex) -> Option<&InterfacePort> {
        self.interfaces.get(index.0)
    }

    /// The interface with the lowest VLAN on `device`.
    pub(crate) fn first_interface_of(&self, device: usize) -> Option<Giid> {
        let (_, index) = self.devices.get(device)?.interfaces.first()?;
        Some(self.interface(*index)?.giid)
    }

    /// Finds the interface of a received frame, and counts the frame. Also relays it to the other node if that node
    /// uses this node's link.
    pub(crate) fn on_frame_received(
        &mut self,
        (device, vlan): (usize, VlanId),
        frame: &[u8],
        offload: Offload,
    ) -> Option<PortIndex> {
        let known = &self.devices.get(device)?.interfaces;
        let (_, index) = *known.get(known.binary_search_by_key(&vlan, |(it, _)| *it).ok()?)?;
        let interface = self.interfaces.get_mut(index.0)?;
        let counts = offload.wire_counts(frame);
        interface.counters.rx_packets.add(counts.packets);
        interface.counters.rx_bytes.add(counts.bytes);
        if let Some(relay) = &mut interface.peer_node_link_relay
            && relay.should_relay_to_peer(frame)
            && !relay.send_to_peer(frame, offload)
        {
            interface.counters.tx_drops.add(counts.packets);
            self.unsent_counts.tx_queue_drops += counts.packets;
        }
        Some(index)
    }

    /// Returns the part of a received `frame` that the pipeline gets, and passes that to a running capture.
    #[inline]
    pub(crate) fn decapsulate(
        &self,
        ingress: PortIndex,
        frame: &mut [u8],
        offload: Offload,
    ) -> Result<(Range<usize>, Offload), DropReason> {
        let interface = self.interface(ingress).ok_or(DropReason::NotForUs)?;
        let result = match interface.pppoe {
            Some(line) => {
                let ip_packets = u64::from(wire::pppoe::carries_ip(frame));
                let inner = line.decapsulate(frame, offload);
                inner.inspect(|_| interface.counters.rx_pppoe_packets.add(ip_packets))
            }
            None => Ok((0..frame.len(), offload)),
        };
        if let Some(tap) = &self.capture_tap {
            let inner = result.clone().ok().and_then(|(range, _)| frame.get(range));
            tap.record_received(interface.giid, inner.unwrap_or(frame));
            if let Err(reason) = result {
                tap.record_dropped(interface.giid, frame, reason);
            }
        }
        result
    }

    /// Queues an untagged TCP segment for the next flush, merged with the preceding ones if it continues them.
    pub(crate) fn queue_mergeable_frame(&mut self, egress: PortIndex, frame: &[u8]) {
        let keeps_merged = self.interface(egress).is_some_and(|it| it.pppoe.is_none());
        let Some(segment) = MergeableSegment::of(frame).filter(|_| keeps_merged) else {
            return self.queue_frame(egress, frame, Offload::None);
        };
        let merger = self.merger.get_or_insert_default();
        if self.merger_egress != Some(egress) || !merger.try_append(frame, segment) {
            self.queue_merged_frame();
            self.merger.get_or_insert_default().start(frame, segment);
            self.merger_egress = Some(egress);
        }
    }

    fn queue_merged_frame(&mut self) {
        if let Some(egress) = self.merger_egress.take()
            && let Some(mut merger) = self.merger.take()
        {
            if let Some((frame, offload)) = merger.take() {
                self.queue_frame(egress, frame, offload);
            }
            self.merger = Some(merger);
        }
    }

    /// Queues an untagged frame for the next flush.
    pub(crate) fn queue_frame(&mut self, egress: PortIndex, frame: &[u8], offload: Offload) {
        if self.merger_egress == Some(egress) {
            self.queue_merged_frame();
        }
        let interface = self.interface(egress);
        if let Some((tap, interface)) = self.capture_tap.as_ref().zip(interface) {
            tap.record_sent(interface.giid, frame);
        }
        if interface
            .and_then(|it| it.exclusive_group)
            .is_some_and(|it| !self.roles[it].is_active())
        {
            return self.relay_to_active_node(egress, frame, offload);
        }
        let Some(line) = interface.and_then(|it| it.pppoe) else {
            return self.queue_on_link(egress, frame, offload);
        };
        if let Err(reason) = self.queue_on_pppoe_line(egress, line, frame, offload) {
            self.count_egress_drop(egress, reason, offload.wire_counts(frame));
        }
    }

    /// Like [`Self::queue_frame`], for a frame of the router's own protocols. It overtakes forwarded traffic, and gets a
    /// [mark](wire::sender_mark) if it claims an address.
    pub(crate) fn queue_control_frame(
        &mut self,
        egress: PortIndex,
        frame: &[u8],
        offload: Offload,
    ) {
        self.queue_merged_frame();
        let mut marked = std::mem::take(&mut self.control_frame_buffer);
        frame.clone_into(&mut marked);
        if let Some(interface) = self.interface(egress) {
            wire::sender_mark::write(&mut marked, interface.device_mac);
        }
        self.is_control_frame = true;
        self.queue_frame(egress, &marked, offload);
        self.is_control_frame = false;
        self.control_frame_buffer = marked;
    }

    /// Queues a PPPoE frame unchanged, and an IP frame in the session.
    fn queue_on_pppoe_line(
        &mut self,
        egress: PortIndex,
        line: PppoeLine,
        frame: &[u8],
        offload: Offload,
    ) -> Result<(), DropReason> {
        let may_send = line.may_send(&self.roles);
        if wire::pppoe::is_pppoe(frame) {
            let queued = may_send.then(|| self.queue_on_link(egress, frame, Offload::None));
            return queued.ok_or(DropReason::Standby);
        }
        let mut buffers = std::mem::take(&mut self.pppoe_buffers);
        let result = line.encapsulate((frame, offload), &mut buffers, |frame| {
            if may_send {
                self.queue_on_link(egress, frame, Offload::None);
            } else {
                self.relay_to_active_node(egress, frame, Offload::None);
            }
        });
        self.pppoe_buffers = buffers;
        result
    }

    /// Lets the other node send a frame to a provider or into a tunnel, because this one is draining or is active only
    /// for another group.
    fn relay_to_active_node(&mut self, egress: PortIndex, frame: &[u8], offload: Offload) {
        let interface = self.interfaces.get_mut(egress.0);
        let relay = interface.and_then(|it| it.peer_node_link_relay.as_mut());
        if !relay.is_some_and(|it| it.send_to_peer(frame, offload)) {
            let counts = offload.wire_counts(frame);
            self.count_egress_drop(egress, DropReason::FabricDown, counts);
        }
    }

    fn count_egress_drop(&mut self, egress: PortIndex, reason: DropReason, counts: TrafficCounts) {
        self.pppoe_drops.push((reason, counts.packets));
        if let Some(interface) = self.interface(egress) {
            count_tx_frame(&interface.counters, counts, false);
        }
    }

    /// Queues a frame that lacks only its VLAN tag, on this node's link or the other node's.
    fn queue_on_link(&mut self, egress: PortIndex, frame: &[u8], offload: Offload) {
        let counts = offload.wire_counts(frame);
        let interface = self.interfaces.get_mut(egress.0);
        let found = interface.and_then(|it| Some((self.devices.get_mut(it.device_index)?, it)));
        let Some((device, interface)) = found else {
            self.unsent_counts.device_down_drops += counts.packets;
            return;
        };
        if let Some(relay) = interface
            .peer_node_link_relay
            .as_mut()
            .filter(|it| it.uses_peer_link())
        {
            let is_sent = relay.send_to_peer(frame, offload);
            self.unsent_counts.tx_queue_drops += u64::from(!is_sent) * counts.packets;
            return count_tx_frame(&interface.counters, counts, is_sent);
        }
        if device.interfaces.len() > 1 {
            device.queued.push((egress, counts));
        }
        let port = match &mut device.control_port {
            Some(port) if self.is_control_frame => port,
            Some(_) | None => &mut device.port,
        };
        self.tagger
            .queue(port.as_mut(), interface.vlan, frame, offload);
    }

    /// Like [`Self::queue_frame`], for a frame that must pass the shaping queue of `mark`.
    pub(crate) fn queue_shaped_frame(
        &mut self,
        egress: PortIndex,
        frame: &[u8],
        offload: Offload,
        mark: QueueMark,
    ) {
        self.queue_merged_frame();
        self.set_mark(egress, mark);
        self.queue_frame(egress, frame, offload);
        self.set_mark(egress, QueueMark::NONE);
    }

    fn set_mark(&mut self, egress: PortIndex, mark: QueueMark) {
        let Some(interface) = self.interfaces.get_mut(egress.0) else {
            return;
        };
        if let Some(relay) = &mut interface.peer_node_link_relay {
            relay.set_mark(mark);
        }
        if let Some(device) = self.devices.get_mut(interface.device_index) {
            device.port.set_mark(mark);
        }
    }

    /// Sends all queued frames. Returns the drops since the last call.
    pub(crate) fn flush(&mut self) -> impl Iterator<Item = (DropReason, u64)> + use<> {
        self.queue_merged_frame();
        let mut lost = std::mem::take(&mut self.unsent_counts);
        let counters = |index: PortIndex| self.interfaces.get(index.0).map(|it| &it.counters);
        for device in &mut self.devices {
            let control = device.control_port.as_mut().map(|it| it.flush());
            let mut flushed = device.port.flush();
            flushed.add(control.unwrap_or_default());
            lost.tx_queue_drops += flushed.tx_queue_drops;
            lost.device_down_drops += flushed.device_down_drops;
            if let [(_, only)] = *device.interfaces
                && flushed != FlushReport::default()
                && let Some(counters) = counters(only)
            {
                counters.tx_packets.add(flushed.packets);
                counters.tx_bytes.add(flushed.bytes);
                counters
                    .tx_drops
                    .add(flushed.tx_queue_drops + flushed.device_down_drops);
            }
            // A port reports only totals. A full queue refuses the last frames, so their interfaces get the drops.
            let mut packets = 0;
            for (index, counts) in device.queued.drain(..) {
                packets += counts.packets;
                if let Some(counters) = counters(index) {
                    count_tx_frame(counters, counts, packets <= flushed.packets);
                }
            }
        }
        [
            (DropReason::EgressFull, lost.tx_queue_drops),
            (DropReason::EgressDown, lost.device_down_drops),
        ]
        .into_iter()
        .chain(std::mem::take(&mut self.pppoe_drops))
    }

    /// Returns the frames that the kernel dropped since the last call, and counts them for the lowest VLAN of their device.
    pub(crate) fn take_kernel_drops(&mut self) -> u64 {
        let mut total = 0;
        for device in &mut self.devices {
            let missed = device.port.take_kernel_drops();
            let first = device.interfaces.first();
            if let Some(first) = first.and_then(|(_, it)| self.interfaces.get(it.0)) {
                first.counters.rx_drops.add(missed);
            }
            total += missed;
        }
        total
    }

    /// The descriptors that become readable when frames arrive.
    pub(crate) fn poll_fds(&self) -> Vec<BorrowedFd<'_>> {
        let mut all = Vec::new();
        for device in &self.devices {
            device.port.poll_fds(&mut all);
        }
        all
    }
}

fn count_tx_frame(counters: &InterfaceCounters, counts: TrafficCounts, is_sent: bool) {
    if is_sent {
        counters.tx_packets.add(counts.packets);
        counters.tx_bytes.add(counts.bytes);
    } else {
        counters.tx_drops.add(counts.packets);
    }
}
