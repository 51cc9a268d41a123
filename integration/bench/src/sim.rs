//! `tandem lab sim`: runs seeded consensus simulations in parallel on all CPUs.

use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};

use ::sim::campaign::{Report, SimulationBatch, StopCondition};
use ::sim::{MinimalFailure, SeedRange, Topology, Trace};
use anyhow::Context as _;
use clap::{Args, ValueEnum};
use comfy_table::Table;
use runtime::Clock;
use serde_json::json;

use lab::progress::Progress;

/// Simulation options.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Exit status:
  0 all invariants held
  1 an invariant was violated; the seed, the required faults and a command to reproduce it are printed

Examples:
  tandem lab sim --seeds 500
  tandem lab sim --seeds 1 --first-seed 4711 --topology pair --trace")]
pub(crate) struct SimArgs {
    /// Runs per topology, each with its own seed.
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) seeds: u64,
    /// The first seed.
    #[arg(long, value_name = "SEED", default_value_t = 1)]
    pub(crate) first_seed: u64,
    /// Topology to simulate.
    #[arg(long, value_enum, default_value_t = TopologyChoice::All)]
    pub(crate) topology: TopologyChoice,
    /// Print the event trace of the first run.
    #[arg(long)]
    pub(crate) trace: bool,
    /// Print the results as one JSON object on the last line.
    #[arg(long)]
    pub(crate) json: bool,
}

/// Simulated cluster topology.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub(crate) enum TopologyChoice {
    /// Two nodes and a witness.
    PairWitness,
    /// Two nodes without a witness; a quorum needs both.
    Pair,
    /// Two nodes without a witness; either may force a quorum.
    PairSurvivor,
    /// Two nodes and a witness; an isolated node may force a quorum.
    WitnessSurvivor,
    /// Two nodes and a witness, with members being removed and added.
    Exchange,
    /// All topologies in turn.
    All,
}

impl TopologyChoice {
    fn topologies(self) -> Vec<Topology> {
        match self {
            Self::PairWitness => vec![Topology::PairWitness],
            Self::Pair => vec![Topology::Pair],
            Self::PairSurvivor => vec![Topology::PairForcedQuorum],
            Self::WitnessSurvivor => vec![Topology::WitnessForcedQuorum],
            Self::Exchange => vec![Topology::MemberReplacement],
            Self::All => Topology::ALL.to_vec(),
        }
    }
}

/// Runs the simulations and prints the results. Fails if an invariant was violated.
pub(crate) fn run(args: &SimArgs) -> ExitCode {
    match run_seeds_and_report(args) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run_seeds_and_report(args: &SimArgs) -> anyhow::Result<bool> {
    let clock = Clock::start();
    let seeds = SeedRange::starting_at(args.first_seed, args.seeds)?;
    let topologies = args.topology.topologies();
    if args.trace {
        for topology in &topologies {
            let run = ::sim::run(*topology, seeds.first(), Trace::recording());
            print!(
                "{topology}, seed {}\n{}",
                seeds.first(),
                run.trace.into_text()
            );
        }
    }
    let campaign = SimulationBatch {
        seeds,
        threads: std::thread::available_parallelism()
            .context("cannot count the processors")?
            .get(),
        topologies,
    };
    let progress = Progress::new(clock);
    let total = u128::from(seeds.count()) * u128::try_from(campaign.topologies.len())?;
    let done = AtomicU64::new(0);
    let report = campaign.run(StopCondition::LastSeed, || {
        let done = done.fetch_add(1, Ordering::Relaxed) + 1;
        if done.is_multiple_of(100) {
            progress.print_step(&format!("{done} of {total} runs"));
        }
    });
    let seconds = clock
        .now()
        .saturating_since(types::Instant::START)
        .as_secs_f64();
    print_report(&report, seconds);
    print_minimal_failure(&report, &campaign.topologies);
    if args.json {
        let figures = json!({
            "seeds": seeds.count(), "first_seed": seeds.first(),
            "violations": report.failures.len(), "topologies": report.topologies,
            "failures": report.failures, "seconds": seconds,
        });
        println!("{figures}");
    }
    Ok(report.failures.is_empty())
}

fn print_report(report: &Report, seconds: f64) {
    let mut table = Table::new();
    table.set_header([
        "topology",
        "runs",
        "violations",
        "virtual time",
        "slowest recovery",
        "answers",
    ]);
    for (name, tally) in &report.topologies {
        table.add_row([
            (*name).to_owned(),
            tally.seeds.to_string(),
            tally.violations.to_string(),
            format!("{} s", tally.simulated_ms / 1_000),
            format!("{} ms", tally.longest_recovery_ms),
            tally.answers.to_string(),
        ]);
    }
    println!("{table}");
    println!("in {seconds:.1} s");
    for failure in &report.failures {
        println!(
            "seed {} of {}: {}\n  reproduce: tandem lab sim --seeds 1 --first-seed {} --topology {} --trace",
            failure.seed, failure.topology, failure.violation, failure.seed, failure.topology
        );
    }
}

/// Prints a minimal fault list for the first failure only, since shrinking takes dozens of runs.
fn print_minimal_failure(report: &Report, topologies: &[Topology]) {
    let shrunk = report.failures.first().and_then(|first| {
        let topology = topologies.iter().find(|it| it.name() == first.topology)?;
        Some((first.seed, ::sim::shrink(*topology, first.seed)?))
    });
    if let Some((
        seed,
        MinimalFailure {
            faults,
            original_fault_count,
            violation,
        },
    )) = shrunk
    {
        println!(
            "seed {seed} needs {} of its {original_fault_count} faults for {violation}",
            faults.len()
        );
        for (at, fault) in faults {
            println!("  at {} ms: {fault}", at.0);
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Command;

    use super::*;

    #[test]
    fn sim_command_rejects_a_seed_count_of_zero() {
        let command = SimArgs::augment_args(Command::new("sim"));
        let parse = |seeds| {
            command
                .clone()
                .try_get_matches_from(["sim", "--seeds", seeds])
        };
        let refused = parse("0").unwrap_err().to_string();
        assert!(
            refused.contains("'0' for '--seeds <N>'") && refused.contains("1.."),
            "{refused}"
        );
        assert!(parse("1").is_ok());
    }

    #[test]
    fn overflowing_seed_range_is_rejected_before_any_run() {
        let args = SimArgs {
            seeds: 2,
            first_seed: u64::MAX,
            topology: TopologyChoice::Pair,
            trace: true,
            json: false,
        };
        let refused = run_seeds_and_report(&args).unwrap_err().to_string();
        assert!(refused.starts_with("2 seeds from"), "{refused}");
    }
}
