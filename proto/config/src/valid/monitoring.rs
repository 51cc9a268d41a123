//! Validated metric retention and alarm settings.

use types::Name;
use types::alarm::{Category, Severity, Thresholds};
use types::retention::{Retention, Tier};
use types::stat::Metric;

/// A router's thresholds and retention.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Monitoring {
    /// For the average of a node's session processors.
    pub session_processing: Thresholds,
    /// For the busiest of them.
    pub busiest_thread: Thresholds,
    /// The tiers that are enabled, the finest first.
    pub retention: Vec<Retention>,
    /// What is kept beyond the short one.
    pub profiles: Vec<KeptProfile>,
}

impl Monitoring {
    /// The coarsest tier that is to have the series of `metric` with these values of its labels; `None` for a detail
    /// that no profile names.
    pub fn tier_of(&self, metric: Metric, values: &[String]) -> Option<Tier> {
        let labels = || metric.family.table().labels.iter().zip(values);
        let passes = |(parameter, wanted): &(Name, Vec<String>)| {
            labels().any(|(label, value)| *label == parameter.as_str() && wanted.contains(value))
        };
        let names = |profile: &&KeptProfile| {
            profile.metrics.iter().any(|(named, _)| *named == metric)
                && profile.filters.iter().all(passes)
        };
        let tiers = self.profiles.iter().filter(names).map(|it| it.retention);
        tiers
            .max()
            .or((!metric.row.is_detail).then_some(Tier::Short))
    }
}

/// A metrics-profile as a router uses it.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct KeptProfile {
    /// Its name.
    pub name: Name,
    /// The coarsest tier that has its metrics.
    pub retention: Tier,
    /// Each with what the operator has said about it.
    pub metrics: Vec<(Metric, Option<String>)>,
    /// Labels, each with the values that are wanted.
    pub filters: Vec<(Name, Vec<String>)>,
}

/// Alarms that are put aside; it names at least one thing about them.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Shelf {
    /// The reason that operators read.
    pub name: Name,
    /// What they are about.
    pub category: Option<Category>,
    /// How urgent they are.
    pub severity: Option<Severity>,
    /// Their source.
    pub node: Option<Name>,
    /// Their router.
    pub router: Option<Name>,
    /// A regular expression that is found in the name of their source, which is a node.
    pub node_pattern: Option<String>,
    /// One that is found in the name of their router.
    pub router_pattern: Option<String>,
    /// One that is found in their message.
    pub message: Option<String>,
    /// How these combine.
    pub match_type: MatchType,
}

/// How the things that a shelf names combine.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum MatchType {
    /// All must be true.
    All,
    /// One is enough.
    Any,
}
