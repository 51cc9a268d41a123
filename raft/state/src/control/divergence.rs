//! Computes the data that a losing lineage has and the winner lacks.

use types::{Name, NodeId, Revision};

use super::candidate::Candidate;
use super::command::ControlCommand;
use super::forced_quorum::{Survival, Survivals};
use super::lineage::ControlLineage;
use super::state::{ConfigRecord, ControlState};

/// The claims that give `node` the NAT port blocks back that it was granted in `lost`.
///
/// Grants follow a fixed order, so they yield the same blocks. A block that `winner` gave to another node stays there.
pub fn port_claims_of(
    lost: &ControlState,
    node: NodeId,
    winner: &ControlState,
) -> Vec<ControlCommand> {
    let claim = |address: &std::net::IpAddr| {
        let taken = winner.port_blocks().get(address);
        let mut missing = lost.granted(node, *address);
        missing.retain(|block| taken.is_none_or(|taken| !taken.contains_key(block)));
        Some(ControlCommand::ClaimPortBlocks {
            node,
            address: *address,
            held: winner.granted(node, *address).len().try_into().ok()?,
            count: missing.len().try_into().ok().filter(|count| *count > 0)?,
        })
    };
    lost.port_blocks().keys().filter_map(claim).collect()
}

/// The commands that hand every configuration of `lost` over that `winner` may not have: those of its
/// history, the `earlier` ones that this had forgotten, and those that it kept itself for lineages that lost before.
///
/// `node` held `lost`, as a member of `lineage`. Configurations from before the lineages parted are in
/// both, even if the winner has forgotten some of them since, so they are not handed over; where nobody
/// remembers when that was, everything is, and the winner sorts out what it knows.
pub fn candidates_of(
    lost: &ControlState,
    earlier: &[ConfigRecord],
    (node, name, lineage): (NodeId, &Name, ControlLineage),
    winner: &ControlState,
) -> Vec<ControlCommand> {
    let parted = parted_at(lost, winner);
    let committed = earlier
        .iter()
        .chain(lost.history().iter())
        .filter(|record| match winner.history().get(record.revision) {
            // Another one under the same number: whoever lost went on from a disk that was older than it knew.
            Some(known) => known != *record,
            None => parted.is_none_or(|parted| record.revision > parted),
        })
        .map(|record| ControlCommand::KeepCandidate {
            name: Name::from(format!("{name}-r{}", record.revision)),
            candidate: Candidate {
                record: record.clone(),
                node,
                lineage,
            },
        });
    let is_new = |kept: &&Candidate| {
        let mut known = winner.candidates().iter();
        !known.any(|(_, known)| known == *kept)
    };
    let kept = lost.candidates().iter();
    let kept = kept.filter(|(_, candidate)| is_new(candidate));
    let kept = kept.map(|(name, candidate)| ControlCommand::KeepCandidate {
        name: name.clone(),
        candidate: candidate.clone(),
    });
    committed.chain(kept).collect()
}

/// The commands that hand over when a node went on alone in `lost`, as far as `winner` does not know it: that order may have
/// been the wrong one, and somebody will ask for it.
pub fn survivals_of(lost: &ControlState, winner: &ControlState) -> Vec<ControlCommand> {
    let is_new = |survival: &&Survival| {
        let mut known = [winner.survivals(), winner.given_way()].into_iter();
        !known.any(|known| known.holds(survival.lineage))
    };
    let survivals = lost.given_way().iter().chain(lost.survivals().iter());
    let new = survivals.filter(is_new).cloned();
    new.map(ControlCommand::KeepSurvival).collect()
}

/// The last revision that both are known to have had: the lowest with which one of them began a lineage
/// that the other does not know.
fn parted_at(lost: &ControlState, winner: &ControlState) -> Option<Revision> {
    let only_in = |here: &Survivals, there: &Survivals| {
        let unknown = |survival: &&Survival| {
            let mut known = there.iter();
            !known.any(|known| known.lineage == survival.lineage)
        };
        here.iter()
            .filter(unknown)
            .map(|survival| survival.revision)
            .min()
    };
    let (lost, winner) = (lost.survivals(), winner.survivals());
    let both = [only_in(lost, winner), only_in(winner, lost)];
    both.into_iter().flatten().min()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Incarnation;
    use crate::control::{ControlOutcome, SurvivalReason};

    const A: NodeId = NodeId(1);
    const B: NodeId = NodeId(2);

    fn commit(state: &mut ControlState, text: &str) {
        let base = state.revision();
        let outcome = state.apply(&ControlCommand::SetConfig {
            base,
            text: text.to_owned(),
            author: "root".to_owned(),
            at_unix_ms: 1,
        });
        assert!(matches!(outcome, ControlOutcome::ConfigSet { .. }));
    }

    fn survive(state: &mut ControlState, generation: u64, founder: NodeId) {
        let survival = Survival {
            lineage: ControlLineage {
                generation,
                life: Incarnation(9),
                founder,
            },
            reason: SurvivalReason::Evidence,
            by: "policy".to_owned(),
            at_unix_ms: 1,
            revision: state.revision(),
        };
        state.apply(&ControlCommand::Survived(survival));
    }

    fn names(lost: &ControlState, winner: &ControlState) -> Vec<String> {
        let lineage = ControlLineage {
            generation: 2,
            life: Incarnation(9),
            founder: B,
        };
        let commands = candidates_of(lost, &[], (B, &Name::from("b"), lineage), winner);
        let name = |command| {
            let ControlCommand::KeepCandidate { name, .. } = command else {
                panic!("{command}");
            };
            name.to_string()
        };
        commands.into_iter().map(name).collect()
    }

    #[test]
    fn what_was_committed_apart_is_handed_over_and_what_was_common_is_not() {
        let mut common = ControlState::default();
        (1..=3).for_each(|number| commit(&mut common, &format!("common {number}")));
        let (mut winner, mut lost) = (common.clone(), common);
        survive(&mut winner, 2, A);
        // So much that the common part is forgotten there.
        (0..80).for_each(|number| commit(&mut winner, &format!("winner {number}")));
        survive(&mut lost, 2, B);
        commit(&mut lost, "lost 4");
        commit(&mut lost, "lost 5");
        assert_eq!(names(&lost, &winner), ["b-r4", "b-r5"]);
    }

    #[test]
    fn another_commit_under_a_number_that_should_be_common_is_handed_over() {
        let mut common = ControlState::default();
        commit(&mut common, "common");
        let (mut winner, mut lost) = (common.clone(), common);
        commit(&mut winner, "forgotten by the one that lost");
        commit(&mut lost, "by one that had forgotten it");
        survive(&mut winner, 2, A);
        assert_eq!(names(&lost, &winner), ["b-r2"]);
    }

    #[test]
    fn what_the_survivor_never_got_of_the_old_lineage_is_handed_over() {
        let mut winner = ControlState::default();
        commit(&mut winner, "common");
        let mut lost = winner.clone();
        commit(&mut lost, "acknowledged by the one that died");
        survive(&mut winner, 2, A);
        commit(&mut winner, "another");
        assert_eq!(names(&lost, &winner), ["b-r2"]);
    }

    #[test]
    fn what_the_loser_kept_for_an_earlier_loser_is_handed_on() {
        let mut winner = ControlState::default();
        commit(&mut winner, "common");
        let (mut first, mut second) = (winner.clone(), winner.clone());
        survive(&mut first, 2, B);
        commit(&mut first, "of the first to lose");
        survive(&mut second, 2, A);
        let lineage = ControlLineage {
            generation: 2,
            life: Incarnation(9),
            founder: B,
        };
        for command in candidates_of(&first, &[], (B, &Name::from("b"), lineage), &second) {
            second.apply(&command);
        }
        survive(&mut winner, 3, A);
        assert_eq!(names(&second, &winner), ["b-r2"]);
        // Once, however often it is asked.
        for command in candidates_of(&second, &[], (B, &Name::from("b"), lineage), &winner) {
            winner.apply(&command);
        }
        assert_eq!(names(&second, &winner), [] as [&str; 0]);
    }

    #[test]
    fn a_loser_without_commits_of_its_own_hands_over_no_more_than_that_it_went_on() {
        let mut winner = ControlState::default();
        commit(&mut winner, "common");
        let mut lost = winner.clone();
        survive(&mut winner, 2, A);
        survive(&mut lost, 2, B);
        assert_eq!(names(&lost, &winner), [] as [&str; 0]);
        let founders = |survivals: &Survivals| {
            let founders = survivals.iter().map(|survival| survival.lineage.founder);
            founders.collect::<Vec<_>>()
        };
        for expected in [1, 0] {
            let commands = survivals_of(&lost, &winner);
            assert_eq!(commands.len(), expected);
            for command in commands {
                winner.apply(&command);
            }
            assert_eq!(founders(winner.survivals()), [A]);
            assert_eq!(founders(winner.given_way()), [B]);
        }
        // Whoever wins next gets both.
        let mut next = ControlState::default();
        survive(&mut next, 3, B);
        for command in survivals_of(&winner, &next) {
            next.apply(&command);
        }
        assert_eq!(founders(next.given_way()), [B, A]);
    }

    #[test]
    fn what_led_to_the_winner_did_not_give_way() {
        let mut winner = ControlState::default();
        survive(&mut winner, 2, A);
        let lost = winner.clone();
        survive(&mut winner, 3, A);
        assert_eq!(survivals_of(&lost, &winner), []);
        for survival in lost.survivals().iter().cloned() {
            winner.apply(&ControlCommand::KeepSurvival(survival));
        }
        assert_eq!(winner.given_way().iter().len(), 0);
    }
}
