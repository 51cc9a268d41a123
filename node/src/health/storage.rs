//! The low-disk-space alarm, with hysteresis, and the report of a hung disk.

use ha::verdict::DISK_LOW_PERCENT;
use raft::StorageHealth;

use super::HealthMonitorState;

/// The low-disk-space alarm clears when free space is this many percentage points above its threshold.
const HYSTERESIS_PERCENT: u8 = 2;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum DiskAlarmChange {
    Raised,
    Cleared,
}

#[derive(Debug, Default)]
pub(super) struct DiskAlarm {
    raised: bool,
}

impl DiskAlarm {
    /// Updates the alarm with the current free space, and returns its change, if any.
    pub(super) fn update(&mut self, free_percent: u8) -> Option<DiskAlarmChange> {
        if !self.raised && free_percent < DISK_LOW_PERCENT {
            self.raised = true;
            Some(DiskAlarmChange::Raised)
        } else if self.raised && free_percent >= DISK_LOW_PERCENT + HYSTERESIS_PERCENT {
            self.raised = false;
            Some(DiskAlarmChange::Cleared)
        } else {
            None
        }
    }
}

/// The fault if a write outside the Raft store does not end.
pub(super) fn describe_hung_write() -> Option<String> {
    let path = runtime::files::hung_write()?;
    let directory = path.parent().unwrap_or(&path).display();
    Some(format!("the disk of {directory} does not answer"))
}

impl HealthMonitorState {
    /// Logs when the low-disk-space alarm is raised or cleared. The store itself logs when it is blocked by a full
    /// disk.
    pub(super) fn check_disk_space(&mut self, storage: &StorageHealth) {
        let Some(room) = storage.disk_space else {
            return;
        };
        let (percent, free_bytes) = (room.free_percent(), room.free_bytes);
        match self.disk_alarm.update(percent) {
            Some(DiskAlarmChange::Raised) => tracing::warn!(
                event = "storage-low",
                free_percent = percent,
                free_bytes,
                "the disk of the data directory is nearly full"
            ),
            Some(DiskAlarmChange::Cleared) => tracing::info!(
                event = "storage-low-over",
                free_percent = percent,
                free_bytes,
                "the disk of the data directory has free space again"
            ),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_alarm_does_not_flap_around_the_limit() {
        let mut alarm = DiskAlarm::default();
        let changes: Vec<_> = [50, 5, 4, 5, 6, 4, 0, 7, 6, 5, 4]
            .into_iter()
            .filter_map(|percent| alarm.update(percent))
            .collect();
        assert_eq!(
            changes,
            [
                DiskAlarmChange::Raised,
                DiskAlarmChange::Cleared,
                DiskAlarmChange::Raised
            ]
        );
    }
}
