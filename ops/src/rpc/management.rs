//! The `Management` gRPC service: configuration history, alarms, events and metric history.

use std::time::Duration;

use proto::ops::management_server::Management;
use proto::ops::{
    AcknowledgeAlarmsReply, AcknowledgeAlarmsRequest, AlarmsReply, CatalogMetric, CatalogReply,
    ClearStatsReply, ClearStatsRequest, CompareConfigReply, CompareConfigRequest,
    ConfigHistoryReply, ConfigReply, ConfigSchemaReply, ConfirmConfigReply, ConfirmConfigRequest,
    EventsReply, PreviewConfigReply, PreviewConfigRequest, QueryStatsRequest, RetentionReply,
    ShowAlarmsRequest, ShowCatalogRequest, ShowConfigCommittedRequest, ShowConfigHistoryRequest,
    ShowConfigSchemaRequest, ShowEventsRequest, ShowRetentionRequest, StatsHistoryReply,
};
use tonic::{Request, Status};
use types::Revision;
use types::access::Capability;
use types::stat::{Family, Metric};

use super::error;
use super::operator::{Api, MUTATION_TIMEOUT, Reply};
use crate::auth::audit::{caller, order};
use crate::backend::management::{EventFilter, HistoryQuery, ManagementPort};
use crate::query::stats::Selection;

/// Most points of one series in a reply: more than a screen has columns.
const POINTS: u32 = 2_000;

impl Api {
    fn port(&self) -> Result<&dyn ManagementPort, Status> {
        self.place.management()
    }
}

#[tonic::async_trait]
impl Management for Api {
    async fn show_config_history(
        &self,
        _: Request<ShowConfigHistoryRequest>,
    ) -> Reply<ConfigHistoryReply> {
        self.answer(self.port()?.config_history()).await
    }

    async fn show_config_committed(
        &self,
        _: Request<ShowConfigCommittedRequest>,
    ) -> Reply<ConfigReply> {
        self.answer(self.port()?.committed()).await
    }

    async fn compare_config(
        &self,
        request: Request<CompareConfigRequest>,
    ) -> Reply<CompareConfigReply> {
        let CompareConfigRequest { old, new } = request.into_inner();
        self.answer(self.port()?.compare(old.map(Revision), new.map(Revision)))
            .await
    }

    async fn preview_config(
        &self,
        request: Request<PreviewConfigRequest>,
    ) -> Reply<PreviewConfigReply> {
        self.answer_within(MUTATION_TIMEOUT, self.port()?.preview(request.into_inner()))
            .await
    }

    async fn show_config_schema(
        &self,
        _: Request<ShowConfigSchemaRequest>,
    ) -> Reply<ConfigSchemaReply> {
        let reply = self.port()?.config_schema();
        self.answer(Box::pin(async { Ok(reply) })).await
    }

    async fn confirm_config(
        &self,
        request: Request<ConfirmConfigRequest>,
    ) -> Reply<ConfirmConfigReply> {
        order(&request)?;
        self.answer_within(MUTATION_TIMEOUT, self.port()?.confirm(caller(&request)?))
            .await
    }

    async fn show_alarms(&self, request: Request<ShowAlarmsRequest>) -> Reply<AlarmsReply> {
        let ShowAlarmsRequest { shelved, id } = request.into_inner();
        self.answer(self.port()?.alarms(shelved, id)).await
    }

    async fn acknowledge_alarms(
        &self,
        request: Request<AcknowledgeAlarmsRequest>,
    ) -> Reply<AcknowledgeAlarmsReply> {
        let by = order(&request)?;
        let AcknowledgeAlarmsRequest { ids, comment } = request.into_inner();
        self.answer(self.port()?.acknowledge(ids, comment, by))
            .await
    }

    async fn show_events(&self, request: Request<ShowEventsRequest>) -> Reply<EventsReply> {
        let with_audit = caller(&request)?.may(Capability::ConfigRead);
        let ShowEventsRequest {
            topic,
            since_ms,
            limit,
        } = request.into_inner();
        let filter = EventFilter {
            topic,
            since: since_ms.map(Duration::from_millis),
            limit: usize::try_from(limit).ok().filter(|limit| *limit > 0),
            with_audit,
        };
        self.answer(self.port()?.events(filter)).await
    }

    async fn query_stats(&self, request: Request<QueryStatsRequest>) -> Reply<StatsHistoryReply> {
        let asked = request.into_inner();
        let query = HistoryQuery {
            selection: Selection::parse(&asked.words).map_err(|error| error::invalid(&error))?,
            node: asked.of_node,
            since: Duration::from_millis(asked.since_ms),
            function: asked.function,
            points: asked.points.min(POINTS),
        };
        self.answer(self.port()?.history(query)).await
    }

    async fn show_retention(&self, _: Request<ShowRetentionRequest>) -> Reply<RetentionReply> {
        self.answer(self.port()?.retention()).await
    }

    async fn show_catalog(&self, _: Request<ShowCatalogRequest>) -> Reply<CatalogReply> {
        let row = |metric: Metric| CatalogMetric {
            id: metric.id(),
            kind: metric.row.kind.as_str().to_owned(),
            unit: metric.row.unit.to_owned(),
            help: metric.row.help.to_owned(),
            labels: metric
                .family
                .table()
                .labels
                .iter()
                .map(ToString::to_string)
                .collect(),
        };
        let reply = CatalogReply {
            metrics: Metric::all().map(row).collect(),
            reports: self.port()?.reports(),
            ..CatalogReply::default()
        };
        self.answer(Box::pin(async { Ok(reply) })).await
    }

    async fn clear_stats(&self, request: Request<ClearStatsRequest>) -> Reply<ClearStatsReply> {
        let (by, node) = (caller(&request)?, self.node()?);
        let clearing = async move {
            let mut all = Vec::new();
            for family in Family::ALL {
                all.extend(
                    node.stats(family)
                        .await?
                        .into_iter()
                        .map(|stat| (family, stat)),
                );
            }
            let counters = self
                .place
                .cleared
                .mark(&by.name, node.header().unix_ms, all);
            Ok(ClearStatsReply {
                counters: counters.try_into().unwrap_or(u64::MAX),
                ..ClearStatsReply::default()
            })
        };
        self.answer(Box::pin(clearing)).await
    }
}
