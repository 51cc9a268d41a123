//! The `Operator` gRPC service. Passes each call to the backend with a timeout and adds the reply header.

use std::time::Duration;

use proto::HasReplyHeader;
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
use crate::auth::audit::{AuditDetails, audit_request, caller};
use crate::backend::ports::{
    ApiError, Commit, MaintenanceAction, Node, QuorumRecovery, ReplyFuture, SwitchOver,
};
use crate::backend::slot::NodeSlot;
use crate::query::stats::Selection;
use crate::query::view::{FibFilter, SessionFilter};

/// Timeout of a read-only call. It is short because a user is waiting, and calls must not pile up behind a stuck
/// subsystem.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout of a mutating call: the control group tries to commit for five seconds, and then the node applies the
/// change.
pub(crate) const MUTATION_TIMEOUT: Duration = Duration::from_secs(12);

/// Timeout of a drill: the peer detects the simulated failure, stays active for ten seconds and hands the role back.
const DRILL_TIMEOUT: Duration = Duration::from_secs(29);

/// Maximum size of a request: the largest configuration, plus space for the other fields.
pub(crate) const MAX_REQUEST_BYTES: usize = MAX_CONFIGURATION_BYTES + 64 * 1024;

pub(crate) type Reply<T> = Result<Response<T>, Status>;

pub(crate) struct Api {
    pub(crate) slot: NodeSlot,
}

impl Api {
    pub(crate) fn node(&self) -> Result<&dyn Node, Status> {
        self.slot.node()
    }

    pub(crate) async fn await_query<T: HasReplyHeader>(
        &self,
        call: ReplyFuture<'_, T>,
    ) -> Reply<T> {
        let late = |_| ApiError::TimedOut {
            part: "node",
            waited: QUERY_TIMEOUT,
        };
        let answered = tokio::time::timeout(QUERY_TIMEOUT, call)
            .await
            .map_err(late)
            .flatten();
        self.reply(answered)
    }

    /// Awaits a mutating call for up to `timeout`. A timeout gives `OutcomeUnknown`, because the change may still
    /// complete.
    pub(crate) async fn await_mutation<T: HasReplyHeader>(
        &self,
        timeout: Duration,
        call: ReplyFuture<'_, T>,
    ) -> Reply<T> {
        let late = |_| ApiError::OutcomeUnknown {
            reason: format!("the node did not report the outcome within {timeout:?}"),
        };
        let answered = tokio::time::timeout(timeout, call).await;
        self.reply(answered.map_err(late).flatten())
    }

    fn reply<T: HasReplyHeader>(&self, answered: Result<T, ApiError>) -> Reply<T> {
        let mut reply = answered.map_err(|error| error::status(&error))?;
        reply.set_stamp(self.node()?.header().stamp());
        Ok(Response::new(reply))
    }
}

#[tonic::async_trait]
impl Operator for Api {
    async fn show_ha(&self, _: Request<ShowHaRequest>) -> Reply<HaReply> {
        self.await_query(self.node()?.ha()).await
    }

    async fn show_ha_drift(&self, _: Request<ShowHaDriftRequest>) -> Reply<HaDriftReply> {
        self.await_query(self.node()?.ha_drift()).await
    }

    async fn show_ha_links(&self, _: Request<ShowHaLinksRequest>) -> Reply<HaLinksReply> {
        self.await_query(self.node()?.ha_links()).await
    }

    async fn show_ha_explain(&self, _: Request<ShowHaExplainRequest>) -> Reply<HaExplainReply> {
        self.await_query(self.node()?.ha_explain()).await
    }

    async fn show_ha_history(&self, _: Request<ShowHaHistoryRequest>) -> Reply<HaHistoryReply> {
        self.await_query(self.node()?.ha_history()).await
    }

    async fn show_vrrp(&self, _: Request<ShowVrrpRequest>) -> Reply<VrrpReply> {
        self.await_query(self.node()?.vrrp()).await
    }

    async fn show_redundancy_groups(
        &self,
        _: Request<ShowRedundancyGroupsRequest>,
    ) -> Reply<RedundancyGroupsReply> {
        self.await_query(self.node()?.redundancy_groups()).await
    }

    async fn show_interfaces(&self, _: Request<ShowInterfacesRequest>) -> Reply<InterfacesReply> {
        self.await_query(self.node()?.interfaces()).await
    }

    async fn show_sessions(&self, request: Request<ShowSessionsRequest>) -> Reply<SessionsReply> {
        let filter = SessionFilter::try_from(request.into_inner())
            .map_err(|error| error::invalid(&error))?;
        self.await_query(self.node()?.sessions(filter)).await
    }

    async fn show_cluster(&self, _: Request<ShowClusterRequest>) -> Reply<ClusterReply> {
        self.await_query(self.node()?.cluster()).await
    }

    async fn show_fib(&self, request: Request<ShowFibRequest>) -> Reply<FibReply> {
        let filter = FibFilter::try_from(request.into_inner());
        let filter = filter.map_err(|error| error::invalid(&error))?;
        self.await_query(self.node()?.fib(filter)).await
    }

    async fn show_rib(&self, request: Request<ShowRibRequest>) -> Reply<RibReply> {
        self.await_query(self.node()?.rib(request.into_inner().into()))
            .await
    }

    async fn show_routing(&self, _: Request<ShowRoutingRequest>) -> Reply<RoutingReply> {
        self.await_query(self.node()?.routing()).await
    }

    async fn clear_bgp(
        &self,
        request: Request<proto::ops::ClearBgpRequest>,
    ) -> Reply<proto::ops::ClearBgpReply> {
        let by = audit_request(&request)?;
        let proto::ops::ClearBgpRequest { neighbor, soft } = request.into_inner();
        let neighbor = match neighbor.as_str() {
            all if all.eq_ignore_ascii_case("all") => None,
            address => Some(address.parse().map_err(|_| {
                Status::invalid_argument("neighbor must be an IP address or 'all'")
            })?),
        };
        self.await_query(self.node()?.clear_bgp(neighbor, soft, by))
            .await
    }

    async fn restart_routing(
        &self,
        request: Request<RestartRoutingRequest>,
    ) -> Reply<RestartRoutingReply> {
        self.await_query(self.node()?.restart_routing(audit_request(&request)?))
            .await
    }

    async fn show_drops(&self, _: Request<ShowDropsRequest>) -> Reply<DropsReply> {
        self.await_query(self.node()?.drops()).await
    }

    async fn show_config(&self, request: Request<ShowConfigRequest>) -> Reply<ConfigReply> {
        let candidate = request.into_inner().candidate;
        self.await_query(self.node()?.config(candidate)).await
    }

    async fn show_multicast(
        &self,
        _: Request<proto::ops::ShowMulticastRequest>,
    ) -> Reply<proto::ops::MulticastReply> {
        self.await_query(self.node()?.multicast()).await
    }

    async fn show_dhcp(&self, _: Request<ShowDhcpRequest>) -> Reply<DhcpReply> {
        self.await_query(self.node()?.dhcp()).await
    }

    async fn show_neighbors(&self, _: Request<ShowNeighborsRequest>) -> Reply<NeighborsReply> {
        self.await_query(self.node()?.neighbors()).await
    }

    async fn show_peers(&self, _: Request<ShowPeersRequest>) -> Reply<PeersReply> {
        self.await_query(self.node()?.peers()).await
    }

    async fn show_service_paths(
        &self,
        _: Request<proto::ops::ShowServicePathsRequest>,
    ) -> Reply<proto::ops::ServicePathsReply> {
        self.await_query(self.node()?.service_paths()).await
    }

    async fn show_processors(&self, _: Request<ShowProcessorsRequest>) -> Reply<ProcessorsReply> {
        self.await_query(self.node()?.processors()).await
    }

    async fn show_stats(&self, request: Request<ShowStatsRequest>) -> Reply<StatsReply> {
        let by = caller(&request)?;
        let selection = Selection::parse(&request.into_inner().words)
            .map_err(|error| error::invalid(&error))?;
        let call = self.node()?.stats(selection.family);
        let answer = async move {
            let mut stats = call.await?;
            let cleared_unix_ms =
                self.slot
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
        self.await_query(Box::pin(answer)).await
    }

    async fn show_platform(&self, _: Request<ShowPlatformRequest>) -> Reply<PlatformReply> {
        self.await_query(self.node()?.platform()).await
    }

    async fn show_version(&self, _: Request<ShowVersionRequest>) -> Reply<VersionReply> {
        self.await_query(self.node()?.version()).await
    }

    async fn survive_cluster(
        &self,
        request: Request<SurviveClusterRequest>,
    ) -> Reply<LineageReply> {
        let what = if request.get_ref().force {
            QuorumRecovery::ForceQuorumDespitePeer
        } else {
            QuorumRecovery::ForceQuorum
        };
        let call = self.node()?.recover_quorum(what, audit_request(&request)?);
        self.await_mutation(MUTATION_TIMEOUT, call).await
    }

    async fn thaw_cluster(&self, request: Request<ThawClusterRequest>) -> Reply<LineageReply> {
        let by = audit_request(&request)?;
        let call = self.node()?.recover_quorum(QuorumRecovery::Unfreeze, by);
        self.await_mutation(MUTATION_TIMEOUT, call).await
    }

    async fn switchover(&self, request: Request<SwitchoverRequest>) -> Reply<SwitchoverReply> {
        let by = audit_request(&request)?;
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
        let call = self.node()?.switch_over(what, by);
        self.await_mutation(MUTATION_TIMEOUT, call).await
    }

    async fn maintain(&self, request: Request<MaintenanceRequest>) -> Reply<MaintenanceReply> {
        let by = audit_request(&request)?;
        let MaintenanceRequest {
            end,
            time_ms,
            why,
            force,
        } = request.into_inner();
        let what = if end {
            MaintenanceAction::End
        } else {
            let time = Duration::from_millis(time_ms);
            MaintenanceAction::Start { time, why, force }
        };
        // The change is committed by the control group first.
        let call = self.node()?.maintain(what, by);
        self.await_mutation(MUTATION_TIMEOUT, call).await
    }

    async fn drill(&self, request: Request<DrillRequest>) -> Reply<DrillReply> {
        let by = audit_request(&request)?;
        let what =
            super::drill::parse_drill(request.into_inner()).map_err(Status::invalid_argument)?;
        let call = self.node()?.drill(what, by);
        self.await_mutation(DRILL_TIMEOUT, call).await
    }

    async fn drop_candidates(
        &self,
        request: Request<DropCandidatesRequest>,
    ) -> Reply<DropCandidatesReply> {
        audit_request(&request)?;
        let names = request.into_inner().names;
        self.await_mutation(MUTATION_TIMEOUT, self.node()?.drop_candidates(names))
            .await
    }

    async fn commit_config(
        &self,
        request: Request<CommitConfigRequest>,
    ) -> Reply<CommitConfigReply> {
        let (by, details) = (caller(&request)?, AuditDetails::of(&request));
        let call = request.into_inner();
        let commit = Commit {
            text: call.text,
            base: call.base.map(Revision),
            rollback: call.rollback,
            edits: call.edits,
            comment: call.comment,
            confirm_within: call.confirm_within_ms.map(Duration::from_millis),
            validate_local: call.validate_local,
            dry_run: call.dry_run,
            resources: by.resources.clone(),
        };
        let details = details
            .filter(|_| !commit.dry_run)
            .inspect(|details| details.set(String::new()));
        let reply = self
            .await_mutation(
                MUTATION_TIMEOUT,
                self.node()?.commit(commit, by.to_string()),
            )
            .await?;
        if let Some(details) = details {
            details.set(format!(
                "({}, revision {})",
                reply.get_ref().outcome,
                reply.get_ref().revision
            ));
        }
        Ok(reply)
    }
}
