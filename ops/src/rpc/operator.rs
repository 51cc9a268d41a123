//! The `Operator` gRPC service. Passes each call to the backend with a timeout and adds the reply header.

use std::time::Duration;

use proto::Stamped;
use proto::ops::operator_server::Operator;
use proto::ops::{
    ClusterReply, CommitConfigReply, CommitConfigRequest, ConfigReply, DhcpReply, DrillReply,
    DrillRequest, DropCandidatesReply, DropCandidatesRequest, DropsReply, FibReply, HaDriftReply,
    HaExplainReply, HaHistoryReply, HaLinksReply, HaReply, InterfacesReply, LineageReply,
    MaintenanceReply, MaintenanceRequest, NeighborsReply, PeersReply, PlatformReply,
    ProcessorsReply, RedundancyGroupsReply, RestartRoutingReply, RestartRoutingRequest, RibReply,
    RoutingReply, SessionsReply, ShowClusterRequest, ShowConfigRequest, ShowDhcpRequest,
    ShowDropsRequest, ShowFibRequest, ShowHaDriftRequest, ShowHaExplainRequest,
    ShowHaHistoryRequest, ShowHaLinksRequest, ShowHaRequest, ShowInterfacesRequest,
    ShowNeighborsRequest, ShowPeersRequest, ShowPlatformRequest, ShowProcessorsRequest,
    ShowRedundancyGroupsRequest, ShowRibRequest, ShowRoutingRequest, ShowSessionsRequest,
    ShowStatsRequest, ShowVersionRequest, ShowVrrpRequest, StatsReply, SurviveClusterRequest,
    SwitchoverReply, SwitchoverRequest, ThawClusterRequest, VersionReply, VrrpReply,
};
use tonic::{Request, Response, Status};
use types::{MAX_CONFIGURATION_BYTES, Revision};

use super::error;
use crate::auth::audit::{AuditDetails, caller, order};
use crate::backend::ports::{Answer, ApiError, Commit, Maintain, Node, QuorumRecovery, SwitchOver};
use crate::backend::slot::NodeSlot;
use crate::query::stats::Selection;
use crate::query::view::{FibFilter, SessionFilter};

/// Longest that a question may stay open: a person is waiting, and a stuck actor must not pile up
/// questions behind it.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Longest that an order may take: the control group tries for five seconds to agree on it, and then
/// the node puts it in force.
pub(crate) const MUTATION_TIMEOUT: Duration = Duration::from_secs(12);

/// Longest that a drill may take: the other node notices that this one is silent, has the role for ten seconds, and gives it back.
const DRILL_TIMEOUT: Duration = Duration::from_secs(29);

/// Largest request: a configuration, and room for what surrounds it.
pub(crate) const LARGEST_REQUEST: usize = MAX_CONFIGURATION_BYTES + 64 * 1024;

pub(crate) type Reply<T> = Result<Response<T>, Status>;

pub(crate) struct Api {
    pub(crate) place: NodeSlot,
}

impl Api {
    pub(crate) fn node(&self) -> Result<&dyn Node, Status> {
        self.place.node()
    }

    pub(crate) async fn answer<T: Stamped>(&self, asked: Answer<'_, T>) -> Reply<T> {
        let late = |_| ApiError::Late {
            part: "node",
            waited: TIMEOUT,
        };
        let answered = tokio::time::timeout(TIMEOUT, asked)
            .await
            .map_err(late)
            .flatten();
        self.reply(answered)
    }

    /// The answer to an order that takes its time. Too late is not too little: it may be done after all.
    pub(crate) async fn answer_within<T: Stamped>(
        &self,
        timeout: Duration,
        asked: Answer<'_, T>,
    ) -> Reply<T> {
        let late = |_| ApiError::OutcomeUnknown {
            reason: format!("the node did not report the outcome within {timeout:?}"),
        };
        let answered = tokio::time::timeout(timeout, asked).await;
        self.reply(answered.map_err(late).flatten())
    }

    fn reply<T: Stamped>(&self, answered: Result<T, ApiError>) -> Reply<T> {
        let mut reply = answered.map_err(|error| error::status(&error))?;
        reply.set_stamp(self.node()?.header().stamp());
        Ok(Response::new(reply))
    }
}

#[tonic::async_trait]
impl Operator for Api {
    async fn show_ha(&self, _: Request<ShowHaRequest>) -> Reply<HaReply> {
        self.answer(self.node()?.ha()).await
    }

    async fn show_ha_drift(&self, _: Request<ShowHaDriftRequest>) -> Reply<HaDriftReply> {
        self.answer(self.node()?.ha_drift()).await
    }

    async fn show_ha_links(&self, _: Request<ShowHaLinksRequest>) -> Reply<HaLinksReply> {
        self.answer(self.node()?.ha_links()).await
    }

    async fn show_ha_explain(&self, _: Request<ShowHaExplainRequest>) -> Reply<HaExplainReply> {
        self.answer(self.node()?.ha_explain()).await
    }

    async fn show_ha_history(&self, _: Request<ShowHaHistoryRequest>) -> Reply<HaHistoryReply> {
        self.answer(self.node()?.ha_history()).await
    }

    async fn show_vrrp(&self, _: Request<ShowVrrpRequest>) -> Reply<VrrpReply> {
        self.answer(self.node()?.vrrp()).await
    }

    async fn show_redundancy_groups(
        &self,
        _: Request<ShowRedundancyGroupsRequest>,
    ) -> Reply<RedundancyGroupsReply> {
        self.answer(self.node()?.redundancy_groups()).await
    }

    async fn show_interfaces(&self, _: Request<ShowInterfacesRequest>) -> Reply<InterfacesReply> {
        self.answer(self.node()?.interfaces()).await
    }

    async fn show_sessions(&self, request: Request<ShowSessionsRequest>) -> Reply<SessionsReply> {
        let filter = SessionFilter::try_from(request.into_inner())
            .map_err(|error| error::invalid(&error))?;
        self.answer(self.node()?.sessions(filter)).await
    }

    async fn show_cluster(&self, _: Request<ShowClusterRequest>) -> Reply<ClusterReply> {
        self.answer(self.node()?.cluster()).await
    }

    async fn show_fib(&self, request: Request<ShowFibRequest>) -> Reply<FibReply> {
        let filter = FibFilter::try_from(request.into_inner());
        let filter = filter.map_err(|error| error::invalid(&error))?;
        self.answer(self.node()?.fib(filter)).await
    }

    async fn show_rib(&self, request: Request<ShowRibRequest>) -> Reply<RibReply> {
        self.answer(self.node()?.rib(request.into_inner().into()))
            .await
    }

    async fn show_routing(&self, _: Request<ShowRoutingRequest>) -> Reply<RoutingReply> {
        self.answer(self.node()?.routing()).await
    }

    async fn clear_bgp(
        &self,
        request: Request<proto::ops::ClearBgpRequest>,
    ) -> Reply<proto::ops::ClearBgpReply> {
        let by = order(&request)?;
        let proto::ops::ClearBgpRequest { neighbor, soft } = request.into_inner();
        let neighbor = match neighbor.as_str() {
            all if all.eq_ignore_ascii_case("all") => None,
            address => Some(address.parse().map_err(|_| {
                Status::invalid_argument("neighbor must be an IP address or 'all'")
            })?),
        };
        self.answer(self.node()?.clear_bgp(neighbor, soft, by))
            .await
    }

    async fn restart_routing(
        &self,
        request: Request<RestartRoutingRequest>,
    ) -> Reply<RestartRoutingReply> {
        self.answer(self.node()?.restart_routing(order(&request)?))
            .await
    }

    async fn show_drops(&self, _: Request<ShowDropsRequest>) -> Reply<DropsReply> {
        self.answer(self.node()?.drops()).await
    }

    async fn show_config(&self, request: Request<ShowConfigRequest>) -> Reply<ConfigReply> {
        let candidate = request.into_inner().candidate;
        self.answer(self.node()?.config(candidate)).await
    }

    async fn show_multicast(
        &self,
        _: Request<proto::ops::ShowMulticastRequest>,
    ) -> Reply<proto::ops::MulticastReply> {
        self.answer(self.node()?.multicast()).await
    }

    async fn show_dhcp(&self, _: Request<ShowDhcpRequest>) -> Reply<DhcpReply> {
        self.answer(self.node()?.dhcp()).await
    }

    async fn show_neighbors(&self, _: Request<ShowNeighborsRequest>) -> Reply<NeighborsReply> {
        self.answer(self.node()?.neighbors()).await
    }

    async fn show_peers(&self, _: Request<ShowPeersRequest>) -> Reply<PeersReply> {
        self.answer(self.node()?.peers()).await
    }

    async fn show_service_paths(
        &self,
        _: Request<proto::ops::ShowServicePathsRequest>,
    ) -> Reply<proto::ops::ServicePathsReply> {
        self.answer(self.node()?.service_paths()).await
    }

    async fn show_processors(&self, _: Request<ShowProcessorsRequest>) -> Reply<ProcessorsReply> {
        self.answer(self.node()?.processors()).await
    }

    async fn show_stats(&self, request: Request<ShowStatsRequest>) -> Reply<StatsReply> {
        let by = caller(&request)?;
        let selection = Selection::parse(&request.into_inner().words)
            .map_err(|error| error::invalid(&error))?;
        let asked = self.node()?.stats(selection.family);
        let answer = async move {
            let mut stats = asked.await?;
            let cleared_unix_ms =
                self.place
                    .cleared
                    .subtract(&by.name, selection.family, &mut stats);
            let reply = selection.reply(stats).map_err(|error| ApiError::Refused {
                reason: error.to_string(),
            })?;
            Ok(StatsReply {
                cleared_unix_ms,
                ..reply
            })
        };
        self.answer(Box::pin(answer)).await
    }

    async fn show_platform(&self, _: Request<ShowPlatformRequest>) -> Reply<PlatformReply> {
        self.answer(self.node()?.platform()).await
    }

    async fn show_version(&self, _: Request<ShowVersionRequest>) -> Reply<VersionReply> {
        self.answer(self.node()?.version()).await
    }

    async fn survive_cluster(
        &self,
        request: Request<SurviveClusterRequest>,
    ) -> Reply<LineageReply> {
        let what = if request.get_ref().force {
            QuorumRecovery::SurviveForced
        } else {
            QuorumRecovery::Survive
        };
        let asked = self.node()?.go_on(what, order(&request)?);
        self.answer_within(MUTATION_TIMEOUT, asked).await
    }

    async fn thaw_cluster(&self, request: Request<ThawClusterRequest>) -> Reply<LineageReply> {
        let by = order(&request)?;
        let asked = self.node()?.go_on(QuorumRecovery::Thaw, by);
        self.answer_within(MUTATION_TIMEOUT, asked).await
    }

    async fn switchover(&self, request: Request<SwitchoverRequest>) -> Reply<SwitchoverReply> {
        let by = order(&request)?;
        let SwitchoverRequest {
            dry_run,
            force,
            group,
        } = request.into_inner();
        let what = SwitchOver {
            group,
            dry_run,
            force,
        };
        let asked = self.node()?.switch_over(what, by);
        self.answer_within(MUTATION_TIMEOUT, asked).await
    }

    async fn maintain(&self, request: Request<MaintenanceRequest>) -> Reply<MaintenanceReply> {
        let by = order(&request)?;
        let MaintenanceRequest {
            end,
            time_ms,
            why,
            force,
        } = request.into_inner();
        let what = if end {
            Maintain::End
        } else {
            let time = Duration::from_millis(time_ms);
            Maintain::Begin { time, why, force }
        };
        // The cluster agrees on it first.
        let asked = self.node()?.maintain(what, by);
        self.answer_within(MUTATION_TIMEOUT, asked).await
    }

    async fn drill(&self, request: Request<DrillRequest>) -> Reply<DrillReply> {
        let by = order(&request)?;
        let what = super::drill::order(request.into_inner()).map_err(Status::invalid_argument)?;
        let asked = self.node()?.drill(what, by);
        self.answer_within(DRILL_TIMEOUT, asked).await
    }

    async fn drop_candidates(
        &self,
        request: Request<DropCandidatesRequest>,
    ) -> Reply<DropCandidatesReply> {
        order(&request)?;
        let names = request.into_inner().names;
        self.answer_within(MUTATION_TIMEOUT, self.node()?.drop_candidates(names))
            .await
    }

    async fn commit_config(
        &self,
        request: Request<CommitConfigRequest>,
    ) -> Reply<CommitConfigReply> {
        let (by, trail) = (caller(&request)?, AuditDetails::of(&request));
        let asked = request.into_inner();
        let commit = Commit {
            text: asked.text,
            base: asked.base.map(Revision),
            rollback: asked.rollback,
            edits: asked.edits,
            comment: asked.comment,
            confirm_within: asked.confirm_within_ms.map(Duration::from_millis),
            validate_local: asked.validate_local,
            dry_run: asked.dry_run,
            resources: by.resources.clone(),
        };
        let trail = trail
            .filter(|_| !commit.dry_run)
            .inspect(|trail| trail.tell(String::new()));
        let reply = self
            .answer_within(
                MUTATION_TIMEOUT,
                self.node()?.commit(commit, by.to_string()),
            )
            .await?;
        if let Some(trail) = trail {
            trail.tell(format!(
                "({}, revision {})",
                reply.get_ref().outcome,
                reply.get_ref().revision
            ));
        }
        Ok(reply)
    }
}
