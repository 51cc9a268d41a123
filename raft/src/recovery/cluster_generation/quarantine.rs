//! Transfers the quarantined data of a superseded cluster generation to the one that replaced it. Nothing is deleted
//! before it is committed there.

use std::time::Duration;

use raft_state::{
    Checksum, ControlCommand, ControlOutcome, ControlState, commands_to_copy_forced_quorums,
    commands_to_reclaim_port_blocks, commands_to_save_lost_configs,
};

use runtime::watch;

use crate::consensus::instance::RaftInstance;
use crate::consensus::propose::Proposer;
use crate::group::ControlGroup;
use crate::store::QuarantinedGeneration;

/// The retry and poll interval while configurations from a discarded Raft log are proposed to the current one.
const PROPOSAL_RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// The retry interval for proposing configurations from a discarded Raft log while the review list is full.
const CANDIDATE_CONFIGS_FULL_RETRY_DELAY: Duration = Duration::from_secs(5);

/// The result of one attempt to commit the data kept from discarded control group logs (quarantine) to the current log.
pub(super) enum DiscardedLogTransferOutcome {
    /// All readable quarantined data was transferred. Holds the records that this build cannot decode.
    Complete(Vec<QuarantinedGeneration>),
    /// The current generation's list of candidate configurations is full. Holds the quarantined data, with the
    /// transferred configurations marked.
    CandidatesFull(Vec<QuarantinedGeneration>),
}

pub(super) async fn wait_until_caught_up(running: &RaftInstance<ControlGroup>) {
    while !running.has_caught_up() {
        tokio::time::sleep(PROPOSAL_RETRY_INTERVAL).await;
    }
}

/// Waits until an operator drops a candidate configuration from the `committed` state, at most for
/// `CANDIDATE_CONFIGS_FULL_RETRY_DELAY`.
pub(super) async fn wait_for_room_in_candidate_configs(
    mut committed: watch::Receiver<ControlState>,
) {
    let full = committed.get_and_mark_seen().candidates().len();
    let freed = committed.wait_for(|state| state.candidates().len() < full);
    // The handover is retried after a timeout too.
    let _waited = tokio::time::timeout(CANDIDATE_CONFIGS_FULL_RETRY_DELAY, freed).await;
}

/// Proposes all quarantined data that `winner`, the state of the current cluster generation, may lack, and retries
/// until each proposal has an outcome. Configurations transferred earlier are not sent again, even if an operator has
/// dropped them.
pub(super) async fn propose_data_of_discarded_logs(
    control: &Proposer<ControlGroup>,
    mut quarantine: Vec<QuarantinedGeneration>,
    winner: &ControlState,
) -> DiscardedLogTransferOutcome {
    #[cfg(feature = "mutants")]
    if crate::mutants::is_enabled(crate::mutants::Mutant::QuarantineDropped) {
        return DiscardedLogTransferOutcome::Complete(Vec::new());
    }
    for lost in &mut quarantine {
        let result = propose_data_of_one_discarded_log(control, lost, winner).await;
        if let Err(CandidateConfigListFull { count, bytes }) = result {
            tracing::error!(
                count,
                bytes,
                "the candidate list is full: configurations of a superseded cluster \
                 generation stay quarantined on this node until candidates are dropped"
            );
            return DiscardedLogTransferOutcome::CandidatesFull(quarantine);
        }
    }
    quarantine.retain(|lost| lost.decode_state().is_none());
    DiscardedLogTransferOutcome::Complete(quarantine)
}

/// Error: the list of configurations kept for an operator's review is full, with `count` entries of `bytes` in total.
struct CandidateConfigListFull {
    count: u64,
    bytes: u64,
}

async fn propose_data_of_one_discarded_log(
    control: &Proposer<ControlGroup>,
    quarantine: &mut QuarantinedGeneration,
    winner: &ControlState,
) -> Result<(), CandidateConfigListFull> {
    let member = &control.local.member;
    let Some(lost) = quarantine.decode_state() else {
        return Ok(());
    };
    for command in commands_to_reclaim_port_blocks(&lost, member.id, winner) {
        propose_until_committed(control, &command).await;
    }
    let from = (member.id, &member.name, quarantine.cluster_generation);
    for command in commands_to_save_lost_configs(&lost, &quarantine.evicted_configs, from, winner) {
        let ControlCommand::StoreCandidate { candidate, .. } = &command else {
            continue;
        };
        let checksum = Checksum::of(candidate).0;
        if quarantine.handed_over.contains(&checksum) {
            continue;
        }
        let outcome = propose_until_committed(control, &command).await;
        if let ControlOutcome::CandidatesFull { count, bytes } = outcome {
            return Err(CandidateConfigListFull { count, bytes });
        }
        tracing::warn!(%outcome, lineage = %quarantine.cluster_generation, "handed over a commit of a superseded generation");
        quarantine.handed_over.insert(checksum);
    }
    // Hand over the forced-quorum records after the configurations: on a retry, their presence determines where the
    // generations diverged.
    for command in commands_to_copy_forced_quorums(&lost, winner) {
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
                tokio::time::sleep(PROPOSAL_RETRY_INTERVAL).await;
            }
        }
    }
}
