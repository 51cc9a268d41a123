//! Reduces the faults of a failing run to those that the failure needs.

use crate::clock::Millis;
use crate::fault::Fault;
use crate::topology::Topology;
use crate::world::{Violation, planned_faults, run_with_faults};

/// A minimal set of faults that reproduces an invariant violation.
#[derive(Clone, Debug)]
pub struct MinimalFailure {
    /// The minimal faults with their injection times. If any one is removed, the invariant holds.
    pub faults: Vec<(Millis, Fault)>,
    /// The number of faults in the seed's full schedule.
    pub original_fault_count: usize,
    /// The invariant violation that the minimal faults cause.
    pub violation: Violation,
}

/// Reruns `seed` with fewer faults for as long as the same invariant is violated. Returns `None` if the full schedule
/// violates none.
pub fn shrink(topology: Topology, seed: u64) -> Option<MinimalFailure> {
    let all = planned_faults(topology, seed);
    let outcome = |faults: &[_]| run_with_faults(topology, seed, faults).outcome.err();
    let broken = outcome(&all)?.invariant;
    let original_fault_count = all.len();
    let faults = minimize(all, |faults| {
        outcome(faults).is_some_and(|it| it.invariant == broken)
    });
    let violation = outcome(&faults)?;
    Some(MinimalFailure {
        faults,
        original_fault_count,
        violation,
    })
}

/// Removes elements one at a time while `fails` stays true. Repeats, because removing a late element can make an early
/// one unnecessary.
fn minimize<T: Clone>(mut kept: Vec<T>, fails: impl Fn(&[T]) -> bool) -> Vec<T> {
    loop {
        let before = kept.len();
        for index in (0..before).rev() {
            let mut fewer = kept.clone();
            fewer.remove(index);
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
    fn minimize_keeps_only_elements_needed_for_the_failure() {
        // Element 5 is needed only while element 1 is present.
        let fails = |it: &[u8]| it.contains(&3) && (it.contains(&5) || !it.contains(&1));
        assert_eq!(minimize((0..8).collect(), fails), [3]);
    }

    #[test]
    fn explicit_fault_list_reproduces_the_seeded_run() {
        let (topology, seed) = (Topology::PairWitness, 1);
        let figures = |run: crate::RunResult| (run.simulated_time, run.answered_request_count);
        let whole = figures(crate::run(topology, seed, crate::Trace::default()));
        assert_eq!(
            figures(run_with_faults(
                topology,
                seed,
                &planned_faults(topology, seed)
            )),
            whole
        );
        assert_ne!(figures(run_with_faults(topology, seed, &[])), whole);
    }
}
