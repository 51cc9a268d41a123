//! The time of each follower's last acknowledgement, for the group status.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use types::Instant;

use crate::group::GroupName;

/// The table size above which old acknowledgement times are evicted. A table of that size holds Raft node IDs that
/// members had before they restarted.
const EVICT_OLD_ACKS_ABOVE_COUNT: usize = 16;
/// The age at which an acknowledgement time is evicted once the table exceeds `EVICT_OLD_ACKS_ABOVE_COUNT`.
const ACK_EVICTION_AGE: Duration = Duration::from_secs(2);

/// The time of each follower's last acknowledgement, keyed by Raft group and member ID.
#[derive(Debug, Default)]
pub(crate) struct LastAckTimes(Mutex<BTreeMap<(GroupName, u64), Instant>>);

impl LastAckTimes {
    pub(crate) fn record(&self, follower: (GroupName, u64), now: Instant) {
        let mut times = self.0.lock();
        if times.len() > EVICT_OLD_ACKS_ABOVE_COUNT {
            times.retain(|_, time| now.saturating_since(*time) < ACK_EVICTION_AGE);
        }
        times.insert(follower, now);
    }

    pub(super) fn last_ack(&self, follower: (GroupName, u64)) -> Option<Instant> {
        self.0.lock().get(&follower).copied()
    }
}
