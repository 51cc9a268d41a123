//! The read-only context of one batch of packets.

use std::net::IpAddr;
use std::sync::Arc;

use types::{DropReason, FlowKey, Giid, Hop, Instant, MacAddr, Part, PerGroup};

use crate::model::plan::{Interface, PortIndex, Topology};
use crate::model::routing::Routing;
use crate::neighbors::table::NeighborMap;
use crate::peers::Peers;
use crate::state::shared::Shared;
use crate::state::steering::ShardIndex;
use crate::stats::counters::WorkerCounters;
use crate::stats::flow_records::RecordSelection;

/// The time and the redundancy roles for one batch.
#[derive(Clone, Copy, Debug)]
pub struct BatchContext {
    /// The monotonic clock.
    pub now: Instant,
    /// The wall clock, in milliseconds of Unix time, for records and signatures.
    pub unix_ms: u64,
    /// What the gates say.
    pub parts: PerGroup<Part>,
    /// The configuration under which the fast path is taught; `None` without one.
    pub generation: Option<u16>,
}

/// The world as of this batch; stages only read it.
#[derive(Clone)]
pub(crate) struct Env {
    pub(crate) index: ShardIndex,
    pub(crate) shared: Arc<Shared>,
    pub(crate) topology: Arc<Topology>,
    pub(crate) neighbors: Arc<NeighborMap>,
    pub(crate) routing: Arc<Routing>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) counters: Arc<WorkerCounters>,
    pub(crate) recorded: RecordSelection,
    /// This node's part in each redundancy group.
    pub(crate) parts: PerGroup<Part>,
    /// The configuration under which the fast path is taught; `None` without one.
    pub(crate) generation: Option<u16>,
    pub(crate) now: Instant,
    pub(crate) unix_ms: u64,
}

impl Env {
    /// The way of the session `key` to `destination`, by an interface that `suits`.
    pub(crate) fn route(
        &self,
        destination: IpAddr,
        key: &FlowKey,
        suits: impl Fn(Giid) -> bool,
    ) -> Option<Hop> {
        self.routing
            .hop(&self.topology.plan.fib, destination, key, suits)
    }

    /// Passes a dropped frame to the running capture, if any.
    pub(crate) fn capture_drop(&self, ingress: PortIndex, frame: &[u8], reason: DropReason) {
        if let Some(tap) = &*self.shared.tap.load()
            && let Some(interface) = self.topology.interface(ingress)
        {
            tap.dropped(interface.plan.giid, frame, reason);
        }
    }

    /// This node's part on `interface`.
    pub(crate) fn part(&self, interface: &Interface) -> Part {
        self.parts[interface.plan.group]
    }

    /// The source of a frame that leaves by `interface` and would carry `usual`. Switches learn from it where the virtual
    /// router is, so only who has that role shows it.
    pub(crate) fn source_mac(&self, interface: &Interface, usual: MacAddr) -> MacAddr {
        if self.part(interface).has_role() {
            usual
        } else {
            interface.mac
        }
    }
}
