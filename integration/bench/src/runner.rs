//! Runs a benchmark: checks what it needs, enters the sandbox, and prints its report.

use std::process::ExitCode;

use anyhow::{Result, ensure};
use lab::failure::{EXIT_MISSING_PACKAGE, OutputFormat};
use lab::progress::Progress;
use lab::sandbox::{self, Sandbox};
use runtime::Clock;

use crate::peer::check_programs;
use crate::report::{OutputArgs, Report};

/// A program, and the Debian package that has it.
pub(crate) type Program = (&'static str, &'static str);

/// A benchmark, implemented on its command-line options.
pub(crate) trait Benchmark {
    /// The programs that must be installed.
    fn programs(&self) -> Vec<Program> {
        Vec::new()
    }

    /// Whether the generator and the router need a core each.
    fn needs_two_cores(&self) -> bool {
        false
    }

    fn measure(&self, run: &Run<'_>) -> Result<Report>;
}

/// What the measurements of one benchmark share.
pub(crate) struct Run<'a> {
    pub(crate) sandbox: &'a Sandbox,
    pub(crate) clock: Clock,
    pub(crate) progress: Progress,
}

impl Run<'_> {
    pub(crate) fn step(&self, text: &str) {
        self.progress.print_step(text);
    }

    /// Calls `measure` once per round.
    pub(crate) fn rounds<T>(
        &self,
        rounds: u8,
        mut measure: impl FnMut() -> Result<T>,
    ) -> Result<Vec<T>> {
        let [results] = self.alternate(rounds, [()], |()| measure())?;
        Ok(results)
    }

    /// Measures the `sides` in turn in each round, so that a change in the machine's speed affects them alike.
    pub(crate) fn alternate<S: Copy, T, const N: usize>(
        &self,
        rounds: u8,
        sides: [S; N],
        mut measure: impl FnMut(S) -> Result<T>,
    ) -> Result<[Vec<T>; N]> {
        let mut results = [const { Vec::new() }; N];
        for round in 1..=rounds {
            self.step(&format!("round {round} of {rounds}"));
            for (side, results) in sides.into_iter().zip(&mut results) {
                results.push(measure(side)?);
            }
        }
        Ok(results)
    }
}

/// Runs `benchmark` in a sandbox. Must be called before the process starts any thread.
pub(crate) fn run(name: &str, benchmark: &dyn Benchmark, output: &OutputArgs) -> ExitCode {
    let format = OutputFormat::from_json_flag(output.json);
    if let Err(missing) = check_programs(&benchmark.programs()) {
        return format.report_error(&missing.to_string(), EXIT_MISSING_PACKAGE);
    }
    sandbox::run_sandboxed(format, |sandbox| {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        ensure!(
            cores >= 2 || !benchmark.needs_two_cores(),
            "the generator and the node need a core each, and there is only one"
        );
        let clock = Clock::start();
        let progress = Progress::new(clock);
        let run = Run {
            sandbox,
            clock,
            progress,
        };
        let report = benchmark.measure(&run);
        run.progress.clear_spinner();
        Ok(report?.print(name, output))
    })
}
