//! The openraft settings of each group.

use std::time::Duration;

use openraft::{Config, ConfigError, SnapshotPolicy};

use crate::group::GroupName;
use crate::peers::local::Local;
use crate::plan::GroupTiming;

/// The settings of `group`.
pub(crate) fn config_of(group: GroupName, local: &Local) -> Result<Config, ConfigError> {
    let timing = local.timing.of(group);
    let log = local.limits.log;
    let GroupTiming {
        heartbeat,
        election_min,
        election_max,
    } = timing;
    Config {
        cluster_name: local.cluster_id.clone(),
        heartbeat_interval: millis(heartbeat),
        election_timeout_min: millis(election_min),
        election_timeout_max: millis(election_max),
        heartbeat_min_interval: Some(0),
        enable_pre_vote: Some(true),
        // A restarted leader would campaign at once, without a pre-vote.
        enable_leader_restore: Some(false),
        max_payload_entries: in_message(group),
        api_batch_capacity: Some(4_096),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(log),
        // For members that are only a little late.
        max_in_snapshot_log_to_keep: log / 4,
        purge_batch_size: (log / 16).max(1),
        // Above the distance between snapshots, or a snapshot would not help who lags.
        replication_lag_threshold: 2 * log,
        install_snapshot_timeout: 30_000,
        // A store that was put back and cannot be told from the newest one (see `store::recovery`) lacks entries
        // that it had acknowledged. They are sent again; else its leader would stop, or leave it out for good.
        allow_log_reversion: Some(true),
        backoff: Some("20ms 40ms ...200ms".to_owned()),
        ..Config::default()
    }
    .validate()
}

/// The most entries in one message; fewer where they are long (see `store::log`).
const fn in_message(group: GroupName) -> u64 {
    match group {
        GroupName::Control => 12,
        GroupName::State => 64,
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
