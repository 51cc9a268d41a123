//! The node's implementation of the `ops` backend traits.
//!
//! Queries go to [`crate::status`]. Requests that change state are in `configure`, `members` and `request`.

pub(crate) mod configure;
mod diagnostics;
pub(crate) mod error;
mod event_stream;
mod flows;
mod management;
mod members;
pub(crate) mod peer_rpc;
pub(crate) mod request;
mod retention;
pub(crate) mod startup;
mod web;

use std::sync::Arc;

use ops::ports::ReplyFuture;
use ops::{
    Commit, Drill, FibFilter, Header, MaintenanceAction, QuorumRecovery, RibFilter, SessionFilter,
    SwitchOver,
};
use proto::ops::{
    ClusterReply, CommitConfigReply, ConfigReply, DhcpReply, DrillReply, DropCandidatesReply,
    DropsReply, FibReply, HaDriftReply, HaExplainReply, HaHistoryReply, HaLinksReply, HaReply,
    InterfacesReply, LineageReply, MaintenanceReply, NeighborsReply, PeersReply, PlatformReply,
    ProcessorsReply, RedundancyGroupsReply, RestartRoutingReply, RibReply, RoutingReply,
    SessionsReply, Stat, SwitchoverReply, VersionReply, VrrpReply,
};
use runtime::MailboxSender;
use tracing::Instrument as _;
use types::stat::Family;

use crate::peer::rpc::PeerClient;
use crate::records::Records;
use crate::status::NodeView;
use crate::status::alarms::alarm_count;
use crate::status::cluster::answer_cluster;
use crate::status::dhcp::answer_dhcp;
use crate::status::drift::answer_drift;
use crate::status::explain::answer_explain;
use crate::status::ha::{answer_ha, await_role_status};
use crate::status::history::answer_history;
use crate::status::interfaces::answer_interfaces;
use crate::status::links::answer_links;
use crate::status::multicast::answer_multicast;
use crate::status::peers::answer_peers;
use crate::status::platform::answer_platform;
use crate::status::redundancy::answer_redundancy_groups;
use crate::status::routes::read_routes;
use crate::status::routing::answer_routing;
use crate::status::service_paths::answer_service_paths;
use crate::status::sessions::answer_sessions;
use crate::status::stats::answer_stats;
use crate::status::threads::answer_processors;
use crate::status::vrrp::answer_vrrp;
use crate::telemetry::Telemetry;
use crate::telemetry::collect::services::count_commit;
use crate::telemetry::spans::{commit_span, record_commit};
use configure::commit::{answer_config, commit_config};
use request::candidates::drop_candidates;
use request::drill::run_drill;
use request::force_quorum::force_quorum;
use request::maintenance::set_maintenance;
use request::routing::{clear_bgp, restart_routing};
use request::switchover::switch_over;

pub(crate) use diagnostics::capture::CaptureSlot;

/// Implements the backend traits of `ops`, and owns the command senders. Clones share their state.
#[derive(Clone)]
pub(crate) struct Api {
    pub(crate) view: NodeView,
    pub(crate) records: Records,
    pub(crate) peer: PeerClient,
    pub(crate) telemetry: Telemetry,
    pub(crate) drills: MailboxSender<crate::redundancy::drill::DrillJob>,
    pub(crate) routing_requests: MailboxSender<crate::routing::RoutingCommand>,
    /// Held for the duration of a switchover or drill.
    pub(crate) role_change_lock: Arc<tokio::sync::Mutex<()>>,
    /// Password checks run one at a time, because each is memory-intensive and a failure must be counted before the
    /// next check. The Unix socket and the network have separate authenticators, so that a remote client cannot lock an
    /// operator out of the shell.
    pub(crate) authenticators: [Arc<tokio::sync::Mutex<access::Authenticator>>; 2],
    pub(crate) pair_key: wire::PairKey,
    pub(crate) capture: CaptureSlot,
}

impl ops::Node for Api {
    fn members_port(&self) -> Option<&dyn ops::MembersPort> {
        Some(self)
    }

    fn flows_port(&self) -> Option<&dyn ops::FlowsPort> {
        Some(self)
    }

    fn management_port(&self) -> Option<&dyn ops::ManagementPort> {
        Some(self)
    }

    fn diagnostics_port(&self) -> Option<&dyn ops::DiagnosticsPort> {
        Some(self)
    }

    fn header(&self) -> Header {
        Header {
            node: self.view.site.node.clone(),
            router: self.view.site.router.clone(),
            unix_ms: self.view.clock.unix_millis(),
        }
    }

    fn ha(&self) -> ReplyFuture<'_, HaReply> {
        Box::pin(async {
            await_role_status(&self.view).await;
            Ok(answer_ha(&self.view))
        })
    }

    fn ha_drift(&self) -> ReplyFuture<'_, HaDriftReply> {
        Box::pin(async { Ok(answer_drift(&self.view)) })
    }

    fn ha_links(&self) -> ReplyFuture<'_, HaLinksReply> {
        Box::pin(async { Ok(answer_links(&self.view)) })
    }

    fn ha_explain(&self) -> ReplyFuture<'_, HaExplainReply> {
        Box::pin(answer_explain(&self.view))
    }

    fn ha_history(&self) -> ReplyFuture<'_, HaHistoryReply> {
        Box::pin(async { Ok(answer_history(&self.view)) })
    }

    fn vrrp(&self) -> ReplyFuture<'_, VrrpReply> {
        Box::pin(async { Ok(answer_vrrp(&self.view)) })
    }

    fn redundancy_groups(&self) -> ReplyFuture<'_, RedundancyGroupsReply> {
        Box::pin(async { Ok(answer_redundancy_groups(&self.view)) })
    }

    fn interfaces(&self) -> ReplyFuture<'_, InterfacesReply> {
        Box::pin(async { Ok(answer_interfaces(&self.view)) })
    }

    fn sessions(&self, filter: SessionFilter) -> ReplyFuture<'_, SessionsReply> {
        Box::pin(answer_sessions(&self.view, filter))
    }

    fn cluster(&self) -> ReplyFuture<'_, ClusterReply> {
        Box::pin(async { Ok(answer_cluster(&self.view)) })
    }

    fn fib(&self, filter: FibFilter) -> ReplyFuture<'_, FibReply> {
        Box::pin(read_routes(&self.view, move |routes| routes.fib(filter)))
    }

    fn rib(&self, filter: RibFilter) -> ReplyFuture<'_, RibReply> {
        Box::pin(read_routes(&self.view, move |routes| routes.rib(&filter)))
    }

    fn routing(&self) -> ReplyFuture<'_, RoutingReply> {
        Box::pin(async { Ok(answer_routing(&self.view)) })
    }

    fn clear_bgp(
        &self,
        neighbor: Option<std::net::IpAddr>,
        soft: bool,
        by: String,
    ) -> ReplyFuture<'_, proto::ops::ClearBgpReply> {
        Box::pin(async move { clear_bgp(self, neighbor, soft, &by).await })
    }

    fn restart_routing(&self, by: String) -> ReplyFuture<'_, RestartRoutingReply> {
        Box::pin(async move { restart_routing(self, &by) })
    }

    fn drops(&self) -> ReplyFuture<'_, DropsReply> {
        let drops = self.view.data_plane.status().drops();
        Box::pin(async {
            Ok(ops::view::drops(
                drops.into_iter().map(|drop| (drop.reason, drop.count)),
            ))
        })
    }

    fn config(&self, candidate: Option<String>) -> ReplyFuture<'_, ConfigReply> {
        Box::pin(async move { answer_config(&self.view, candidate.as_deref()) })
    }

    fn commit(&self, commit: Commit, by: String) -> ReplyFuture<'_, CommitConfigReply> {
        Box::pin(async move {
            let started = self.view.clock.now();
            let span = commit_span(&commit, &by);
            let reply = commit_config(self, commit, by)
                .instrument(span.clone())
                .await;
            record_commit(&span, reply.as_ref().ok());
            let reply = reply?;
            let (outcome, took) = (reply.outcome.as_str(), self.view.clock.now() - started);
            count_commit(&self.telemetry, outcome, took);
            Ok(reply)
        })
    }

    fn recover_quorum(&self, request: QuorumRecovery, by: String) -> ReplyFuture<'_, LineageReply> {
        Box::pin(force_quorum(self, request, by))
    }

    fn switch_over(&self, request: SwitchOver, by: String) -> ReplyFuture<'_, SwitchoverReply> {
        Box::pin(switch_over(self, request, by))
    }

    fn maintain(
        &self,
        request: MaintenanceAction,
        by: String,
    ) -> ReplyFuture<'_, MaintenanceReply> {
        Box::pin(set_maintenance(self, request, by))
    }

    fn drill(&self, request: Drill, by: String) -> ReplyFuture<'_, DrillReply> {
        Box::pin(run_drill(self, request, by))
    }

    fn drop_candidates(&self, names: Vec<String>) -> ReplyFuture<'_, DropCandidatesReply> {
        Box::pin(drop_candidates(self, names))
    }

    fn multicast(&self) -> ReplyFuture<'_, proto::ops::MulticastReply> {
        Box::pin(async { Ok(answer_multicast(&self.view)) })
    }

    fn dhcp(&self) -> ReplyFuture<'_, DhcpReply> {
        Box::pin(async { Ok(answer_dhcp(&self.view).await) })
    }

    fn neighbors(&self) -> ReplyFuture<'_, NeighborsReply> {
        Box::pin(async {
            let records = self.view.data_plane.status().neighbors();
            Ok(ops::view::neighbors(records, |giid| {
                self.view.interface_name(giid)
            }))
        })
    }

    fn processors(&self) -> ReplyFuture<'_, ProcessorsReply> {
        Box::pin(async { Ok(answer_processors(&self.view)) })
    }

    fn service_paths(&self) -> ReplyFuture<'_, proto::ops::ServicePathsReply> {
        Box::pin(async { Ok(answer_service_paths(&self.view)) })
    }

    fn peers(&self) -> ReplyFuture<'_, PeersReply> {
        Box::pin(async { Ok(answer_peers(&self.view)) })
    }

    fn stats(&self, family: Family) -> ReplyFuture<'_, Vec<Stat>> {
        Box::pin(async move { Ok(answer_stats(&self.view, family)) })
    }

    fn platform(&self) -> ReplyFuture<'_, PlatformReply> {
        Box::pin(answer_platform(&self.view))
    }

    fn version(&self) -> ReplyFuture<'_, VersionReply> {
        Box::pin(async {
            Ok(VersionReply {
                version: env!("CARGO_PKG_VERSION").to_owned(),
                uptime_ms: self.view.clock.now().as_nanos() / 1_000_000,
                alarms: alarm_count(&self.view),
                ..VersionReply::default()
            })
        })
    }
}
