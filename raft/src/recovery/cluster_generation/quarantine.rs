//! Hands the quarantined data of a superseded cluster generation to the winning one. Nothing is deleted before the
//! winner has it.

use std::time::Duration;

use raft_state::{
    Checksum, ControlCommand, ControlOutcome, ControlState, candidate_commands,
    forced_quorum_commands, port_claims_of,
};

use runtime::watch;

use crate::consensus::instance::RaftInstance;
use crate::consensus::propose::Proposer;
use crate::group::ControlGroup;
use crate::store::Quarantined;

/// The delay between retries of a handover proposal, and between checks whether this member has caught up.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// The delay between handover attempts while the candidate list stays full.
const FULL_RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The result of one attempt to hand over the quarantined data.
pub(super) enum HandoverOutcome {
    /// The handover is complete. Holds the records that this build cannot decode.
    Complete(Vec<Quarantined>),
    /// The winner's candidate list is full. Holds the quarantine, in which the delivered candidates are marked.
    CandidatesFull(Vec<Quarantined>),
}

/// Waits until `running` is a voter and has applied the log up to the committed membership entry.
pub(super) async fn wait_until_caught_up(running: &RaftInstance<ControlGroup>) {
    while !running.has_caught_up() {
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Waits until an operator drops a candidate from the `committed` state, at most for `FULL_RETRY_INTERVAL`.
pub(super) async fn wait_for_candidate_space(mut committed: watch::Receiver<ControlState>) {
    let full = committed.get_and_update().candidates().len();
    let freed = committed.wait_for(|state| state.candidates().len() < full);
    // The handover is retried after a timeout too.
    let _waited = tokio::time::timeout(FULL_RETRY_INTERVAL, freed).await;
}

/// Proposes all quarantined data that the winner may lack, and retries until each proposal has an outcome. Candidates
/// delivered earlier are not sent again, even if an operator has dropped them.
pub(super) async fn hand_over(
    control: &Proposer<ControlGroup>,
    mut quarantine: Vec<Quarantined>,
    winner: &ControlState,
) -> HandoverOutcome {
    #[cfg(feature = "mutants")]
    if crate::mutants::is_enabled(crate::mutants::Mutant::QuarantineDropped) {
        return HandoverOutcome::Complete(Vec::new());
    }
    for lost in &mut quarantine {
        if let Err(CandidateListFull { count, bytes }) = hand_over_one(control, lost, winner).await
        {
            tracing::error!(
                count,
                bytes,
                "the candidate list is full: configurations of a superseded cluster \
                 generation stay quarantined on this node until candidates are dropped"
            );
            return HandoverOutcome::CandidatesFull(quarantine);
        }
    }
    quarantine.retain(|lost| lost.state().is_none());
    HandoverOutcome::Complete(quarantine)
}

/// The candidate list is full, with `count` candidates of `bytes` bytes in total.
struct CandidateListFull {
    count: u64,
    bytes: u64,
}

async fn hand_over_one(
    control: &Proposer<ControlGroup>,
    quarantine: &mut Quarantined,
    winner: &ControlState,
) -> Result<(), CandidateListFull> {
    let member = &control.local.member;
    let Some(lost) = quarantine.state() else {
        return Ok(());
    };
    for command in port_claims_of(&lost, member.id, winner) {
        propose_until_committed(control, &command).await;
    }
    let from = (member.id, &member.name, quarantine.cluster_generation);
    for command in candidate_commands(&lost, &quarantine.earlier, from, winner) {
        let ControlCommand::KeepCandidate { candidate, .. } = &command else {
            continue;
        };
        let checksum = Checksum::of(candidate).0;
        if quarantine.handed_over.contains(&checksum) {
            continue;
        }
        let outcome = propose_until_committed(control, &command).await;
        if let ControlOutcome::CandidatesFull { count, bytes } = outcome {
            return Err(CandidateListFull { count, bytes });
        }
        tracing::warn!(%outcome, lineage = %quarantine.cluster_generation, "handed over a commit of a superseded generation");
        quarantine.handed_over.insert(checksum);
    }
    // Hand over the forced-quorum records after the configurations: on a retry, their presence determines where the
    // generations diverged.
    for command in forced_quorum_commands(&lost, winner) {
        propose_until_committed(control, &command).await;
    }
    Ok(())
}

/// Proposes `command` and retries without limit until it has an outcome.
async fn propose_until_committed(
    control: &Proposer<ControlGroup>,
    command: &ControlCommand,
) -> ControlOutcome {
    loop {
        match control.propose(command).await {
            Ok(outcome) => return outcome,
            Err(error) => {
                tracing::debug!(%error, "candidate handover deferred");
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    }
}
