//! Thresholds, shelves, retention.

use types::alarm::Thresholds;
use types::retention::Retention;

use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::alarm::{
    ALARM_SUPPRESSION, ALARM_SUPPRESSION_RULE, BUSIEST_THREAD_CPU_THRESHOLD, CATEGORY,
    CLEAR_THRESHOLD, CLEAR_WINDOW, MATCH_ALL_OR_ANY, MESSAGE_REGEX, NODE_NAME, NODE_NAME_REGEX,
    OVERLOAD_ALARM_THRESHOLDS, ROUTER_NAME, ROUTER_NAME_REGEX, SEVERITY, TRIGGER_THRESHOLD,
    TRIGGER_WINDOW,
};
use crate::schema::authority::NAME;
use crate::schema::metrics::{
    DESCRIPTION, FILTER_LABEL, FILTER_VALUE, METRIC, METRIC_ID, METRICS, METRICS_PROFILE, PROFILE,
    PROFILE_NAME, PROFILE_RETENTION_TIER, RETENTION, RETENTION_TIERS, SERIES_LABEL_FILTER, SYSTEM,
    TIER_ENABLED,
};
use crate::valid::{AlarmSuppressionRule, MetricsRetentionProfile, Monitoring};

pub(super) fn build_monitoring(authority: &Block, router: &Block) -> Result<Monitoring, Problem> {
    let profile = router.child_or_self(&OVERLOAD_ALARM_THRESHOLDS);
    let average_load_thresholds = Thresholds {
        trigger_percent: profile.get(&TRIGGER_THRESHOLD)?,
        trigger_after: profile.get_seconds(&TRIGGER_WINDOW)?,
        clear_percent: profile.get(&CLEAR_THRESHOLD)?,
        clear_after: profile.get_seconds(&CLEAR_WINDOW)?,
    };
    let metrics = router.child_or_self(&SYSTEM).child_or_self(&METRICS);
    let mut retention_tiers = Vec::new();
    for (tier, branch, interval, duration) in RETENTION_TIERS {
        let block = metrics.child_or_self(&RETENTION).child_or_self(branch);
        if !block.get::<bool>(&TIER_ENABLED)? {
            break;
        }
        retention_tiers.push(Retention {
            tier,
            interval: block.get(interval)?,
            keep_for: block.get(duration)?,
        });
    }
    Ok(Monitoring {
        average_load_thresholds,
        busiest_thread_thresholds: Thresholds {
            trigger_percent: profile.get(&BUSIEST_THREAD_CPU_THRESHOLD)?,
            ..average_load_thresholds
        },
        retention_tiers,
        profiles: metrics.map_blocks(&PROFILE, |used| build_retention_profile(authority, used))?,
    })
}

fn build_retention_profile(
    authority: &Block,
    used: &Block,
) -> Result<MetricsRetentionProfile, Problem> {
    let mut profiles = authority.blocks(&METRICS_PROFILE);
    let profile = profiles.find(|profile| profile.key() == used.key());
    let profile = profile.ok_or_else(|| used.missing_leaf_problem(&PROFILE_NAME))?;
    let metric = |it: &Block| Ok((it.get(&METRIC_ID)?, it.find(&DESCRIPTION)?));
    let filter = |it: &Block| Ok((it.get(&FILTER_LABEL)?, it.get_all(&FILTER_VALUE)?));
    Ok(MetricsRetentionProfile {
        name: profile.get(&NAME)?,
        coarsest_tier: used.get(&PROFILE_RETENTION_TIER)?,
        metrics: profile.map_blocks(&METRIC, metric)?,
        label_filters: profile.map_blocks(&SERIES_LABEL_FILTER, filter)?,
    })
}

pub(super) fn build_alarm_suppression_rules(
    authority: &Block,
) -> Result<Vec<AlarmSuppressionRule>, Problem> {
    authority
        .child_or_self(&ALARM_SUPPRESSION)
        .map_blocks(&ALARM_SUPPRESSION_RULE, |shelf| {
            Ok(AlarmSuppressionRule {
                name: shelf.get(&NAME)?,
                category: shelf.find(&CATEGORY)?,
                severity: shelf.find(&SEVERITY)?,
                node: shelf.find(&NODE_NAME)?,
                router: shelf.find(&ROUTER_NAME)?,
                node_pattern: shelf.find(&NODE_NAME_REGEX)?,
                router_pattern: shelf.find(&ROUTER_NAME_REGEX)?,
                message_pattern: shelf.find(&MESSAGE_REGEX)?,
                match_all_or_any: shelf.get(&MATCH_ALL_OR_ANY)?,
            })
        })
}
