//! The health of the control group's store, for operators and readiness checks.

use std::time::Duration;

use types::{Durations, Instant};

use super::keyspace::Headroom;

/// How the store is, as the storage loop saw it last: some seconds ago, or one while it is full.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct StorageHealth {
    /// How much room there is; `None` when that cannot be told.
    pub room: Option<Headroom>,
    /// What the store waits for, while its disk is full or unwritable.
    pub full: Option<NoRoom>,
    /// Since when a write is under way.
    pub writing: Option<Instant>,
    /// How long each flush has taken.
    pub syncs: Durations,
}

/// A disk that needs longer for a write does not answer.
const TIMEOUT: Duration = Duration::from_secs(3);

impl StorageHealth {
    /// Why a write would have to wait now, if it would.
    pub fn trouble(&self, now: Instant) -> Option<String> {
        self.trouble_with(0, now)
    }

    /// The same for a write of so many `bytes`.
    pub(crate) fn trouble_with(&self, bytes: u64, now: Instant) -> Option<String> {
        if let Some(full) = &self.full {
            return Some(full.error.clone());
        }
        if self
            .writing
            .is_some_and(|since| now.saturating_since(since) > TIMEOUT)
        {
            return Some("the disk of the control group's store does not answer".to_owned());
        }
        let room = self.room?;
        let (free, needed) = (room.free, room.needed_for(bytes));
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
pub struct NoRoom {
    /// Since when.
    pub since: Instant,
    /// Bytes that must be free for it.
    pub needed_bytes: u64,
    /// Why it could not be made, with the path.
    pub error: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_does_not_answer_is_trouble_after_a_while() {
        let health = StorageHealth {
            writing: Some(Instant::START),
            ..StorageHealth::default()
        };
        assert_eq!(health.trouble(Instant::START + TIMEOUT), None);
        let later = Instant::START + TIMEOUT * 2;
        assert!(health.trouble(later).unwrap().contains("does not answer"));
        assert_eq!(StorageHealth::default().trouble(later), None);
    }
}
