//! Hands the quarantined data of a losing lineage to the winner. Nothing is deleted before the
//! winner has it.

use std::sync::Arc;
use std::time::Duration;

use raft_state::{
    Checksum, ControlCommand, ControlOutcome, ControlState, candidates_of, port_claims_of,
    survivals_of,
};

use tokio::sync::watch;

use crate::consensus::instance::Running;
use crate::consensus::propose::Proposer;
use crate::group::ControlGroup;
use crate::store::Quarantined;

/// Between two attempts while somebody is missing.
const RETRY: Duration = Duration::from_millis(200);
/// Between two attempts while there is no room, if nothing is heard of any.
const NO_ROOM: Duration = Duration::from_secs(5);

/// What became of an attempt.
pub(super) enum HandedOver {
    /// The winner has everything but what this version cannot read.
    All(Vec<Quarantined>),
    /// The winner has no room for all of it; what it has is noted.
    NoRoom(Vec<Quarantined>),
}

/// Returns when `running` is a voter and has applied everything that made it one.
pub(super) async fn caught_up(running: &Running<ControlGroup>) {
    while !running.has_caught_up() {
        tokio::time::sleep(RETRY).await;
    }
}

/// Returns when an operator has made room in what is `agreed` on, or may have.
pub(super) async fn room(mut agreed: watch::Receiver<Arc<ControlState>>) {
    let full = agreed.borrow_and_update().candidates().len();
    let freed = agreed.wait_for(|state| state.candidates().len() < full);
    // Either way it is tried again.
    let _waited = tokio::time::timeout(NO_ROOM, freed).await;
}

/// Proposes everything that the winner may not have, until there is an answer to each. What it was given before is its
/// operators' business.
pub(super) async fn hand_over(
    control: &Proposer<ControlGroup>,
    mut aside: Vec<Quarantined>,
    winner: &ControlState,
) -> HandedOver {
    #[cfg(feature = "mutants")]
    if crate::mutants::is(crate::mutants::Mutant::AsideForgotten) {
        return HandedOver::All(Vec::new());
    }
    for lost in &mut aside {
        if let Err(Full { count, bytes }) = hand_over_one(control, lost, winner).await {
            tracing::error!(
                count,
                bytes,
                "the candidate list is full: configurations of a superseded cluster \
                 generation stay quarantined on this node until candidates are dropped"
            );
            return HandedOver::NoRoom(aside);
        }
    }
    aside.retain(|lost| lost.state().is_none());
    HandedOver::All(aside)
}

/// The winner takes no more candidates beside so many of so many bytes.
struct Full {
    count: u64,
    bytes: u64,
}

async fn hand_over_one(
    control: &Proposer<ControlGroup>,
    aside: &mut Quarantined,
    winner: &ControlState,
) -> Result<(), Full> {
    let me = &control.local.me;
    let Some(lost) = aside.state() else {
        return Ok(());
    };
    for command in port_claims_of(&lost, me.id, winner) {
        proposed(control, &command).await;
    }
    let from = (me.id, &me.name, aside.lineage);
    for command in candidates_of(&lost, &aside.earlier, from, winner) {
        let ControlCommand::KeepCandidate { candidate, .. } = &command else {
            continue;
        };
        let which = Checksum::of(candidate).0;
        if aside.settled.contains(&which) {
            continue;
        }
        let outcome = proposed(control, &command).await;
        if let ControlOutcome::CandidatesFull { count, bytes } = outcome {
            return Err(Full { count, bytes });
        }
        tracing::warn!(%outcome, lineage = %aside.lineage, "a lineage that lost");
        aside.settled.insert(which);
    }
    // After the configurations: that these are there tells whoever asks again where the lineages parted.
    for command in survivals_of(&lost, winner) {
        proposed(control, &command).await;
    }
    Ok(())
}

/// What came of `command`, however long that takes.
async fn proposed(control: &Proposer<ControlGroup>, command: &ControlCommand) -> ControlOutcome {
    loop {
        match control.propose(command).await {
            Ok(outcome) => return outcome,
            Err(error) => {
                tracing::debug!(%error, "candidate handover deferred");
                tokio::time::sleep(RETRY).await;
            }
        }
    }
}
