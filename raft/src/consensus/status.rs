//! Group status for operators and readiness checks.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use raft_state::{Checksum, ClusterGeneration, Incarnation, StateGeneration};
use types::{Name, NodeId};

use super::health::Health;
use super::slot::CurrentRaftInstance;
use crate::group::{Group, GroupName, MemberId, StoredMembership, voters_in_all_joint_configs};
use crate::peers::local::LocalState;
use crate::plan::{Member, MemberKind};

/// The status of one Raft group as seen by this member.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct GroupStatus {
    /// The group that this status describes.
    pub group: GroupName,
    /// Whether the group is running and has a quorum.
    pub health: Health,
    /// Whether the leader's log conflicts with locally committed entries, because one store was restored from a backup.
    pub has_log_conflict: bool,
    /// The current leader; `None` unless the group is healthy.
    pub leader: Option<NodeId>,
    /// The current Raft term.
    pub term: u64,
    /// The group's generation number, which rises whenever the group restarts with a new Raft log; 0 while the group is
    /// not running on this member.
    pub log_generation: u64,
    /// The node that started the current cluster generation. `None` for the state group, whose bootstrap node is
    /// recorded in the control state.
    pub bootstrap_node: Option<NodeId>,
    /// The highest log index known to exist. This member may not have received that entry yet.
    pub last_log_index: u64,
    /// The highest log index known to be committed.
    pub commit_index: u64,
    /// The index of the last applied log entry.
    pub applied_index: u64,
    /// The status of each member in the member list.
    pub members: Vec<MemberStatus>,
    /// The checksum of the applied state. Members with equal state have equal checksums.
    pub state_checksum: Checksum,
}

impl GroupStatus {
    /// The status of one member.
    pub fn member(&self, id: NodeId) -> Option<&MemberStatus> {
        self.members.iter().find(|member| member.id == id)
    }

    /// Adds the `fault` of the member `local_id` to the status of a durable group. The health becomes `NoQuorum` unless
    /// a majority of the voters is free of faults.
    pub(crate) fn with_storage_fault(mut self, local_id: NodeId, fault: Option<String>) -> Self {
        let mut members = self.members.iter_mut();
        if let Some(member) = members.find(|member| member.id == local_id) {
            member.reported_fault = fault;
        }
        let members = self.members.iter();
        let voters = members.filter(|member| member.role == MemberRole::Voter);
        let (all, able) = voters.fold((0, 0), |(all, able), voter| {
            (all + 1, able + usize::from(voter.reported_fault.is_none()))
        });
        if self.health == Health::Ok && all > 0 && able * 2 <= all {
            self.health = Health::NoQuorum;
        }
        self
    }
}

/// The status of one member in one Raft group.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct MemberStatus {
    /// The member's node ID.
    pub id: NodeId,
    /// The member's name.
    pub name: Name,
    /// Whether the member is a node or a witness.
    pub kind: MemberKind,
    /// The member's addresses, one per HA link.
    pub addresses: Vec<SocketAddr>,
    /// The member's role in the committed Raft membership.
    pub role: MemberRole,
    /// The member's incarnation (process run number) in the Raft membership; `None` if it is absent.
    pub incarnation: Option<Incarnation>,
    /// The member's software version; `None` until it has answered a status poll (hello).
    pub software_version: Option<String>,
    /// The time since the member's last request or hello reply; `None` for the local member, or if there was none.
    pub last_seen_ago: Option<Duration>,
    /// The time since the member last acknowledged an append request from this member as the leader. `last_seen_ago`
    /// does not count these.
    pub last_append_ack_ago: Option<Duration>,
    /// The member's Raft match index. Only the leader knows it.
    pub match_index: Option<u64>,
    /// The fault, such as a full disk, that the member reports as keeping it from participating.
    pub reported_fault: Option<String>,
    /// The member's typical round-trip time, if that is too long for its vote to arrive within an election.
    pub rtt_too_long_for_elections: Option<Duration>,
    /// The reason why this member and the local one persistently reject each other's RPCs.
    pub rpc_rejection_reason: Option<String>,
    /// The difference between the member's wall clock and the local one, accurate to about two seconds.
    pub clock_skew: Duration,
}

/// A member's role in a Raft group.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum MemberRole {
    /// The member is a voter.
    Voter,
    /// The member is a voter, but reports that the group has stopped on it.
    Stopped,
    /// The member receives the log but does not vote yet.
    Learner,
    /// The member is not in the Raft membership, or only under the ID that it had before a restart.
    Absent,
}

impl MemberRole {
    /// The role's name in lower case, for display.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Voter => "voter",
            Self::Stopped => "stopped",
            Self::Learner => "learner",
            Self::Absent => "absent",
        }
    }
}

/// Collects the status of the group in `slot`. A leader that was silent for `timeout` counts as lost.
pub(crate) fn collect_group_status<G: Group>(
    slot: &CurrentRaftInstance<G>,
    local: &LocalState,
    timeout: Duration,
    state_checksum: Checksum,
) -> GroupStatus {
    let mut status = GroupStatus {
        group: G::NAME,
        health: slot.health(local.clock.now(), timeout),
        has_log_conflict: false,
        leader: None,
        term: 0,
        log_generation: 0,
        bootstrap_node: None,
        last_log_index: 0,
        commit_index: 0,
        applied_index: 0,
        members: Vec::new(),
        state_checksum,
    };
    let mut known = MembershipView::<G>::default();
    if let Some(running) = slot.running_instance() {
        let metrics = running.raft.metrics();
        let metrics = metrics.borrow_watched();
        (status.log_generation, status.bootstrap_node) =
            decode_generation_and_bootstrap_node(G::NAME, running.log_generation);
        status.has_log_conflict = running.has_log_conflict(&metrics.vote, local.clock.now());
        status.term = metrics.current_term;
        status.last_log_index = slot.highest_known_log_index(metrics.last_log_index);
        status.applied_index = metrics.last_applied.map_or(0, |id| id.index());
        let committed = metrics.cluster_committed.map_or(0, |id| id.index());
        status.commit_index = committed.max(status.applied_index);
        status.leader = metrics
            .current_leader
            .filter(|_| status.health == Health::Ok)
            .and_then(MemberId::from_u64)
            .map(|leader| leader.node);
        if status.leader.is_some() {
            let mut counters = local.stats.for_group(G::NAME);
            counters.record_leader_term(running.log_generation, status.term);
        }
        for (id, log_id) in metrics.replication.iter().flatten() {
            let matched = log_id.map(|log_id| (*id, log_id.index()));
            known.match_indexes.extend(matched);
        }
        known.membership = metrics.committed_membership_config.as_ref().clone();
        known.local_id = Some(running.id);
    }
    let view = local.member_list.current();
    let status_of = |member| member_status(member, local, &known);
    status.members = view.members().iter().map(status_of).collect();
    status
}

/// Decodes the generation field of the RPC header into the generation number and, for the control group, the bootstrap
/// node.
fn decode_generation_and_bootstrap_node(group: GroupName, number: u64) -> (u64, Option<NodeId>) {
    match group {
        GroupName::State => (StateGeneration::number_from_wire(number), None),
        GroupName::Control => ClusterGeneration::from_wire(number)
            .map_or((0, None), |id| (id.generation, Some(id.bootstrap_node))),
    }
}

/// The local view of one group's Raft membership and replication progress.
#[derive(Default)]
struct MembershipView<G: Group> {
    /// The ID of the local instance, if one is running.
    local_id: Option<MemberId>,
    membership: StoredMembership<G>,
    /// The match index by Raft node ID.
    match_indexes: BTreeMap<u64, u64>,
}

impl<G: Group> MembershipView<G> {
    /// Whether a later incarnation of the member `id` is running, so that the vote of `id` can no longer be cast.
    fn has_newer_incarnation(&self, id: u64, local: &LocalState) -> bool {
        MemberId::from_u64(id).is_some_and(|id| {
            let local_id = self.local_id.filter(|local_id| local_id.node == id.node);
            local_id.map_or_else(
                || local.is_superseded(id.node, G::NAME, id.incarnation),
                |local_id| local_id.incarnation > id.incarnation,
            )
        })
    }
}

fn member_status<G: Group>(
    member: &Member,
    local: &LocalState,
    known: &MembershipView<G>,
) -> MemberStatus {
    let of_node = |id: &u64| MemberId::from_u64(*id).is_some_and(|id| id.node == member.id);
    let voters = voters_in_all_joint_configs::<G>(&known.membership);
    let mut of_member = voters.into_iter().filter(of_node);
    // While a restarted member rejoins, its previous incarnation may still be a voter.
    let voter = of_member.find(|id| !known.has_newer_incarnation(*id, local));
    let membership = known.membership.membership();
    let learner = membership.non_write_voter_ids().find(of_node);
    let id = voter.or(learner);
    MemberStatus {
        id: member.id,
        name: member.name.clone(),
        kind: member.kind,
        addresses: member.addresses.clone(),
        role: match (voter, learner) {
            (Some(_), _) if local.has_group_stopped(member.id, G::NAME) => MemberRole::Stopped,
            (Some(_), _) => MemberRole::Voter,
            (None, Some(_)) => MemberRole::Learner,
            (None, None) => MemberRole::Absent,
        },
        incarnation: id.and_then(MemberId::from_u64).map(|id| id.incarnation),
        software_version: local.software_version_of(member.id),
        last_seen_ago: local.last_seen_ago(member.id),
        last_append_ack_ago: id.and_then(|id| local.time_since_ack((G::NAME, id))),
        match_index: id.and_then(|id| known.match_indexes.get(&id).copied()),
        reported_fault: local.fault_reported_by(member.id),
        rtt_too_long_for_elections: local.rtt_too_long_for_elections(member.id),
        rpc_rejection_reason: local.rpc_rejection_reason_of(member.id),
        clock_skew: local.clock_skew_of(member.id),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use openraft::Membership;
    use proto::raft::HelloReply;

    use super::*;
    use crate::group::ControlGroup;
    use crate::peers::local::tests::pair_with_witness;

    const WITNESS: NodeId = NodeId(3);

    fn member_id(node: NodeId, incarnation: u32) -> MemberId {
        MemberId {
            node,
            incarnation: Incarnation(incarnation),
        }
    }

    /// The witness's role as seen by the member `local_id`, when incarnation 2 of the witness is the committed voter.
    fn witness_role(local_id: MemberId, local: &LocalState) -> MemberRole {
        let voters = [
            member_id(NodeId(1), 2),
            member_id(NodeId(2), 2),
            member_id(WITNESS, 2),
        ];
        let voters = BTreeSet::from(voters.map(MemberId::to_u64));
        let known = MembershipView::<ControlGroup> {
            local_id: Some(local_id),
            membership: StoredMembership::<ControlGroup>::new(
                None,
                Membership::new_with_defaults(vec![voters], []),
            ),
            match_indexes: BTreeMap::new(),
        };
        let view = local.member_list.current();
        let mut members = view.members().iter();
        let witness = members.find(|member| member.id == WITNESS).unwrap();
        member_status(witness, local, &known).role
    }

    #[test]
    fn group_has_no_quorum_unless_a_majority_of_voters_has_a_working_disk() {
        let member = |id| MemberStatus {
            id: NodeId(id),
            name: Name::from("a member"),
            kind: MemberKind::Node,
            addresses: Vec::new(),
            role: MemberRole::Voter,
            incarnation: None,
            software_version: None,
            last_seen_ago: None,
            last_append_ack_ago: None,
            match_index: None,
            reported_fault: None,
            rtt_too_long_for_elections: None,
            rpc_rejection_reason: None,
            clock_skew: Duration::ZERO,
        };
        let health = |voters: &[u8], faulty: &[u8]| {
            let fault = |id: u8| faulty.contains(&id).then(|| "full".to_owned());
            let members = voters.iter().map(|id| MemberStatus {
                reported_fault: fault(*id),
                ..member(*id)
            });
            let status = GroupStatus {
                group: GroupName::Control,
                health: Health::Ok,
                has_log_conflict: false,
                leader: None,
                term: 1,
                log_generation: 1,
                bootstrap_node: None,
                last_log_index: 0,
                commit_index: 0,
                applied_index: 0,
                members: members.collect(),
                state_checksum: Checksum::default(),
            };
            status.with_storage_fault(NodeId(1), fault(1)).health
        };
        assert_eq!(health(&[1, 2], &[]), Health::Ok);
        assert_eq!(health(&[1, 2], &[1]), Health::NoQuorum);
        assert_eq!(health(&[1, 2], &[2]), Health::NoQuorum);
        assert_eq!(health(&[1, 2, 3], &[2]), Health::Ok);
        assert_eq!(health(&[1, 2, 3], &[1, 3]), Health::NoQuorum);
        assert_eq!(health(&[], &[]), Health::Ok, "the group is not initialized");
    }

    /// A member can be reachable and reply although a disk failure has stopped its group.
    #[tokio::test(start_paused = true)]
    async fn voter_whose_group_has_stopped_is_shown_as_stopped() {
        let local = pair_with_witness(NodeId(1));
        let node = member_id(NodeId(1), 2);
        let report = |incarnation| {
            let reply = HelloReply {
                control_member: incarnation,
                ..HelloReply::default()
            };
            local.record_peer_status(WITNESS, &reply);
        };
        let pause = std::time::Duration::from_millis(1_500);
        report(2);
        report(0);
        tokio::time::advance(pause).await;
        report(0);
        assert_eq!(witness_role(node, &local), MemberRole::Voter, "a pause");
        tokio::time::advance(pause).await;
        assert_eq!(witness_role(node, &local), MemberRole::Stopped);
        report(2);
        assert_eq!(witness_role(node, &local), MemberRole::Voter, "it is back");
    }

    #[test]
    fn voter_superseded_by_a_new_incarnation_is_shown_as_absent() {
        let local = pair_with_witness(NodeId(1));
        let node = member_id(NodeId(1), 2);
        assert_eq!(
            witness_role(node, &local),
            MemberRole::Voter,
            "no hello reply yet"
        );
        for (incarnation, expected) in [
            (0, MemberRole::Voter),
            (2, MemberRole::Voter),
            (3, MemberRole::Absent),
        ] {
            let reply = HelloReply {
                control_member: incarnation,
                ..HelloReply::default()
            };
            local.record_peer_status(WITNESS, &reply);
            assert_eq!(
                witness_role(node, &local),
                expected,
                "it runs as incarnation {incarnation}"
            );
        }
        let local = pair_with_witness(WITNESS);
        assert_eq!(
            witness_role(member_id(WITNESS, 2), &local),
            MemberRole::Voter
        );
        assert_eq!(
            witness_role(member_id(WITNESS, 3), &local),
            MemberRole::Absent
        );
    }
}
