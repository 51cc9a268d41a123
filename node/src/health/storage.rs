//! The low-disk-space alarm, with hysteresis.

use ha::verdict::DISK_LOW_PERCENT;
use raft::StorageHealth;

use super::PollState;

/// Percent above the limit at which the alarm is over.
const MARGIN: u8 = 2;

/// What is to be told.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Change {
    Raised,
    Cleared,
}

/// Whether it is raised.
#[derive(Debug, Default)]
pub(super) struct Alarm {
    raised: bool,
}

impl Alarm {
    /// Takes note of how much is free.
    pub(super) fn see(&mut self, free_percent: u8) -> Option<Change> {
        if !self.raised && free_percent < DISK_LOW_PERCENT {
            self.raised = true;
            Some(Change::Raised)
        } else if self.raised && free_percent >= DISK_LOW_PERCENT + MARGIN {
            self.raised = false;
            Some(Change::Cleared)
        } else {
            None
        }
    }
}

impl PollState {
    /// Tells once that the disk is getting full, and once that it is not any more. That the store waits
    /// for room is told by the store itself.
    pub(super) fn room(&mut self, storage: &StorageHealth) {
        let Some(room) = storage.room else { return };
        let (percent, free_bytes) = (room.free_percent(), room.free);
        match self.disk.see(percent) {
            Some(Change::Raised) => tracing::warn!(
                event = "storage-low",
                free_percent = percent,
                free_bytes,
                "the disk of the data directory is nearly full"
            ),
            Some(Change::Cleared) => tracing::info!(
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
    fn a_disk_that_swings_about_the_limit_is_told_of_once() {
        let mut alarm = Alarm::default();
        let told: Vec<_> = [50, 5, 4, 5, 6, 4, 0, 7, 6, 5, 4]
            .into_iter()
            .filter_map(|percent| alarm.see(percent))
            .collect();
        assert_eq!(told, [Change::Raised, Change::Cleared, Change::Raised]);
    }
}
