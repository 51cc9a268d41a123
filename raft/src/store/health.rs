//! The health of the control group's store, for operators and readiness checks.

use std::time::Duration;

use types::{DurationHistogram, Instant};

use super::keyspace::DiskSpace;

/// The health of the control group's store. The storage loop updates it every few seconds, or every second while the
/// disk is full.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct StorageHealth {
    /// The free and required disk space; `None` if it cannot be determined.
    pub disk_space: Option<DiskSpace>,
    /// The write that is blocked by a full or unwritable disk, if any.
    pub blocked_write: Option<BlockedWrite>,
    /// The start time of the write in progress, if any.
    pub current_write_started_at: Option<Instant>,
    /// The distribution of disk sync durations.
    pub sync_durations: DurationHistogram,
}

/// The duration after which a pending write means that the disk has hung.
const HUNG_WRITE_THRESHOLD: Duration = Duration::from_secs(3);

impl StorageHealth {
    /// The reason why a write would block now: a full, unwritable or hung disk. `None` if it would not.
    pub fn fault(&self, now: Instant) -> Option<String> {
        self.write_blocked_reason_for_size(0, now)
    }

    /// The reason why a write of `bytes` bytes would block now; `None` if it would not.
    pub(crate) fn write_blocked_reason_for_size(&self, bytes: u64, now: Instant) -> Option<String> {
        if let Some(full) = &self.blocked_write {
            return Some(full.error.clone());
        }
        let is_hung = |since| now.saturating_since(since) > HUNG_WRITE_THRESHOLD;
        if self.current_write_started_at.is_some_and(is_hung) {
            return Some("the disk of the control group's store does not answer".to_owned());
        }
        let headroom = self.disk_space?;
        let (free, needed) = (headroom.free_bytes, headroom.bytes_needed_for(bytes));
        if free >= needed {
            return None;
        }
        Some(format!(
            "no room for the store in the data directory: {free} bytes are free, {needed} are needed"
        ))
    }
}

/// A write that waits for a full or unwritable disk.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct BlockedWrite {
    /// The time at which the write first failed.
    pub since: Instant,
    /// The free disk space that the write needs; 0 if the disk is unwritable rather than full.
    pub needed_bytes: u64,
    /// The error message, including the store's path.
    pub error: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_that_exceeds_the_timeout_is_reported_as_a_disk_fault() {
        let health = StorageHealth {
            current_write_started_at: Some(Instant::START),
            ..StorageHealth::default()
        };
        assert_eq!(health.fault(Instant::START + HUNG_WRITE_THRESHOLD), None);
        let later = Instant::START + HUNG_WRITE_THRESHOLD * 2;
        assert!(health.fault(later).unwrap().contains("does not answer"));
        assert_eq!(StorageHealth::default().fault(later), None);
    }
}
