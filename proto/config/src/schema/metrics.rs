//! Metrics profiles and retention.

use types::Name;
use types::retention::{Retention, Tier};
use types::stat::Metric;

use super::authority::NAME;
use super::declare::{choice, flag, leaf};
use super::router::SYSTEM;
use super::{Branch, DESCRIPTION, Kind, Leaf};
use crate::candidate::Block;
use crate::problem::Problem;

section! {
    /// A metrics-profile with the retention that a router assigns to it.
    #[non_exhaustive]
    pub struct MetricsRetentionProfile(block, profile: &Block);

    /// A metrics-profile that this router keeps.
    PROFILE = list("profile") {
        /// The metrics-profile.
        PROFILE_NAME = leaf("name", Kind::Reference("metrics-profile")) => name: Name;
        DESCRIPTION;
        /// The coarsest tier that has them; the finer ones have them too. All metrics are in the short one.
        PROFILE_RETENTION_TIER = choice::<Tier>("retention").required() => coarsest_tier: Tier;
    }

    derived {
        /// The profile's metrics, each with its configured description.
        metrics: Vec<(Metric, Option<String>)> = profile.pairs(&METRIC, &METRIC_DESCRIPTION)?;
        /// Label names, each with the values to retain.
        label_filters: Vec<(Name, Vec<String>)> = profile.pairs(&SERIES_LABEL_FILTER, &FILTER_VALUE)?;
    }
}

branches! {
    /// Metrics that routers may keep for longer than the others.
    METRICS_PROFILE = list("metrics-profile") {
        NAME;
        DESCRIPTION;
        METRIC;
        SERIES_LABEL_FILTER;
    }

    /// A metric of the profile.
    METRIC = list("metric") {
        /// Its path, such as /stats/process/thread/cpu/usage; 'tandem show stats' lists them.
        METRIC_ID = leaf("id", Kind::Metric);
        /// Shown in 'tandem show metrics retention'.
        METRIC_DESCRIPTION = leaf("description", Kind::Text);
    }

    /// Only series with one of these values; without any filter, all series.
    SERIES_LABEL_FILTER = list("filter") {
        /// A label that all metrics of the profile have, such as thread-name.
        FILTER_LABEL = leaf("parameter", Kind::Name);
        DESCRIPTION;
        /// A label value to keep; repeat the line for several.
        FILTER_VALUE = leaf("value", Kind::Text).at_least_one();
    }

    /// The history of metrics.
    METRICS = container("metrics") {
        PROFILE;
        RETENTION;
    }

    /// How finely and for how long metrics are kept, on both nodes.
    RETENTION = container("retention") {
        SHORT_RETENTION_TIER;
        INTERMEDIATE_RETENTION_TIER;
        LONG_RETENTION_TIER;
    }

    /// The samples themselves, of all metrics.
    SHORT_RETENTION_TIER = container("short") {
        /// Without it the coarser tiers are not kept either, and what they hold is deleted.
        TIER_ENABLED = flag("enabled").default("true");
        /// Time between two samples, at most a minute.
        SHORT_TIER_INTERVAL = leaf("interval", Kind::Duration).default("5s");
        /// How long points are kept: at least 12 of them, at most 100 000.
        SHORT_TIER_DURATION = leaf("duration", Kind::Duration).default("1h");
    }

    /// Minimum, maximum, sum, count and last value, made from the short tier.
    INTERMEDIATE_RETENTION_TIER = container("intermediate") {
        TIER_ENABLED;
        /// Time covered by one point: a multiple of the interval of the short tier.
        INTERMEDIATE_TIER_INTERVAL = leaf("interval", Kind::Duration).default("5m");
        /// How long points are kept: at least 12 of them, at most 100 000.
        INTERMEDIATE_TIER_DURATION = leaf("duration", Kind::Duration).default("1d");
    }

    /// The same aggregates, computed from the intermediate tier.
    LONG_RETENTION_TIER = container("long") {
        TIER_ENABLED;
        /// Time covered by one point: a multiple of the interval of the intermediate tier.
        LONG_TIER_INTERVAL = leaf("interval", Kind::Duration).default("1h");
        /// How long points are kept: at least 12 of them, at most 100 000.
        LONG_TIER_DURATION = leaf("duration", Kind::Duration).default("180d");
    }
}

/// Each metric retention tier with its schema branch, and the leaves for its interval and duration.
pub static RETENTION_TIERS: [(Tier, &Branch, &Leaf, &Leaf); 3] = [
    (
        Tier::Short,
        &SHORT_RETENTION_TIER,
        &SHORT_TIER_INTERVAL,
        &SHORT_TIER_DURATION,
    ),
    (
        Tier::Intermediate,
        &INTERMEDIATE_RETENTION_TIER,
        &INTERMEDIATE_TIER_INTERVAL,
        &INTERMEDIATE_TIER_DURATION,
    ),
    (
        Tier::Long,
        &LONG_RETENTION_TIER,
        &LONG_TIER_INTERVAL,
        &LONG_TIER_DURATION,
    ),
];

pub(super) fn retention_tiers_of(router: &Block) -> Result<Vec<Retention>, Problem> {
    let metrics = router.child_or_self(&SYSTEM).child_or_self(&METRICS);
    let mut tiers = Vec::new();
    for (tier, branch, interval, duration) in RETENTION_TIERS {
        let block = metrics.child_or_self(&RETENTION).child_or_self(branch);
        if !block.get::<bool>(&TIER_ENABLED)? {
            break;
        }
        tiers.push(Retention {
            tier,
            interval: block.get(interval)?,
            keep_for: block.get(duration)?,
        });
    }
    Ok(tiers)
}

pub(super) fn retention_profiles_of(
    router: &Block,
    authority: &Block,
) -> Result<Vec<MetricsRetentionProfile>, Problem> {
    let metrics = router.child_or_self(&SYSTEM).child_or_self(&METRICS);
    metrics.map_blocks(&PROFILE, |it| {
        let profile = it.referenced_entry(&PROFILE_NAME, authority, &METRICS_PROFILE)?;
        MetricsRetentionProfile::from_block(it, profile)
    })
}
