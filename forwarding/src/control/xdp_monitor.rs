//! Refreshes the fast path's device state and sweeps stale flows once a second. On request, it enlarges the flow maps and
//! closes retired ports. It has its own thread because these system calls can block.

use std::sync::Arc;
use std::time::Duration;

use runtime::{Clock, Shutdown};
use xdp::FlowMapWriter;

use crate::fast_path::FastPath;
use crate::model::error::error_chain;
use crate::state::shared::SharedState;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// When stale offloaded flows are removed, as numbers of polls since a configuration change. There are two sweeps,
/// because a worker may have been offloading a flow during the change. Flows whose counters are still needed stay until
/// `FINAL_STALE_FLOW_SWEEP_AT_POLL`.
const EARLY_STALE_FLOW_SWEEPS_AT_POLLS: [u8; 2] = [1, 2];
const FINAL_STALE_FLOW_SWEEP_AT_POLL: u8 = 120;
const NEXT_HOP_SLOT_RECLAIM_INTERVAL: Duration = Duration::from_secs(30);

/// The state of the `fast-path` thread.
pub(crate) struct XdpMonitor {
    shared: Arc<SharedState>,
    clock: Clock,
    flows: FlowMapWriter,
    /// Whether the last attempt to enlarge the flow maps failed, so that the error is logged only once.
    has_failed_to_grow: bool,
    /// The fast path's generation (a counter whose change invalidates all flows), and the polls since it changed.
    generation_age: (u16, u8),
    recycle_at: types::Instant,
}

impl XdpMonitor {
    /// Creates the monitor; `None` if there is no fast path.
    pub(crate) fn new(shared: &Arc<SharedState>, clock: Clock) -> Option<Self> {
        Some(Self {
            flows: shared.fast_path()?.flow_map_writer(),
            shared: Arc::clone(shared),
            clock,
            has_failed_to_grow: false,
            generation_age: (0, FINAL_STALE_FLOW_SWEEP_AT_POLL),
            recycle_at: clock.now() + NEXT_HOP_SLOT_RECLAIM_INTERVAL,
        })
    }

    pub(crate) fn run(mut self, shutdown: &Shutdown) {
        let shared = Arc::clone(&self.shared);
        let Some(fast_path) = shared.fast_path() else {
            return;
        };
        let mut poll_at = self.clock.now() + POLL_INTERVAL;
        let waker = &fast_path.monitor_waker;
        waker.wake_on_shutdown(shutdown, || {
            while !shutdown.is_requested() {
                let capacity = fast_path.wanted_flow_capacity();
                self.grow_flow_maps(capacity);
                let retired = std::mem::take(&mut *shared.ports_awaiting_close.lock());
                drop(retired);
                if self.clock.now() >= poll_at {
                    self.poll(fast_path);
                    poll_at = self.clock.now() + POLL_INTERVAL;
                }
                waker.sleep([], self.clock.time_until(poll_at), || {
                    fast_path.wanted_flow_capacity() != capacity
                        || !shared.ports_awaiting_close.lock().is_empty()
                });
            }
        });
    }

    fn grow_flow_maps(&mut self, capacity: [u32; 2]) {
        let result = self.flows.grow(capacity);
        if let (Err(error), false) = (&result, self.has_failed_to_grow) {
            tracing::warn!(%error, ?capacity, "cannot enlarge the fast path's flow maps; retrying");
        }
        self.has_failed_to_grow = result.is_err();
    }

    fn report_and_reclaim_next_hop_slots(&mut self, fast_path: &FastPath) {
        let now = self.clock.now();
        if let Some((host, count)) = fast_path.take_next_hop_allocation_failures() {
            self.shared
                .hosts_at_limits
                .add(types::Resource::NextHopSlots, host, count, now);
        }
        if now >= self.recycle_at {
            fast_path.reclaim_unused_next_hop_slots(&self.flows, &self.shared.neighbors);
            self.recycle_at = self.clock.now() + NEXT_HOP_SLOT_RECLAIM_INTERVAL;
        }
    }

    fn poll(&mut self, fast_path: &FastPath) {
        self.report_and_reclaim_next_hop_slots(fast_path);
        fast_path.reattach_tc(&self.shared.fabric);
        fast_path.refresh_redirect_targets(&self.shared.neighbors.load(), &self.shared.fabric);
        let generation = fast_path.valid_flow_generation();
        if self.generation_age.0 != generation {
            self.generation_age = (generation, 0);
        }
        let polls = self.generation_age.1.saturating_add(1);
        let spared = if EARLY_STALE_FLOW_SWEEPS_AT_POLLS.contains(&polls) {
            fast_path.attached_ifindexes()
        } else if polls == FINAL_STALE_FLOW_SWEEP_AT_POLL {
            Vec::new()
        } else {
            self.generation_age.1 = polls;
            return;
        };
        match self.flows.remove_stale_generations(generation, &spared) {
            Ok(flows) => {
                self.generation_age.1 = polls;
                tracing::debug!(flows, "removed offloaded flows of a previous configuration");
            }
            Err(error) => {
                tracing::debug!(error = %error_chain(&error), "the fast path's flows cannot be listed");
            }
        }
    }
}
