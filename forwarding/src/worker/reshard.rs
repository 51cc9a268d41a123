//! A worker's side of resharding. `control::reshard` orders the steps.

use std::io;

use session::table::Table;
use tokio::sync::oneshot;
use xdp::Receiver;

use crate::io::port::Fanout;
use crate::worker::Worker;
use crate::worker::inbox::WorkerInbox;

/// Batches of frames that a worker fetches from a port before that is taken from it: more than wait there.
const LAST_BATCHES: usize = 512;

/// A command to a worker during resharding.
pub(crate) enum ReshardStep {
    /// Others will share its ports: one group for each.
    Share {
        /// By port.
        groups: Vec<Fanout>,
        /// Whether the kernel agrees.
        reply: oneshot::Sender<io::Result<()>>,
    },
    /// These are the workers from now on. The answer is heard once everything said before is done.
    Meet {
        /// All of them.
        peers: Vec<WorkerInbox>,
        /// Where to.
        reply: oneshot::Sender<()>,
    },
    /// "Give the former table back when it is empty."
    Empty(oneshot::Sender<Table>),
    /// "Give back what takes frames at the driver."
    LeaveDrivers(oneshot::Sender<Vec<Receiver>>),
    /// What takes frames at the driver from now on, by port.
    TakeAtDrivers(Vec<Vec<Receiver>>),
    /// It is one too many, and ends when nothing waits for it.
    Leave,
}

impl Worker {
    /// Does as it is told.
    pub(crate) fn take(&mut self, step: ReshardStep) {
        match step {
            ReshardStep::Share { groups, reply } => {
                let ports = self.io.ports.devices.iter_mut().zip(groups);
                let joined = ports.map(|(entry, group)| entry.port.join(group));
                let _given_up = reply.send(joined.collect());
            }
            ReshardStep::Meet { peers, reply } => {
                self.io.meet(peers);
                let _given_up = reply.send(());
            }
            ReshardStep::Empty(reply) => {
                // Whoever asks has cut the flows anew before.
                self.look_around();
                self.emptied = Some(reply);
            }
            ReshardStep::LeaveDrivers(reply) => {
                for port in 0..self.io.ports.devices.len() {
                    self.fetch_the_rest(port);
                }
                let ports = self.io.ports.devices.iter_mut();
                let taken = ports.flat_map(|entry| entry.port.take_at_driver(Vec::new()));
                let _given_up = reply.send(taken.collect());
            }
            ReshardStep::TakeAtDrivers(receivers) => {
                for (entry, receivers) in self.io.ports.devices.iter_mut().zip(receivers) {
                    drop(entry.port.take_at_driver(receivers));
                }
            }
            ReshardStep::Leave => {
                self.shard.give_up_frames(&mut self.io);
                self.close_ports();
                self.leaves = true;
            }
        }
    }

    /// One after the other, each right behind its last frame: the kernel gives an open socket its part of the frames whether
    /// anybody reads them or not.
    fn close_ports(&mut self) {
        while let Some(last) = self.io.ports.devices.len().checked_sub(1) {
            self.fetch_the_rest(last);
            drop(self.io.ports.devices.pop());
        }
    }

    fn fetch_the_rest(&mut self, port: usize) {
        let mut batches = 0..LAST_BATCHES;
        while batches.next().is_some() && self.take_frames(port) > 0 {
            self.io.flush();
        }
    }

    /// Lets go of sessions that are others' by now; whether there may be more.
    pub(crate) fn move_sessions(&mut self) -> bool {
        let more = self.shard.migrate_some(&mut self.io);
        if !more
            && self.emptied.is_some()
            && let Some(table) = self.shard.take_emptied()
            && let Some(reply) = self.emptied.take()
        {
            // To free the memory of a large table takes longer than a packet should wait.
            let _given_up = reply.send(table);
        }
        more
    }

    /// Whether it was told to leave, and nothing is left to do.
    pub(crate) fn has_left(&self) -> bool {
        self.leaves && self.handed_over.is_empty() && self.shard.is_idle()
    }
}
