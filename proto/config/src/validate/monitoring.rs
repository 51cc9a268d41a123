//! Validates alarm thresholds, shelves and retention tiers.

use core::time::Duration;

use types::retention::{MAX_POINTS_PER_SERIES, Tier, format_duration};
use types::stat::Metric;

use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::Leaf;
use crate::schema::alarm::{
    ALARM_SUPPRESSION, ALARM_SUPPRESSION_RULE, BUSIEST_THREAD_CPU_THRESHOLD, CATEGORY,
    CLEAR_THRESHOLD, MESSAGE_REGEX, NODE_NAME, NODE_NAME_REGEX, OVERLOAD_ALARM_THRESHOLDS,
    ROUTER_NAME, ROUTER_NAME_REGEX, SEVERITY, TRIGGER_THRESHOLD,
};
use crate::schema::metrics::{
    FILTER_LABEL, METRIC, METRIC_ID, METRICS, METRICS_PROFILE, PROFILE, PROFILE_NAME,
    PROFILE_RETENTION_TIER, RETENTION, RETENTION_TIERS, SERIES_LABEL_FILTER, TIER_ENABLED,
};
use crate::schema::router::SYSTEM;

/// The minimum number of points in a retention tier.
const MIN_SAMPLES_PER_RETENTION_TIER: u64 = 12;
/// The maximum sampling interval of the short tier.
const MAX_SAMPLE_INTERVAL: Duration = Duration::from_mins(1);

pub(super) fn check_authority(authority: &Block, findings: &mut Findings) {
    for profile in authority.blocks(&METRICS_PROFILE) {
        if profile.block(&METRIC).is_none() {
            findings.error(
                profile.block_problem("it has no metric", "add one that 'tandem show stats' lists"),
            );
        }
        for filter in profile.blocks(&SERIES_LABEL_FILTER) {
            let mut metrics = profile
                .blocks(&METRIC)
                .filter_map(|it| it.get_if_valid::<Metric>(&METRIC_ID));
            if let Some(metric) =
                metrics.find(|it| !it.family.info().label_names.contains(&filter.key()))
            {
                let reason = format!(
                    "{} has no such label, so nothing of it would be kept",
                    metric.id()
                );
                let next_step = "give that metric a profile of its own";
                findings.error(filter.leaf_problem(&FILTER_LABEL, reason, next_step));
            }
        }
    }
    for shelf in authority
        .child_or_self(&ALARM_SUPPRESSION)
        .blocks(&ALARM_SUPPRESSION_RULE)
    {
        let criteria = [
            &CATEGORY,
            &SEVERITY,
            &NODE_NAME,
            &NODE_NAME_REGEX,
            &ROUTER_NAME,
            &ROUTER_NAME_REGEX,
            &MESSAGE_REGEX,
        ];
        if criteria.iter().all(|leaf| !shelf.has(leaf)) {
            let next_step =
                "add a category, a severity, a node-name, a router-name or a message-regex";
            findings.error(shelf.block_problem("it has no match criteria", next_step));
        }
    }
}

pub(super) fn check_router(authority: &Block, router: &Block, findings: &mut Findings) {
    let profile = router.child_or_self(&OVERLOAD_ALARM_THRESHOLDS);
    for leaf in [&TRIGGER_THRESHOLD, &BUSIEST_THREAD_CPU_THRESHOLD] {
        if let Some(trigger) = profile.get_if_valid::<u8>(leaf)
            && let Some(clear) = profile.get_if_valid::<u8>(&CLEAR_THRESHOLD)
            && clear >= trigger
        {
            let reason = format!("it is not below {}, {trigger}", leaf.name);
            let next_step = "leave room between them, or the alarm flaps";
            findings.error(profile.leaf_problem(&CLEAR_THRESHOLD, reason, next_step));
            break;
        }
    }
    let metrics = router.child_or_self(&SYSTEM).child_or_self(&METRICS);
    let coarsest = check_retention_tiers(metrics.child_or_self(&RETENTION), findings);
    for used in metrics.blocks(&PROFILE) {
        let names = || authority.blocks(&METRICS_PROFILE).map(Block::key);
        if !names().any(|name| name == used.key()) {
            findings.error(used.unknown_reference(&PROFILE_NAME, "metrics-profile", names()));
        }
        if used.get_if_valid(&PROFILE_RETENTION_TIER) > coarsest {
            let reason = "that tier is not enabled, or a finer one is not";
            let next_step = "enable it, or name a finer one";
            findings.add_warning(used.leaf_problem(&PROFILE_RETENTION_TIER, reason, next_step));
        }
    }
}

/// The configured interval and duration of a retention tier.
#[derive(Clone, Copy)]
struct TierSettings<'a> {
    block: &'a Block,
    tier: Tier,
    interval: (&'static Leaf, Duration),
    duration: (&'static Leaf, Duration),
}

/// Checks the enabled retention tiers, and returns the coarsest one.
fn check_retention_tiers(retention: &Block, findings: &mut Findings) -> Option<Tier> {
    let mut finer = None;
    for (tier, branch, interval, duration) in RETENTION_TIERS {
        let block = retention.child_or_self(branch);
        let times = (block.get_if_valid(interval), block.get_if_valid(duration));
        let (true, (Some(step), Some(kept))) = (block.is_true(&TIER_ENABLED), times) else {
            break;
        };
        let typed = TierSettings {
            block,
            tier,
            interval: (interval, step),
            duration: (duration, kept),
        };
        typed.check_limits(findings);
        if let Some(finer) = finer.replace(typed) {
            typed.check_against_finer_tier(finer, findings);
        }
    }
    finer.map(|coarsest| coarsest.tier)
}

impl TierSettings<'_> {
    fn check_limits(self, findings: &mut Findings) {
        let (name, step) = (self.tier.as_str(), self.interval.1);
        if self.tier == Tier::Short && step > MAX_SAMPLE_INTERVAL {
            let reason = "samples are a minute apart at most";
            let next_step = "type 1s to 60s";
            findings.error(self.block.leaf_problem(self.interval.0, reason, next_step));
        }
        let points = self.duration.1.as_secs() / step.as_secs();
        if !(MIN_SAMPLES_PER_RETENTION_TIER..=MAX_POINTS_PER_SERIES).contains(&points) {
            let reason = format!(
                "the {name} tier would have {points} points of {}",
                format_duration(step)
            );
            let next_step = format!(
                "choose interval and duration for {MIN_SAMPLES_PER_RETENTION_TIER} to {MAX_POINTS_PER_SERIES} points"
            );
            findings.error(self.block.leaf_problem(self.duration.0, reason, next_step));
        }
    }

    fn check_against_finer_tier(self, finer: Self, findings: &mut Findings) {
        let (name, step) = (self.tier.as_str(), self.interval.1);
        let (whole, part) = (step.as_secs(), finer.interval.1.as_secs());
        // A point counts its samples in 16 bits: 18 hours of one a second.
        if whole <= part || !whole.is_multiple_of(part) || step > Duration::from_hours(18) {
            let reason = format!(
                "points of the {name} tier, {}, are not made of several whole points of the {} tier, {}, within 18h",
                format_duration(step),
                finer.tier.as_str(),
                format_duration(finer.interval.1)
            );
            let next_step = "make the one interval a multiple of the other";
            findings.error(self.block.leaf_problem(self.interval.0, reason, next_step));
        }
        if finer.duration.1 < step * 2 {
            let reason = format!(
                "its points would expire before those of the {name} tier are computed from them"
            );
            let next_step = format!("type at least {}", format_duration(step * 2));
            let (leaf, _) = finer.duration;
            findings.error(finer.block.leaf_problem(leaf, reason, next_step));
        }
    }
}
