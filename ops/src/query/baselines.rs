//! Per-operator baselines for cleared counters. The counters keep running, and the operator sees the
//! difference.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use proto::ops::Stat;
use types::stat::{MetricFamily, MetricKind};

/// Maximum number of operators with baselines. Beyond this, the oldest baseline is dropped and its operator sees the
/// full counters again.
const MAX_OPERATORS_WITH_BASELINE: usize = 64;

/// The counter values at each operator's last `clear stats`. They last until the node restarts. Clones share state.
#[derive(Clone, Debug, Default)]
pub(crate) struct CounterBaselines(Arc<Mutex<VecDeque<OperatorBaseline>>>);

#[derive(Debug)]
struct OperatorBaseline {
    operator: String,
    unix_ms: u64,
    values: BTreeMap<(MetricFamily, String, Vec<String>), f64>,
}

impl CounterBaselines {
    /// Records the counters among `stats` as the baseline of `operator`, and returns their number.
    pub(crate) fn record_baseline(
        &self,
        operator: &str,
        unix_ms: u64,
        stats: Vec<(MetricFamily, Stat)>,
    ) -> usize {
        let is_counter = |(family, stat): &(MetricFamily, Stat)| {
            family
                .metrics()
                .any(|it| it.info.kind == MetricKind::Counter && it.display_name() == stat.metric)
        };
        let counters = stats.into_iter().filter(is_counter);
        let values: BTreeMap<_, _> = counters
            .map(|(family, it)| ((family, it.metric, it.labels), it.value))
            .collect();
        let (count, mut all) = (values.len(), self.0.lock());
        all.retain(|baseline| baseline.operator != operator);
        all.truncate(MAX_OPERATORS_WITH_BASELINE - 1);
        all.push_front(OperatorBaseline {
            operator: operator.to_owned(),
            unix_ms,
            values,
        });
        count
    }

    /// Subtracts the baseline of `operator` from `stats`. Returns the time of that baseline, if there is one.
    pub(crate) fn subtract_baseline(
        &self,
        operator: &str,
        family: MetricFamily,
        stats: &mut [Stat],
    ) -> Option<u64> {
        let all = self.0.lock();
        let baseline = all.iter().find(|baseline| baseline.operator == operator)?;
        for stat in stats {
            let key = (family, stat.metric.clone(), stat.labels.clone());
            let start = baseline.values.get(&key).copied();
            // A counter below its baseline has been reset since.
            stat.value -= start.filter(|start| *start <= stat.value).unwrap_or(0.0);
        }
        Some(baseline.unix_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clearing_affects_only_counters_and_only_for_that_operator() {
        let stats = |value| {
            ["session-modified", "session-count"].map(|it| Stat {
                metric: it.into(),
                labels: Vec::new(),
                value,
            })
        };
        let cleared = CounterBaselines::default();
        assert_eq!(
            cleared.record_baseline(
                "ann",
                5,
                stats(10.0).map(|it| (MetricFamily::Sessions, it)).into()
            ),
            1
        );
        let seen = |operator| {
            let mut now = stats(13.0);
            (
                cleared.subtract_baseline(operator, MetricFamily::Sessions, &mut now),
                now.map(|it| it.value.to_string()).join(" "),
            )
        };
        assert_eq!(
            [seen("ann"), seen("bob")],
            [(Some(5), "3 13".into()), (None, "13 13".into())]
        );
    }
}
