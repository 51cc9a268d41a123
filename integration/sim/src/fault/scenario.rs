//! Fault combinations that random scheduling produces too rarely. Each stresses one consensus
//! guarantee.

use raft::MemberKind;

use super::Fault;
use crate::clock::Millis;
use crate::random::Random;
use crate::topology::Topology;

/// Time allowed for the other node to be elected after the leader is cut off.
pub(crate) const ELECTION_TIME: Millis = Millis(2_500);
/// Time allowed for a leader to commit entries that another member will lack.
pub(crate) const LEADERSHIP_TIME: Millis = Millis(3_500);
/// How long a scenario waits for the leader to reach its trigger condition.
const TRIGGER_TIMEOUT: Millis = Millis(1_200);
/// A range of sync latencies long enough to crash a member before the sync completes.
const SLOW_SYNC_MS: (u64, u64) = (250, 900);
/// The range of the time for which a leader's messages are dropped, too short for the others to elect a new leader.
const REPLY_LOSS_MS: (u64, u64) = (60, 500);

/// Generates a scenario that starts at `at`, and returns it with its latest end. Returns `None` without a witness,
/// where no node commits without its peer.
pub(super) fn random_scenario(
    topology: Topology,
    at: Millis,
    random: &mut Random,
) -> Option<(Fault, Millis)> {
    let down = Millis(random.between(20, 150));
    let mut members = topology.members().iter();
    members.find(|(_, kind)| *kind == MemberKind::Witness)?;
    Some(if random.happens(500) {
        let max_sync_latency = Millis(random.between(SLOW_SYNC_MS.0, SLOW_SYNC_MS.1));
        (
            Fault::LoseVote {
                max_sync_latency,
                down,
            },
            at + ELECTION_TIME + LEADERSHIP_TIME,
        )
    } else {
        let after = Millis(random.between(60, 200));
        (Fault::LoseEntries { after, down }, at)
    })
}

/// Generates the scenario of a leader with unreplicated entries, and its latest end. Applies only with a witness, in
/// topologies that may force a quorum.
pub(super) fn lost_replies_scenario(
    topology: Topology,
    at: Millis,
    random: &mut Random,
) -> Option<(Fault, Millis)> {
    let one_way_for = Millis(random.between(REPLY_LOSS_MS.0, REPLY_LOSS_MS.1));
    let has_witness = topology.members().len() > 2;
    let until = at + one_way_for + ELECTION_TIME + LEADERSHIP_TIME;
    (topology.can_force_quorum() && has_witness)
        .then_some((Fault::LoseReplies { one_way_for }, until))
}

/// The time at which a scenario armed at `now` stops waiting for its trigger.
pub(crate) fn trigger_deadline(now: Millis) -> Millis {
    now + TRIGGER_TIMEOUT
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scenarios_are_generated_only_with_a_witness() {
        let drawn = |topology| {
            let drawn = |seed| random_scenario(topology, Millis(100), &mut Random::new(seed));
            (0..50).filter_map(drawn).collect::<Vec<_>>()
        };
        let with_witness = drawn(Topology::PairWitness);
        let has = |wanted: fn(&Fault) -> bool| with_witness.iter().any(|(fault, _)| wanted(fault));
        assert!(has(|fault| matches!(fault, Fault::LoseVote { .. })));
        assert!(has(|fault| matches!(fault, Fault::LoseEntries { .. })));
        assert!(drawn(Topology::Pair).is_empty());
        for topology in Topology::ALL {
            let tail = lost_replies_scenario(topology, Millis(100), &mut Random::new(1));
            assert_eq!(tail.is_some(), topology == Topology::WitnessSurvivor);
        }
    }
}
