//! For a member with an empty store, determines which node could restore it, and logs an error if none can.

use std::time::Duration;

use proto::raft::HelloReply;
use raft_state::ClusterGeneration;
use types::{Instant, NodeId};

use crate::peers::local::LocalState;

/// The interval between data loss errors in the log, and the grace period for members that are still starting.
const DATA_LOSS_REPORT_INTERVAL: Duration = Duration::from_mins(1);

/// Where the data for this member's empty store could come from.
#[derive(Debug, Eq, PartialEq)]
enum RestoreSource {
    /// No data is missing: a node with a leader can restore the store, or nothing was ever committed.
    Available,
    /// These nodes may have the data to restore the local store, but do not reply.
    Unreachable(Vec<NodeId>),
    /// No node has the data to restore the local store. A witness records only that a cluster existed.
    NoSource,
    /// No other node has the latest data, but this node has kept the data of a control group log that it gave up.
    LocalQuarantine,
    /// The other nodes hold only this cluster generation, which lacks commits that this node made after forcing quorum.
    EarlierGeneration(ClusterGeneration),
    /// Other nodes have data to restore from, but no leader. They may lack later commits, in which case the witness
    /// refuses to vote for them.
    Leaderless,
}

fn restore_source(local: &LocalState, replies: &[HelloReply]) -> RestoreSource {
    let of = |node: NodeId| replies.iter().find(|reply| reply.node == u32::from(node.0));
    let cluster_existed =
        local.has_ever_held_committed_data || replies.iter().any(|reply| reply.control_formed);
    let holds = |node| of(node).filter(|reply| reply.control_formed);
    if !cluster_existed {
        return RestoreSource::Available;
    }
    let held: Vec<_> = local.other_nodes().filter_map(holds).collect();
    if !held.is_empty() {
        let generations = held.iter().map(|reply| reply.control_lineage);
        let newest = generations.filter_map(ClusterGeneration::from_wire).max();
        if let Some(earlier) = newest.filter(|newest| local.had_data_of_newer_generation(*newest)) {
            return RestoreSource::EarlierGeneration(earlier);
        }
        let leads = |reply: &&HelloReply| reply.control_committed.is_some();
        return if held.iter().any(leads) {
            RestoreSource::Available
        } else {
            RestoreSource::Leaderless
        };
    }
    let silent: Vec<_> = local.other_nodes().filter(|id| of(*id).is_none()).collect();
    if silent.is_empty() {
        RestoreSource::NoSource
    } else {
        RestoreSource::Unreachable(silent)
    }
}

/// On a member with an empty store, logs once a minute which node it waits for, or that the data is lost.
pub(crate) struct DataLossReporter {
    has_quarantine: bool,
    next_log_at: Instant,
    /// The end of the startup grace period. Until then, an unreachable or leaderless node is not logged as an error.
    grace_until: Instant,
}

impl DataLossReporter {
    pub(crate) fn new(local: &LocalState, has_quarantine: bool) -> Self {
        let now = local.clock.now();
        Self {
            has_quarantine,
            next_log_at: now,
            grace_until: now + DATA_LOSS_REPORT_INTERVAL,
        }
    }

    /// Evaluates the latest hello `replies` for a member with an empty store. Returns a message for operators if
    /// waiting alone may not restore the data, and logs it periodically.
    pub(crate) fn detect_and_log_data_loss(
        &mut self,
        local: &LocalState,
        replies: &[HelloReply],
    ) -> Option<String> {
        let now = local.clock.now();
        let mut source = restore_source(local, replies);
        if self.has_quarantine
            && let RestoreSource::NoSource | RestoreSource::EarlierGeneration(_) = source
        {
            source = RestoreSource::LocalQuarantine;
        }
        let in_grace_period = now < self.grace_until;
        // A leader may be about to be elected.
        if source == RestoreSource::Leaderless && in_grace_period {
            return None;
        }
        let message = source.operator_message(|node| local.name_of(node))?;
        let may_be_starting = matches!(source, RestoreSource::Unreachable(_)) && in_grace_period;
        if now >= self.next_log_at && !may_be_starting {
            tracing::error!("{message}");
            self.next_log_at = now + DATA_LOSS_REPORT_INTERVAL;
        }
        Some(message)
    }
}

impl RestoreSource {
    /// A message that says which data is missing and what an operator can do; `None` if none is missing.
    fn operator_message(&self, name_of: impl Fn(NodeId) -> String) -> Option<String> {
        match self {
            Self::Available => None,
            Self::Unreachable(silent) => {
                let names: Vec<_> = silent.iter().map(|node| name_of(*node)).collect();
                Some(format!(
                    "this member has no cluster data and is waiting for a node that may have \
                     it, {}: start that node, or see docs/operate/recovery.md",
                    names.join(" or ")
                ))
            }
            Self::EarlierGeneration(cluster_generation) => Some(format!(
                "this node's store is lost, and the other node's data ({cluster_generation}) lacks \
                 commits made here: restore a backup or 'control.damaged', or discard those \
                 commits (see docs/operate/recovery.md)"
            )),
            Self::Leaderless => Some(
                "this member has no cluster data, and no node with data is the leader: they \
                 may lack commits made while they were down. Restore a backup or \
                 'control.damaged' here, or discard those commits with 'tandem request \
                 cluster force-quorum --force' on one of them (see docs/operate/recovery.md)"
                    .to_owned(),
            ),
            Self::LocalQuarantine => Some(
                "the latest commits exist only in this node's quarantine: run 'tandem request \
                 cluster force-quorum --force' here to continue with them"
                    .to_owned(),
            ),
            Self::NoSource => Some(
                "no node has the cluster's committed data, and the cluster cannot start \
                 without it. This node has no quarantined data; check whether the other node \
                 reports any. Otherwise restore the data directories from a backup or \
                 'control.damaged', or create a new cluster (see docs/operate/recovery.md)"
                    .to_owned(),
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use types::MembershipVersion;

    use super::*;
    use crate::peers::local::tests::pair_with_witness;
    use crate::peers::roster::SharedMemberList;

    const NODE_A: NodeId = NodeId(1);
    const NODE_B: NodeId = NodeId(2);
    const WITNESS: NodeId = NodeId(3);

    fn hello_reply((node, control_formed): (NodeId, bool)) -> HelloReply {
        HelloReply {
            node: node.0.into(),
            control_formed,
            control_committed: control_formed.then_some(7),
            ..HelloReply::default()
        }
    }

    fn restore_source_for(had_data: bool, replies: &[(NodeId, bool)]) -> RestoreSource {
        let mut local = pair_with_witness(NODE_A);
        local.has_ever_held_committed_data = had_data;
        let replies: Vec<_> = replies.iter().copied().map(hello_reply).collect();
        restore_source(&local, &replies)
    }

    #[test]
    fn first_start_reports_no_data_loss() {
        assert_eq!(restore_source_for(false, &[]), RestoreSource::Available);
        assert_eq!(
            restore_source_for(false, &[(NODE_B, false), (WITNESS, false)]),
            RestoreSource::Available
        );
    }

    #[test]
    fn empty_store_can_be_restored_from_a_node_but_not_from_a_witness() {
        assert_eq!(
            restore_source_for(true, &[(NODE_B, true), (WITNESS, true)]),
            RestoreSource::Available
        );
        assert_eq!(
            restore_source_for(false, &[(NODE_B, false), (WITNESS, true)]),
            RestoreSource::NoSource
        );
        assert_eq!(
            restore_source_for(true, &[(NODE_B, false)]),
            RestoreSource::NoSource
        );
    }

    #[test]
    fn leaderless_peer_is_reported_as_no_restore_source_after_the_grace_period() {
        let local = pair_with_witness(NODE_A);
        let replies = [HelloReply {
            control_committed: None,
            ..hello_reply((NODE_B, true))
        }];
        assert_eq!(restore_source(&local, &replies), RestoreSource::Leaderless);
        let mut reporter = DataLossReporter::new(&local, false);
        assert_eq!(
            reporter.detect_and_log_data_loss(&local, &replies),
            None,
            "it may be elected yet"
        );
        reporter.grace_until = Instant::START;
        let lacks = reporter.detect_and_log_data_loss(&local, &replies).unwrap();
        assert!(lacks.contains("no node with data is the leader"), "{lacks}");
    }

    #[test]
    fn peer_in_a_generation_older_than_the_member_list_is_no_restore_source() {
        let mut local = pair_with_witness(NODE_A);
        local.has_ever_held_committed_data = true;
        let members = local.member_list.current().members().to_vec();
        let cluster_generation = ClusterGeneration::first(NODE_B);
        let others = [HelloReply {
            control_lineage: cluster_generation.to_wire(),
            ..hello_reply((NODE_B, true))
        }];
        for (generation, expected) in [
            (1, RestoreSource::Available),
            (2, RestoreSource::EarlierGeneration(cluster_generation)),
        ] {
            let membership_version = MembershipVersion {
                generation,
                index: 7,
            };
            local.member_list = SharedMemberList::new(members.clone(), membership_version);
            assert_eq!(
                restore_source(&local, &others),
                expected,
                "{membership_version}"
            );
        }
    }

    #[test]
    fn data_loss_message_recommends_quarantined_data_before_a_new_cluster() {
        let mut local = pair_with_witness(NODE_A);
        local.has_ever_held_committed_data = true;
        let others = [hello_reply((NODE_B, false)), hello_reply((WITNESS, false))];
        let lacks = |has_quarantine| {
            DataLossReporter::new(&local, has_quarantine)
                .detect_and_log_data_loss(&local, &others)
                .unwrap()
        };
        assert!(lacks(true).contains("force-quorum --force' here"));
        assert!(lacks(false).contains("check whether the other node"));
    }

    #[test]
    fn unreachable_node_is_a_possible_restore_source() {
        assert_eq!(
            restore_source_for(true, &[(WITNESS, true)]),
            RestoreSource::Unreachable(vec![NODE_B])
        );
        assert_eq!(
            restore_source_for(false, &[(WITNESS, true)]),
            RestoreSource::Unreachable(vec![NODE_B])
        );
    }
}
