//! A populated cluster, and functions that send invalid input to its members.

#![allow(
    dead_code,
    unused_imports,
    reason = "each file of tests is a crate of its own and uses a part"
)]

mod cases;
mod damage;
mod invalid_rpc;
pub(crate) mod join_fixture;
mod snapshots;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use futures::StreamExt;
use proto::raft::{Header, Kind, Request};
use raft::test_support::{RpcFailure, Server};
use raft::{Cluster, GroupStatus, Health, MemberRole};
use raft_state::{Checksum, ControlCommand, ControlOutcome, Incarnation};
use tokio::runtime::Runtime;
use types::{NeighborRecord, NodeId, Revision};

pub(crate) use cases::deterministic_runner;
pub(crate) use damage::{Corruption, any_corruption};
pub(crate) use invalid_rpc::{RpcDefect, any_rpc_defect};

use crate::memory::mirror::{self, LeaderId, LogId, Vote, VoteReply, VoteRequest};
use crate::memory::{A, B, MemoryCluster, RecordedMessage, W, eventually, virtual_time_runtime};

/// The node that leads both Raft groups in an `RpcFixture`.
pub(crate) const LEADER: NodeId = B;
pub(crate) const FOLLOWER: NodeId = A;

/// The state of one Raft group on one member that invalid input must not change.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct ObservedRaftGroupState {
    pub(crate) health: Health,
    pub(crate) term: u64,
    pub(crate) vote: Vote,
    pub(crate) last_log_id: Option<LogId>,
    pub(crate) generation: u64,
    pub(crate) applied_index: u64,
    pub(crate) checksum: Checksum,
    pub(crate) members: Vec<(NodeId, MemberRole, Option<Incarnation>)>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct ObservedMemberState {
    pub(crate) control: ObservedRaftGroupState,
    pub(crate) state: ObservedRaftGroupState,
    pub(crate) revision: Revision,
}

pub(crate) struct RpcFixture {
    runtime: Runtime,
    members: MemoryCluster,
    /// Each member's state after setup, for comparison after each request.
    pub(crate) states_after_setup: BTreeMap<NodeId, ObservedMemberState>,
}

impl RpcFixture {
    /// Creates a cluster that has been through elections, log entries, snapshots and a member's restart.
    pub(crate) fn new() -> Self {
        let runtime = virtual_time_runtime();
        let members = runtime.block_on(async {
            let mut members = MemoryCluster::new();
            members.limits.log_entries_between_snapshots = 8;
            let mut members = members.start_and_wait_until_all_are_voters().await;
            members.network.start_recording();
            commit_configs(members.cluster(A), 0..20).await;
            publish_neighbors(members.cluster(A), 1..60).await;
            members.kill(A).await;
            eventually("the other node leads", || {
                let cluster = members.cluster(B);
                [cluster.control.status(), cluster.state.status()]
                    .iter()
                    .all(|status| status.leader == Some(B) && status.health == Health::Ok)
            })
            .await;
            commit_configs(members.cluster(B), 20..40).await;
            members.start(A).await;
            members.wait_until_all_vote().await;
            publish_neighbors(members.cluster(A), 60..90).await;
            members
        });
        let mut fixture = Self {
            runtime,
            members,
            states_after_setup: BTreeMap::new(),
        };
        for id in [A, B, W] {
            let look = fixture.observe_member(id);
            assert_eq!(look.control.vote.leader.node >> 32, u64::from(LEADER.0));
            assert_eq!(look.state.vote.leader.node >> 32, u64::from(LEADER.0));
            fixture.states_after_setup.insert(id, look);
        }
        fixture
    }

    pub(crate) fn server(&self, id: NodeId) -> Server {
        self.members.server(id)
    }

    /// Recorded requests between members, with their recipients: the newest of each kind for each direction and group.
    pub(crate) fn recorded_requests(&self) -> Vec<(NodeId, Request)> {
        let mut letters = BTreeMap::new();
        for (from, to, carried) in self.members.network.recorded_messages() {
            if let RecordedMessage::UnaryCall(request) | RecordedMessage::Append(request) = carried
            {
                let group = request.header.as_ref().unwrap().group;
                let has_entries = request.payload.len() > 60;
                letters.insert((from, to, group, request.kind, has_entries), (to, request));
            }
        }
        letters.into_values().collect()
    }

    fn status(&self, id: NodeId, group: u32) -> GroupStatus {
        let _inside = self.runtime.enter();
        match group {
            1 => self.members.cluster(id).control.status(),
            _ => self.members.cluster(id).state.status(),
        }
    }

    /// The Raft member ID of `id` in `group`: its node ID and incarnation.
    pub(crate) fn raft_member_id(&self, id: NodeId, group: u32) -> u64 {
        let status = self.status(LEADER, group);
        let incarnation = status.member(id).unwrap().incarnation.unwrap();
        u64::from(id.0) << 32 | u64::from(incarnation.0)
    }

    pub(crate) fn header_between(&self, from: NodeId, to: NodeId, group: u32) -> Header {
        let cluster = self.members.cluster(to);
        Header {
            cluster_id: "memory".to_owned(),
            group,
            target: self.raft_member_id(to, group),
            source: self.raft_member_id(from, group),
            generation: match group {
                1 => cluster
                    .control
                    .cluster_generation()
                    .cluster_generation
                    .unwrap()
                    .to_wire(),
                _ => cluster
                    .control
                    .state()
                    .state_generation()
                    .unwrap()
                    .to_wire(),
            },
            protocol: raft::test_support::PROTOCOL_VERSION,
        }
    }

    /// A valid request header addressed to `target`.
    pub(crate) fn valid_header(&self, target: NodeId, seed: usize) -> Header {
        let from = if target == LEADER { FOLLOWER } else { LEADER };
        self.header_between(from, target, if seed.is_multiple_of(2) { 1 } else { 2 })
    }

    pub(crate) fn send_request(
        &self,
        target: NodeId,
        request: &Request,
    ) -> Result<Vec<u8>, RpcFailure> {
        let server = self.server(target);
        let reply = self
            .runtime
            .block_on(server.handle_request(request.clone()))?;
        Ok(reply.payload.to_vec())
    }

    /// Sends two requests concurrently.
    pub(crate) fn send_concurrently(
        &self,
        target: NodeId,
        first: &Request,
        second: &Request,
    ) -> [Result<(), RpcFailure>; 2] {
        let server = self.server(target);
        let asked = async {
            futures::join!(
                server.handle_request(first.clone()),
                server.handle_request(second.clone())
            )
        };
        let (first, second) = self.runtime.block_on(asked);
        [first.map(drop), second.map(drop)]
    }

    /// Sends `request` as the only message of an append stream.
    pub(crate) fn send_on_stream(
        &self,
        target: NodeId,
        request: &Request,
    ) -> Result<(), RpcFailure> {
        let replies = self.send_all_on_stream(target, std::slice::from_ref(request));
        replies.into_iter().next().unwrap()
    }

    /// Sends `requests` on one append stream, and returns all replies until it ends.
    pub(crate) fn send_all_on_stream(
        &self,
        target: NodeId,
        requests: &[Request],
    ) -> Vec<Result<(), RpcFailure>> {
        let server = self.server(target);
        let (first, rest) = requests.split_first().unwrap();
        let rest: Vec<_> = rest.iter().cloned().map(Ok).collect();
        self.runtime.block_on(async {
            match server.dispatch_append_stream(first.clone(), futures::stream::iter(rest).boxed())
            {
                Ok(replies) => replies.map(|reply| reply.map(drop)).collect().await,
                Err(refusal) => vec![Err(refusal)],
            }
        })
    }

    /// Runs the cluster for `time` of virtual time.
    pub(crate) fn run_for(&self, time: std::time::Duration) {
        self.runtime
            .block_on(async { tokio::time::sleep(time).await });
    }

    /// The member's reply to a pre-vote request, which reveals its vote and last log ID.
    fn pre_vote_reply(&self, id: NodeId, group: u32) -> VoteReply {
        let header = self.valid_header(id, usize::from(group != 1));
        let pre_vote = VoteRequest {
            vote: Vote {
                leader: LeaderId {
                    term: 1,
                    node: header.source,
                },
                committed: false,
            },
            last_log_id: None,
            is_leader_transfer: false,
        };
        let pre_vote =
            mirror::checksummed_request(&header, Kind::PreVote, mirror::encode_payload(&pre_vote));
        mirror::decode_payload(&self.send_request(id, &pre_vote).unwrap())
    }

    pub(crate) fn vote(&self, id: NodeId, group: u32) -> Vote {
        self.pre_vote_reply(id, group).vote
    }

    pub(crate) fn last_log_id(&self, id: NodeId, group: u32) -> Option<LogId> {
        self.pre_vote_reply(id, group).last_log_id
    }

    pub(crate) fn observe_member(&self, id: NodeId) -> ObservedMemberState {
        let group = |group| {
            let (status, ballot) = (self.status(id, group), self.pre_vote_reply(id, group));
            let members = status.members.iter();
            ObservedRaftGroupState {
                health: status.health,
                term: status.term,
                vote: ballot.vote,
                last_log_id: ballot.last_log_id,
                generation: status.log_generation,
                applied_index: status.applied_index,
                checksum: status.state_checksum,
                members: members.map(|m| (m.id, m.role, m.incarnation)).collect(),
            }
        };
        ObservedMemberState {
            control: group(1),
            state: group(2),
            revision: self.members.cluster(id).control.state().revision(),
        }
    }

    /// Sends `request` and asserts that the state is unchanged, whatever the reply.
    pub(crate) fn assert_has_no_effect(&self, target: NodeId, request: &Request) {
        let _any_answer = self.send_request(target, request);
        self.assert_member_state_unchanged(target, request);
    }

    /// Asserts that `request` is refused, both as a unary call and on a stream, and that the state is unchanged.
    pub(crate) fn assert_refused(&self, target: NodeId, request: &Request) -> RpcFailure {
        let refusal = self.send_request(target, request).err();
        let refusal = refusal.unwrap_or_else(|| panic!("{target} took {request:?}"));
        let streamed = self.send_on_stream(target, request);
        assert!(streamed.is_err(), "{target} took on a stream {request:?}");
        self.assert_member_state_unchanged(target, request);
        refusal
    }

    fn assert_member_state_unchanged(&self, target: NodeId, request: &Request) {
        assert_eq!(
            self.observe_member(target),
            self.states_after_setup[&target],
            "{request:?}"
        );
    }

    /// Asserts that the cluster still commits and replicates new entries, and that all members vote.
    pub(crate) fn assert_cluster_still_commits(&self) {
        self.runtime.block_on(async {
            for node in [FOLLOWER, LEADER] {
                let base = self.members.cluster(LEADER).control.state().revision().0;
                eventually("the nodes know the same", || {
                    self.members.cluster(FOLLOWER).control.state().revision().0 == base
                })
                .await;
                commit_configs(self.members.cluster(node), base..base + 1).await;
            }
            publish_neighbors(self.members.cluster(FOLLOWER), 200..210).await;
            eventually("both nodes have everything", || {
                let sums = [A, B].map(|id| self.members.cluster(id).state.status().state_checksum);
                sums[0] == sums[1]
            })
            .await;
            self.members.wait_until_all_vote().await;
        });
    }
}

async fn commit_configs(cluster: &Cluster, revisions: std::ops::Range<u64>) {
    for base in revisions {
        let command = ControlCommand::SetConfig {
            base: Revision(base),
            text: format!("text {base}"),
            author: "test".to_owned(),
            at_unix_ms: 1,
        };
        let outcome = cluster.control.propose(command).await.unwrap();
        assert!(matches!(outcome, ControlOutcome::ConfigSet { .. }));
    }
}

async fn publish_neighbors(cluster: &Cluster, numbers: std::ops::Range<u8>) {
    for number in numbers {
        let neighbor = NeighborRecord {
            interface: types::Giid(1),
            ip: IpAddr::V4(Ipv4Addr::new(192, 0, 2, number)),
            mac: types::MacAddr([2, 0, 0, 0, 0, number]),
        };
        cluster
            .state
            .queue_for_replication(Vec::new(), vec![neighbor])
            .unwrap();
        eventually("it is agreed on", || {
            cluster.state.queued_change_count() == 0
        })
        .await;
        // Advance virtual time, so that the next change gets its own log entry.
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
}
