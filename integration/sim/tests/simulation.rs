//! Checks that runs are deterministic, and that some seeds of each topology pass.

use sim::campaign::{SimulationBatch, StopCondition};
use sim::{SeedRange, Topology, Trace};

/// Environment variable with the number of seeds per topology.
const SEED_COUNT_ENV_VAR: &str = "TANDEM_SIM_SEEDS";

#[test]
fn same_seed_produces_an_identical_trace() {
    for topology in Topology::ALL {
        let history = |seed| {
            let run = sim::run(topology, seed, Trace::recording());
            (run.simulated_time, run.trace.into_text())
        };
        let first = history(11);
        assert_eq!(history(11), first, "{topology}");
        // Seed 12 has a failure detector and quiet groups.
        let quiet = history(12);
        assert_eq!(history(12), quiet, "{topology}");
        assert_ne!(quiet, first, "{topology}");
        assert!(first.1.lines().count() > 1_000, "{topology}");
    }
}

#[test]
fn recording_a_trace_does_not_change_the_run() {
    let kept = sim::run(Topology::Pair, 13, Trace::recording());
    let not_kept = sim::run(Topology::Pair, 13, Trace::default());
    assert_eq!(
        (
            kept.simulated_time,
            kept.recovery_time,
            kept.answered_request_count
        ),
        (
            not_kept.simulated_time,
            not_kept.recovery_time,
            not_kept.answered_request_count
        )
    );
}

#[test]
fn invariants_hold_for_the_first_seeds_of_every_topology() {
    let more = std::env::var(SEED_COUNT_ENV_VAR)
        .ok()
        .and_then(|seeds| seeds.parse().ok());
    let seeds = more.unwrap_or(2);
    let campaign = SimulationBatch {
        seeds: SeedRange::starting_at(1, seeds).unwrap(),
        topologies: Topology::ALL.to_vec(),
        threads: 2,
    };
    let report = campaign.run(StopCondition::LastSeed, || {});
    assert!(report.failures.is_empty(), "{:#?}", report.failures);
    for tally in report.topologies.values() {
        assert_eq!(tally.seeds, seeds);
        assert!(tally.answers > 30 * seeds);
    }
}

/// Regression test: reruns seeds that each exposed a bug, and checks that no invariant is violated.
#[test]
#[ignore = "full tier"]
fn regression_seeds_violate_no_invariant() {
    let found = [
        // A node whose control group had stopped spun on a CPU forever.
        (Topology::PairWitness, 101),
        // A learner without a leader that had a quorum blocked bootstrapping the group again.
        (Topology::Pair, 100),
        // A successful commit was reported as stale, because its retry conflicted with the first attempt.
        (Topology::PairWitness, 207),
        // A leader continued in its term after losing entries that other members had.
        (Topology::Pair, 212),
        // A batch committed by the leader and the witness was lost with the leader.
        (Topology::PairWitness, 1_186),
        (Topology::PairWitness, 3_059),
        // The same loss, while the next batch was in flight and reached the next generation first.
        (Topology::PairWitness, 128),
        // Only the witness had an entry that the leader had lost, and it never voted again.
        (Topology::PairWitness, 675),
        // After a forced quorum, a node treated entries as committed that the other cluster generation never had.
        (Topology::PairForcedQuorum, 20_298),
        // Candidates kept for a superseded cluster generation were lost when the keeping generation was superseded too.
        (Topology::PairForcedQuorum, 22_989),
        // Two generations of the state group had the same number.
        (Topology::PairForcedQuorum, 20_352),
        // A member that became leader before it was fully admitted kept sending join requests forever.
        (Topology::Pair, 21_667),
        (Topology::Pair, 22_144),
    ];
    for (topology, seed) in found {
        let run = sim::run_random_faults_only(topology, seed, Trace::default());
        assert_eq!(run.outcome, Ok(()), "{topology}, seed {seed}");
    }
    let found_with_scenarios = [
        // The witness received entries that, besides the leader, only a learner had.
        (Topology::PairWitness, 108_397),
        // A witness with a new disk was reported as a voter before it was admitted, so another disk was replaced.
        (Topology::PairWitness, 1_200_300),
        // A pair that lost a disk could no longer commit.
        (Topology::Pair, 290),
        // A node with a restored disk mistook its peer, which had continued, for one that had lost its store.
        (Topology::Pair, 1_634),
        // A leader kept sending entries from an index that had been purged from its log.
        (Topology::PairWitness, 5_000_244),
        // A leader saw a later term in which it had been a candidate before losing that state, and continued in its own
        // term.
        (Topology::PairWitness, 5_009_035),
        // A session deletion was published to a finished state generation and not to the next one.
        (Topology::PairWitness, 3_981),
        // A leader that was being removed sent the witness entries that the remaining node never received.
        (Topology::MemberReplacement, 102),
        // A newly added learner could not be removed, and the log grew by five entries per second.
        (Topology::MemberReplacement, 301),
        // The only voting node was removed, leaving the witness alone.
        (Topology::MemberReplacement, 238),
        // Followers reported a healthy group although their leader had permanently lost its quorum.
        (Topology::MemberReplacement, 334),
        // A member removed from the control group first never learned that it had to leave the state group.
        (Topology::MemberReplacement, 2_009),
        // A node that had just started knew no state group members, and removed from the list a member that voted
        // there.
        (Topology::MemberReplacement, 101_502),
        // A leader that was being removed lacked a vote, and its followers reported a healthy group.
        (Topology::MemberReplacement, 100_720),
        // The state group's leader was to be removed but was not in the control group, so it was never notified.
        (Topology::MemberReplacement, 33_009_870),
        (Topology::MemberReplacement, 34_001_384),
        // A witness returned to the cluster generation that it had just left, where its vote implied a log that it no
        // longer had.
        (Topology::WitnessForcedQuorum, 31_000_999),
        // A commit was reported as stale while its first attempt was in the log of a node that then forced a quorum and
        // applied it.
        (Topology::WitnessForcedQuorum, 31_002_766),
        // A node was removed while stalled and then received an earlier grant; the invariant treated it as a member.
        (Topology::MemberReplacement, 36_001_976),
        // A lone node built a snapshot while the entries of the previous one were not yet purged.
        (Topology::PairWitness, 288),
        (Topology::MemberReplacement, 357),
    ];
    for (topology, seed) in found_with_scenarios {
        let run = sim::run(topology, seed, Trace::default());
        assert_eq!(run.outcome, Ok(()), "{topology}, seed {seed}");
    }
}
