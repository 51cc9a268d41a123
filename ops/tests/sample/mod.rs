//! A mock node that answers like the two-node site in the manual.
//!
//! `ops/cli/tests` includes this file too, so that client and server tests use the same data.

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

use ops::{
    ApiError, Commit, Drill, Header, MaintenanceAction, Node, QuorumRecovery, ReplyFuture,
    SessionFilter, SwitchOver, view,
};
use proto::ops::{
    ClusterReply, CommitConfigReply, ConfigReply, DhcpReply, DrillReply, DropCandidatesReply,
    DropsReply, FailedCheck, FibReply, HaDriftReply, HaExplainReply, HaHistoryReply, HaLinksReply,
    HaReply, Interface, InterfacesReply, LineageReply, MaintenanceReply, NeighborsReply,
    PeersReply, PlatformReply, Processor, ProcessorsReply, RedundancyGroupsReply, SessionsReply,
    Stat, SwitchoverReply, VersionReply, VrrpReply,
};
use types::stat::Family;
use types::{Direction, DropReason, Giid, MacAddr, NeighborRecord, SessionId, Volume};

use pages::{cluster, commit_of, drift, ha, interface, platform, session};

/// The mock node's fixed time: Sat 2026-11-21 10:40:12.000 UTC.
pub(crate) const NOW_MS: u64 = 1_795_257_612_000;

/// A mock node with fixed replies.
pub(crate) struct SampleNode {
    /// If set, the error that the cluster query returns.
    pub(crate) cluster: Option<ApiError>,
    /// The number of sessions in the table. Each has its own port.
    pub(crate) sessions: u16,
}

impl Default for SampleNode {
    fn default() -> Self {
        Self {
            cluster: None,
            sessions: 2,
        }
    }
}

impl Node for SampleNode {
    fn diagnostics_port(&self) -> Option<&dyn ops::DiagnosticsPort> {
        Some(self)
    }

    fn flows_port(&self) -> Option<&dyn ops::FlowsPort> {
        Some(self)
    }

    fn members_port(&self) -> Option<&dyn ops::MembersPort> {
        Some(self)
    }

    fn management_port(&self) -> Option<&dyn ops::ManagementPort> {
        Some(self)
    }

    fn header(&self) -> Header {
        Header {
            node: "b".to_owned(),
            router: "branch".to_owned(),
            unix_ms: NOW_MS,
        }
    }

    fn ha(&self) -> ReplyFuture<'_, HaReply> {
        Box::pin(async { Ok(ha()) })
    }

    fn ha_drift(&self) -> ReplyFuture<'_, HaDriftReply> {
        Box::pin(async { Ok(drift()) })
    }

    fn ha_links(&self) -> ReplyFuture<'_, HaLinksReply> {
        Box::pin(async { Ok(redundancy::ha_links()) })
    }

    fn ha_explain(&self) -> ReplyFuture<'_, HaExplainReply> {
        Box::pin(async { Ok(redundancy::ha_explain()) })
    }

    fn ha_history(&self) -> ReplyFuture<'_, HaHistoryReply> {
        Box::pin(async { Ok(redundancy::ha_history()) })
    }

    fn vrrp(&self) -> ReplyFuture<'_, VrrpReply> {
        Box::pin(async { Ok(redundancy::vrrp()) })
    }

    fn redundancy_groups(&self) -> ReplyFuture<'_, RedundancyGroupsReply> {
        Box::pin(async { Ok(redundancy::redundancy_groups()) })
    }

    fn interfaces(&self) -> ReplyFuture<'_, InterfacesReply> {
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
            gateways: vec!["192.0.2.254".to_owned()],
            tx_errors: 0,
        }];
        Box::pin(async {
            Ok(InterfacesReply {
                interfaces,
                ..InterfacesReply::default()
            })
        })
    }

    fn sessions(&self, filter: SessionFilter) -> ReplyFuture<'_, SessionsReply> {
        let records = (1..=self.sessions).map(|number| session(u128::from(number), number));
        let records = records.chain(filter.by_peer.then(peers::session));
        let mut selection = view::Selection::new(filter);
        records
            .zip(1..)
            .for_each(|(it, n)| selection.offer(it, n * 640_000));
        let volume = |SessionId(number), direction| {
            let packets = match direction {
                Direction::Forward => 12,
                Direction::Reverse => 1_000,
            };
            // Only the first session has counters, as if the others had just ended.
            (number == 1).then_some(Volume {
                packets,
                bytes: packets * 60,
            })
        };
        let reply = selection.reply(NOW_MS, interface, volume);
        Box::pin(async move { Ok(reply) })
    }

    fn cluster(&self) -> ReplyFuture<'_, ClusterReply> {
        let answer = match &self.cluster {
            Some(broken) => Err(broken.clone()),
            None => Ok(cluster()),
        };
        Box::pin(async { answer })
    }

    fn fib(&self, filter: ops::FibFilter) -> ReplyFuture<'_, FibReply> {
        Box::pin(async move { Ok(routing::fib(filter)) })
    }

    fn rib(&self, _: ops::RibFilter) -> ReplyFuture<'_, proto::ops::RibReply> {
        Box::pin(async { Ok(routing::rib()) })
    }

    fn routing(&self) -> ReplyFuture<'_, proto::ops::RoutingReply> {
        Box::pin(async { Ok(routing::stack()) })
    }

    fn clear_bgp(
        &self,
        neighbor: Option<std::net::IpAddr>,
        soft: bool,
        _: String,
    ) -> ReplyFuture<'_, proto::ops::ClearBgpReply> {
        let neighbors = neighbor.iter().map(ToString::to_string).collect();
        Box::pin(async move {
            Ok(proto::ops::ClearBgpReply {
                neighbors,
                soft,
                ..Default::default()
            })
        })
    }

    fn restart_routing(&self, _: String) -> ReplyFuture<'_, proto::ops::RestartRoutingReply> {
        Box::pin(async { Ok(routing::restarted()) })
    }

    fn service_paths(&self) -> ReplyFuture<'_, proto::ops::ServicePathsReply> {
        Box::pin(async { Ok(service_paths::reply()) })
    }

    fn peers(&self) -> ReplyFuture<'_, PeersReply> {
        Box::pin(async { Ok(peers::reply()) })
    }

    fn drops(&self) -> ReplyFuture<'_, DropsReply> {
        let counts = [(DropReason::Standby, 0), (DropReason::NoRoute, 12)];
        Box::pin(async move { Ok(view::drops(counts)) })
    }

    fn config(&self, candidate: Option<String>) -> ReplyFuture<'_, ConfigReply> {
        let (revision, name) = match candidate.as_deref() {
            None => (3, "lab"),
            Some("a-r4") => (4, "lost"),
            Some(_) => {
                let missing = "candidate of this name";
                return Box::pin(async move { Err(ApiError::NotYetAvailable { missing }) });
            }
        };
        let text = format!("config\n    authority\n        name {name}\n    exit\nexit\n");
        Box::pin(async move {
            Ok(ConfigReply {
                revision,
                text,
                author: "uid 1000".to_owned(),
                at_unix_ms: Some(NOW_MS - 60_000),
                committed_revision: 3,
                candidate,
                ..ConfigReply::default()
            })
        })
    }

    /// The outcome depends on the base revision. The latest is 3, and only a caller identified by uid can commit.
    fn commit(&self, commit: Commit, by: String) -> ReplyFuture<'_, CommitConfigReply> {
        let base = commit.base.map_or(3, |base| base.0);
        let reply = CommitConfigReply {
            base,
            ..CommitConfigReply::default()
        };
        let answer = match base {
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
                in_force: commit.text.contains("vrid  10"),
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
                    .map(commit_of)
                    .collect(),
                ..reply
            }),
        };
        Box::pin(async { answer })
    }

    fn recover_quorum(&self, request: QuorumRecovery, by: String) -> ReplyFuture<'_, LineageReply> {
        let answer = match request {
            QuorumRecovery::ForceQuorumDespitePeer if by.starts_with("uid ") => Ok(LineageReply {
                generation: 3,
                founder: "b".to_owned(),
                config_revision: 3,
                ..LineageReply::default()
            }),
            QuorumRecovery::ForceQuorumDespitePeer | QuorumRecovery::Unfreeze => {
                Err(ApiError::Refused {
                    reason: "this node has not frozen".to_owned(),
                })
            }
            QuorumRecovery::ForceQuorum => Err(ApiError::NeedsForce {
                reason: "the peer is heard on ha0".to_owned(),
            }),
        };
        Box::pin(async { answer })
    }

    fn switch_over(&self, request: SwitchOver, by: String) -> ReplyFuture<'_, SwitchoverReply> {
        let answer = if request.force || request.dry_run {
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
        };
        Box::pin(async { answer })
    }

    fn maintain(
        &self,
        request: MaintenanceAction,
        by: String,
    ) -> ReplyFuture<'_, MaintenanceReply> {
        let answer = match request {
            MaintenanceAction::End => Ok(MaintenanceReply::default()),
            MaintenanceAction::Start { force: false, .. } => Err(ApiError::NeedsForce {
                reason: "node a is in maintenance, by uid 0".to_owned(),
            }),
            MaintenanceAction::Start { time, .. } => Ok(MaintenanceReply {
                until_unix_ms: u64::try_from(time.as_millis()).ok(),
                to: by.starts_with("uid ").then(|| "a".to_owned()),
                taken_after_us: Some(312),
                ..MaintenanceReply::default()
            }),
        };
        Box::pin(async { answer })
    }

    fn drill(&self, request: Drill, by: String) -> ReplyFuture<'_, DrillReply> {
        Box::pin(async move {
            Ok(DrillReply {
                to: "a".to_owned(),
                taken_after_us: 312,
                returned_after_us: 1_004,
                away_ms: if by.starts_with("uid ") { 10_432 } else { 0 },
                sessions_before: 2,
                sessions_after: 3,
                played_dead: request.kind == ops::DrillKind::NodeFailure,
                ..DrillReply::default()
            })
        })
    }

    fn drop_candidates(&self, names: Vec<String>) -> ReplyFuture<'_, DropCandidatesReply> {
        Box::pin(async {
            Ok(DropCandidatesReply {
                names,
                ..DropCandidatesReply::default()
            })
        })
    }

    fn multicast(&self) -> ReplyFuture<'_, proto::ops::MulticastReply> {
        Box::pin(async { Ok(multicast::reply()) })
    }

    fn dhcp(&self) -> ReplyFuture<'_, DhcpReply> {
        Box::pin(async { Ok(dhcp::reply()) })
    }

    fn neighbors(&self) -> ReplyFuture<'_, NeighborsReply> {
        let record = NeighborRecord {
            interface: Giid(2),
            ip: [198, 51, 100, 254].into(),
            mac: MacAddr([2, 0, 0, 0, 0, 0xfe]),
        };
        Box::pin(async move { Ok(view::neighbors([record], interface)) })
    }

    fn processors(&self) -> ReplyFuture<'_, ProcessorsReply> {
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
        Box::pin(async {
            Ok(ProcessorsReply {
                processors,
                average_percent: 12.5,
                ..ProcessorsReply::default()
            })
        })
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the mock has only these two families"
    )]
    fn stats(&self, family: Family) -> ReplyFuture<'_, Vec<Stat>> {
        let stat = |metric: &str, thread: &str, value| Stat {
            metric: metric.to_owned(),
            labels: vec!["highway".to_owned(), thread.to_owned()],
            value,
        };
        let stats = match family {
            Family::Threads => vec![
                stat("queue total", "SessionProc-00", 8_355_742.0),
                stat("cpu usage", "SessionProc-01", 55.0),
                stat("cpu usage", "SessionProc-00", 61.84),
            ],
            Family::InternalApplication => vec![Stat {
                metric: "sent-timeout".to_owned(),
                labels: vec!["Service Area".to_owned()],
                value: 0.0,
            }],
            _ => Vec::new(),
        };
        Box::pin(async { Ok(stats) })
    }

    fn platform(&self) -> ReplyFuture<'_, PlatformReply> {
        Box::pin(async { Ok(platform()) })
    }

    fn version(&self) -> ReplyFuture<'_, VersionReply> {
        let reply = VersionReply {
            version: "0.1.0".to_owned(),
            uptime_ms: 93_784_000,
            alarms: 1,
            ..VersionReply::default()
        };
        Box::pin(async { Ok(reply) })
    }
}
