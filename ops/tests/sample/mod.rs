//! A mock node that answers like the two-node site in the manual.
//!
//! `ops/cli/tests` includes this file too, so that client and server tests use the same data.

mod appliance;
mod dhcp;
mod diagnostics;
mod flows;
mod management;
mod members;
mod multicast;
mod pages;
mod peers;
mod redundancy;
mod routing;
mod service_paths;
mod site;
mod tunnels;
mod uplinks;

use std::sync::Arc;

use ops::{
    ApiError, CallContext, CommitParams, FailoverDrillParams, FibFilter, Handler, Handlers, Node,
    RelayedCall, RelayedReply, ReplyFuture, ReplyMetadata, SessionFilter, view,
};
use proto::call::Call;
use proto::ops::{
    ActorStatus, ClearBgpReply, ClearBgpRequest, ClearStatsRequest, CommitConfigReply,
    CommitConfigRequest, ConfigReply, DrillReply, DrillRequest, DropCandidatesReply,
    DropCandidatesRequest, DropsReply, FailedCheck, Interface, InterfacesReply, LineageReply,
    MaintenanceReply, MaintenanceRequest, NeighborsReply, Processor, ProcessorsReply, Report,
    RestartRoutingRequest, SessionsReply, ShowClusterRequest, ShowConfigRequest, ShowDhcpRequest,
    ShowDropsRequest, ShowFibRequest, ShowHaDriftRequest, ShowHaExplainRequest,
    ShowHaHistoryRequest, ShowHaLinksRequest, ShowHaRequest, ShowInterfacesRequest,
    ShowMulticastRequest, ShowNeighborsRequest, ShowPeersRequest, ShowPlatformRequest,
    ShowProcessorsRequest, ShowRedundancyGroupsRequest, ShowRibRequest, ShowRoutingRequest,
    ShowServicePathsRequest, ShowSessionsRequest, ShowStatsRequest, ShowVersionRequest,
    ShowVrrpRequest, Stat, SurviveClusterRequest, SwitchoverReply, SwitchoverRequest,
    ThawClusterRequest, VersionReply,
};
use types::access::{Caller, Credentials};
use types::stat::MetricFamily;
use types::{Direction, DropReason, Giid, MacAddr, NeighborRecord, SessionId, TrafficCounts};

use pages::{
    cluster_reply, ha_drift_reply, ha_reply, interface_name, platform_reply, sample_commit,
    sample_session,
};

/// The mock node's fixed time: Sat 2026-11-21 10:40:12.000 UTC.
pub(crate) const NOW_MS: u64 = 1_795_257_612_000;

/// A mock node with fixed replies.
pub(crate) struct SampleNode {
    /// If set, the error that the cluster query returns.
    pub(crate) cluster_query_error: Option<ApiError>,
    /// The number of sessions in the table. Each has its own port.
    pub(crate) session_count: u16,
}

impl Default for SampleNode {
    fn default() -> Self {
        Self {
            cluster_query_error: None,
            session_count: 2,
        }
    }
}

/// An API handler that answers a call with a closure.
struct ClosureHandler<F>(F);

impl<C: Call, F> Handler<C> for ClosureHandler<F>
where
    F: Fn(C, &CallContext) -> Result<C::Reply, ApiError> + Send + Sync + 'static,
{
    async fn handle(&self, request: C, call: &CallContext) -> Result<C::Reply, ApiError> {
        self.0(request, call)
    }
}

/// The mock node's API handlers. A call needs one only if a test makes it.
#[derive(Default)]
struct MockHandlers(Handlers);

impl MockHandlers {
    fn register<C: Call>(
        &mut self,
        answer: impl Fn(C, &CallContext) -> Result<C::Reply, ApiError> + Send + Sync + 'static,
    ) {
        self.0.add::<C>(Arc::new(ClosureHandler(answer)));
    }
}

impl Node for SampleNode {
    fn handlers(node: &Arc<Self>) -> Handlers {
        let mut calls = MockHandlers::default();
        add_query_handlers(&mut calls, node);
        add_mutation_handlers(&mut calls);
        diagnostics::add_handlers(&mut calls);
        flows::add_handlers(&mut calls);
        management::add_handlers(&mut calls);
        members::add_handlers(&mut calls);
        calls.0.add::<ShowStatsRequest>(Arc::clone(node));
        calls.0.add::<ClearStatsRequest>(Arc::clone(node));
        calls.0
    }

    fn reply_metadata(&self) -> ReplyMetadata {
        ReplyMetadata {
            node_name: "b".to_owned(),
            router: "branch".to_owned(),
            unix_ms: NOW_MS,
        }
    }

    fn authenticate(&self, uid: u32, _: Credentials) -> ReplyFuture<'_, Caller> {
        Box::pin(async move { Ok(Caller::administrator(format!("uid {uid}"))) })
    }

    fn write_audit_log(&self, _: &str, _: &str, _: Option<&str>) {}

    fn flush_audit_log(&self) -> std::pin::Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async {})
    }

    fn relay_call_to_peer(&self, node: String, _: RelayedCall) -> ReplyFuture<'_, RelayedReply> {
        Box::pin(async move { Err(ApiError::refused(format!("node {node} cannot be asked"))) })
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the mock has only these two families"
    )]
    fn stats(&self, family: MetricFamily) -> Vec<Stat> {
        let stat = |metric: &str, thread: &str, value| Stat {
            metric: metric.to_owned(),
            labels: vec!["highway".to_owned(), thread.to_owned()],
            value,
        };
        match family {
            MetricFamily::Threads => vec![
                stat("queue total", "SessionProc-00", 8_355_742.0),
                stat("cpu usage", "SessionProc-01", 55.0),
                stat("cpu usage", "SessionProc-00", 61.84),
            ],
            MetricFamily::InternalApplication => vec![Stat {
                metric: "sent-timeout".to_owned(),
                labels: vec!["Service Area".to_owned()],
                value: 0.0,
            }],
            _ => Vec::new(),
        }
    }

    fn custom_metric_reports(&self) -> Vec<Report> {
        Vec::new()
    }
}

fn add_query_handlers(calls: &mut MockHandlers, node: &SampleNode) {
    let (count, broken) = (node.session_count, node.cluster_query_error.clone());
    calls.register(|_: ShowHaRequest, _| Ok(ha_reply()));
    calls.register(|_: ShowHaDriftRequest, _| Ok(ha_drift_reply()));
    calls.register(|_: ShowHaLinksRequest, _| Ok(redundancy::ha_links_reply()));
    calls.register(|_: ShowHaExplainRequest, _| Ok(redundancy::ha_explain_reply()));
    calls.register(|_: ShowHaHistoryRequest, _| Ok(redundancy::ha_history_reply()));
    calls.register(|_: ShowVrrpRequest, _| Ok(redundancy::vrrp_reply()));
    calls.register(|_: ShowRedundancyGroupsRequest, _| Ok(redundancy::redundancy_groups()));
    calls.register(|_: ShowInterfacesRequest, _| Ok(interfaces_reply()));
    calls.register(move |it: ShowSessionsRequest, _| {
        Ok(sessions_reply(
            count,
            it.try_into().map_err(ApiError::invalid)?,
        ))
    });
    calls.register(move |_: ShowClusterRequest, _| {
        broken.clone().map_or_else(|| Ok(cluster_reply()), Err)
    });
    calls.register(|it: ShowFibRequest, _| {
        FibFilter::try_from(it)
            .map(routing::fib_reply)
            .map_err(ApiError::invalid)
    });
    calls.register(|_: ShowRibRequest, _| Ok(routing::rib_reply()));
    calls.register(|_: ShowRoutingRequest, _| Ok(routing::routing_reply()));
    calls.register(|_: ShowServicePathsRequest, _| Ok(service_paths::service_paths_reply()));
    calls.register(|_: ShowPeersRequest, _| Ok(peers::peers_reply()));
    calls.register(|_: ShowDropsRequest, _| Ok(drops_reply()));
    calls.register(|it: ShowConfigRequest, _| config_reply(it.candidate));
    calls.register(|_: ShowMulticastRequest, _| Ok(multicast::multicast_reply()));
    calls.register(|_: ShowDhcpRequest, _| Ok(dhcp::dhcp_reply()));
    calls.register(|_: ShowNeighborsRequest, _| Ok(neighbors_reply()));
    calls.register(|_: ShowProcessorsRequest, _| Ok(processors_reply()));
    calls.register(|_: ShowPlatformRequest, _| Ok(platform_reply()));
    calls.register(|_: ShowVersionRequest, _| Ok(version_reply()));
}

fn add_mutation_handlers(calls: &mut MockHandlers) {
    calls.register(|_: proto::ops::ClearTunnelRoutesRequest, _| {
        Ok(routing::clear_tunnel_routes_reply())
    });
    calls.register(|it: ClearBgpRequest, _| Ok(clear_bgp_reply(it)));
    dhcp::add_request_handlers(calls);
    tunnels::add_handlers(calls);
    appliance::add_handlers(calls);
    site::add_handlers(calls);
    uplinks::add_handlers(calls);
    calls.register(|_: RestartRoutingRequest, _| Ok(routing::restart_routing_reply()));
    calls.register(|it: CommitConfigRequest, call| {
        commit_reply(
            &CommitParams::new(it, &call.caller),
            &call.caller.to_string(),
        )
    });
    calls.register(|it: SurviveClusterRequest, call| {
        force_quorum_reply(it.force, &call.caller.to_string())
    });
    calls.register(|_: ThawClusterRequest, _| Err(ApiError::refused("this node has not frozen")));
    calls.register(|it: SwitchoverRequest, call| switchover_reply(it, &call.caller.to_string()));
    calls.register(|it: MaintenanceRequest, call| maintenance_reply(&it, &call.caller.to_string()));
    calls.register(|it: DrillRequest, call| {
        Ok(failover_drill_reply(
            &it.try_into().map_err(ApiError::invalid)?,
            &call.caller.to_string(),
        ))
    });
    calls.register(|it: DropCandidatesRequest, _| Ok(drop_candidate_configs_reply(it.names)));
}

fn interfaces_reply() -> InterfacesReply {
    let interfaces = vec![Interface {
        name: "lan".to_owned(),
        device: "eth1".to_owned(),
        giid: 1,
        admin: "up".to_owned(),
        oper: "up".to_owned(),
        redundancy: "vrrp-active".to_owned(),
        mac: "00:00:5e:00:01:0a".to_owned(),
        addresses: vec!["192.0.2.1/24".to_owned(), "2001:db8:1::1/64".to_owned()],
        port: "raw".to_owned(),
        fast_path: "xdp".to_owned(),
        fast_path_missing: String::new(),
        fast_path_reason: String::new(),
        fast_path_packets: 987,
        port_reason: String::new(),
        rx_packets: 1000,
        rx_bytes: "64000".to_owned(),
        tx_packets: 990,
        tx_bytes: "63360".to_owned(),
        drops: 10,
        device_interface: "lan".to_owned(),
        vlan: 0,
        dhcp_client: false,
        gateways: vec!["192.0.2.254".to_owned()],
        tx_errors: 0,
    }];
    InterfacesReply {
        interfaces,
        ..InterfacesReply::default()
    }
}

fn sessions_reply(count: u16, filter: SessionFilter) -> SessionsReply {
    let records = (1..=count).map(|number| sample_session(u128::from(number), number));
    let records = records.chain(filter.svr_only.then(peers::sample_svr_session));
    let mut selection = view::SessionCollector::new(filter);
    records
        .zip(1..)
        .for_each(|(it, n)| selection.add_if_matching(it, n * 640_000));
    let volume = |SessionId(number), direction| {
        let packets = match direction {
            Direction::Forward => 12,
            Direction::Reverse => 1_000,
        };
        // Only the first session has counters, as if the others had just ended.
        (number == 1).then_some(TrafficCounts {
            packets,
            bytes: packets * 60,
        })
    };
    selection.into_reply(NOW_MS, interface_name, volume)
}

fn clear_bgp_reply(request: ClearBgpRequest) -> ClearBgpReply {
    ClearBgpReply {
        neighbors: Some(request.neighbor)
            .into_iter()
            .filter(|it| it != "all")
            .collect(),
        soft: request.soft,
        ..ClearBgpReply::default()
    }
}

fn drops_reply() -> DropsReply {
    let counts = [(DropReason::Standby, 0), (DropReason::NoRoute, 12)];
    view::drops_reply(counts)
}

fn config_reply(candidate: Option<String>) -> Result<ConfigReply, ApiError> {
    let (revision, name) = match candidate.as_deref() {
        None => (3, "lab"),
        Some("a-r4") => (4, "lost"),
        Some(_) => {
            let missing = "candidate of this name";
            return Err(ApiError::NotYetAvailable { missing });
        }
    };
    let text = format!("config\n    authority\n        name {name}\n    exit\nexit\n");
    Ok(ConfigReply {
        revision,
        text,
        author: "uid 1000".to_owned(),
        at_unix_ms: Some(NOW_MS - 60_000),
        committed_revision: 3,
        candidate,
        ..ConfigReply::default()
    })
}

/// The mock reply to a commit, which depends on the commit's base revision. The mock's latest revision is 3, and only
/// a caller that is identified by its Unix user ID can commit.
fn commit_reply(commit: &CommitParams, by: &str) -> Result<CommitConfigReply, ApiError> {
    let base = commit.base_revision.map_or(3, |base| base.0);
    let reply = CommitConfigReply {
        base,
        ..CommitConfigReply::default()
    };
    match base {
        3 if commit.dry_run => Ok(CommitConfigReply {
            outcome: "valid".to_owned(),
            changes: vec![proto::ops::ConfigChange {
                line: "config authority service web address 192.0.2.0/24".to_owned(),
                disturbs: "flow".to_owned(),
            }],
            change_count: 1,
            unchecked: Some("Node a has not checked it (it is not heard).".to_owned()),
            ..reply
        }),
        3 if by.starts_with("uid ") => Ok(CommitConfigReply {
            outcome: "committed".to_owned(),
            revision: 4,
            in_force: commit.config_text.contains("vrid  10"),
            after_restart: vec!["VRRP is another".to_owned()],
            ..reply
        }),
        99 => Err(ApiError::OutcomeUnknown {
            reason: "the control group did not answer within 5s".to_owned(),
        }),
        98 => Err(ApiError::Refused {
            reason: "the control group takes nothing; nothing was changed".to_owned(),
        }),
        _ => Ok(CommitConfigReply {
            outcome: "stale".to_owned(),
            revision: 3,
            since: (2..=3)
                .filter(|revision| *revision > base)
                .map(sample_commit)
                .collect(),
            ..reply
        }),
    }
}

fn force_quorum_reply(force: bool, by: &str) -> Result<LineageReply, ApiError> {
    if !force || !by.starts_with("uid ") {
        let reason = "the peer is heard on ha0".to_owned();
        return Err(ApiError::NeedsForce { reason });
    }
    Ok(LineageReply {
        generation: 3,
        founder: "b".to_owned(),
        config_revision: 3,
        ..LineageReply::default()
    })
}

fn switchover_reply(request: SwitchoverRequest, by: &str) -> Result<SwitchoverReply, ApiError> {
    if request.force || request.dry_run {
        Ok(SwitchoverReply {
            to: "a".to_owned(),
            dry_run: request.dry_run,
            sessions: 2,
            groups: request.group.into_iter().collect(),
            taken_after_us: (!request.dry_run && by.starts_with("uid ")).then_some(312),
            checks: vec![FailedCheck {
                caused_by: None,
                name: "witness".to_owned(),
                verdict: "degraded".to_owned(),
                found: "witness w is not heard".to_owned(),
                next_step: "start it".to_owned(),
            }],
            ..SwitchoverReply::default()
        })
    } else {
        Err(ApiError::NeedsForce {
            reason: "something would be lost: node a lacks sessions. Next: wait".to_owned(),
        })
    }
}

fn maintenance_reply(request: &MaintenanceRequest, by: &str) -> Result<MaintenanceReply, ApiError> {
    match (request.end, request.force) {
        (true, _) => Ok(MaintenanceReply::default()),
        (false, false) => Err(ApiError::NeedsForce {
            reason: "node a is in maintenance, by uid 0".to_owned(),
        }),
        (false, true) => Ok(MaintenanceReply {
            until_unix_ms: Some(request.time_ms),
            to: by.starts_with("uid ").then(|| "a".to_owned()),
            taken_after_us: Some(312),
            ..MaintenanceReply::default()
        }),
    }
}

fn failover_drill_reply(request: &FailoverDrillParams, by: &str) -> DrillReply {
    DrillReply {
        to: "a".to_owned(),
        taken_after_us: 312,
        returned_after_us: 1_004,
        away_ms: if by.starts_with("uid ") { 10_432 } else { 0 },
        sessions_before: 2,
        sessions_after: 3,
        played_dead: request.kind == ops::DrillKind::NodeFailure,
        ..DrillReply::default()
    }
}

fn drop_candidate_configs_reply(names: Vec<String>) -> DropCandidatesReply {
    DropCandidatesReply {
        names,
        ..DropCandidatesReply::default()
    }
}

fn neighbors_reply() -> NeighborsReply {
    let record = NeighborRecord {
        interface: Giid(2),
        ip: [198, 51, 100, 254].into(),
        mac: MacAddr([2, 0, 0, 0, 0, 0xfe]),
    };
    view::neighbors_reply([record], interface_name)
}

fn processors_reply() -> ProcessorsReply {
    let processor = |thread: &str, sessions, utilization_percent| Processor {
        thread: thread.to_owned(),
        sessions,
        packets: 500,
        forwarded: 101,
        handed_over: 6,
        queue_depth: 2,
        utilization_percent,
        peak_percent: 78.0,
    };
    let processors = vec![
        processor("SessionProc-00", 101, Some(12.5)),
        processor("SessionProc-01", 99, None),
    ];
    let actor = |name: &str, events, stalled_for_ms| ActorStatus {
        name: name.to_owned(),
        events,
        stalled_for_ms,
    };
    ProcessorsReply {
        processors,
        average_percent: 12.5,
        actors: vec![
            actor("health", 412, None),
            actor("routing", 17, Some(42_000)),
        ],
        ..ProcessorsReply::default()
    }
}

fn version_reply() -> VersionReply {
    VersionReply {
        version: "0.1.0".to_owned(),
        uptime_ms: 93_784_000,
        alarms: 1,
        ..VersionReply::default()
    }
}
