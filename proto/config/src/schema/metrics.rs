//! Schema of metrics profiles and retention.

use types::retention::Tier;

use super::api::API;
use super::authority::NAME;
use super::telemetry::OPENTELEMETRY;
use super::{Branch, Item, Kind, Leaf};
use crate::keyword::keywords;

/// Key of a `metric` entry: the metric's path.
pub static METRIC_ID: Leaf = Leaf::new(
    "id",
    Kind::Metric,
    "Its path, such as /stats/process/thread/cpu/usage; 'tandem show stats' lists them.",
);

/// The operator's description of a metric in a profile.
pub static DESCRIPTION: Leaf = Leaf::new(
    "description",
    Kind::Text,
    "Shown in 'tandem show metrics retention'.",
);

/// A `metric` entry, which adds one metric to a metrics profile.
pub static METRIC: Branch = Branch::list(
    "metric",
    &[&METRIC_ID],
    &[Item::Leaf(&DESCRIPTION)],
    "A metric of the profile.",
);

/// Key of a `filter` entry: a label name.
pub static FILTER_LABEL: Leaf = Leaf::new(
    "parameter",
    Kind::Name,
    "A label that all metrics of the profile have, such as thread-name.",
);

/// The label values that a filter selects.
pub static FILTER_VALUE: Leaf = Leaf::new(
    "value",
    Kind::Text,
    "A label value to keep; repeat the line for several.",
)
.with_at_least_one_value();

/// Limits a metrics profile to the series with certain label values.
pub static SERIES_LABEL_FILTER: Branch = Branch::list(
    "filter",
    &[&FILTER_LABEL],
    &[Item::Leaf(&super::DESCRIPTION), Item::Leaf(&FILTER_VALUE)],
    "Only series with one of these values; without any filter, all series.",
);

/// A named set of metrics that can be retained for longer.
pub static METRICS_PROFILE: Branch = Branch::list(
    "metrics-profile",
    &[&NAME],
    &[
        Item::Leaf(&super::DESCRIPTION),
        Item::Branch(&METRIC),
        Item::Branch(&SERIES_LABEL_FILTER),
    ],
    "Metrics that routers may keep for longer than the others.",
);

/// Key of a router's `profile` entry: the name of a metrics-profile.
pub static PROFILE_NAME: Leaf = Leaf::new(
    "name",
    Kind::Reference("metrics-profile"),
    "The metrics-profile.",
);

/// The coarsest retention tier that stores a profile's metrics.
pub static PROFILE_RETENTION_TIER: Leaf = Leaf::new("retention", Kind::Choice(keywords::<Tier>), "The coarsest tier that has them; the finer ones have them too. All metrics are in the short one.").required();

/// Applies a metrics-profile to a router.
pub static PROFILE: Branch = Branch::list(
    "profile",
    &[&PROFILE_NAME],
    &[
        Item::Leaf(&super::DESCRIPTION),
        Item::Leaf(&PROFILE_RETENTION_TIER),
    ],
    "A metrics-profile that this router keeps.",
);

/// Whether a retention tier is enabled.
pub static TIER_ENABLED: Leaf = Leaf::new(
    "enabled",
    Kind::Flag,
    "Without it the coarser tiers are not kept either, and what they hold is deleted.",
)
.default("true");

/// The sampling interval of the short retention tier.
pub static SHORT_TIER_INTERVAL: Leaf = Leaf::new(
    "interval",
    Kind::Duration,
    "Time between two samples, at most a minute.",
)
.default("5s");

/// How long the short retention tier keeps samples.
pub static SHORT_TIER_DURATION: Leaf = Leaf::new(
    "duration",
    Kind::Duration,
    "How long points are kept: at least 12 of them, at most 100 000.",
)
.default("1h");

/// The short retention tier, which stores the raw samples of all metrics.
pub static SHORT_RETENTION_TIER: Branch = Branch::container(
    "short",
    &[
        Item::Leaf(&TIER_ENABLED),
        Item::Leaf(&SHORT_TIER_INTERVAL),
        Item::Leaf(&SHORT_TIER_DURATION),
    ],
    "The samples themselves, of all metrics.",
);

/// The aggregation interval of the intermediate retention tier.
pub static INTERMEDIATE_TIER_INTERVAL: Leaf = Leaf::new(
    "interval",
    Kind::Duration,
    "Time covered by one point: a multiple of the interval of the short tier.",
)
.default("5m");

/// How long the intermediate retention tier keeps points.
pub static INTERMEDIATE_TIER_DURATION: Leaf = Leaf::new(
    "duration",
    Kind::Duration,
    "How long points are kept: at least 12 of them, at most 100 000.",
)
.default("1d");

/// The intermediate retention tier, aggregated from the short one.
pub static INTERMEDIATE_RETENTION_TIER: Branch = Branch::container(
    "intermediate",
    &[
        Item::Leaf(&TIER_ENABLED),
        Item::Leaf(&INTERMEDIATE_TIER_INTERVAL),
        Item::Leaf(&INTERMEDIATE_TIER_DURATION),
    ],
    "Minimum, maximum, sum, count and last value, made from the short tier.",
);

/// The aggregation interval of the long retention tier.
pub static LONG_TIER_INTERVAL: Leaf = Leaf::new(
    "interval",
    Kind::Duration,
    "Time covered by one point: a multiple of the interval of the intermediate tier.",
)
.default("1h");

/// How long the long retention tier keeps points.
pub static LONG_TIER_DURATION: Leaf = Leaf::new(
    "duration",
    Kind::Duration,
    "How long points are kept: at least 12 of them, at most 100 000.",
)
.default("180d");

/// The long retention tier, aggregated from the intermediate one.
pub static LONG_RETENTION_TIER: Branch = Branch::container(
    "long",
    &[
        Item::Leaf(&TIER_ENABLED),
        Item::Leaf(&LONG_TIER_INTERVAL),
        Item::Leaf(&LONG_TIER_DURATION),
    ],
    "The same aggregates, computed from the intermediate tier.",
);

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

/// The `retention` container, which holds the three metric retention tiers.
pub static RETENTION: Branch = Branch::container(
    "retention",
    &[
        Item::Branch(&SHORT_RETENTION_TIER),
        Item::Branch(&INTERMEDIATE_RETENTION_TIER),
        Item::Branch(&LONG_RETENTION_TIER),
    ],
    "How finely and for how long metrics are kept, on both nodes.",
);

/// A router's metric history settings.
pub static METRICS: Branch = Branch::container(
    "metrics",
    &[Item::Branch(&PROFILE), Item::Branch(&RETENTION)],
    "The history of metrics.",
);

/// A router's monitoring and management settings.
pub static SYSTEM: Branch = Branch::container(
    "system",
    &[
        Item::Branch(&METRICS),
        Item::Branch(&API),
        Item::Branch(&OPENTELEMETRY),
        Item::Branch(&super::snmp::SNMP),
    ],
    "Monitoring and management settings of the router.",
);
