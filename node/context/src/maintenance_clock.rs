//! Times maintenance periods, which are stored as dates, on the monotonic clock.

use std::sync::Arc;

use parking_lot::Mutex;
use raft_state::{ControlState, MaintenanceWindows};
use runtime::Clock;
use types::Instant;

use super::format::millis;

/// The clock for maintenance windows. It follows the wall clock until a window starts, and then ignores clock steps
/// until the stored windows change.
#[derive(Clone, Debug, Default)]
pub struct MaintenanceWindowClock(Arc<Mutex<Option<WallClockAnchor>>>);

/// The wall clock and monotonic time at which a maintenance window in `windows` was first seen in progress.
#[derive(Debug)]
struct WallClockAnchor {
    windows: MaintenanceWindows,
    unix_ms: u64,
    at: Instant,
}

impl MaintenanceWindowClock {
    /// The Unix time in milliseconds at which to evaluate the maintenance windows of `state`.
    pub fn now_unix_ms(&self, state: &ControlState, clock: Clock) -> u64 {
        let records = state.maintenance_windows();
        let (unix_ms, at) = (clock.unix_millis(), clock.now());
        let mut reference = self.0.lock();
        if let Some(reference) = reference.as_ref().filter(|it| it.windows == *records) {
            let elapsed = millis(at.saturating_since(reference.at));
            return reference.unix_ms.saturating_add(elapsed);
        }
        *reference = records.active_at(unix_ms).next().map(|_| WallClockAnchor {
            windows: records.clone(),
            unix_ms,
            at,
        });
        unix_ms
    }
}
