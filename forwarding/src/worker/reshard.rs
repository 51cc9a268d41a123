//! A worker's side of resharding. `control::reshard` orders the steps.

use std::io;

use session::table::SessionTable;
use tokio::sync::oneshot;
use xdp::Receiver;

use crate::io::port::Fanout;
use crate::worker::Worker;
use crate::worker::inbox::WorkerInbox;

/// The maximum number of batches read from a port before it is closed. This is more than its buffer holds.
const MAX_RX_BATCHES_BEFORE_CLOSE: usize = 512;

pub(crate) enum ReshardStep {
    /// Joins each port to its fanout group, so that other workers can share the devices.
    JoinFanout(Vec<Fanout>, oneshot::Sender<io::Result<()>>),
    /// Replaces the list of worker inboxes. The reply also confirms that all earlier commands are done.
    SetWorkers(Vec<WorkerInbox>, oneshot::Sender<()>),
    /// Migrates the old table's sessions, and replies with that table once it is empty.
    DrainTable(oneshot::Sender<SessionTable>),
    /// Drains and detaches the `AF_XDP` sockets, and replies with them.
    DetachAfXdp(oneshot::Sender<Vec<Receiver>>),
    /// Attaches new `AF_XDP` sockets, listed per port.
    AttachAfXdp(Vec<Vec<Receiver>>),
    /// Makes a surplus worker close its ports, and stop once its queues are empty.
    Retire,
}

impl Worker {
    pub(crate) fn run_reshard_step(&mut self, step: ReshardStep) {
        match step {
            ReshardStep::JoinFanout(fanout_groups, reply) => {
                let ports = self.io.ports.devices.iter_mut().zip(fanout_groups);
                let joined = ports.map(|(entry, group)| entry.port.join_fanout(group));
                let _requester_gone = reply.send(joined.collect());
            }
            ReshardStep::SetWorkers(inboxes, reply) => {
                self.io.set_inboxes(inboxes);
                let _requester_gone = reply.send(());
            }
            ReshardStep::DrainTable(reply) => {
                // The sender has already changed the shard count, so load it first.
                self.refresh_batch_context();
                self.old_session_table_sender = Some(reply);
            }
            ReshardStep::DetachAfXdp(reply) => {
                for port in 0..self.io.ports.devices.len() {
                    self.drain_port(port);
                }
                let ports = self.io.ports.devices.iter_mut();
                let taken = ports.flat_map(|entry| entry.port.replace_af_xdp_receivers(Vec::new()));
                let _requester_gone = reply.send(taken.collect());
            }
            ReshardStep::AttachAfXdp(receivers) => {
                for (entry, receivers) in self.io.ports.devices.iter_mut().zip(receivers) {
                    drop(entry.port.replace_af_xdp_receivers(receivers));
                }
            }
            ReshardStep::Retire => {
                self.shard.hand_over_pending_frames(&mut self.io);
                self.close_ports();
                self.stops_when_idle = true;
            }
        }
    }

    /// Drains and closes the ports one at a time, because the kernel keeps steering frames to an open socket even if it
    /// is not read.
    fn close_ports(&mut self) {
        while let Some(last) = self.io.ports.devices.len().checked_sub(1) {
            self.drain_port(last);
            drop(self.io.ports.devices.pop());
        }
    }

    fn drain_port(&mut self, port: usize) {
        let mut batches = 0..MAX_RX_BATCHES_BEFORE_CLOSE;
        while batches.next().is_some() && self.process_rx_batch(port) > 0 {
            self.io.flush();
        }
    }

    /// Migrates a batch of sessions to their new shards. Returns whether there may be more.
    pub(crate) fn migrate_sessions(&mut self) -> bool {
        let more = self.shard.migrate_next_batch(&mut self.io);
        if !more
            && self.old_session_table_sender.is_some()
            && let Some(table) = self.shard.take_old_table_if_migrated()
            && let Some(reply) = self.old_session_table_sender.take()
        {
            // The requester frees the table, because that would delay packets for too long here.
            let _requester_gone = reply.send(table);
        }
        more
    }

    /// Whether the worker is retiring and has no work left.
    pub(crate) fn is_ready_to_stop(&self) -> bool {
        self.stops_when_idle && self.hand_over_queue.is_empty() && self.shard.is_idle()
    }
}
