//! Decides from hello replies whether this node may start a new state group generation.

use std::time::Duration;

use proto::raft::HelloReply;
use types::NodeId;

use crate::peers::local::LocalState;

/// Marks a follower's reply as unhealthy if its leader reports itself unhealthy or is in `unhealthy_leaders`.
///
/// A follower reports a healthy group whenever it sees a leader, even one without a quorum, for example after a voter
/// has restarted or is being removed. The caller passes itself in `unhealthy_leaders`, because it calls this only while
/// the group is unhealthy locally.
pub(super) fn mark_followers_of_unhealthy_leaders(
    unhealthy_leaders: impl Iterator<Item = NodeId>,
    replies: &mut [HelloReply],
) {
    let is_unhealthy = |reply: &&HelloReply| !reply.state_healthy;
    let unhealthy: Vec<u32> = replies
        .iter()
        .filter(is_unhealthy)
        .map(|reply| reply.node)
        .chain(unhealthy_leaders.map(|node| u32::from(node.0)))
        .collect();
    for reply in replies {
        reply.state_healthy &= !unhealthy.contains(&reply.state_leader);
    }
}

/// Whether this node may start the state generation after `generation`, given the other members' hello `replies` and
/// how long the group has been unhealthy.
pub(super) fn is_new_generation_due(
    local: &LocalState,
    replies: &[HelloReply],
    generation: u64,
    was_voter: bool,
    unhealthy_for: Duration,
) -> bool {
    if replies.iter().any(|reply| reply.state_healthy) {
        return false;
    }
    let delay = local.timing.state_group_restart_delay;
    // A later generation may exist that is not applied here yet, so wait longer. Do not wait forever: a witness may
    // remember a generation that the nodes lost in a restore. The control group rejects an outdated proposal anyway.
    let is_outdated = |reply: &HelloReply| reply.generation > generation;
    if replies.iter().any(is_outdated) && unhealthy_for < 2 * delay {
        return false;
    }
    if was_voter {
        // A voter holds the state of the old generation, so it goes first.
        return unhealthy_for >= delay;
    }
    let view = local.member_list.current();
    let mut others = view.nodes().filter(|node| node.id != local.member.id);
    let reply_of = |node: NodeId| replies.iter().find(|reply| reply.node == u32::from(node.0));
    let no_node_has_state =
        others.all(|node| reply_of(node.id).is_some_and(|reply| !reply.state_voter));
    if no_node_has_state {
        // All nodes have just started. The one with the lowest ID goes first, and the others only after a delay.
        return view.bootstrap_node() == Some(local.member.id) || unhealthy_for >= delay;
    }
    // Another node may hold the state. Give it time to go first, or to become reachable again.
    unhealthy_for >= 2 * delay
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::local::tests::pair_with_witness;

    const SHORT_OUTAGE: Duration = Duration::from_millis(500);

    fn hello_reply(node: u32, generation: u64, healthy: bool, voter: bool) -> HelloReply {
        HelloReply {
            notice_number: 0,
            notice: bytes::Bytes::new(),
            cluster_id: "lab".to_owned(),
            node,
            control_formed: true,
            generation,
            state_healthy: healthy,
            state_voter: voter,
            ..HelloReply::default()
        }
    }

    #[test]
    fn no_new_generation_is_due_while_a_member_reports_the_current_one_healthy() {
        let local = pair_with_witness(NodeId(2));
        let reform = local.timing.state_group_restart_delay;
        let long = 10 * reform;
        assert!(!is_new_generation_due(
            &local,
            &[hello_reply(3, 4, true, true)],
            4,
            true,
            long
        ));
        assert!(is_new_generation_due(
            &local,
            &[hello_reply(3, 4, false, true)],
            4,
            true,
            long
        ));
        // A report of a later generation delays the new one, but not indefinitely.
        let later = [hello_reply(3, 5, false, false)];
        assert!(!is_new_generation_due(&local, &later, 4, true, reform));
        assert!(is_new_generation_due(&local, &later, 4, true, 2 * reform));
    }

    #[test]
    fn follower_reply_counts_as_unhealthy_if_its_leader_is_unhealthy() {
        let local_id = NodeId(2);
        let follows = |leader, healthy| HelloReply {
            state_leader: leader,
            ..hello_reply(3, 4, healthy, true)
        };
        for (leader, is_healthy) in [
            (Some(hello_reply(1, 4, false, true)), false),
            (Some(hello_reply(1, 4, true, true)), true),
            (None, true),
        ] {
            let mut replies: Vec<_> = leader.into_iter().chain([follows(1, true)]).collect();
            mark_followers_of_unhealthy_leaders([local_id].into_iter(), &mut replies);
            assert_eq!(replies.last().unwrap().state_healthy, is_healthy);
        }
        let mut followers = [follows(2, true), follows(0, true)];
        mark_followers_of_unhealthy_leaders([local_id].into_iter(), &mut followers);
        assert_eq!(followers.map(|reply| reply.state_healthy), [false, true]);
    }

    #[test]
    fn after_a_full_restart_the_lowest_node_starts_a_generation_without_delay() {
        let fresh = [
            hello_reply(1, 4, false, false),
            hello_reply(2, 4, false, false),
        ];
        let (lowest, other) = (pair_with_witness(NodeId(1)), pair_with_witness(NodeId(2)));
        assert!(is_new_generation_due(
            &lowest,
            &fresh,
            4,
            false,
            SHORT_OUTAGE
        ));
        assert!(!is_new_generation_due(
            &other,
            &fresh,
            4,
            false,
            SHORT_OUTAGE
        ));
        assert!(is_new_generation_due(
            &other,
            &fresh,
            4,
            false,
            other.timing.state_group_restart_delay
        ));
    }

    #[test]
    fn former_voter_starts_a_new_generation_sooner_than_a_node_without_state() {
        let local = pair_with_witness(NodeId(1));
        let reform = local.timing.state_group_restart_delay;
        let holder = [hello_reply(2, 4, false, true)];
        assert!(!is_new_generation_due(&local, &holder, 4, false, reform));
        assert!(is_new_generation_due(&local, &holder, 4, false, 2 * reform));
        assert!(is_new_generation_due(&local, &[], 4, true, reform));
        assert!(!is_new_generation_due(&local, &[], 4, false, reform));
    }
}
