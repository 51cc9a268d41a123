//! `tandem lab bench management`: measures commit latency and the cost of metric history.

mod commits;
mod retention;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use comfy_table::Table;
use runtime::Clock;
use serde_json::Value;

use super::report::{self, TableFormat, json_report};
use lab::failure::OutputFormat;
use lab::progress::Progress;
use lab::sandbox::{self, Sandbox};

/// Options of `tandem lab bench management`.
#[derive(Clone, Debug, Args)]
#[command(
    after_help = "The history takes 100 kB of the disk for each series while the bench runs. The targets assume the default options.

Exit status:
  0 every target is met   1 one is not, or the lab failed

Examples:
  tandem lab bench management
  tandem lab bench management --series 2000 --lines 1000 --json"
)]
pub struct ManagementArgs {
    /// Number of lines in the large configuration.
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(..=60_000))]
    pub lines: u32,
    /// Number of services in the configuration used for one-line commits.
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(..=12_000))]
    pub services: u32,
    /// Number of series in the history, all kept for 180 days.
    #[arg(long, value_name = "N", default_value_t = 20_000, value_parser = clap::value_parser!(u32).range(1..=20_000))]
    pub series: u32,
    /// Directory in which the history is written. The history is deleted afterwards.
    #[arg(long, value_name = "FOLDER", default_value = "/var/tmp")]
    pub disk: PathBuf,
    /// Table format.
    #[arg(long, value_enum, default_value_t)]
    pub table: TableFormat,
    /// Print the results as one JSON object on the last line.
    #[arg(long)]
    pub json: bool,
}

/// Runs the benchmark. Must be called before the process starts any thread.
pub fn run(args: &ManagementArgs) -> ExitCode {
    sandbox::run_sandboxed(OutputFormat::from_json_flag(args.json), |sandbox| {
        run_benchmark(args, sandbox)
    })
}

fn run_benchmark(args: &ManagementArgs, sandbox: &Sandbox) -> anyhow::Result<bool> {
    let clock = Clock::start();
    let progress = Progress::new(clock);
    let mut cases =
        commits::measure_commit_times(args.lines, args.services, sandbox, clock, &progress)?;
    let directory = args
        .disk
        .join(format!("tandem-history-{}", clock.unix_millis()));
    std::fs::create_dir(&directory)?;
    let kept = retention::measure_metrics_history_cost(args.series, &directory, clock, &progress);
    std::fs::remove_dir_all(&directory)?;
    cases.extend(kept?);
    progress.clear_spinner();
    let mut table = Table::new();
    table.set_header(["", "Tandem", "target"]);
    for case in &cases {
        table.add_row([
            case.name.clone(),
            format!("{:.1}", case.ours.unwrap_or(f64::NAN)),
            case.bar.clone(),
        ]);
    }
    args.table.print(table);
    let passed = report::print_verdicts(&cases);
    if args.json {
        println!(
            "{}",
            json_report("management", "as each case says", &cases, &Value::Null)
        );
    }
    Ok(passed)
}

/// Builds a benchmark case that passes if the highest of `values` is below `target`.
fn max_below_target_case(name: &str, values: &[f64], target: f64) -> report::BenchCase {
    let worst = values.iter().copied().fold(0.0, f64::max);
    report::absolute_target_case(
        name,
        worst,
        None,
        (&format!("below {target}"), worst < target),
    )
}
