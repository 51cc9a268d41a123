//! The `Management` gRPC service: configuration history, alarms, events and metric history.

use std::time::Duration;

use proto::ops::management_server::Management;
use proto::ops::{
    AcknowledgeAlarmsReply, AcknowledgeAlarmsRequest, AlarmsReply, CatalogMetric, CatalogReply,
    ClearStatsReply, ClearStatsRequest, CompareConfigReply, CompareConfigRequest,
    ConfigHistoryReply, ConfigReply, ConfirmConfigReply, ConfirmConfigRequest, EventsReply,
    QueryStatsRequest, Report, RetentionReply, ShowAlarmsRequest, ShowCatalogRequest,
    ShowConfigCommittedRequest, ShowConfigHistoryRequest, ShowEventsRequest, ShowRetentionRequest,
    StatsHistoryReply,
};
use tonic::{Request, Status};
use types::Revision;
use types::access::{Caller, Capability, Credentials};
use types::stat::{Family, Metric};

use crate::audit::{caller, order};
use crate::ports::Answer;
use crate::refusal;
use crate::relay::{Relayed, RelayedReply};
use crate::server::{Api, ORDER_PATIENCE, Reply};
use crate::stats::Selection;

/// Most points of one series in a reply: more than a screen has columns.
const POINTS: u32 = 2_000;

/// Authentication, auditing, alarms and history, as implemented by the node.
pub trait ManagementPort: Send + Sync {
    /// Who the account `uid` is that shows `credentials`. A refusal goes into the audit trail.
    fn admit(&self, uid: u32, credentials: Credentials) -> Answer<'_, Caller>;
    /// Puts on record that `by` has ordered `what`, and why that failed if it did. Never waits.
    fn audit(&self, by: &str, what: &str, failure: Option<&str>);
    /// The same for what takes no right to cause, such as a refusal: of a flood only some are kept.
    fn audit_stray(&self, by: &str, what: &str, failure: Option<&str>) {
        self.audit(by, what, failure);
    }
    /// A call of `method` that has come by the socket is over, with this status of gRPC. Never waits.
    fn commanded(&self, _method: &str, _status: u8, _took: Duration) {}
    /// Has the other `node` answer `call`.
    fn relay(&self, node: String, call: Relayed) -> Answer<'_, RelayedReply>;
    /// The commits that are kept.
    fn config_history(&self) -> Answer<'_, ConfigHistoryReply>;
    /// What makes `new` of `old`; without them the newest, and the one before `new`.
    fn compare(
        &self,
        old: Option<Revision>,
        new: Option<Revision>,
    ) -> Answer<'_, CompareConfigReply>;
    /// Ends the trial of the running configuration.
    fn confirm(&self, by: Caller) -> Answer<'_, ConfirmConfigReply>;
    /// The newest configuration that is agreed on.
    fn committed(&self) -> Answer<'_, ConfigReply>;
    /// Those that are `shelved` or not, or the one with this `id`.
    fn alarms(&self, shelved: bool, id: Option<String>) -> Answer<'_, AlarmsReply>;
    /// Notes that `by` has seen these alarms.
    fn acknowledge(
        &self,
        ids: Vec<String>,
        comment: String,
        by: String,
    ) -> Answer<'_, AcknowledgeAlarmsReply>;
    /// The cluster's log.
    fn events(&self, filter: EventFilter) -> Answer<'_, EventsReply>;
    /// The history of figures.
    fn history(&self, query: HistoryQuery) -> Answer<'_, StatsHistoryReply>;
    /// What is kept of it.
    fn retention(&self) -> Answer<'_, RetentionReply>;
    /// The custom reports that are configured.
    fn reports(&self) -> Vec<Report>;
}

/// Selects events from the event log.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct EventFilter {
    /// Only those about this.
    pub topic: Option<String>,
    /// Only those that are no older.
    pub since: Option<Duration>,
    /// The newest so many.
    pub limit: Option<usize>,
    /// The caller may read what operators did.
    pub with_audit: bool,
}

/// A query for metric history.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct HistoryQuery {
    /// Of which series.
    pub selection: Selection,
    /// Of which node; `None` for all.
    pub node: Option<String>,
    /// How far back.
    pub since: Duration,
    /// What to make of each series; nobody has checked it yet.
    pub function: Option<String>,
    /// Most points of each.
    pub points: u32,
}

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

    async fn confirm_config(
        &self,
        request: Request<ConfirmConfigRequest>,
    ) -> Reply<ConfirmConfigReply> {
        order(&request)?;
        self.answer_within(ORDER_PATIENCE, self.port()?.confirm(caller(&request)?))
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
            selection: Selection::parse(&asked.words).map_err(|error| refusal::invalid(&error))?,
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
