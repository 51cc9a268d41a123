//! For a member with an empty store, determines which node could restore it and tells the operator
//! if none can.

use std::time::Duration;

use proto::raft::HelloReply;
use raft_state::ControlLineage;
use types::{Instant, NodeId};

use crate::peers::local::Local;

/// Between two times that operators are told.
const OUTCRY: Duration = Duration::from_mins(1);

/// The members that could restore this member's empty store.
#[derive(Debug, Eq, PartialEq)]
enum RestoreSource {
    /// Somebody who takes part, or nothing was ever agreed on.
    Given,
    /// Perhaps these nodes, which do not answer.
    Silent(Vec<NodeId>),
    /// Nobody: every other node holds nothing either. A witness only remembers that there was something.
    None,
    /// The same, and this node has kept something of a lineage that lost.
    Kept,
    /// The others, who hold what was agreed on before this node went on without them.
    Earlier(ControlLineage),
    /// The others, if one of them led: perhaps they lack what was agreed on without them, and a witness that knows of it gives
    /// them no vote.
    Leaderless,
}

fn hope(local: &Local, answers: &[HelloReply]) -> RestoreSource {
    let of = |node: NodeId| {
        let mut answers = answers.iter();
        answers.find(|answer| answer.node == u32::from(node.0))
    };
    let was_something = local.had_content || answers.iter().any(|answer| answer.control_formed);
    let holds = |node| of(node).filter(|answer| answer.control_formed);
    if !was_something {
        return RestoreSource::Given;
    }
    let held: Vec<_> = local.other_nodes().filter_map(holds).collect();
    if !held.is_empty() {
        let lineages = held.iter().map(|answer| answer.control_lineage);
        let newest = lineages.filter_map(ControlLineage::from_wire).max();
        if let Some(earlier) = newest.filter(|newest| local.has_been_beyond(*newest)) {
            return RestoreSource::Earlier(earlier);
        }
        let leads = |answer: &&HelloReply| answer.control_committed.is_some();
        return if held.iter().any(leads) {
            RestoreSource::Given
        } else {
            RestoreSource::Leaderless
        };
    }
    let silent: Vec<_> = local
        .other_nodes()
        .filter(|node| of(*node).is_none())
        .collect();
    if silent.is_empty() {
        RestoreSource::None
    } else {
        RestoreSource::Silent(silent)
    }
}

/// Logs once a minute which node an empty member waits for, or that the data is lost.
pub(crate) struct DataLossReporter {
    /// This node has kept aside what it held before.
    keeps: bool,
    not_before: Instant,
    /// Nobody is missing who may still be starting.
    missing_from: Instant,
}

impl DataLossReporter {
    pub(crate) fn new(local: &Local, keeps: bool) -> Self {
        let now = local.clock.now();
        Self {
            keeps,
            not_before: now,
            missing_from: now + OUTCRY,
        }
    }

    /// These are the latest `answers` to a member that holds nothing. Returns what it lacks, if that is more than time.
    pub(crate) fn hear(&mut self, local: &Local, answers: &[HelloReply]) -> Option<String> {
        let now = local.clock.now();
        let mut hope = hope(local, answers);
        if self.keeps && matches!(hope, RestoreSource::None | RestoreSource::Earlier(_)) {
            hope = RestoreSource::Kept;
        }
        let is_young = now < self.missing_from;
        // It may be about to be elected.
        if hope == RestoreSource::Leaderless && is_young {
            return None;
        }
        let lacks = hope.lacks(|node| local.name_of(node))?;
        let may_be_starting = matches!(hope, RestoreSource::Silent(_)) && is_young;
        if now >= self.not_before && !may_be_starting {
            tracing::error!("{lacks}");
            self.not_before = now + OUTCRY;
        }
        Some(lacks)
    }
}

impl RestoreSource {
    /// What is lacking, and what an operator can do about it.
    fn lacks(&self, name_of: impl Fn(NodeId) -> String) -> Option<String> {
        match self {
            Self::Given => None,
            Self::Silent(silent) => {
                let names: Vec<_> = silent.iter().map(|node| name_of(*node)).collect();
                Some(format!(
                    "this member has no cluster data and is waiting for a node that may have \
                     it, {}: start that node, or see docs/operate/recovery.md",
                    names.join(" or ")
                ))
            }
            Self::Earlier(lineage) => Some(format!(
                "this node's store is lost, and the other node's data ({lineage}) lacks \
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
            Self::Kept => Some(
                "the latest commits exist only in this node's quarantine: run 'tandem request \
                 cluster force-quorum --force' here to continue with them"
                    .to_owned(),
            ),
            Self::None => Some(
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
    use types::Edition;

    use super::*;
    use crate::peers::local::tests::pair_with_witness;
    use crate::peers::roster::Roster;

    const A: NodeId = NodeId(1);
    const B: NodeId = NodeId(2);
    const W: NodeId = NodeId(3);

    fn answer((node, control_formed): (NodeId, bool)) -> HelloReply {
        HelloReply {
            node: node.0.into(),
            control_formed,
            control_committed: control_formed.then_some(7),
            ..HelloReply::default()
        }
    }

    fn hope_of(had_content: bool, answers: &[(NodeId, bool)]) -> RestoreSource {
        let mut local = pair_with_witness(A);
        local.had_content = had_content;
        let answers: Vec<_> = answers.iter().copied().map(answer).collect();
        hope(&local, &answers)
    }

    #[test]
    fn a_first_start_waits_for_nobody_who_could_restore_it() {
        assert_eq!(hope_of(false, &[]), RestoreSource::Given);
        assert_eq!(
            hope_of(false, &[(B, false), (W, false)]),
            RestoreSource::Given
        );
    }

    #[test]
    fn another_node_gives_everything_and_a_witness_nothing() {
        assert_eq!(hope_of(true, &[(B, true), (W, true)]), RestoreSource::Given);
        assert_eq!(
            hope_of(false, &[(B, false), (W, true)]),
            RestoreSource::None
        );
        assert_eq!(hope_of(true, &[(B, false)]), RestoreSource::None);
    }

    #[test]
    fn whoever_holds_something_gives_nothing_while_nobody_leads() {
        let local = pair_with_witness(A);
        let answers = [HelloReply {
            control_committed: None,
            ..answer((B, true))
        }];
        assert_eq!(hope(&local, &answers), RestoreSource::Leaderless);
        let mut reporter = DataLossReporter::new(&local, false);
        assert_eq!(
            reporter.hear(&local, &answers),
            None,
            "it may be elected yet"
        );
        reporter.missing_from = Instant::START;
        let lacks = reporter.hear(&local, &answers).unwrap();
        assert!(lacks.contains("no node with data is the leader"), "{lacks}");
    }

    #[test]
    fn what_is_older_than_the_list_of_members_is_no_help() {
        let mut local = pair_with_witness(A);
        local.had_content = true;
        let members = local.roster.now().members().to_vec();
        let lineage = ControlLineage::first(B);
        let others = [HelloReply {
            control_lineage: lineage.wire(),
            ..answer((B, true))
        }];
        for (generation, expected) in [
            (1, RestoreSource::Given),
            (2, RestoreSource::Earlier(lineage)),
        ] {
            let edition = Edition {
                generation,
                index: 7,
            };
            local.roster = Roster::new(members.clone(), edition);
            assert_eq!(hope(&local, &others), expected, "{edition}");
        }
    }

    #[test]
    fn what_was_kept_aside_is_named_before_a_new_cluster_is() {
        let mut local = pair_with_witness(A);
        local.had_content = true;
        let others = [answer((B, false)), answer((W, false))];
        let lacks = |keeps| {
            DataLossReporter::new(&local, keeps)
                .hear(&local, &others)
                .unwrap()
        };
        assert!(lacks(true).contains("force-quorum --force' here"));
        assert!(lacks(false).contains("check whether the other node"));
    }

    #[test]
    fn a_node_that_does_not_answer_may_have_it() {
        assert_eq!(hope_of(true, &[(W, true)]), RestoreSource::Silent(vec![B]));
        assert_eq!(hope_of(false, &[(W, true)]), RestoreSource::Silent(vec![B]));
    }
}
