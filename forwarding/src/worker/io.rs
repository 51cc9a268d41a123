//! Connects a shard to its ports, the other workers and the neighbour actor.
//!
//! This is the production [`Outbox`]. It also counts received and sent frames.

use core::sync::atomic::Ordering;

use std::ops::Range;
use std::sync::Arc;

use runtime::MailboxSender;
use session::table::{EvictedFlow, MigratingSession, OffloadUsage};
use types::shaping::QueueMark;
use types::{DropReason, Epoch, FlowKey, Giid, GroupId, Instant};
use wire::fabric::RelayReason;
use xdp::{SegmentReport, SynAckPath};

use crate::fast_path::{FastPath, FlowEntry};
use crate::io::port::{Offload, RxBatch};
use crate::model::plan::PortIndex;
use crate::neighbors::conflicts::AddressConflict;
use crate::state::outbox::{InputFrame, Outbox, QueueFull, QueuedFrame};
use crate::state::shared::SharedState;
use crate::state::steering::ShardIndex;
use crate::stats::counters::WorkerCounters;
use crate::worker::first_forwarded::EpochFirstPacketTracker;
use crate::worker::flow_installer::FlowInstaller;
use crate::worker::inbox::{InboxItem, WorkerInbox};
use crate::worker::neighbor_actor::NeighborMessage;
use crate::worker::ports::Ports;

/// A worker's ports, queues and fast path access: the production implementation of `Outbox`.
pub(crate) struct WorkerIo {
    pub(crate) ports: Ports,
    pub(crate) worker_inboxes: Vec<WorkerInbox>,
    pub(crate) neighbor_actor: MailboxSender<NeighborMessage>,
    pub(crate) shared: Arc<SharedState>,
    pub(crate) counters: Arc<WorkerCounters>,
    pub(crate) now: Instant,
    pub(crate) epoch_first_packet_tracker: EpochFirstPacketTracker,
    pub(crate) fabric_buffer: Vec<u8>,
    pub(crate) flow_installer: Option<FlowInstaller>,
    /// For each worker, whether it was handed frames since the last flush and must be woken.
    pub(crate) workers_to_wake: Vec<bool>,
}

impl WorkerIo {
    /// Loads the current time and the packet capture tap, if any, at the start of a batch.
    pub(crate) fn start_batch(&mut self, now: Instant) {
        self.ports.capture_tap = self.shared.capture_tap.load_full();
        self.now = now;
    }

    pub(crate) fn fast_path_generation(&self) -> Option<u16> {
        self.shared.fast_path().map(FastPath::valid_flow_generation)
    }

    pub(crate) fn receive(&mut self, device: usize, batch: &mut RxBatch) {
        batch.clear();
        if let Some(entry) = self.ports.devices.get_mut(device)
            && let Err(error) = entry.port.receive(batch)
        {
            batch.clear();
            tracing::debug!(device, %error, "cannot receive from a port");
        }
    }

    /// Transmits all queued frames, updates the BPF maps, and wakes the workers that were handed frames.
    pub(crate) fn flush(&mut self) {
        for (reason, frames) in self.ports.flush() {
            if frames > 0 {
                self.counters.drops.add(reason, frames);
            }
        }
        // Offload after transmitting, so that packets from the fast path cannot overtake the queued ones.
        self.flush_flow_changes();
        self.wake_receivers_of_hand_overs();
    }

    pub(crate) fn wake_receivers_of_hand_overs(&mut self) {
        for (inbox, wanted) in self.worker_inboxes.iter().zip(&mut self.workers_to_wake) {
            if std::mem::take(wanted) {
                inbox.waker.wake();
            }
        }
    }

    pub(crate) fn set_inboxes(&mut self, inboxes: Vec<WorkerInbox>) {
        self.workers_to_wake.resize(inboxes.len(), false);
        self.worker_inboxes = inboxes;
    }

    fn schedule_wakeup(&mut self, to: ShardIndex) {
        if let Some(wanted) = self.workers_to_wake.get_mut(to.0) {
            *wanted = true;
        }
    }

    pub(crate) fn recycle_buffer(&self, buffer: Vec<u8>) {
        self.shared.buffer_pool.recycle(buffer);
    }

    pub(crate) fn count_received(&self, port: PortIndex, packets: u64, bytes: u64) {
        if let Some(entry) = self.ports.interface(port)
            && packets > 0
        {
            entry.counters.rx_packets.add(packets);
            entry.counters.rx_bytes.add(bytes);
        }
    }

    /// Returns the part of a received `frame` that the pipeline gets, or counts the frame as dropped.
    #[inline]
    pub(crate) fn decapsulate(
        &self,
        port: PortIndex,
        frame: &mut [u8],
        offload: Offload,
    ) -> Option<(Range<usize>, Offload)> {
        let result = self.ports.decapsulate(port, frame, offload);
        if let Err(reason) = result {
            let packets = offload.wire_counts(frame).packets;
            self.counters.frames_processed.add(packets);
            self.counters.drops.add(reason, packets);
            self.count_rx_drop(port, frame, offload);
        }
        result.ok()
    }

    pub(crate) fn count_rx_drop(&self, port: PortIndex, frame: &[u8], offload: Offload) {
        if let Some(entry) = self.ports.interface(port) {
            entry
                .counters
                .rx_drops
                .add(offload.wire_counts(frame).packets);
        }
    }

    /// Counts the frames that the kernel dropped since the last call.
    pub(crate) fn count_kernel_drops(&mut self) {
        let missed = self.ports.take_kernel_drops();
        self.counters.kernel_drops.add(missed);
        self.counters.drops.add(DropReason::ReceiveOverrun, missed);
    }
}

impl Outbox for WorkerIo {
    fn transmit(&mut self, egress: PortIndex, frame: &[u8], offload: Offload) {
        self.ports.queue_frame(egress, frame, offload);
    }

    fn transmit_control(&mut self, egress: PortIndex, frame: &[u8], offload: Offload) {
        self.ports.queue_control_frame(egress, frame, offload);
    }

    fn transmit_shaped(
        &mut self,
        egress: PortIndex,
        frame: &[u8],
        offload: Offload,
        mark: QueueMark,
    ) {
        self.ports.queue_shaped_frame(egress, frame, offload, mark);
    }

    fn transmit_mergeable(&mut self, egress: PortIndex, frame: &[u8]) {
        self.ports.queue_mergeable_frame(egress, frame);
    }

    fn hand_over(&mut self, to: ShardIndex, input: &InputFrame<'_>) -> Result<(), QueueFull> {
        let inbox = self.worker_inboxes.get(to.0).ok_or(QueueFull)?;
        if !inbox.has_capacity(input.frame, self.now) {
            return Err(QueueFull);
        }
        let ingress = self.ports.interface(input.ingress).ok_or(QueueFull)?.giid;
        let owned = QueuedFrame {
            ingress: input.ingress,
            frame: self.shared.buffer_pool.copy_into_pooled_buffer(input.frame),
            offload: input.offload,
            stage: input.stage,
            queued_at: self.now,
        };
        if let Err(refused) = inbox.queue.push(InboxItem::Frame(ingress, owned)) {
            if let InboxItem::Frame(_, refused) = refused {
                self.shared.buffer_pool.recycle(refused.frame);
            }
            return Err(QueueFull);
        }
        self.counters.frames_handed_to_other_workers.add(1);
        self.schedule_wakeup(to);
        Ok(())
    }

    fn relay_to_peer(&mut self, ingress: Giid, frame: &[u8], offload: Offload) -> bool {
        let purpose = (RelayReason::SessionOwner, ingress);
        let fabric = &self.shared.fabric;
        fabric.send_to_peer(purpose, (frame, offload), &mut self.fabric_buffer)
    }

    fn punt(&mut self, ingress: Giid, frame: &[u8], offload: Offload) -> Result<(), QueueFull> {
        let punt_queues = self.shared.frr_punt_queues.load();
        let queue = punt_queues.get(&ingress).ok_or(QueueFull)?;
        let queued = queue.try_send((frame.to_vec(), offload));
        queued.map_err(|_| QueueFull)
    }

    fn hand_over_sessions(
        &mut self,
        to: ShardIndex,
        sessions: Vec<MigratingSession>,
    ) -> Result<(), Vec<MigratingSession>> {
        // Flush first, so that the new owner's updates to these flows are applied after this worker's.
        self.flush_flow_changes();
        let Some(inbox) = self.worker_inboxes.get(to.0) else {
            return Err(sessions);
        };
        let in_flight = &self.shared.migrations_in_flight;
        in_flight.fetch_add(1, Ordering::SeqCst);
        match inbox.queue.push(InboxItem::Sessions(sessions)) {
            Ok(()) => {
                self.schedule_wakeup(to);
                Ok(())
            }
            Err(refused) => {
                in_flight.fetch_sub(1, Ordering::SeqCst);
                match refused {
                    InboxItem::Sessions(sessions) => Err(sessions),
                    InboxItem::Frame(..) | InboxItem::Injected(..) => Ok(()),
                }
            }
        }
    }

    fn notify_neighbor_actor(&mut self, event: neighbor::Event) {
        // A full queue refuses and counts the event. The next packet repeats it.
        let _repeated_later = self.neighbor_actor.try_send(NeighborMessage::Event(event));
    }

    fn report_multicast_query(&mut self, interface: Giid) {
        let message = NeighborMessage::MembershipQuery(interface);
        let _reported_periodically = self.neighbor_actor.try_send(message);
    }

    fn wake_all_workers(&mut self) {
        for inbox in &self.worker_inboxes {
            inbox.waker.wake();
        }
    }

    fn report_address_conflict(&mut self, conflict: AddressConflict) {
        self.shared.address_conflicts.lock().record(conflict);
    }

    fn report_first_packet_of_epoch(&mut self, group: GroupId, epoch: Epoch) {
        self.epoch_first_packet_tracker
            .on_first_packet_queued(group, epoch);
    }

    fn offload_flow(&mut self, entry: &FlowEntry) {
        if let Some(installer) = &mut self.flow_installer {
            installer.offload_flow(entry);
        }
    }

    fn offload_reporting_flows(&mut self, entries: &[FlowEntry; 2], syn_ack: SynAckPath) -> bool {
        let installer = self.flow_installer.as_mut();
        installer.is_some_and(|it| it.offload_reporting_flows(entries, syn_ack, self.now))
    }

    fn pop_segment_report(&mut self) -> Option<SegmentReport> {
        self.flow_installer.as_mut()?.pop_segment_report(self.now)
    }

    fn flush_flow_changes(&mut self) {
        if let Some(installer) = &mut self.flow_installer {
            installer.flush();
        }
    }

    fn is_offloaded(&self, entry: &FlowEntry) -> bool {
        let installer = self.flow_installer.as_ref();
        installer.is_some_and(|it| it.is_offloaded(entry))
    }

    fn evict_flow_discarding_counters(&mut self, ingress: Giid, key: &FlowKey) {
        if let Some(installer) = &mut self.flow_installer {
            installer.evict_flow(ingress, key);
        }
    }

    fn set_paths_bypassing_fast_path(&mut self, paths: &[(Giid, std::net::IpAddr)]) {
        if let Some(fast_path) = self.shared.fast_path() {
            fast_path.set_svr_paths_kept_in_user_space(paths, &self.shared.neighbors);
        }
    }

    fn evict_flows_keeping_counters(
        &mut self,
        flows: &[EvictedFlow],
        credit: impl FnMut(&EvictedFlow, OffloadUsage),
    ) {
        if let Some(installer) = &mut self.flow_installer {
            installer.evict_flows(flows, self.now, credit);
        }
    }

    fn fast_path_traffic(&self, ingress: Giid, key: &FlowKey) -> OffloadUsage {
        let installer = self.flow_installer.as_ref();
        installer.map_or_else(OffloadUsage::default, |it| {
            it.offload_usage(ingress, key, self.now)
        })
    }
}
