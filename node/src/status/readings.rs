//! Reads the current value of every metric in the registry.

use metrics::{Reading, Series};
use types::stat::{Family, Metric};

use super::NodeView;
use super::stats::answer_stats;

/// The current reading of every registered metric that has a value.
pub(crate) fn all_readings(ctx: &NodeView) -> Vec<(Metric, Reading)> {
    let mut readings = Vec::new();
    for family in Family::ALL {
        let metrics: Vec<_> = family
            .metrics()
            .map(|metric| (metric.display_name(), metric))
            .collect();
        for stat in answer_stats(ctx, family) {
            if let Some((_, metric)) = metrics.iter().find(|(words, _)| *words == stat.metric) {
                let series = Series {
                    metric: metric.id(),
                    labels: stat.labels,
                };
                readings.push((
                    *metric,
                    Reading {
                        series,
                        kind: metric.row.kind,
                        value: stat.value,
                    },
                ));
            }
        }
    }
    readings
}
