//! `show stats … since` and `show metrics retention`: queries the locally stored metric history of both
//! nodes.

use std::ops::Range;
use std::time::Duration;

use context::format::{millis, refused};
use metrics::{AggregateFunction, History, Point};
use ops::{ApiError, CallContext, Handler, HistoryQuery};
use proto::ops::{
    Gap, KeptMetric, QueryStatsRequest, RetentionReply, RetentionTier, SeriesHistory,
    ShowRetentionRequest, StatPoint, StatsHistoryReply,
};
use types::retention::{MAX_METRIC_SERIES, Tier};
use types::stat::{Metric, MetricKind};

use super::Api;
use crate::records::writer::Archive;

/// Maximum number of points that one query reads. Reading them takes about a second and delays storing the next sample.
const MAX_POINTS_PER_QUERY: usize = 1_000_000;

/// A metric history query, with its time range and retention tier resolved from the configuration.
struct ResolvedMetricQuery {
    query: HistoryQuery,
    function: Option<AggregateFunction>,
    time_range_unix_s: Range<u64>,
    tier: Tier,
    sample_interval_s: u64,
}

impl Handler<QueryStatsRequest> for Api {
    async fn handle(
        &self,
        request: QueryStatsRequest,
        _: &CallContext,
    ) -> Result<StatsHistoryReply, ApiError> {
        let query = HistoryQuery::try_from(request).map_err(ApiError::invalid)?;
        let function = query.aggregate_function.as_deref().map(str::parse);
        let function = function.transpose().map_err(ApiError::refused)?;
        let tiers = self.view.retention_tiers();
        let covering = tiers.iter().find(|tier| tier.keep_for >= query.lookback);
        let covering = covering.or(tiers.last());
        let (Some(finest), Some(covering)) = (tiers.first(), covering) else {
            return Err(refused(
                "no history is kept: system metrics retention short is not enabled",
            ));
        };
        let now = self.view.clock.unix_millis() / 1_000;
        let time_range_unix_s = now.saturating_sub(query.lookback.as_secs())..now;
        let table = query.selection.family.info();
        let reply = StatsHistoryReply {
            title: table.title.to_owned(),
            labels: table.label_names.iter().map(ToString::to_string).collect(),
            tier: covering.tier.as_str().to_owned(),
            from_unix_ms: time_range_unix_s.start * 1_000,
            function: query.aggregate_function.clone(),
            ..StatsHistoryReply::default()
        };
        let search = ResolvedMetricQuery {
            query,
            function,
            time_range_unix_s,
            tier: covering.tier,
            sample_interval_s: finest.interval.as_secs(),
        };
        let searching = self
            .monitoring_stores
            .with_archive(move |it| search.run(it));
        let series = searching.await??;
        Ok(StatsHistoryReply { series, ..reply })
    }
}

impl Handler<ShowRetentionRequest> for Api {
    async fn handle(
        &self,
        _: ShowRetentionRequest,
        _: &CallContext,
    ) -> Result<RetentionReply, ApiError> {
        let enabled = self.view.retention_tiers();
        let usage = move |archive: &mut Archive| {
            let each = Tier::ALL
                .into_iter()
                .flat_map(|tier| archive.stores().map(move |store| (tier, store)));
            let rows = each.map(|(tier, (node, store))| {
                let (usage, kept) = (store.usage(tier), enabled.iter().find(|it| it.tier == tier));
                RetentionTier {
                    tier: tier.as_str().to_owned(),
                    of_node: node.to_owned(),
                    interval_ms: kept.map(|it| millis(it.interval)),
                    duration_ms: kept.map(|it| millis(it.keep_for)),
                    series: usage.series_count.try_into().unwrap_or(u64::MAX),
                    disk_bytes: usage.bytes,
                    since_unix_ms: usage.oldest_unix_s.map(seconds_to_millis),
                }
            });
            rows.collect()
        };
        let valid = self.view.valid_config();
        let router = valid.router(&self.view.identity.router);
        let profiles = router.into_iter().flat_map(|it| &it.monitoring.profiles);
        let kept = profiles.flat_map(|profile| {
            let metrics = profile.metrics.iter();
            metrics.map(|(metric, help)| KeptMetric {
                profile: profile.name.to_string(),
                retention: profile.coarsest_tier.as_str().to_owned(),
                metric: metric.id(),
                description: help.as_deref().unwrap_or(metric.info.help).to_owned(),
            })
        });
        Ok(RetentionReply {
            kept: kept.collect(),
            tiers: self.monitoring_stores.with_archive(usage).await?,
            series_budget: MAX_METRIC_SERIES.try_into().unwrap_or(u64::MAX),
            ..RetentionReply::default()
        })
    }
}

impl ResolvedMetricQuery {
    fn run(&self, archive: &Archive) -> Result<Vec<SeriesHistory>, ApiError> {
        let (selection, wanted) = (&self.query.selection, self.query.node.as_ref());
        if let Some(node) = wanted.filter(|it| archive.stores().all(|(node, _)| node != *it)) {
            return Err(refused(&format!("no metrics are stored for node '{node}'")));
        }
        let (mut found, mut read) = (Vec::new(), 0);
        let stores = archive.stores();
        for (node, store) in stores.filter(|(node, _)| wanted.is_none_or(|it| it == node)) {
            for series in store.series() {
                let metric =
                    Metric::find(&series.metric).filter(|it| it.family == selection.family);
                let Some(metric) =
                    metric.filter(|it| selection.matches(&it.display_name(), &series.labels))
                else {
                    continue;
                };
                let history = store.history(series, self.time_range_unix_s.clone(), self.tier);
                read += history.0.len();
                if read > MAX_POINTS_PER_QUERY {
                    return Err(refused(
                        "the query matches too many samples: name a metric, a label's value or a shorter time",
                    ));
                }
                let row = self.summarize_series(metric, &history);
                found.extend(row.map(|row| SeriesHistory {
                    node: node.to_owned(),
                    labels: series.labels.clone(),
                    ..row
                }));
            }
        }
        found.sort_by(|a, b| (&a.metric, &a.node, &a.labels).cmp(&(&b.metric, &b.node, &b.labels)));
        Ok(found)
    }

    fn summarize_series(&self, metric: Metric, history: &History) -> Option<SeriesHistory> {
        let whole = Point {
            time: history.0.first()?.time.start..history.0.last()?.time.end,
            bucket: history.merged_bucket()?,
        };
        let is_counter = metric.info.kind == MetricKind::Counter;
        let points = (self.query.max_points > 0)
            .then(|| history.downsampled(self.time_range_unix_s.clone(), self.query.max_points));
        let gap = |gap: Range<u64>| Gap {
            from_unix_ms: seconds_to_millis(gap.start),
            to_unix_ms: seconds_to_millis(gap.end),
        };
        // A gauge has no rate.
        let applies = |it: &AggregateFunction| is_counter || *it != AggregateFunction::Rate;
        let function = self.function.filter(applies);
        let points = points.unwrap_or_default().0;
        // Allow 3 s extra, because the peer's newest sample may still be in transit.
        let gaps = history.gaps(self.time_range_unix_s.clone(), self.sample_interval_s + 3);
        Some(SeriesHistory {
            metric: metric.display_name(),
            unit: format!("{}{}", metric.info.unit, if is_counter { "/s" } else { "" }),
            whole: Some(self.to_stat_point(&whole)),
            value: function.and_then(|it| history.aggregate(it)),
            points: points.iter().map(|it| self.to_stat_point(it)).collect(),
            gaps: gaps.into_iter().map(gap).collect(),
            ..SeriesHistory::default()
        })
    }

    fn to_stat_point(&self, Point { time, bucket }: &Point) -> StatPoint {
        StatPoint {
            from_unix_ms: seconds_to_millis(time.start),
            to_unix_ms: seconds_to_millis(time.end),
            min: bucket.min,
            max: bucket.max,
            sum: bucket.sum,
            count: bucket.count,
            last: bucket.latest_value,
            partial: 2 * u64::from(bucket.count) * self.sample_interval_s < time.end - time.start,
        }
    }
}

fn seconds_to_millis(seconds: u64) -> u64 {
    millis(Duration::from_secs(seconds))
}
