//! The handlers of the metric calls, which every [`Node`] gets from [`Node::stats`] and [`Node::custom_metric_reports`].

use proto::ops::{
    CatalogMetric, CatalogReply, ClearStatsReply, ClearStatsRequest, ShowCatalogRequest,
    ShowStatsRequest, StatsReply,
};
use types::stat::{Metric, MetricFamily};

use super::context::CallContext;
use super::handler::Handler;
use super::ports::{ApiError, Node};
use crate::query::stats::StatsSelection;

impl<N: Node> Handler<ShowStatsRequest> for N {
    async fn handle(
        &self,
        request: ShowStatsRequest,
        call: &CallContext,
    ) -> Result<StatsReply, ApiError> {
        let selection = StatsSelection::parse(&request.words).map_err(ApiError::invalid)?;
        let (baselines, mut stats) = (
            &call.backend_slot.counter_baselines,
            self.stats(selection.family),
        );
        let cleared_unix_ms =
            baselines.subtract_baseline(&call.caller.name, selection.family, &mut stats);
        Ok(StatsReply {
            cleared_unix_ms,
            ..selection.build_reply(stats).map_err(ApiError::refused)?
        })
    }
}

impl<N: Node> Handler<ClearStatsRequest> for N {
    async fn handle(
        &self,
        _: ClearStatsRequest,
        call: &CallContext,
    ) -> Result<ClearStatsReply, ApiError> {
        let of_family = |family| self.stats(family).into_iter().map(move |it| (family, it));
        let all = MetricFamily::ALL.into_iter().flat_map(of_family).collect();
        let baselines = &call.backend_slot.counter_baselines;
        let counters =
            baselines.record_baseline(&call.caller.name, self.reply_metadata().unix_ms, all);
        Ok(ClearStatsReply {
            counters: counters as u64,
            ..ClearStatsReply::default()
        })
    }
}

impl<N: Node> Handler<ShowCatalogRequest> for N {
    async fn handle(
        &self,
        _: ShowCatalogRequest,
        _: &CallContext,
    ) -> Result<CatalogReply, ApiError> {
        let row = |metric: Metric| {
            let labels = metric.family.info().label_names.iter();
            CatalogMetric {
                id: metric.id(),
                kind: metric.info.kind.as_str().to_owned(),
                unit: metric.info.unit.to_owned(),
                help: metric.info.help.to_owned(),
                labels: labels.map(ToString::to_string).collect(),
            }
        };
        Ok(CatalogReply {
            metrics: Metric::all().map(row).collect(),
            reports: self.custom_metric_reports(),
            ..CatalogReply::default()
        })
    }
}
