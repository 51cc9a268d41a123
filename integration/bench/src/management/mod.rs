//! `tandem lab bench management`: measures commit latency and the cost of metric history.

mod commits;
mod retention;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use comfy_table::Table;
use runtime::Clock;
use serde_json::Value;

use super::report::{self, Layout, object};
use lab::failure::Audience;
use lab::progress::Progress;
use lab::sandbox::{self, Sandbox};

/// Benchmark options.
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
    /// Lines of the configuration.
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(..=60_000))]
    pub lines: u32,
    /// Services of the configuration that gets one-line commits.
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(..=12_000))]
    pub services: u32,
    /// Series of the history, all kept for 180 days.
    #[arg(long, value_name = "N", default_value_t = 20_000, value_parser = clap::value_parser!(u32).range(1..=20_000))]
    pub series: u32,
    /// Where the history is written, and deleted afterwards.
    #[arg(long, value_name = "FOLDER", default_value = "/var/tmp")]
    pub disk: PathBuf,
    /// Table format.
    #[arg(long, value_enum, default_value_t)]
    pub table: Layout,
    /// Print the results as one JSON object on the last line.
    #[arg(long)]
    pub json: bool,
}

/// Runs the measurement; to be called before the process starts any thread.
pub fn run(args: &ManagementArgs) -> ExitCode {
    sandbox::perform(Audience::of(args.json), |sandbox| measure(args, sandbox))
}

fn measure(args: &ManagementArgs, sandbox: &Sandbox) -> anyhow::Result<bool> {
    let clock = Clock::start();
    let progress = Progress::new(clock);
    let mut cases = commits::measure(args.lines, args.services, sandbox, clock, &progress)?;
    let folder = args
        .disk
        .join(format!("tandem-history-{}", clock.unix_millis()));
    std::fs::create_dir(&folder)?;
    let kept = retention::measure(args.series, &folder, clock, &progress);
    std::fs::remove_dir_all(&folder)?;
    cases.extend(kept?);
    progress.end();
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
    let passed = report::verdict(&cases);
    if args.json {
        println!(
            "{}",
            object("management", "as each case says", &cases, &Value::Null)
        );
    }
    Ok(passed)
}

/// The worst of `figures`, which has to be below `bar`.
fn worst(name: &str, figures: &[f64], bar: f64) -> report::Case {
    let worst = figures.iter().copied().fold(0.0, f64::max);
    report::case(name, worst, None, (&format!("below {bar}"), worst < bar))
}
