//! Checks that the simulator detects each planted bug, within 500 seeds of a topology or with a
//! known seed for rare ones.
//!
//! These tests take minutes and belong to the full tier: `.ci/run mutants`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use raft::seam::{Mutant, choose};
use sim::fault::Fault;
use sim::{Millis, Topology, Trace};
use types::NodeId;

/// How many seeds are tried.
const SEEDS: u64 = 500;
/// Seeds that are tried at once.
const THREADS: usize = 2;

/// Some seed shows the mistake, in some topology.
fn caught(mutant: Mutant) {
    search(mutant, &Topology::ALL, SEEDS);
}

fn search(mutant: Mutant, topologies: &[Topology], count: u64) {
    let is_caught = AtomicBool::new(false);
    let look = |seed| {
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
            let (look, is_caught) = (&look, &is_caught);
            scope.spawn(move || {
                choose(Some(mutant));
                let mut seeds = (first..=count).step_by(THREADS);
                while !is_caught.load(Ordering::Relaxed)
                    && let Some(seed) = seeds.next()
                {
                    look(seed);
                }
            });
        }
    });
    assert!(
        is_caught.into_inner(),
        "{mutant:?} was not caught within {count} seeds"
    );
}

/// For a rare bug: tries the seed that last showed it. If the code has changed that history, searches the same
/// topology and prints the seed to record.
fn caught_by((topology, seed): (Topology, u64), mutant: Mutant) {
    choose(Some(mutant));
    let known = sim::run(topology, seed, Trace::default());
    choose(None);
    if known.outcome.is_ok() {
        println!("{mutant:?}: seed {seed} of {topology} does not show it any more");
        search(mutant, &[topology], 5 * SEEDS);
    }
}

#[test]
#[ignore = "full tier"]
fn entries_that_are_acknowledged_before_they_are_on_the_disk_are_caught() {
    caught(Mutant::AppendBeforeSync);
}

#[test]
#[ignore = "full tier"]
fn votes_that_are_given_before_they_are_on_the_disk_are_caught() {
    caught_by((Topology::PairWitness, 34), Mutant::VoteBeforeSync);
}

#[test]
#[ignore = "full tier"]
fn a_witness_that_is_told_first_is_caught() {
    caught_by((Topology::WitnessSurvivor, 10), Mutant::WitnessToldFirst);
}

#[test]
#[ignore = "full tier"]
fn a_node_that_returns_as_the_member_it_was_is_caught() {
    caught(Mutant::OldMemberId);
}

#[test]
#[ignore = "full tier"]
fn two_founders_are_caught() {
    caught(Mutant::TwoFounders);
}

#[test]
#[ignore = "full tier"]
fn a_claim_that_is_granted_twice_is_caught() {
    caught(Mutant::ClaimIgnoresHeld);
}

#[test]
#[ignore = "full tier"]
fn a_role_under_an_older_epoch_is_caught() {
    caught(Mutant::EpochUnchecked);
}

#[test]
#[ignore = "full tier"]
fn a_configuration_on_the_wrong_base_is_caught() {
    caught(Mutant::BaseUnchecked);
}

#[test]
#[ignore = "full tier"]
fn an_unknown_outcome_that_is_called_failed_is_caught() {
    caught(Mutant::UnknownAsFailed);
}

#[test]
#[ignore = "full tier"]
fn content_that_is_sent_to_the_witness_is_caught() {
    caught(Mutant::ToldWitness);
}

#[test]
#[ignore = "full tier"]
fn an_answered_batch_that_is_forgotten_is_caught() {
    caught_by((Topology::PairWitness, 90), Mutant::AnsweredForgotten);
}

#[test]
#[ignore = "full tier"]
fn commits_of_a_lineage_that_lost_and_are_forgotten_are_caught() {
    caught_by((Topology::WitnessSurvivor, 16), Mutant::AsideForgotten);
}

#[test]
#[ignore = "full tier"]
fn commits_that_nobody_else_has_and_that_go_with_the_log_are_caught() {
    // Where others commit more than a log holds while a node may go on alone.
    caught_by((Topology::WitnessSurvivor, 120), Mutant::UnsharedForgotten);
}

#[test]
#[ignore = "full tier"]
fn a_denied_commit_that_a_node_goes_on_with_is_caught() {
    caught_by((Topology::WitnessSurvivor, 264), Mutant::TailsForgotten);
}

#[test]
#[ignore = "full tier"]
fn an_older_disk_that_is_believed_is_caught() {
    // Random faults rarely restore a disk from the time when its node was the only voter.
    let (node, peer, down) = (NodeId(1), NodeId(2), Millis(200));
    let faults = [
        (Millis(1_500), Fault::Crash(peer, Millis(6_000))),
        (Millis(7_400), Fault::Copy(node)),
        (Millis(9_000), Fault::Stop(node, down)),
        (
            Millis(11_000),
            Fault::PutBack {
                node,
                down,
                then: None,
            },
        ),
    ];
    let run = |seed| sim::run_with(Topology::PairSurvivor, seed, &faults).outcome;
    choose(Some(Mutant::OlderDiskBelieved));
    let found = (1..=20).find_map(|seed| Some((seed, run(seed).err()?)));
    choose(None);
    let (seed, violation) = found.expect("no seed shows the bug");
    println!("seed {seed}: {violation}");
    assert_eq!(run(seed), Ok(()), "the faults alone break an invariant");
}

#[test]
#[ignore = "full tier"]
fn sessions_of_a_dead_node_that_are_forgotten_are_caught() {
    caught(Mutant::OthersForgotten);
}

#[test]
#[ignore = "full tier"]
fn sessions_that_have_ended_and_live_again_are_caught() {
    caught(Mutant::EndsForgotten);
}
