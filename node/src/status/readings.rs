//! Reads the current value of every metric in the registry.

use metrics::{Reading, Series};
use types::stat::{Metric, MetricFamily};

use super::NodeView;
use super::stats::answer_stats;

pub(crate) fn all_metric_readings(ctx: &NodeView) -> Vec<(Metric, Reading)> {
    let mut readings = Vec::new();
    for family in MetricFamily::ALL {
        let metrics: Vec<_> = family.metrics().map(|it| (it.display_name(), it)).collect();
        for stat in answer_stats(ctx, family) {
            if let Some((_, metric)) = metrics.iter().find(|(name, _)| *name == stat.metric) {
                let series = Series {
                    metric: metric.id(),
                    labels: stat.labels,
                };
                let reading = Reading {
                    series,
                    kind: metric.info.kind,
                    value: stat.value,
                };
                readings.push((*metric, reading));
            }
        }
    }
    readings
}
