//! The mutable state that one shard owns.

use ahash::RandomState;
use types::{Instant, PerGroup};

use super::fragments::Fragments;
use super::local::OspfRestarts;
use super::output::OutputState;
use super::sessions::Sessions;
use crate::model::plan::Plan;
use crate::state::replication::Replication;
use crate::state::shared::SharedState;
use crate::state::steering::ShardIndex;
use crate::state::svr::SvrState;
use crate::state::tunnel_arrivals::TunnelArrivals;

/// The mutable state that one shard owns exclusively.
pub(crate) struct ShardState {
    pub(crate) sessions: Sessions,
    pub(crate) output: OutputState,
    pub(crate) fragments: Fragments,
    pub(crate) svr: SvrState,
    pub(super) tunnel_arrivals: Box<TunnelArrivals>,
    pub(super) ospf_restarts_with_hello: OspfRestarts,
    pub(super) frame_buffer: Vec<u8>,
    pub(crate) replication: Replication,
    pub(crate) takeover_flow_log_scans: PerGroup<Option<TakeoverFlowLogScan>>,
    /// When all offloaded flows were last invalidated, which erased their last-packet times.
    pub(crate) offload_counters_reset_at: Instant,
    /// When neighbour resolution may next be requested again for queued frames.
    pub(crate) neighbor_request_retry_at: Instant,
    /// When the shard stops the periodic polling that follows a change of role or configuration.
    pub(crate) periodic_wakeups_until: Instant,
}

/// The progress of the table scan that exports a session record for each session after a takeover.
pub(crate) struct TakeoverFlowLogScan {
    pub(crate) takeover_unix_ms: u64,
    pub(crate) next_step_at: Instant,
    pub(crate) next_slot: u32,
}

impl ShardState {
    pub(crate) fn new(index: ShardIndex, shared: &SharedState, plan: &Plan) -> Self {
        let salt = plan.seed ^ (index.0 as u64).rotate_left(32);
        let hasher = |number| RandomState::with_seeds(salt, number, plan.seed, number ^ 0x5eed);
        Self {
            sessions: Sessions::new(shared, plan, [hasher(1), hasher(3)]),
            output: OutputState::default(),
            fragments: Fragments::new(hasher(2)),
            svr: SvrState::new(plan.node, salt),
            tunnel_arrivals: Box::default(),
            ospf_restarts_with_hello: OspfRestarts::new(),
            frame_buffer: Vec::with_capacity(2048),
            replication: Replication::default(),
            takeover_flow_log_scans: PerGroup::default(),
            offload_counters_reset_at: Instant::START,
            neighbor_request_retry_at: Instant::START,
            periodic_wakeups_until: Instant::START,
        }
    }
}
