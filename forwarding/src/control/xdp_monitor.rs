//! Refreshes the fast path's device state and sweeps stale flows once a second. It has its own thread because
//! these system calls can block.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use runtime::Shutdown;
use xdp::Flows;

use crate::model::error::why;
use crate::state::shared::Shared;

/// Between two looks, in pieces after each of which the end may come.
const PIECE: Duration = Duration::from_millis(100);
const PIECES: usize = 10;
/// Looks after a change of the configuration at which is swept: a session processor may just have been teaching when it
/// came. And once later for good, of whatever no session has taken back by then.
const SWEPT: [u8; 2] = [1, 2];
const SWEPT_FOR_GOOD: u8 = 120;

/// The state of the `fast-path` thread.
pub(crate) struct XdpMonitor {
    shared: Arc<Shared>,
    flows: Flows,
    /// The configuration, and looks since it began.
    seen: (u16, u8),
}

impl XdpMonitor {
    /// `None` without a fast path.
    pub(crate) fn new(shared: &Arc<Shared>) -> std::io::Result<Option<Self>> {
        let flows = shared
            .fast_path()
            .map(crate::fast_path::FastPath::flows)
            .transpose()?;
        Ok(flows.map(|flows| Self {
            shared: Arc::clone(shared),
            flows,
            seen: (0, SWEPT_FOR_GOOD),
        }))
    }

    /// Until the subsystem stops.
    pub(crate) fn run(mut self, shutdown: &Shutdown) {
        loop {
            for _ in 0..PIECES {
                if shutdown.is_requested() {
                    return;
                }
                thread::sleep(PIECE);
                self.shared.close_retired();
            }
            self.look();
        }
    }

    fn look(&mut self) {
        let Some(fast_path) = self.shared.fast_path() else {
            return;
        };
        fast_path.repair(&self.shared.fabric);
        fast_path.refresh(&self.shared.neighbors.load(), &self.shared.fabric);
        let generation = fast_path.generation();
        if self.seen.0 != generation {
            self.seen = (generation, 0);
        }
        let looks = self.seen.1.saturating_add(1);
        let spared = if SWEPT.contains(&looks) {
            fast_path.devices()
        } else if looks == SWEPT_FOR_GOOD {
            Vec::new()
        } else {
            self.seen.1 = looks;
            return;
        };
        match self.flows.sweep(generation, &spared) {
            Ok(flows) => {
                self.seen.1 = looks;
                tracing::debug!(flows, "removed offloaded flows of a previous configuration");
            }
            Err(error) => {
                tracing::debug!(error = %why(&error), "the fast path's flows cannot be listed");
            }
        }
    }
}
