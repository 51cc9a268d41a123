//! The read-only context of one batch of packets.

use std::sync::Arc;

use types::{DropReason, ForwardingState, Hop, Instant, MacAddr, PerGroup, SessionRecord};

use crate::model::plan::{Interface, PortIndex, Topology};
use crate::model::routing::Routing;
use crate::neighbors::table::NeighborMap;
use crate::peers::SvrPeersSnapshot;
use crate::state::outbox::QueuedFrame;
use crate::state::shared::SharedState;
use crate::state::steering::ShardIndex;
use crate::stats::counters::WorkerCounters;
use crate::stats::flow_records::EnabledFlowRecords;
use crate::stats::sessions::Ending;

/// The time and the redundancy roles for one batch.
#[derive(Clone, Copy, Debug)]
pub struct BatchContext {
    /// The monotonic clock.
    pub now: Instant,
    /// The wall clock, in milliseconds of Unix time, for records and signatures.
    pub unix_ms: u64,
    /// This node's role in each redundancy group: active, draining or standby.
    pub roles: PerGroup<ForwardingState>,
    /// The fast path's generation (a counter whose change invalidates all offloaded flows); `None` without a fast path.
    pub fast_path_generation: Option<u16>,
}

/// The configuration, routes, neighbours and time for one batch. Pipeline stages only read it.
#[derive(Clone)]
pub(crate) struct BatchEnv {
    pub(crate) shard_index: ShardIndex,
    pub(crate) shared: Arc<SharedState>,
    pub(crate) topology: Arc<Topology>,
    pub(crate) neighbors: Arc<NeighborMap>,
    pub(crate) routing: Arc<Routing>,
    pub(crate) svr_peers: Arc<SvrPeersSnapshot>,
    pub(crate) counters: Arc<WorkerCounters>,
    pub(crate) enabled_flow_records: EnabledFlowRecords,
    pub(crate) roles: PerGroup<ForwardingState>,
    /// See [`BatchContext::fast_path_generation`].
    pub(crate) fast_path_generation: Option<u16>,
    pub(crate) now: Instant,
    pub(crate) unix_ms: u64,
}

impl BatchEnv {
    pub(crate) fn egress_interface_of(&self, hop: Hop) -> Result<&Interface, DropReason> {
        let egress = self.topology.by_giid(hop.interface);
        egress.ok_or(DropReason::NoRoute)
    }

    pub(crate) fn count_session_end(&self, record: &SessionRecord, why: Ending) {
        let stats = &self.counters.session_stats;
        stats.record_end(record, why, self.unix_ms);
    }

    /// Counts and captures the drop of a frame that has waited too long.
    pub(crate) fn count_timed_out_frame(&self, input: &QueuedFrame, reason: DropReason) {
        self.counters.drops.increment(reason);
        self.capture_drop(input.ingress, &input.frame, reason);
    }

    pub(crate) fn capture_drop(&self, ingress: PortIndex, frame: &[u8], reason: DropReason) {
        if let Some(tap) = &*self.shared.capture_tap.load()
            && let Some(interface) = self.topology.interface(ingress)
        {
            tap.record_dropped(interface.plan.giid, frame, reason);
        }
    }

    pub(crate) fn role_on(&self, interface: &Interface) -> ForwardingState {
        self.roles[interface.plan.group]
    }

    /// The source MAC address of a frame sent on `interface`: `usual` if this node is active there, else the device's
    /// own MAC. Switches must learn the virtual MAC only from the active node.
    pub(crate) fn source_mac(&self, interface: &Interface, usual: MacAddr) -> MacAddr {
        if self.role_on(interface).is_active() {
            usual
        } else {
            interface.mac
        }
    }
}
