//! Times maintenance periods, which are stored as dates, on the monotonic clock.

use std::sync::Arc;

use parking_lot::Mutex;
use raft_state::{ControlState, MaintenanceWindows};
use runtime::Clock;
use types::Instant;

use super::format::millis;

/// Follows the wall clock until a period is in progress, and then ignores its steps until the records change.
#[derive(Clone, Debug, Default)]
pub(crate) struct MaintenanceClock(Arc<Mutex<Option<Anchor>>>);

/// Both clocks at the moment when `records` were first seen in progress.
#[derive(Debug)]
struct Anchor {
    records: MaintenanceWindows,
    unix_ms: u64,
    at: Instant,
}

impl MaintenanceClock {
    /// The Unix time in milliseconds at which to evaluate the maintenance records of `state`.
    pub(crate) fn now(&self, state: &ControlState, clock: Clock) -> u64 {
        let records = state.maintenance_windows();
        let (unix_ms, at) = (clock.unix_millis(), clock.now());
        let mut anchor = self.0.lock();
        if let Some(anchor) = anchor.as_ref().filter(|it| it.records == *records) {
            let elapsed = millis(at.saturating_since(anchor.at));
            return anchor.unix_ms.saturating_add(elapsed);
        }
        *anchor = records.active_at(unix_ms).next().map(|_| Anchor {
            records: records.clone(),
            unix_ms,
            at,
        });
        unix_ms
    }
}
