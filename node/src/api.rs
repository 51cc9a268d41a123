//! What operators may ask of this node: the port of `ops`, filled with what the parts say.
//!
//! Everything but `order`, `switchover`, `drill`, `maintenance`, `configure` and a restart of routing only looks. Every answer is made from snapshots, so that no question can hold
//! up the node.

pub(crate) mod configure;
mod event_stream;
mod management;
mod members;
pub(crate) mod request;
mod retention;
pub(crate) mod startup;
pub(crate) mod web;

use std::sync::Arc;

use ::ha::Timeline;
use config::Valid;
use ops::ports::Answer;
use ops::{
    Commit, Drill, FibFilter, Header, Maintain, QuorumRecovery, RibFilter, SessionFilter,
    SwitchOver,
};
use proto::ops::{
    ClusterReply, CommitConfigReply, ConfigReply, DrillReply, DropCandidatesReply, DropsReply,
    FibReply, HaDriftReply, HaExplainReply, HaHistoryReply, HaLinksReply, HaReply, InterfacesReply,
    LineageReply, MaintenanceReply, NeighborsReply, PeersReply, PlatformReply, ProcessorsReply,
    RedundancyGroupsReply, RestartRoutingReply, RibReply, RoutingReply, SessionsReply, Stat,
    SwitchoverReply, VersionReply, VrrpReply,
};
use raft::Cluster;
use runtime::{Clock, Outlet};
use tokio::sync::watch;
use types::Giid;
use types::stat::Family;

use crate::configuration::running::Running;
use crate::health::Verdict;
use crate::monitoring::Oversight;
use crate::process::format;
use crate::process::site::Site;
use crate::process::threads::Census;
use crate::quorum;
use crate::redundancy::placement;
use crate::replication::divergence::Contradiction;
use crate::replication::drift::DriftStatus;
use crate::roles::Roles;
use crate::shutdown::Departure;

/// Where operators' questions are answered. Clones are the same.
#[derive(Clone)]
pub(crate) struct Desk {
    pub(crate) site: Site,
    pub(crate) clock: Clock,
    pub(crate) cluster: Cluster,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) roles: Roles,
    pub(crate) running: watch::Receiver<Running>,
    /// What the parts that cannot change while they run were made from.
    pub(crate) started_with: Arc<Valid>,
    pub(crate) verdict: watch::Receiver<Verdict>,
    pub(crate) drift: watch::Receiver<DriftStatus>,
    /// Of each redundancy group, in their order.
    pub(crate) films: Vec<watch::Receiver<Timeline>>,
    pub(crate) census: watch::Receiver<Census>,
    /// Empty while the router has one node.
    pub(crate) survivor: watch::Receiver<Option<quorum::View>>,
    /// Of each redundancy group, too.
    pub(crate) placements: Vec<watch::Receiver<placement::View>>,
    pub(crate) drills: Outlet<crate::redundancy::drill::Job>,
    pub(crate) routing: watch::Receiver<crate::routing::View>,
    pub(crate) routing_orders: Outlet<crate::routing::Order>,
    pub(crate) conditions: watch::Receiver<Vec<crate::redundancy::tracking::Found>>,
    /// Whoever wants the role to move has it for as long as that takes.
    pub(crate) turn: Arc<tokio::sync::Mutex<()>>,
    pub(crate) oversight: Oversight,
    pub(crate) web: ops::web::Web,
    pub(crate) telemetry: telemetry::Exporter,
    pub(crate) tally: telemetry::Tally,
    pub(crate) moves: crate::telemetry::Moves,
    /// What the kernel has last said of the machine, for monitoring systems.
    pub(crate) machine: watch::Sender<Vec<telemetry::Measure>>,
    /// One password is checked at a time: each takes memory, and counts before the next one is looked at.
    /// The socket has one and the network another, so that nobody there can lock an operator out of the shell.
    pub(crate) doorkeepers: [Arc<tokio::sync::Mutex<access::Authenticator>>; 2],
    pub(crate) pair_key: wire::PairKey,
}

impl Desk {
    /// What may make this node start again.
    pub(crate) fn contradiction(&self) -> Contradiction {
        Contradiction {
            clock: self.clock,
            role: self.roles.first().cloned(),
            state: self.cluster.state.clone(),
            drift: self.drift.clone(),
        }
    }

    /// What it has to do before it stops.
    pub(crate) fn departure(&self) -> Departure {
        Departure {
            roles: self.roles.clone(),
            is_alone: self.site.peer().is_none(),
            routing: (self.routing.clone(), self.routing_orders.clone()),
        }
    }

    /// The configuration in force.
    pub(crate) fn valid(&self) -> Arc<Valid> {
        Arc::clone(&self.running.borrow().valid)
    }

    /// The tiers of metrics that it enables.
    pub(crate) fn tiers(&self) -> Vec<types::retention::Retention> {
        let valid = self.valid();
        let router = valid.router(&self.site.router);
        router
            .map(|it| it.monitoring.retention.clone())
            .unwrap_or_default()
    }

    /// The operators' name of an interface; its number when the plan in force has none.
    pub(crate) fn interface_name(&self, giid: Giid) -> String {
        format::interface(&self.data_plane, giid)
    }

    pub(crate) fn unix_string(&self, at: types::Instant) -> String {
        self.clock.unix_nanos(at).to_string()
    }
}

impl ops::Node for Desk {
    fn members_port(&self) -> Option<&dyn ops::MembersPort> {
        Some(self)
    }

    fn management_port(&self) -> Option<&dyn ops::ManagementPort> {
        Some(self)
    }

    fn header(&self) -> Header {
        Header {
            node: self.site.node.clone(),
            router: self.site.router.clone(),
            unix_ms: self.clock.unix_millis(),
        }
    }

    fn ha(&self) -> Answer<'_, HaReply> {
        Box::pin(async {
            self.see_roles().await;
            Ok(self.answer_ha())
        })
    }

    fn ha_drift(&self) -> Answer<'_, HaDriftReply> {
        Box::pin(async { Ok(self.answer_drift()) })
    }

    fn ha_links(&self) -> Answer<'_, HaLinksReply> {
        Box::pin(async { Ok(self.answer_links()) })
    }

    fn ha_explain(&self) -> Answer<'_, HaExplainReply> {
        Box::pin(self.answer_explain())
    }

    fn ha_history(&self) -> Answer<'_, HaHistoryReply> {
        Box::pin(async { Ok(self.answer_history()) })
    }

    fn vrrp(&self) -> Answer<'_, VrrpReply> {
        Box::pin(async { Ok(self.answer_vrrp()) })
    }

    fn redundancy_groups(&self) -> Answer<'_, RedundancyGroupsReply> {
        Box::pin(async { Ok(self.answer_redundancy_groups()) })
    }

    fn interfaces(&self) -> Answer<'_, InterfacesReply> {
        Box::pin(async { Ok(self.answer_interfaces()) })
    }

    fn sessions(&self, filter: SessionFilter) -> Answer<'_, SessionsReply> {
        Box::pin(self.answer_sessions(filter))
    }

    fn cluster(&self) -> Answer<'_, ClusterReply> {
        Box::pin(async { Ok(self.answer_cluster()) })
    }

    fn fib(&self, filter: FibFilter) -> Answer<'_, FibReply> {
        Box::pin(self.read_routes(move |routes| routes.fib(filter)))
    }

    fn rib(&self, filter: RibFilter) -> Answer<'_, RibReply> {
        Box::pin(self.read_routes(move |routes| routes.rib(&filter)))
    }

    fn routing(&self) -> Answer<'_, RoutingReply> {
        Box::pin(async { Ok(self.answer_routing()) })
    }

    fn restart_routing(&self, by: String) -> Answer<'_, RestartRoutingReply> {
        Box::pin(async move { self.start_routing_anew(&by) })
    }

    fn drops(&self) -> Answer<'_, DropsReply> {
        let drops = self.data_plane.drops();
        Box::pin(async {
            Ok(ops::view::drops(
                drops.into_iter().map(|drop| (drop.reason, drop.count)),
            ))
        })
    }

    fn config(&self, candidate: Option<String>) -> Answer<'_, ConfigReply> {
        Box::pin(async move { self.answer_config(candidate.as_deref()) })
    }

    fn commit(&self, commit: Commit, by: String) -> Answer<'_, CommitConfigReply> {
        Box::pin(async move {
            let begun = self.clock.now();
            let reply = self.commit_config(commit, by.clone()).await?;
            let (outcome, took) = (reply.outcome.as_str(), self.clock.now() - begun);
            self.count_commit(outcome, took);
            if outcome == "committed" {
                self.trace_commit(types::Revision(reply.revision), &by, took);
            }
            Ok(reply)
        })
    }

    fn go_on(&self, order: QuorumRecovery, by: String) -> Answer<'_, LineageReply> {
        Box::pin(self.go_on_alone(order, by))
    }

    fn switch_over(&self, order: SwitchOver, by: String) -> Answer<'_, SwitchoverReply> {
        Box::pin(self.give_role_away(order, by))
    }

    fn maintain(&self, order: Maintain, by: String) -> Answer<'_, MaintenanceReply> {
        Box::pin(self.maintenance(order, by))
    }

    fn drill(&self, order: Drill, by: String) -> Answer<'_, DrillReply> {
        Box::pin(self.lend_role(order, by))
    }

    fn drop_candidates(&self, names: Vec<String>) -> Answer<'_, DropCandidatesReply> {
        Box::pin(self.forget(names))
    }

    fn neighbors(&self) -> Answer<'_, NeighborsReply> {
        Box::pin(async {
            let records = self.data_plane.neighbors();
            Ok(ops::view::neighbors(records, |giid| {
                self.interface_name(giid)
            }))
        })
    }

    fn processors(&self) -> Answer<'_, ProcessorsReply> {
        Box::pin(async { Ok(self.answer_processors()) })
    }

    fn peers(&self) -> Answer<'_, PeersReply> {
        Box::pin(async { Ok(self.answer_peers()) })
    }

    fn stats(&self, family: Family) -> Answer<'_, Vec<Stat>> {
        Box::pin(async move { Ok(self.answer_stats(family)) })
    }

    fn platform(&self) -> Answer<'_, PlatformReply> {
        Box::pin(self.answer_platform())
    }

    fn version(&self) -> Answer<'_, VersionReply> {
        Box::pin(async {
            Ok(VersionReply {
                version: env!("CARGO_PKG_VERSION").to_owned(),
                uptime_ms: self.clock.now().as_nanos() / 1_000_000,
                alarms: self.alarm_count(),
                ..VersionReply::default()
            })
        })
    }
}
