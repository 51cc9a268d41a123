//! Installs the shaping queues in the kernel, and repairs them.
//!
//! ```text
//!  session processor ─┐          ┌─ no mark ─────────────────────────────────────┐
//!                     ├─► egress ┤                                               ├─► device
//!  TC program ────────┘  filters └─ mark ─► IFB device with qdisc ─► epoch fence ┘
//! ```
//!
//! Each direction of a shaped uplink has one IFB device. A marked frame that finds no filter is sent at once, so a
//! queue that cannot be installed stops no traffic.

mod commands;
mod filters;
mod iproute;
mod queue;

use std::collections::{BTreeMap, BTreeSet};

use types::Giid;
use types::shaping::LinkDirection;
use xdp::QdiscCounters;

use crate::fast_path::FastPath;
use crate::io::device::Device;
use crate::model::plan::Topology;
use commands::QueueSettings;
use filters::{EgressFilters, Redirect};
use queue::Queue;

/// The state of the queue for one direction of a shaped uplink.
#[derive(Clone, Debug)]
pub struct QueueStatus {
    /// The uplink.
    pub interface: Giid,
    /// The direction that the queue limits.
    pub direction: LinkDirection,
    /// The configured rate.
    pub bits_per_second: u64,
    /// `cake` or `htb`; `None` if the queue is not installed.
    pub qdisc: Option<&'static str>,
    /// The counters since the queue was installed.
    pub counters: QdiscCounters,
    /// Why some or all of the traffic is not shaped.
    pub error: Option<String>,
}

/// The queues and filters that this process has installed.
#[derive(Default)]
pub(crate) struct KernelQueues {
    queues: BTreeMap<String, Queue>,
    filters: EgressFilters,
    /// Whether the kernel is known to have no queue, not even from an earlier process.
    is_clean: bool,
}

impl KernelQueues {
    /// Creates, changes, repairs and removes queues so that they match `topology`, whose devices are `devices`.
    pub(crate) fn reconcile(
        &mut self,
        topology: &Topology,
        devices: &[Device],
        fast_path: Option<&FastPath>,
    ) -> Vec<QueueStatus> {
        let planned = QueueSettings::all_of(topology);
        if planned.is_empty() {
            self.remove_all();
            return Vec::new();
        }
        self.is_clean = false;
        let qdiscs = match xdp::list_qdiscs() {
            Ok(qdiscs) => qdiscs,
            Err(error) => {
                let error = format!("cannot list the qdiscs: {error}");
                return planned
                    .iter()
                    .map(|it| status_of(it, Err(&error)))
                    .collect();
            }
        };
        let mut previous = std::mem::take(&mut self.queues);
        let mut redirects = BTreeMap::<_, Vec<_>>::new();
        let mut statuses = Vec::new();
        for settings in &planned {
            let name = settings.device_name();
            let queue = Queue::reconcile(previous.remove(&name), settings, &qdiscs);
            statuses.push(status_of(settings, queue.as_ref()));
            let Ok(queue) = queue else { continue };
            for ifindex in egress_devices(settings, topology, devices) {
                redirects.entry(ifindex).or_default().push(Redirect {
                    mark: settings.mark,
                    ifb_name: name.clone(),
                    ifb_ifindex: queue.ifindex,
                });
            }
            self.queues.insert(name, queue);
        }
        for (ifindex, error) in self.filters.reconcile(redirects, &qdiscs, fast_path) {
            for (settings, status) in planned.iter().zip(&mut statuses) {
                if egress_devices(settings, topology, devices).contains(&ifindex) {
                    status.error.get_or_insert_with(|| error.clone());
                }
            }
        }
        self.delete_unused_devices();
        statuses
    }

    /// Removes all queues and their filters, including those that a killed process has left.
    pub(crate) fn remove_all(&mut self) {
        if self.is_clean {
            return;
        }
        if !self.queues.is_empty() || !queue::existing_devices().is_empty() {
            self.queues.clear();
            let qdiscs = xdp::list_qdiscs().unwrap_or_default();
            self.filters.reconcile(BTreeMap::new(), &qdiscs, None);
            self.delete_unused_devices();
        }
        self.is_clean = queue::existing_devices().is_empty();
    }

    /// Discards the frames that wait in any queue.
    pub(crate) fn flush(&self) {
        if let Err(error) = queue::flush(&self.queues.keys().collect::<Vec<_>>()) {
            tracing::warn!(error, "cannot empty the shaping queues");
        }
    }

    /// Must follow the removal of their filters, because a redirect to a missing device drops the frame.
    fn delete_unused_devices(&self) {
        for name in queue::existing_devices() {
            if !self.queues.contains_key(&name)
                && let Err(error) = queue::delete_device(&name)
            {
                tracing::warn!(device = name, error, "cannot delete a shaping queue");
            }
        }
    }
}

/// The indexes of the devices by which a queue's frames can leave.
fn egress_devices(queue: &QueueSettings, topology: &Topology, devices: &[Device]) -> BTreeSet<u32> {
    let interfaces = topology.plan.interfaces.iter().zip(devices);
    let usable = interfaces.filter(|(_, device)| **device != Device::NONE);
    let egresses = usable.filter(|(plan, _)| match queue.direction {
        LinkDirection::Upload => plan.giid == queue.interface,
        LinkDirection::Download => plan.queue_mark(LinkDirection::Upload).is_none(),
    });
    egresses.map(|(_, device)| device.ifindex).collect()
}

fn status_of(settings: &QueueSettings, queue: Result<&Queue, &String>) -> QueueStatus {
    QueueStatus {
        interface: settings.interface,
        direction: settings.direction,
        bits_per_second: settings.bits_per_second,
        qdisc: queue.ok().map(|it| it.discipline.as_str()),
        counters: queue.map_or_default(|it| it.counters),
        error: queue.err().cloned(),
    }
}
