//! The time of each follower's last acknowledgement, for the group status.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use types::Instant;

use crate::group::GroupName;

/// The table size above which old acknowledgement times are evicted: some then belong to restarted members' old IDs.
const MAX_ENTRIES: usize = 16;
/// The age at which an acknowledgement time is evicted once the table exceeds `MAX_ENTRIES`.
const MAX_AGE: Duration = Duration::from_secs(2);

/// The time of each follower's last acknowledgement, keyed by Raft group and member ID.
#[derive(Debug, Default)]
pub(crate) struct LastAckTimes(Mutex<BTreeMap<(GroupName, u64), Instant>>);

impl LastAckTimes {
    pub(crate) fn record(&self, follower: (GroupName, u64), now: Instant) {
        let mut times = self.0.lock();
        if times.len() > MAX_ENTRIES {
            times.retain(|_, time| now.saturating_since(*time) < MAX_AGE);
        }
        times.insert(follower, now);
    }

    pub(super) fn last_ack(&self, follower: (GroupName, u64)) -> Option<Instant> {
        self.0.lock().get(&follower).copied()
    }
}
