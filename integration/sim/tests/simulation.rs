//! Checks that runs are deterministic, and that some seeds of each topology pass.

use sim::campaign::{Campaign, StopAt};
use sim::{Seeds, Topology, Trace};

/// Environment variable with the number of seeds per topology.
const MORE: &str = "TANDEM_SIM_SEEDS";

#[test]
fn a_seed_is_one_history_down_to_the_byte() {
    for topology in Topology::ALL {
        let history = |seed| {
            let run = sim::run(topology, seed, Trace::kept());
            (run.simulated, run.trace.into_text())
        };
        let first = history(11);
        assert_eq!(history(11), first, "{topology}");
        assert_ne!(history(12), first, "{topology}");
        assert!(first.1.lines().count() > 1_000, "{topology}");
    }
}

#[test]
fn keeping_the_history_does_not_change_it() {
    let kept = sim::run(Topology::Pair, 13, Trace::kept());
    let not_kept = sim::run(Topology::Pair, 13, Trace::default());
    assert_eq!(
        (kept.simulated, kept.recovered_in, kept.answers),
        (not_kept.simulated, not_kept.recovered_in, not_kept.answers)
    );
}

#[test]
fn everything_holds_in_some_runs() {
    let more = std::env::var(MORE)
        .ok()
        .and_then(|seeds| seeds.parse().ok());
    let seeds = more.unwrap_or(2);
    let campaign = Campaign {
        seeds: Seeds::starting_at(1, seeds).unwrap(),
        topologies: Topology::ALL.to_vec(),
        threads: 2,
    };
    let report = campaign.run(StopAt::LastSeed, || {});
    assert!(report.failures.is_empty(), "{:#?}", report.failures);
    for tally in report.topologies.values() {
        assert_eq!(tally.seeds, seeds);
        assert!(tally.answers > 30 * seeds);
    }
}

/// What the simulation has found once stays found: each of these seeds has shown a bug.
#[test]
#[ignore = "full tier"]
fn seeds_that_have_shown_a_bug_show_none_any_more() {
    let found = [
        // A node whose control group had ended kept a processor busy for ever.
        (Topology::PairWitness, 101),
        // A learner without a quorum's leader kept everybody from founding the group anew.
        (Topology::Pair, 100),
        // A commit that was made was called stale, because its second try found it so.
        (Topology::PairWitness, 207),
        // A leader went on in its term after it had lost entries that others had.
        (Topology::Pair, 212),
        // A batch that leader and witness had agreed on died with the leader.
        (Topology::PairWitness, 1_186),
        (Topology::PairWitness, 3_059),
        // The same, while the next batch was on its way and reached the next generation first.
        (Topology::PairWitness, 128),
        // The witness alone had an entry whose leader had lost it, and never voted again.
        (Topology::PairWitness, 675),
        // A survivor took entries for agreed on that the other lineage never had.
        (Topology::PairSurvivor, 20_298),
        // Candidates that a lineage kept for one that had lost were lost with it.
        (Topology::PairSurvivor, 22_989),
        // Two generations of the state group had the same number.
        (Topology::PairSurvivor, 20_352),
        // A member that led before it was taken in for good asked the others for ever.
        (Topology::Pair, 21_667),
        (Topology::Pair, 22_144),
    ];
    for (topology, seed) in found {
        let run = sim::run_plain(topology, seed, Trace::default());
        assert_eq!(run.outcome, Ok(()), "{topology}, seed {seed}");
    }
    let found_with_traps = [
        // The witness was told of entries that, beside the leader, only a learner had.
        (Topology::PairWitness, 108_397),
        // A witness with a new disk was called a voter before it was taken in, so another disk was taken away.
        (Topology::PairWitness, 1_200_300),
        // A pair that lost a disk agreed on nothing any more.
        (Topology::Pair, 290),
        // A node with an older disk took the other one, which had gone on, for one that had lost everything.
        (Topology::Pair, 1_634),
        // A leader went on sending entries from a place that its log had been shortened behind.
        (Topology::PairWitness, 5_000_244),
        // A leader heard of a later term that it had been a candidate in and had forgotten, and went on in its own.
        (Topology::PairWitness, 5_009_035),
        // The end of a session was told to a generation that was over, and not to the next one.
        (Topology::PairWitness, 3_981),
        // A leader that was being removed told the witness of entries that whoever stayed never got.
        (Topology::Exchange, 102),
        // Who had just been taken in as a learner could not be removed, and the log grew by an entry five times a second.
        (Topology::Exchange, 301),
        // The only node that voted was removed, and the witness was left alone.
        (Topology::Exchange, 238),
        // Followers of a leader whose other votes were gone for good took the group for well.
        (Topology::Exchange, 334),
        // Who was removed from the control group first never heard that it should let go of the state group.
        (Topology::Exchange, 2_009),
        // A node that had just started knew of no member of the state group, and struck one off the list that voted there.
        (Topology::Exchange, 101_502),
        // The leader that was being removed lacked a vote, and whoever heard it took the group for well.
        (Topology::Exchange, 100_720),
        // Who led the state group was to leave, and was in the control group no more, or not yet: nobody told it.
        (Topology::Exchange, 33_009_870),
        (Topology::Exchange, 34_001_384),
        // A witness went back to the lineage that it had just left, where its vote stood for a log that it no longer had.
        (Topology::WitnessSurvivor, 31_000_999),
        // A commit was called stale while its first try lay in the log of a node that soon went on alone, and with it.
        (Topology::WitnessSurvivor, 31_002_766),
        // A node was removed while it stood still, and then heard of a grant from before: the check took it for a member.
        (Topology::Exchange, 36_001_976),
        // A lone node made a snapshot while entries of the one before still waited to be dropped.
        (Topology::PairWitness, 288),
        (Topology::Exchange, 357),
    ];
    for (topology, seed) in found_with_traps {
        let run = sim::run(topology, seed, Trace::default());
        assert_eq!(run.outcome, Ok(()), "{topology}, seed {seed}");
    }
}
