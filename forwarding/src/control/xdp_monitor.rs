//! Refreshes the fast path's device state and sweeps stale flows once a second. It has its own thread because
//! these system calls can block.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use runtime::Shutdown;
use xdp::Flows;

use crate::model::error::error_chain;
use crate::state::shared::Shared;

/// The interval between shutdown checks. Device state is polled every `TICKS_PER_POLL` ticks.
const TICK: Duration = Duration::from_millis(100);
const TICKS_PER_POLL: usize = 10;
/// The polls after a configuration change at which stale flows are swept; twice, because a worker may have been
/// offloading a flow during the change. The final sweep removes all stale flows that no session has evicted by then.
const EARLY_SWEEP_POLLS: [u8; 2] = [1, 2];
const FINAL_SWEEP_POLL: u8 = 120;

/// The state of the `fast-path` thread.
pub(crate) struct XdpMonitor {
    shared: Arc<Shared>,
    flows: Flows,
    /// The current flow generation, and the number of polls since it started.
    generation_age: (u16, u8),
}

impl XdpMonitor {
    /// Creates the monitor; `None` if there is no fast path.
    pub(crate) fn new(shared: &Arc<Shared>) -> std::io::Result<Option<Self>> {
        let flows = shared
            .fast_path()
            .map(crate::fast_path::FastPath::flows)
            .transpose()?;
        Ok(flows.map(|flows| Self {
            shared: Arc::clone(shared),
            flows,
            generation_age: (0, FINAL_SWEEP_POLL),
        }))
    }

    /// Polls once a second until the subsystem stops.
    pub(crate) fn run(mut self, shutdown: &Shutdown) {
        loop {
            for _ in 0..TICKS_PER_POLL {
                if shutdown.is_requested() {
                    return;
                }
                thread::sleep(TICK);
                self.shared.close_retired();
            }
            self.poll();
        }
    }

    fn poll(&mut self) {
        let Some(fast_path) = self.shared.fast_path() else {
            return;
        };
        fast_path.repair(&self.shared.fabric);
        fast_path.refresh(&self.shared.neighbors.load(), &self.shared.fabric);
        let generation = fast_path.generation();
        if self.generation_age.0 != generation {
            self.generation_age = (generation, 0);
        }
        let polls = self.generation_age.1.saturating_add(1);
        let spared = if EARLY_SWEEP_POLLS.contains(&polls) {
            fast_path.devices()
        } else if polls == FINAL_SWEEP_POLL {
            Vec::new()
        } else {
            self.generation_age.1 = polls;
            return;
        };
        match self.flows.sweep(generation, &spared) {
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
