//! Selects the retention tier of a metric.

use types::Name;
use types::retention::Tier;
use types::stat::Metric;

use super::{MetricsRetentionProfile, Monitoring};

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
