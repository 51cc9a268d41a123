//! Connects a shard to its ports, the other workers and the neighbour actor.
//!
//! This is the production [`Outbox`]. It also counts received and sent frames.

use core::sync::atomic::Ordering;

use std::sync::Arc;

use runtime::Outlet;
use session::table::{EvictedFlow, Moving, OffloadUsage};
use types::{DropReason, Epoch, FlowKey, Giid, GroupId, Instant};
use wire::fabric::RelayReason;

use crate::fast_path::{FastPath, FlowEntry};
use crate::io::port::{Offload, RxBatch};
use crate::model::plan::PortIndex;
use crate::neighbors::conflicts::AddressConflict;
use crate::state::outbox::{Full, InputFrame, Outbox, QueuedFrame};
use crate::state::shared::Shared;
use crate::state::steering::ShardIndex;
use crate::stats::counters::WorkerCounters;
use crate::worker::first_forwarded::FirstForwarded;
use crate::worker::flow_installer::FlowInstaller;
use crate::worker::inbox::{HandOver, WorkerInbox};
use crate::worker::neighbor_actor::Message;
use crate::worker::ports::Ports;

/// Everything a worker's shard acts through.
pub(crate) struct WorkerIo {
    pub(crate) ports: Ports,
    pub(crate) peers: Vec<WorkerInbox>,
    pub(crate) neighbors: Outlet<Message>,
    pub(crate) shared: Arc<Shared>,
    pub(crate) counters: Arc<WorkerCounters>,
    pub(crate) now: Instant,
    pub(crate) first_forwarded: FirstForwarded,
    /// Memory to write what crosses the fabric in.
    pub(crate) datagram: Vec<u8>,
    /// The way to the fast path, if there is one.
    pub(crate) installer: Option<FlowInstaller>,
    /// Peers that got frames since the last flush.
    pub(crate) to_wake: Vec<bool>,
}

impl WorkerIo {
    /// A batch begins.
    pub(crate) fn begin(&mut self, now: Instant) {
        self.ports.tap = self.shared.tap.load_full();
        self.now = now;
    }

    /// The configuration under which the fast path is taught, if there is one.
    pub(crate) fn generation(&self) -> Option<u16> {
        self.shared.fast_path().map(FastPath::generation)
    }

    /// Fetches what waits at a port.
    pub(crate) fn receive(&mut self, device: usize, batch: &mut RxBatch) {
        batch.clear();
        if let Some(entry) = self.ports.devices.get_mut(device)
            && let Err(error) = entry.port.receive(batch)
        {
            batch.clear();
            tracing::debug!(device, %error, "cannot receive from a port");
        }
    }

    /// Hands everything queued to the devices, and wakes the workers that got frames.
    pub(crate) fn flush(&mut self) {
        for (reason, frames) in self.ports.flush() {
            if frames > 0 {
                self.counters.drops.add(reason, frames);
            }
        }
        // Behind the packets: those that the fast path sends must not come before them.
        if let Some(installer) = &mut self.installer {
            installer.flush();
        }
        for (peer, wanted) in self.peers.iter().zip(&mut self.to_wake) {
            if std::mem::take(wanted) {
                peer.waker.wake();
            }
        }
    }

    /// From now on these are the workers.
    pub(crate) fn meet(&mut self, peers: Vec<WorkerInbox>) {
        self.to_wake.resize(peers.len(), false);
        self.peers = peers;
    }

    fn wake(&mut self, to: ShardIndex) {
        if let Some(wanted) = self.to_wake.get_mut(to.0) {
            *wanted = true;
        }
    }

    /// A frame's memory comes back.
    pub(crate) fn give_back(&self, buffer: Vec<u8>) {
        self.shared.pool.give_back(buffer);
    }

    /// Counts what a port received.
    pub(crate) fn count_received(&self, port: PortIndex, packets: u64, bytes: u64) {
        if let Some(entry) = self.ports.interface(port)
            && packets > 0
        {
            entry.counters.rx_packets.add(packets);
            entry.counters.rx_bytes.add(bytes);
        }
    }

    /// Counts a received frame that was dropped.
    pub(crate) fn count_rx_drop(&self, port: PortIndex) {
        if let Some(entry) = self.ports.interface(port) {
            entry.counters.rx_drops.add(1);
        }
    }

    /// Counts frames that the kernel threw away.
    pub(crate) fn count_missed(&mut self) {
        let missed = self.ports.missed();
        self.counters.missed.add(missed);
        self.counters.drops.add(DropReason::ReceiveOverrun, missed);
    }
}

impl Outbox for WorkerIo {
    fn transmit(&mut self, egress: PortIndex, frame: &[u8], offload: Offload) {
        self.ports.queue(egress, frame, offload);
    }

    fn hand_over(&mut self, to: ShardIndex, input: &InputFrame<'_>) -> Result<(), Full> {
        let peer = self.peers.get(to.0).ok_or(Full)?;
        if !peer.has_room(input.frame, self.now) {
            return Err(Full);
        }
        let ingress = self.ports.interface(input.ingress).ok_or(Full)?.giid;
        let owned = QueuedFrame {
            ingress: input.ingress,
            frame: self.shared.pool.copy(input.frame),
            offload: input.offload,
            stage: input.stage,
            queued_at: self.now,
        };
        if let Err(refused) = peer.queue.push(HandOver::Frame(ingress, owned)) {
            if let HandOver::Frame(_, refused) = refused {
                self.shared.pool.give_back(refused.frame);
            }
            return Err(Full);
        }
        self.counters.handed_over.add(1);
        self.wake(to);
        Ok(())
    }

    fn cross(&mut self, ingress: Giid, frame: &[u8], offload: Offload) -> bool {
        let errand = (RelayReason::Session, ingress);
        let fabric = &self.shared.fabric;
        fabric.carry(errand, (frame, offload), &mut self.datagram)
    }

    fn punt(&mut self, ingress: Giid, frame: &[u8], offload: Offload) -> Result<(), Full> {
        let punt_queues = self.shared.punt_queues.load();
        let punt_port = punt_queues.get(&ingress).ok_or(Full)?;
        punt_port.offer((frame.to_vec(), offload)).map_err(|_| Full)
    }

    fn hand_sessions(&mut self, to: ShardIndex, sessions: Vec<Moving>) -> Result<(), Vec<Moving>> {
        // The other one may have something else to say to the fast path, and that must be the last word.
        if let Some(installer) = &mut self.installer {
            installer.flush();
        }
        let Some(peer) = self.peers.get(to.0) else {
            return Err(sessions);
        };
        self.shared
            .migrations_in_flight
            .fetch_add(1, Ordering::SeqCst);
        match peer.queue.push(HandOver::Sessions(sessions)) {
            Ok(()) => {
                self.wake(to);
                Ok(())
            }
            Err(refused) => {
                self.shared
                    .migrations_in_flight
                    .fetch_sub(1, Ordering::SeqCst);
                match refused {
                    HandOver::Sessions(sessions) => Err(sessions),
                    HandOver::Frame(..) | HandOver::Carried(..) => Ok(()),
                }
            }
        }
    }

    fn notify_neighbors(&mut self, event: neighbor::Event) {
        // Refused when the actor is busy, and counted there: the next packet tells it again.
        let _told_again = self.neighbors.offer(Message::Event(event));
    }

    fn membership_queried(&mut self, interface: Giid) {
        let _reported_periodically = self.neighbors.offer(Message::MembershipQuery(interface));
    }

    fn wake_all(&mut self) {
        for peer in &self.peers {
            peer.waker.wake();
        }
    }

    fn claimed(&mut self, claim: AddressConflict) {
        self.shared.claims.lock().hear(claim);
    }

    fn first_packet(&mut self, group: GroupId, epoch: Epoch) {
        self.first_forwarded.queued(group, epoch);
    }

    fn offload_flow(&mut self, entry: &FlowEntry) {
        if let Some(installer) = &mut self.installer {
            installer.offload_flow(entry);
        }
    }

    fn is_offloaded(&self, entry: &FlowEntry) -> bool {
        self.installer
            .as_ref()
            .is_some_and(|it| it.is_offloaded(entry))
    }

    fn evict_offloaded(&mut self, ingress: Giid, key: &FlowKey) {
        if let Some(installer) = &mut self.installer {
            installer.evict_offloaded(ingress, key);
        }
    }

    fn divert(&mut self, paths: &[(Giid, std::net::IpAddr)]) {
        if let Some(fast_path) = self.shared.fast_path() {
            fast_path.divert(paths, &self.shared.neighbors);
        }
    }

    fn evict_flows(
        &mut self,
        flows: &[EvictedFlow],
        credit: impl FnMut(&EvictedFlow, OffloadUsage),
    ) {
        if let Some(installer) = &mut self.installer {
            installer.evict_flows(flows, self.now, credit);
        }
    }

    fn repeated(&self, ingress: Giid, key: &FlowKey) -> OffloadUsage {
        let installer = self.installer.as_ref();
        installer.map_or_else(OffloadUsage::default, |installer| {
            installer.repeated(ingress, key, self.now)
        })
    }
}
