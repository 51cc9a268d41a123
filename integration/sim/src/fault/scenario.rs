//! Fault combinations that random scheduling produces too rarely. Each stresses one consensus
//! guarantee.

use raft::MemberKind;

use super::Fault;
use crate::clock::Millis;
use crate::random::Random;
use crate::topology::Topology;

/// Time allowed for the other node to be elected after the leader is isolated.
pub(crate) const WAIT_FOR_NEW_LEADER: Millis = Millis(2_500);
/// Time allowed for a leader to commit entries that another member will lack.
pub(crate) const TIME_FOR_LEADER_TO_COMMIT: Millis = Millis(3_500);
/// How long a fault scenario waits for the leader to reach the state that triggers the fault.
const FAULT_PRECONDITION_TIMEOUT: Millis = Millis(1_200);
/// A range of sync latencies long enough to crash a member before the sync completes.
const SLOW_DISK_SYNC_RANGE_MS: (u64, u64) = (250, 900);
/// The minimum and maximum time for which a leader's messages are dropped, too short for the other members to elect a
/// new leader.
const REPLY_LOSS_DURATION_RANGE_MS: (u64, u64) = (60, 500);

/// Generates a `LoseVote` or `LoseEntries` fault that starts at `at`, and returns it with its latest end time. Returns
/// `None` if `topology` has no witness.
pub(super) fn lost_vote_or_entries_scenario(
    topology: Topology,
    at: Millis,
    random: &mut Random,
) -> Option<(Fault, Millis)> {
    let downtime = Millis(random.between(20, 150));
    let mut members = topology.members().iter();
    members.find(|(_, kind)| *kind == MemberKind::Witness)?;
    Some(if random.chance_permille(500) {
        let max_sync_latency =
            Millis(random.between(SLOW_DISK_SYNC_RANGE_MS.0, SLOW_DISK_SYNC_RANGE_MS.1));
        (
            Fault::LoseVote {
                max_sync_latency,
                downtime,
            },
            at + WAIT_FOR_NEW_LEADER + TIME_FOR_LEADER_TO_COMMIT,
        )
    } else {
        let crash_after = Millis(random.between(60, 200));
        (
            Fault::LoseEntries {
                crash_after,
                downtime,
            },
            at,
        )
    })
}

/// Generates a `LoseReplies` fault that starts at `at`, and returns it with its latest end time. Returns `None` unless
/// `topology` has a witness and may force a quorum.
pub(super) fn lost_replies_scenario(
    topology: Topology,
    at: Millis,
    random: &mut Random,
) -> Option<(Fault, Millis)> {
    let drop_duration = Millis(random.between(
        REPLY_LOSS_DURATION_RANGE_MS.0,
        REPLY_LOSS_DURATION_RANGE_MS.1,
    ));
    let has_witness = topology.members().len() > 2;
    let until = at + drop_duration + WAIT_FOR_NEW_LEADER + TIME_FOR_LEADER_TO_COMMIT;
    (topology.can_force_quorum() && has_witness)
        .then_some((Fault::LoseReplies { drop_duration }, until))
}

/// The time at which a fault scenario started at `now` stops waiting for its trigger condition.
pub(crate) fn fault_precondition_deadline(now: Millis) -> Millis {
    now + FAULT_PRECONDITION_TIMEOUT
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scenarios_are_generated_only_with_a_witness() {
        let drawn = |topology| {
            let drawn =
                |seed| lost_vote_or_entries_scenario(topology, Millis(100), &mut Random::new(seed));
            (0..50).filter_map(drawn).collect::<Vec<_>>()
        };
        let with_witness = drawn(Topology::PairWitness);
        let has = |wanted: fn(&Fault) -> bool| with_witness.iter().any(|(fault, _)| wanted(fault));
        assert!(has(|fault| matches!(fault, Fault::LoseVote { .. })));
        assert!(has(|fault| matches!(fault, Fault::LoseEntries { .. })));
        assert!(drawn(Topology::Pair).is_empty());
        for topology in Topology::ALL {
            let tail = lost_replies_scenario(topology, Millis(100), &mut Random::new(1));
            assert_eq!(tail.is_some(), topology == Topology::WitnessForcedQuorum);
        }
    }
}
