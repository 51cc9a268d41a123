//! Decides from hello replies whether this node may start a new state group generation.

use std::time::Duration;

use proto::raft::HelloReply;
use types::NodeId;

use crate::peers::local::Local;
use crate::plan::MemberKind;

/// Who hears a leader takes the group for well, and that leader may lack the votes that it needs: one of them perhaps that of
/// a member which has lost its memory since, or is to let it go. Then the leader's own word counts, and that of whoever asks,
/// who only does so while the group is not well here: it is among those who lead `in_vain`, if they lead.
pub(super) fn believe_leaders(in_vain: impl Iterator<Item = NodeId>, answers: &mut [HelloReply]) {
    let lacks = |answer: &&HelloReply| !answer.state_healthy;
    let lacking: Vec<u32> = answers
        .iter()
        .filter(lacks)
        .map(|answer| answer.node)
        .chain(in_vain.map(|node| u32::from(node.0)))
        .collect();
    for answer in answers {
        answer.state_healthy &= !lacking.contains(&answer.state_leader);
    }
}

/// Whether this node may begin a new generation after `generation`, given what the others say.
pub(super) fn is_due(
    local: &Local,
    answers: &[HelloReply],
    generation: u64,
    was_voter: bool,
    lacking: Duration,
) -> bool {
    if answers.iter().any(|answer| answer.state_healthy) {
        return false;
    }
    let reform = local.timing.reform;
    // A later one may have begun and not be known here yet. Who remembers one that nobody leads to is a witness whom older
    // disks have left behind: what is agreed on here counts, and refuses whoever has missed something.
    let is_outdated = |answer: &HelloReply| answer.generation > generation;
    if answers.iter().any(is_outdated) && lacking < 2 * reform {
        return false;
    }
    if was_voter {
        // It holds the content of the old generation.
        return lacking >= reform;
    }
    let view = local.roster.now();
    let others: Vec<NodeId> = view
        .members()
        .iter()
        .filter(|member| member.kind == MemberKind::Node && member.id != local.me.id)
        .map(|member| member.id)
        .collect();
    let answer_of = |node: &NodeId| {
        answers
            .iter()
            .find(|answer| answer.node == u32::from(node.0))
    };
    let nobody_holds_it = others
        .iter()
        .all(|node| answer_of(node).is_some_and(|answer| !answer.state_voter));
    if nobody_holds_it {
        // Everybody has just been started. The lowest goes first, the others if it does not.
        return view.founder() == Some(local.me.id) || lacking >= reform;
    }
    // Somebody may hold it and go first; or it is out of reach, and must have its chance to return.
    lacking >= 2 * reform
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::local::tests::pair_with_witness;

    const SHORT: Duration = Duration::from_millis(500);

    fn says(node: u32, generation: u64, healthy: bool, voter: bool) -> HelloReply {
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
    fn nobody_founds_beside_a_generation_that_somebody_says_is_well() {
        let local = pair_with_witness(NodeId(2));
        let reform = local.timing.reform;
        let long = 10 * reform;
        assert!(!is_due(&local, &[says(3, 4, true, true)], 4, true, long));
        assert!(is_due(&local, &[says(3, 4, false, true)], 4, true, long));
        // There may be a later one, but not for ever.
        let later = [says(3, 5, false, false)];
        assert!(!is_due(&local, &later, 4, true, reform));
        assert!(is_due(&local, &later, 4, true, 2 * reform));
    }

    #[test]
    fn a_leader_knows_better_than_who_hears_it() {
        let me = NodeId(2);
        let follows = |leader, healthy| HelloReply {
            state_leader: leader,
            ..says(3, 4, healthy, true)
        };
        for (leader, is_well) in [
            (Some(says(1, 4, false, true)), false),
            (Some(says(1, 4, true, true)), true),
            (None, true),
        ] {
            let mut answers: Vec<_> = leader.into_iter().chain([follows(1, true)]).collect();
            believe_leaders([me].into_iter(), &mut answers);
            assert_eq!(answers.last().unwrap().state_healthy, is_well);
        }
        let mut mine = [follows(2, true), follows(0, true)];
        believe_leaders([me].into_iter(), &mut mine);
        assert_eq!(mine.map(|answer| answer.state_healthy), [false, true]);
    }

    #[test]
    fn after_a_power_cut_the_lowest_node_founds_without_waiting() {
        let fresh = [says(1, 4, false, false), says(2, 4, false, false)];
        let (lowest, other) = (pair_with_witness(NodeId(1)), pair_with_witness(NodeId(2)));
        assert!(is_due(&lowest, &fresh, 4, false, SHORT));
        assert!(!is_due(&other, &fresh, 4, false, SHORT));
        assert!(is_due(&other, &fresh, 4, false, other.timing.reform));
    }

    #[test]
    fn who_holds_the_content_founds_before_who_does_not() {
        let local = pair_with_witness(NodeId(1));
        let reform = local.timing.reform;
        let holder = [says(2, 4, false, true)];
        assert!(!is_due(&local, &holder, 4, false, reform));
        assert!(is_due(&local, &holder, 4, false, 2 * reform));
        assert!(is_due(&local, &[], 4, true, reform));
        assert!(!is_due(&local, &[], 4, false, reform));
    }
}
