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
use crate::auth::audit::{audit_request, caller};
use crate::backend::management::{EventFilter, HistoryQuery, ManagementPort};
use crate::query::stats::Selection;

/// Maximum number of points per series in a reply; more than a screen can show.
const MAX_POINTS: u32 = 2_000;

impl Api {
    fn port(&self) -> Result<&dyn ManagementPort, Status> {
        self.slot.management()
    }
}

#[tonic::async_trait]
impl Management for Api {
    async fn show_config_history(
        &self,
        _: Request<ShowConfigHistoryRequest>,
    ) -> Reply<ConfigHistoryReply> {
        self.await_query(self.port()?.config_history()).await
    }

    async fn show_config_committed(
        &self,
        _: Request<ShowConfigCommittedRequest>,
    ) -> Reply<ConfigReply> {
        self.await_query(self.port()?.committed()).await
    }

    async fn compare_config(
        &self,
        request: Request<CompareConfigRequest>,
    ) -> Reply<CompareConfigReply> {
        let CompareConfigRequest { old, new } = request.into_inner();
        self.await_query(self.port()?.compare(old.map(Revision), new.map(Revision)))
            .await
    }

    async fn preview_config(
        &self,
        request: Request<PreviewConfigRequest>,
    ) -> Reply<PreviewConfigReply> {
        self.await_mutation(MUTATION_TIMEOUT, self.port()?.preview(request.into_inner()))
            .await
    }

    async fn show_config_schema(
        &self,
        _: Request<ShowConfigSchemaRequest>,
    ) -> Reply<ConfigSchemaReply> {
        let reply = self.port()?.config_schema();
        self.await_query(Box::pin(async { Ok(reply) })).await
    }

    async fn confirm_config(
        &self,
        request: Request<ConfirmConfigRequest>,
    ) -> Reply<ConfirmConfigReply> {
        audit_request(&request)?;
        self.await_mutation(MUTATION_TIMEOUT, self.port()?.confirm(caller(&request)?))
            .await
    }

    async fn show_alarms(&self, request: Request<ShowAlarmsRequest>) -> Reply<AlarmsReply> {
        let ShowAlarmsRequest { shelved, id } = request.into_inner();
        self.await_query(self.port()?.alarms(shelved, id)).await
    }

    async fn acknowledge_alarms(
        &self,
        request: Request<AcknowledgeAlarmsRequest>,
    ) -> Reply<AcknowledgeAlarmsReply> {
        let by = audit_request(&request)?;
        let AcknowledgeAlarmsRequest { ids, comment } = request.into_inner();
        self.await_query(self.port()?.acknowledge(ids, comment, by))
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
        self.await_query(self.port()?.events(filter)).await
    }

    async fn query_stats(&self, request: Request<QueryStatsRequest>) -> Reply<StatsHistoryReply> {
        let parameters = request.into_inner();
        let query = HistoryQuery {
            selection: Selection::parse(&parameters.words)
                .map_err(|error| error::invalid(&error))?,
            node: parameters.of_node,
            since: Duration::from_millis(parameters.since_ms),
            function: parameters.function,
            points: parameters.points.min(MAX_POINTS),
        };
        self.await_query(self.port()?.history(query)).await
    }

    async fn show_retention(&self, _: Request<ShowRetentionRequest>) -> Reply<RetentionReply> {
        self.await_query(self.port()?.retention()).await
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
        self.await_query(Box::pin(async { Ok(reply) })).await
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
                .slot
                .cleared
                .record(&by.name, node.header().unix_ms, all);
            Ok(ClearStatsReply {
                counters: counters.try_into().unwrap_or(u64::MAX),
                ..ClearStatsReply::default()
            })
        };
        self.await_query(Box::pin(clearing)).await
    }
}
