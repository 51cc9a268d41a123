//! Bootstraps the control group or joins the existing one, and reports what the member is waiting for.

use std::time::Duration;

use proto::raft::HelloReply;
use raft_state::{ClusterGeneration, ControlCommand};
use types::{ClusterVersion, MembershipVersion};

use super::data_loss::DataLossReporter;
use crate::consensus::instance::RaftInstance;
use crate::consensus::propose::Proposer;
use crate::consensus::voters::{QUICK_RPC_TIMEOUT, bootstrap_group, request_promotion_to_voter};
use crate::group::ControlGroup;
use crate::network::send_hello_to_all_members;
use crate::peers::local::LocalState;

pub(crate) const JOIN_RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Joins or bootstraps the control group, and returns once this member is a voter or its instance has stopped.
/// `is_bootstrap_node`: it may initialize the group. `has_quarantine`: it retains data of an earlier cluster
/// generation.
pub(crate) async fn join_or_bootstrap(
    control: &Proposer<ControlGroup>,
    running: RaftInstance<ControlGroup>,
    (is_bootstrap_node, has_quarantine): (bool, bool),
) {
    let local = &control.local;
    let mut is_logged = false;
    let mut reporter = DataLossReporter::new(local, has_quarantine);
    while !running.is_voter() && running.fatal_error().is_none() {
        let replies = send_hello_to_all_members(local, &control.transport, QUICK_RPC_TIMEOUT).await;
        let data_loss = (!running.is_initialized())
            .then(|| reporter.detect_and_log_data_loss(local, &replies))
            .flatten();
        *local.reason_not_yet_joined.lock() =
            Some(data_loss.unwrap_or_else(|| describe_join_wait(local, &replies)));
        if replies.iter().any(|reply| reply.control_formed) {
            // Cancel safe: an abandoned join request may still take effect, which is harmless.
            tokio::select! {
                biased;
                () = running.wait_until_voter() => {}
                () = request_promotion_to_voter(control, &running) => {}
            }
        } else if is_bootstrap_node
            && !running.is_initialized()
            && may_bootstrap(local, replies.len())
        {
            let founded = bootstrap_group(&running).await;
            tracing::info!(founded, "bootstrapping the control group");
            if founded {
                set_initial_cluster_version(control, &replies).await;
            }
        } else if !running.is_initialized() && !is_logged {
            is_logged = true;
            tracing::info!("{}", describe_join_wait(local, &replies));
        }
        tokio::time::sleep(JOIN_RETRY_INTERVAL).await;
    }
    *local.reason_not_yet_joined.lock() = None;
}

/// Whether this member may bootstrap the cluster, after `replies` other members reported that none exists.
///
/// Only the bootstrap node may, and it needs a majority, so that a node with an empty disk does not create a second
/// cluster. If `node.toml` has a committed member list, an unreachable member may still hold that cluster, so all
/// members must reply. A member that has held data never bootstraps: only an operator may discard committed data.
pub(crate) fn may_bootstrap(local: &LocalState, replies: usize) -> bool {
    let view = local.member_list.current();
    let members = view.members().len();
    let needed = if view.version() == MembershipVersion::default() {
        members / 2 + 1
    } else {
        members
    };
    view.bootstrap_node() == Some(local.member.id)
        && !local.has_ever_held_committed_data
        && replies + 1 >= needed
}

pub(crate) fn describe_join_wait(local: &LocalState, replies: &[HelloReply]) -> String {
    let inside = replies.iter().filter(|reply| reply.control_formed);
    let has_left = |reply: &HelloReply| {
        ClusterGeneration::from_wire(reply.control_lineage)
            .is_some_and(|it| local.has_left_generation(it))
    };
    let (left, inside): (Vec<_>, Vec<_>) = inside.partition(|reply| has_left(reply));
    if let ([there, ..], []) = (left.as_slice(), inside.as_slice()) {
        return format!(
            "this member left the cluster generation of {} for a node that forced quorum and \
             is now unreachable: start that node, or run 'tandem request cluster \
             force-quorum' on the reachable node",
            there.name
        );
    }
    let inside: Vec<_> = inside.iter().map(|reply| reply.name.as_str()).collect();
    if !inside.is_empty() {
        return format!(
            "waiting to be added by {}: this takes seconds if there is a quorum without this \
             member; check with 'tandem show ha' there",
            inside.join(" and ")
        );
    }
    match local
        .bootstrap_node()
        .filter(|_| !local.has_ever_held_committed_data)
    {
        Some(bootstrap_node) if bootstrap_node == local.member.id => {
            "there is no cluster yet: this member bootstraps it once a majority of members \
             answers"
                .to_owned()
        }
        Some(bootstrap_node) => format!(
            "there is no cluster yet: waiting for {}, the only member that can bootstrap it",
            local.name_of(bootstrap_node)
        ),
        None => {
            "no reachable member is in a cluster or may bootstrap one: waiting for a member of \
         the existing cluster"
                .to_owned()
        }
    }
}

/// Starts a new cluster at the newest version that this member and the senders of `replies` support.
async fn set_initial_cluster_version(control: &Proposer<ControlGroup>, replies: &[HelloReply]) {
    let newest = replies.iter().map(|reply| ClusterVersion(reply.protocol));
    let version = newest.fold(ClusterVersion::NEWEST_SUPPORTED, Ord::min);
    let command = ControlCommand::RaiseClusterVersion(version);
    if let Err(error) = control.propose(&command).await {
        tracing::warn!(%error, "cannot set the cluster version; run 'tandem cluster upgrade finalize'");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::NodeId;

    use crate::peers::local::tests::pair_with_witness;

    #[test]
    fn join_wait_message_names_a_cluster_generation_that_the_member_has_left() {
        let a = pair_with_witness(NodeId(1));
        let cluster_generation = ClusterGeneration::first(NodeId(2));
        let there = HelloReply {
            name: "b".to_owned(),
            control_formed: true,
            control_lineage: cluster_generation.to_wire(),
            ..HelloReply::default()
        };
        assert!(describe_join_wait(&a, std::slice::from_ref(&there)).contains("to be added by b"));
        a.record_abandoned_generation(cluster_generation);
        assert!(describe_join_wait(&a, &[there]).contains("left the cluster generation of b"));
    }

    #[test]
    fn join_wait_message_names_the_member_that_must_bootstrap_or_admit_the_joiner() {
        let [mut a, b] = [NodeId(1), NodeId(2)].map(pair_with_witness);
        let bootstrap_node = a.name_of(a.member.id);
        let for_founder =
            format!("waiting for {bootstrap_node}, the only member that can bootstrap it");
        assert!(describe_join_wait(&b, &[]).contains(&for_founder));
        assert!(describe_join_wait(&a, &[]).contains("this member bootstraps it"));
        a.has_ever_held_committed_data = true;
        assert!(describe_join_wait(&a, &[]).contains("or may bootstrap one"));
        let inside = HelloReply {
            control_formed: true,
            name: "b".to_owned(),
            ..HelloReply::default()
        };
        assert!(describe_join_wait(&a, &[inside]).contains("added by b:"));
    }
}
