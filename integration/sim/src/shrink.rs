//! Reduces the faults of a failing run to those that the failure needs.

use crate::clock::Millis;
use crate::fault::Fault;
use crate::topology::Topology;
use crate::world::{Violation, faults_of, run_with};

/// The same failure with as little as it takes.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// What happens when; with any one of them left out, that invariant holds.
    pub faults: Vec<(Millis, Fault)>,
    /// How many the seed has.
    pub of: usize,
    /// What does not hold then.
    pub violation: Violation,
}

/// Runs `seed` again and again with fewer faults, as long as the same invariant breaks; `None` if none does with all.
pub fn shrink(topology: Topology, seed: u64) -> Option<Shrunk> {
    let all = faults_of(topology, seed);
    let outcome = |faults: &[_]| run_with(topology, seed, faults).outcome.err();
    let broken = outcome(&all)?.invariant;
    let of = all.len();
    let faults = fewest(all, |faults| {
        outcome(faults).is_some_and(|it| it.invariant == broken)
    });
    let violation = outcome(&faults)?;
    Some(Shrunk {
        faults,
        of,
        violation,
    })
}

/// Leaves out one after the other, until nothing more can be: an early one may be needless only once a late one has gone.
fn fewest<T: Clone>(mut kept: Vec<T>, fails: impl Fn(&[T]) -> bool) -> Vec<T> {
    loop {
        let before = kept.len();
        for place in (0..before).rev() {
            let mut fewer = kept.clone();
            fewer.remove(place);
            if fails(&fewer) {
                kept = fewer;
            }
        }
        if kept.len() == before {
            return kept;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_it_takes_is_left() {
        // Five is needed only to undo one.
        let fails = |it: &[u8]| it.contains(&3) && (it.contains(&5) || !it.contains(&1));
        assert_eq!(fewest((0..8).collect(), fails), [3]);
    }

    #[test]
    fn with_all_its_faults_a_run_is_that_of_its_seed_and_without_them_another() {
        let (topology, seed) = (Topology::PairWitness, 1);
        let figures = |run: crate::Run| (run.simulated, run.answers);
        let whole = figures(crate::run(topology, seed, crate::Trace::default()));
        assert_eq!(
            figures(run_with(topology, seed, &faults_of(topology, seed))),
            whole
        );
        assert_ne!(figures(run_with(topology, seed, &[])), whole);
    }
}
