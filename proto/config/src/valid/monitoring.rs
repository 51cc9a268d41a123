//! Validated metric retention and alarm settings.

use types::Name;
use types::alarm::{Category, Severity, Thresholds};
use types::retention::{Retention, Tier};
use types::stat::Metric;

/// A router's alarm thresholds and metric retention.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Monitoring {
    /// Alarm thresholds for the average utilization of a node's session processors.
    pub average_load_thresholds: Thresholds,
    /// Alarm thresholds for the utilization of the busiest session processor.
    pub busiest_thread_thresholds: Thresholds,
    /// The enabled metric retention tiers, the finest first.
    pub retention_tiers: Vec<Retention>,
    /// Profiles of metrics that are retained beyond the short tier.
    pub profiles: Vec<MetricsRetentionProfile>,
}

impl Monitoring {
    /// The coarsest retention tier that stores the series of `metric` with the label values `values`. `None` if the
    /// metric's history is opt-in and no profile selects the series.
    pub fn retention_tier_of(&self, metric: Metric, values: &[String]) -> Option<Tier> {
        let labels = || metric.family.info().label_names.iter().zip(values);
        let passes = |(parameter, wanted): &(Name, Vec<String>)| {
            labels().any(|(label, value)| *label == parameter.as_str() && wanted.contains(value))
        };
        let names = |profile: &&MetricsRetentionProfile| {
            profile.metrics.iter().any(|(named, _)| *named == metric)
                && profile.label_filters.iter().all(passes)
        };
        let tiers = self
            .profiles
            .iter()
            .filter(names)
            .map(|it| it.coarsest_tier);
        tiers
            .max()
            .or((!metric.info.is_history_opt_in).then_some(Tier::Short))
    }
}

/// A metrics-profile with the retention that a router assigns to it.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct MetricsRetentionProfile {
    /// The metrics-profile's name.
    pub name: Name,
    /// The coarsest retention tier that stores the profile's metrics.
    pub coarsest_tier: Tier,
    /// The profile's metrics, each with its configured description.
    pub metrics: Vec<(Metric, Option<String>)>,
    /// Label names, each with the values to retain.
    pub label_filters: Vec<(Name, Vec<String>)>,
}

/// A rule that shelves (hides) matching alarms. It has at least one criterion.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct AlarmSuppressionRule {
    /// The shelf's name, shown to operators as the reason.
    pub name: Name,
    /// Matches alarms of this category.
    pub category: Option<Category>,
    /// Matches alarms of this severity.
    pub severity: Option<Severity>,
    /// Matches alarms from this node.
    pub node: Option<Name>,
    /// Matches alarms of this router.
    pub router: Option<Name>,
    /// A regular expression to search for in the name of the alarm's node.
    pub node_pattern: Option<String>,
    /// A regular expression to search for in the name of the alarm's router.
    pub router_pattern: Option<String>,
    /// A regular expression to search for in the alarm's message.
    pub message_pattern: Option<String>,
    /// Whether all criteria must match, or any.
    pub match_all_or_any: MatchAllOrAny,
}

/// How the criteria of an alarm shelf are combined.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum MatchAllOrAny {
    /// All criteria must match.
    All,
    /// At least one criterion must match.
    Any,
}
