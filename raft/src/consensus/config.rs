//! The openraft settings of each group.

use std::time::Duration;

use openraft::{Config, ConfigError, SnapshotPolicy};

use crate::group::GroupName;
use crate::peers::local::LocalState;

/// Builds the openraft configuration of `group` from this member's timers and limits.
pub(crate) fn raft_config(group: GroupName, local: &LocalState) -> Result<Config, ConfigError> {
    let timing = local.timing.for_group(group);
    let interval = match group {
        GroupName::Control => local.limits.control_entries_between_snapshots,
        GroupName::State => u64::MAX,
    }
    .min(local.limits.log_entries_between_snapshots);

    Config {
        cluster_name: local.cluster_id.clone(),
        heartbeat_interval: saturating_millis(timing.heartbeat_interval),
        election_timeout_min: saturating_millis(timing.election_min),
        election_timeout_max: saturating_millis(timing.election_max),
        heartbeat_min_interval: Some(0),
        enable_pre_vote: Some(true),
        // A restarted leader would campaign at once, without a pre-vote.
        enable_leader_restore: Some(false),
        max_payload_entries: max_entries_per_message(group),
        api_batch_capacity: Some(4_096),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(interval),
        // Lets a follower that lags slightly catch up without a snapshot.
        max_in_snapshot_log_to_keep: interval / 4,
        purge_batch_size: (interval / 16).max(1),
        // Must exceed the snapshot interval, or a snapshot would not help a lagging follower.
        replication_lag_threshold: 2 * interval,
        install_snapshot_timeout: 30_000,
        // After an undetected restore from backup (see `store::recovery`), a follower lacks entries that it
        // acknowledged. Resend them; otherwise the leader would stop, or never replicate to that follower again.
        allow_log_reversion: Some(true),
        backoff: Some("20ms 40ms ...200ms".to_owned()),
        ..Config::default()
    }
    .validate()
}

/// The maximum number of entries in one `AppendEntries` request. `store::log` also limits the size in bytes.
const fn max_entries_per_message(group: GroupName) -> u64 {
    match group {
        GroupName::Control => 12,
        GroupName::State => 64,
    }
}

fn saturating_millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
