//! Checks the members' views of each other.

use raft::{GroupStatus, Health, MemberRole};
use types::NodeId;

use super::{LoopbackCluster, eventually, set_config_command};

impl LoopbackCluster {
    /// Asserts that `members` form a cluster and commit without `rejected`, which stays absent and has no leader.
    pub(crate) async fn assert_member_rejected(&self, rejected: NodeId, members: &[NodeId]) {
        self.wait_for_voters_on(members, members).await;
        let proposer = &self.cluster(members[0]).control;
        for number in 0..5 {
            proposer
                .propose(set_config_command(number, "without it"))
                .await
                .unwrap();
        }
        for member in members {
            let status = self.cluster(*member).control.status();
            assert_eq!(status.member(rejected).unwrap().role, MemberRole::Absent);
        }
        let status = self.cluster(rejected).control.status();
        assert_eq!(status.leader, None);
    }

    /// Waits until every running member reports a leader, and `ids` as voters, in both Raft groups.
    pub(crate) async fn wait_for_voters(&self, ids: &[NodeId]) {
        let running: Vec<_> = self.running_members.keys().copied().collect();
        self.wait_for_voters_on(&running, ids).await;
    }

    async fn wait_for_voters_on(&self, observers: &[NodeId], ids: &[NodeId]) {
        let complete = |status: &GroupStatus| {
            status.health == Health::Ok
                && status.leader.is_some()
                && ids.iter().all(|id| {
                    status
                        .member(*id)
                        .is_some_and(|member| member.role == MemberRole::Voter)
                })
        };
        // The voter may still be an earlier incarnation of the node.
        let incarnations_are_current = |state: &GroupStatus| {
            ids.iter().all(|id| {
                let running = self.running_members.get(id);
                let voting = state.member(*id).and_then(|member| member.incarnation);
                running.is_none_or(|(_, cluster)| voting == Some(cluster.state.incarnation()))
            })
        };
        eventually("everybody votes in both groups", || {
            observers.iter().map(|id| self.cluster(*id)).all(|cluster| {
                let state = cluster.state.status();
                complete(&cluster.control.status())
                    && complete(&state)
                    && incarnations_are_current(&state)
            })
        })
        .await;
    }
}
