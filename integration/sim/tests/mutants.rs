//! Checks that the simulator detects each planted bug, within 500 seeds of a topology or with a
//! known seed for rare ones.
//!
//! These tests take minutes and belong to the full tier: `.ci/run mutants`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use raft::test_support::{Mutant, enable_mutant};
use sim::fault::Fault;
use sim::{Millis, Topology, Trace};
use types::NodeId;

/// The number of seeds searched for one that detects a mutant (a deliberately planted bug).
const SEEDS_PER_MUTANT: u64 = 500;
/// The number of seeds run in parallel.
const THREADS: usize = 2;

/// Asserts that some seed in some topology detects the planted bug.
fn assert_simulator_detects(mutant: Mutant) {
    assert_some_seed_fails(mutant, &Topology::ALL, SEEDS_PER_MUTANT);
}

fn assert_some_seed_fails(mutant: Mutant, topologies: &[Topology], count: u64) {
    let is_caught = AtomicBool::new(false);
    let try_seed = |seed| {
        for &topology in topologies {
            let run = sim::run(topology, seed, Trace::default());
            if let Err(violation) = run.outcome {
                println!("{mutant:?}: seed {seed} of {topology}: {violation}");
                is_caught.store(true, Ordering::Relaxed);
                return;
            }
        }
    };
    thread::scope(|scope| {
        for first in (1..=count).take(THREADS) {
            let (try_seed, is_caught) = (&try_seed, &is_caught);
            scope.spawn(move || {
                enable_mutant(Some(mutant));
                let mut seeds = (first..=count).step_by(THREADS);
                while !is_caught.load(Ordering::Relaxed)
                    && let Some(seed) = seeds.next()
                {
                    try_seed(seed);
                }
            });
        }
    });
    assert!(
        is_caught.into_inner(),
        "{mutant:?} was not caught within {count} seeds"
    );
}

/// Asserts that the simulator detects a rare planted bug with a known seed. If that seed passes, searches the same
/// topology and prints the new seed to record.
fn assert_caught_by_seed((topology, seed): (Topology, u64), mutant: Mutant) {
    enable_mutant(Some(mutant));
    let known = sim::run(topology, seed, Trace::default());
    enable_mutant(None);
    if known.outcome.is_ok() {
        println!("{mutant:?}: seed {seed} of {topology} does not show it any more");
        assert_some_seed_fails(mutant, &[topology], 5 * SEEDS_PER_MUTANT);
    }
}

#[test]
#[ignore = "full tier"]
fn simulator_detects_append_acknowledged_before_sync() {
    assert_simulator_detects(Mutant::AppendBeforeSync);
}

#[test]
#[ignore = "full tier"]
fn simulator_detects_vote_granted_before_sync() {
    assert_caught_by_seed((Topology::PairWitness, 34), Mutant::VoteBeforeSync);
}

#[test]
#[ignore = "full tier"]
fn simulator_detects_replicating_to_the_witness_first() {
    assert_caught_by_seed(
        (Topology::WitnessForcedQuorum, 10),
        Mutant::WitnessReceivesFirst,
    );
}

#[test]
#[ignore = "full tier"]
fn simulator_detects_restarted_node_reusing_its_raft_member_id() {
    assert_simulator_detects(Mutant::OldMemberId);
}

#[test]
#[ignore = "full tier"]
fn simulator_detects_two_nodes_bootstrapping_the_same_raft_state_group() {
    assert_simulator_detects(Mutant::EveryNodeBootstraps);
}

#[test]
#[ignore = "full tier"]
fn simulator_detects_port_block_claim_granted_twice() {
    assert_simulator_detects(Mutant::PortBlockGrantedTwice);
}

#[test]
#[ignore = "full tier"]
fn simulator_detects_role_granted_with_an_older_epoch() {
    assert_simulator_detects(Mutant::EpochUnchecked);
}

#[test]
#[ignore = "full tier"]
fn simulator_detects_config_commit_accepted_on_a_stale_base_revision() {
    assert_simulator_detects(Mutant::BaseRevisionUnchecked);
}

#[test]
#[ignore = "full tier"]
fn simulator_detects_unknown_outcome_reported_as_failed() {
    assert_simulator_detects(Mutant::UnknownAsFailed);
}

#[test]
#[ignore = "full tier"]
fn simulator_detects_payload_sent_to_the_witness() {
    assert_simulator_detects(Mutant::WitnessGetsPayload);
}

#[test]
#[ignore = "full tier"]
fn simulator_detects_loss_of_an_acknowledged_session_batch() {
    assert_caught_by_seed((Topology::PairWitness, 90), Mutant::UnappliedBatchDropped);
}

#[test]
#[ignore = "full tier"]
fn simulator_detects_config_commits_lost_in_a_forced_quorum() {
    assert_caught_by_seed(
        (Topology::WitnessForcedQuorum, 16),
        Mutant::QuarantineDropped,
    );
}

#[test]
#[ignore = "full tier"]
fn simulator_detects_unreplicated_commits_discarded_with_the_log() {
    // Needs a run in which the others commit more than a log holds while one node may force a quorum.
    assert_caught_by_seed(
        (Topology::WitnessForcedQuorum, 120),
        Mutant::UnreplicatedCommitsPurged,
    );
}

#[test]
#[ignore = "full tier"]
fn simulator_detects_rejected_commit_applied_after_forced_quorum() {
    assert_caught_by_seed(
        (Topology::WitnessForcedQuorum, 264),
        Mutant::UncommittedTailIgnored,
    );
}

#[test]
#[ignore = "full tier"]
fn simulator_detects_restored_disk_accepted_as_current() {
    // Random faults rarely restore a disk from the time when its node was the only voter.
    let (node, peer, downtime) = (NodeId(1), NodeId(2), Millis(200));
    let faults = [
        (Millis(1_500), Fault::Crash(peer, Millis(6_000))),
        (Millis(7_400), Fault::BackUpDisk(node)),
        (Millis(9_000), Fault::Stop(node, downtime)),
        (
            Millis(11_000),
            Fault::RestoreDisk {
                node,
                downtime,
                other_outage: None,
            },
        ),
    ];
    let run = |seed| sim::run_with_faults(Topology::PairForcedQuorum, seed, &faults).outcome;
    enable_mutant(Some(Mutant::RestoredStoreTrusted));
    let found = (1..=20).find_map(|seed| Some((seed, run(seed).err()?)));
    enable_mutant(None);
    let (seed, violation) = found.expect("no seed shows the bug");
    println!("seed {seed}: {violation}");
    assert_eq!(run(seed), Ok(()), "the faults alone break an invariant");
}

#[test]
#[ignore = "full tier"]
fn simulator_detects_lost_sessions_of_a_failed_node() {
    assert_simulator_detects(Mutant::PeerSessionsNotRepublished);
}

#[test]
#[ignore = "full tier"]
fn simulator_detects_resurrected_sessions() {
    assert_simulator_detects(Mutant::RemovalsNotRepublished);
}
