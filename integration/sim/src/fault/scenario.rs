//! Fault combinations that random scheduling produces too rarely. Each stresses one consensus
//! guarantee.

use raft::MemberKind;

use super::Fault;
use crate::clock::Millis;
use crate::random::Random;
use crate::topology::Topology;

/// For the other node to be elected when the leader is gone.
pub(crate) const ELECTION: Millis = Millis(2_500);
/// For a leader to agree on something that another one will not have.
pub(crate) const REIGN: Millis = Millis(3_500);
/// For a leader to meet its trap.
const AMBUSH: Millis = Millis(1_200);
/// A disk that takes so long leaves time to crash.
const SLOW: (u64, u64) = (250, 900);
/// For how long a leader is not heard before the others look for another one.
const DEAF: (u64, u64) = (60, 500);

/// A trap, and until when it may last if it is laid at `at`. There is something to try where a witness is: else nobody goes
/// on without the other node.
pub(super) fn draw(topology: Topology, at: Millis, random: &mut Random) -> Option<(Fault, Millis)> {
    let down = Millis(random.between(20, 150));
    let mut members = topology.members().iter();
    members.find(|(_, kind)| *kind == MemberKind::Witness)?;
    Some(if random.happens(500) {
        let disk = Millis(random.between(SLOW.0, SLOW.1));
        (Fault::LoseVote { disk, down }, at + ELECTION + REIGN)
    } else {
        let after = Millis(random.between(60, 200));
        (Fault::LoseEntries { after, down }, at)
    })
}

/// A trap for what a leader has that nobody heard of, and until when it lasts: where it may go on alone beside the others.
pub(super) fn draw_tail(
    topology: Topology,
    at: Millis,
    random: &mut Random,
) -> Option<(Fault, Millis)> {
    let deaf = Millis(random.between(DEAF.0, DEAF.1));
    let has_witness = topology.members().len() > 2;
    let until = at + deaf + ELECTION + REIGN;
    (topology.survives() && has_witness).then_some((Fault::LoseAnswers { deaf }, until))
}

/// Until when a trap of a leader is laid.
pub(crate) fn laid_until(now: Millis) -> Millis {
    now + AMBUSH
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn traps_are_laid_where_a_witness_is() {
        let drawn = |topology| {
            let drawn = |seed| draw(topology, Millis(100), &mut Random::new(seed));
            (0..50).filter_map(drawn).collect::<Vec<_>>()
        };
        let with_witness = drawn(Topology::PairWitness);
        let has = |wanted: fn(&Fault) -> bool| with_witness.iter().any(|(fault, _)| wanted(fault));
        assert!(has(|fault| matches!(fault, Fault::LoseVote { .. })));
        assert!(has(|fault| matches!(fault, Fault::LoseEntries { .. })));
        assert!(drawn(Topology::Pair).is_empty());
        for topology in Topology::ALL {
            let tail = draw_tail(topology, Millis(100), &mut Random::new(1));
            assert_eq!(tail.is_some(), topology == Topology::WitnessSurvivor);
        }
    }
}
