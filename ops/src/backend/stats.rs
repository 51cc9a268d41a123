//! The handlers of the metric calls, which every [`Node`] gets from [`Node::stats`] and [`Node::reports`].

use proto::ops::{
    CatalogMetric, CatalogReply, ClearStatsReply, ClearStatsRequest, ShowCatalogRequest,
    ShowStatsRequest, StatsReply,
};
use types::stat::{Family, Metric};

use super::context::CallContext;
use super::handler::Handler;
use super::ports::{ApiError, Node};
use crate::query::stats::Selection;

impl<N: Node> Handler<ShowStatsRequest> for N {
    async fn handle(
        &self,
        request: ShowStatsRequest,
        call: &CallContext,
    ) -> Result<StatsReply, ApiError> {
        let selection = Selection::parse(&request.words).map_err(ApiError::invalid)?;
        let (baselines, mut stats) = (&call.slot.cleared, self.stats(selection.family));
        let cleared_unix_ms = baselines.subtract(&call.caller.name, selection.family, &mut stats);
        Ok(StatsReply {
            cleared_unix_ms,
            ..selection.reply(stats).map_err(ApiError::refused)?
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
        let all = Family::ALL.into_iter().flat_map(of_family).collect();
        let baselines = &call.slot.cleared;
        let counters = baselines.record(&call.caller.name, self.header().unix_ms, all);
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
            let labels = metric.family.table().labels.iter();
            CatalogMetric {
                id: metric.id(),
                kind: metric.row.kind.as_str().to_owned(),
                unit: metric.row.unit.to_owned(),
                help: metric.row.help.to_owned(),
                labels: labels.map(ToString::to_string).collect(),
            }
        };
        Ok(CatalogReply {
            metrics: Metric::all().map(row).collect(),
            reports: self.reports(),
            ..CatalogReply::default()
        })
    }
}
