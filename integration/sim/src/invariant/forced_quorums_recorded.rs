//! Invariant: every node eventually records every forced quorum.
//!
//! This includes those of a lineage that lost, because the operator's request may have been a
//! mistake.

use std::collections::BTreeSet;

use raft::MemberKind;
use raft_state::{ControlLineage, ControlState};

use super::{Applied, End, Invariant, Observation};

/// The foundations that anybody has seen.
#[derive(Debug, Default)]
pub(super) struct ForcedQuorumsRecorded {
    seen: BTreeSet<ControlLineage>,
}

fn known(state: &ControlState) -> impl Iterator<Item = ControlLineage> + '_ {
    let survivals = state.survivals().iter().chain(state.given_way().iter());
    survivals.map(|survival| survival.lineage)
}

impl ForcedQuorumsRecorded {
    fn ended(&self, end: &End) -> Result<(), String> {
        // Where there is no room for configurations, what comes behind them waits, too.
        if end.nodes().any(|node| !node.aside.is_empty()) {
            return Ok(());
        }
        // A machine that was removed writes down what only it knew.
        let is_here = |founder| end.nodes().any(|node| node.id == founder);
        for node in end.nodes() {
            let known: BTreeSet<_> = known(&node.control).collect();
            let mut unknown = self.seen.difference(&known);
            if let Some(lineage) = unknown.find(|lineage| is_here(lineage.founder)) {
                return Err(format!(
                    "node {} does not know that node {} forced quorum in {lineage}",
                    node.id, lineage.founder
                ));
            }
        }
        Ok(())
    }
}

impl Invariant for ForcedQuorumsRecorded {
    fn name(&self) -> &'static str {
        "known_survivals"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Result<(), String> {
        match observation {
            Observation::Applied {
                kind: MemberKind::Node,
                state: Applied::Control(state),
                ..
            } => {
                self.seen.extend(known(state));
                Ok(())
            }
            Observation::Ended(end) => self.ended(end),
            Observation::Applied { .. }
            | Observation::Asked(_)
            | Observation::Told { .. }
            | Observation::Carried { .. }
            | Observation::Aged(_)
            | Observation::Stopped { .. } => Ok(()),
        }
    }
}
