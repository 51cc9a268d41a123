//! Thresholds, shelves, retention.

use types::alarm::Thresholds;
use types::retention::Retention;

use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::alarm::{
    CATEGORY, CLEAR_THRESHOLD, CLEAR_WINDOW, MATCH_TYPE, MESSAGE_REGEX, NODE_NAME, NODE_NAME_REGEX,
    ROUTER_NAME, ROUTER_NAME_REGEX, SEVERITY, SHELF, SHELVING, THREAD_THRESHOLD, THRESHOLD_PROFILE,
    TRIGGER_THRESHOLD, TRIGGER_WINDOW,
};
use crate::schema::authority::NAME;
use crate::schema::metrics::{
    DESCRIPTION, FILTER, FILTER_LABEL, FILTER_VALUE, METRIC, METRIC_ID, METRICS, METRICS_PROFILE,
    PROFILE, PROFILE_NAME, PROFILE_RETENTION, RETENTION, RETENTION_TIERS, SYSTEM, TIER_ENABLED,
};
use crate::valid::{AlarmShelf, MetricsRetentionProfile, Monitoring};

pub(super) fn build_monitoring(authority: &Block, router: &Block) -> Result<Monitoring, Problem> {
    let profile = router.child_or_self(&THRESHOLD_PROFILE);
    let average_load_thresholds = Thresholds {
        trigger_percent: profile.get(&TRIGGER_THRESHOLD)?,
        trigger_window: profile.get_seconds(&TRIGGER_WINDOW)?,
        clear_percent: profile.get(&CLEAR_THRESHOLD)?,
        clear_window: profile.get_seconds(&CLEAR_WINDOW)?,
    };
    let metrics = router.child_or_self(&SYSTEM).child_or_self(&METRICS);
    let mut retention = Vec::new();
    for (tier, branch, interval, duration) in RETENTION_TIERS {
        let block = metrics.child_or_self(&RETENTION).child_or_self(branch);
        if !block.get::<bool>(&TIER_ENABLED)? {
            break;
        }
        retention.push(Retention {
            tier,
            interval: block.get(interval)?,
            duration: block.get(duration)?,
        });
    }
    Ok(Monitoring {
        average_load_thresholds,
        busiest_thread_thresholds: Thresholds {
            trigger_percent: profile.get(&THREAD_THRESHOLD)?,
            ..average_load_thresholds
        },
        retention,
        profiles: metrics.map_blocks(&PROFILE, |used| retained_profile(authority, used))?,
    })
}

fn retained_profile(authority: &Block, used: &Block) -> Result<MetricsRetentionProfile, Problem> {
    let mut profiles = authority.blocks(&METRICS_PROFILE);
    let profile = profiles.find(|profile| profile.key() == used.key());
    let profile = profile.ok_or_else(|| used.missing_leaf_problem(&PROFILE_NAME))?;
    let metric = |it: &Block| Ok((it.get(&METRIC_ID)?, it.find(&DESCRIPTION)?));
    let filter = |it: &Block| Ok((it.get(&FILTER_LABEL)?, it.get_all(&FILTER_VALUE)?));
    Ok(MetricsRetentionProfile {
        name: profile.get(&NAME)?,
        retention: used.get(&PROFILE_RETENTION)?,
        metrics: profile.map_blocks(&METRIC, metric)?,
        filters: profile.map_blocks(&FILTER, filter)?,
    })
}

pub(super) fn build_alarm_shelves(authority: &Block) -> Result<Vec<AlarmShelf>, Problem> {
    authority
        .child_or_self(&SHELVING)
        .map_blocks(&SHELF, |shelf| {
            Ok(AlarmShelf {
                name: shelf.get(&NAME)?,
                category: shelf.find(&CATEGORY)?,
                severity: shelf.find(&SEVERITY)?,
                node: shelf.find(&NODE_NAME)?,
                router: shelf.find(&ROUTER_NAME)?,
                node_pattern: shelf.find(&NODE_NAME_REGEX)?,
                router_pattern: shelf.find(&ROUTER_NAME_REGEX)?,
                message: shelf.find(&MESSAGE_REGEX)?,
                match_type: shelf.get(&MATCH_TYPE)?,
            })
        })
}
