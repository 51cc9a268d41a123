//! Runs many seeds in parallel on all processors.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use serde::Serialize;

use crate::seeds::SeedRange;
use crate::topology::Topology;
use crate::trace::Trace;
use crate::world::{RunResult, Violation, run};

/// A set of simulation runs: every seed in every topology.
#[derive(Clone, Debug)]
pub struct SimulationBatch {
    /// The seeds to run in each topology.
    pub seeds: SeedRange,
    /// The topologies to simulate.
    pub topologies: Vec<Topology>,
    /// The number of runs executed in parallel.
    pub threads: usize,
}

/// The totals of all runs of one topology.
#[derive(Clone, Debug, Default, Serialize)]
pub struct TopologyTotals {
    /// The number of completed runs.
    pub seeds: u64,
    /// The number of runs that violated an invariant.
    pub violations: u64,
    /// The total simulated time of all runs.
    pub simulated_ms: u64,
    /// The longest time from the last fault to full recovery.
    pub longest_recovery_ms: u64,
    /// The number of requests that received a reply.
    pub answers: u64,
}

/// A run that violated an invariant, with the topology and seed that reproduce it.
#[derive(Clone, Debug, Serialize)]
pub struct Failure {
    /// The name of the run's topology.
    pub topology: &'static str,
    /// The run's seed.
    pub seed: u64,
    /// The invariant violation that ended the run.
    pub violation: Violation,
}

/// The results of all runs of a [`SimulationBatch`].
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// The totals by topology name.
    pub topologies: BTreeMap<&'static str, TopologyTotals>,
    /// The runs that violated an invariant, sorted by seed.
    pub failures: Vec<Failure>,
}

impl Report {
    fn add_run(&mut self, topology: Topology, seed: u64, run: RunResult) {
        let tally = self.topologies.entry(topology.name()).or_default();
        tally.seeds += 1;
        tally.simulated_ms += run.simulated_time.0;
        tally.longest_recovery_ms = tally.longest_recovery_ms.max(run.recovery_time.0);
        tally.answers += run.answered_request_count;
        if let Err(violation) = run.outcome {
            tally.violations += 1;
            self.failures.push(Failure {
                topology: topology.name(),
                seed,
                violation,
            });
        }
    }
}

impl SimulationBatch {
    /// Runs the simulations, and calls `progress` after each one. `stop_at_first` selects whether the first invariant
    /// violation ends the batch.
    pub fn run(&self, stop_at_first: StopCondition, progress: impl Fn() + Sync) -> Report {
        let next = AtomicU64::new(0);
        let stop = AtomicBool::new(false);
        let report = Mutex::new(Report::default());
        let kinds = u64::try_from(self.topologies.len()).unwrap_or(u64::MAX);
        let work = || {
            while !stop.load(Ordering::Relaxed) {
                let number = next.fetch_add(1, Ordering::Relaxed);
                let (Some(earlier), Some(kind)) =
                    (number.checked_div(kinds), number.checked_rem(kinds))
                else {
                    return;
                };
                let topology = usize::try_from(kind)
                    .ok()
                    .and_then(|kind| self.topologies.get(kind));
                let (Some(topology), Some(seed)) = (topology, self.seeds.nth(earlier)) else {
                    return;
                };
                let run = run(*topology, seed, Trace::default());
                if run.outcome.is_err() && stop_at_first == StopCondition::FirstViolation {
                    stop.store(true, Ordering::Relaxed);
                }
                report.lock().add_run(*topology, seed, run);
                progress();
            }
        };
        std::thread::scope(|scope| {
            for _ in 0..self.threads {
                scope.spawn(work);
            }
        });
        let mut report = report.into_inner();
        report
            .failures
            .sort_by_key(|failure| (failure.seed, failure.topology));
        report
    }
}

/// When a batch of simulation runs ends.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum StopCondition {
    /// The batch ends after the last seed.
    LastSeed,
    /// The batch ends after the first run that violates an invariant.
    FirstViolation,
}
