//! `tandem demo`: kills the active router under traffic and checks that all sessions survive.
//!
//! ```text
//! args ─► site: network, cluster, traffic ─► rounds: fail, measure, restore ─► report: timeline, JSON
//! ```
//! Everything runs in private namespaces ([`crate::sandbox`]) and is removed with them.

mod keep;
pub mod observe;
mod report;
mod round;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use runtime::Clock;

use crate::failure::OutputFormat;
use crate::load::TrafficLoad;
use crate::progress::Progress;
use crate::sandbox::{self, Sandbox};
use crate::site::{RouterSpec, Site, scenario};
use crate::topology::dual_router;
use report::DemoReport;

/// Options of `tandem demo`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Exit status:
  0 every session survived   1 a session died, or the lab failed   130 interrupted

Examples:
  tandem demo
  tandem demo --connections 2000 --rounds 4
  tandem demo --topology dual-router
  tandem demo --json demo.json
  tandem demo --keep                 leave the lab running and print how to access it")]
pub struct DemoArgs {
    /// HA deployment to demonstrate.
    #[arg(long, value_enum, default_value_t)]
    pub topology: Deployment,
    /// TCP connections through the router, each exchanging checked bytes ten times a second.
    #[arg(long, value_name = "N", default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..=20_000))]
    pub connections: u32,
    /// Interval of VRRP advertisements in milliseconds.
    #[arg(long, value_name = "MS", default_value_t = 10, value_parser = clap::value_parser!(u16).range(10..=40_950))]
    pub advertisement_interval: u16,
    /// Number of times to kill the active node. The nodes alternate.
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=100))]
    pub rounds: u8,
    /// Also write the JSON result, which is the last line of output, to FILE.
    #[arg(long, value_name = "FILE", num_args = 0..=1, default_missing_value = "-")]
    pub json: Option<PathBuf>,
    /// Leave the lab up afterwards, until Ctrl-C.
    #[arg(long)]
    pub keep: bool,
}

/// HA deployment model.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, ValueEnum)]
pub enum Deployment {
    /// One router with two nodes that replicate sessions, and a witness.
    #[default]
    DualNode,
    /// Two routers that share only VRRP and pick up connections mid-flow.
    DualRouter,
}

/// Runs the demonstration; to be called before the process starts any thread.
pub fn run(args: &DemoArgs) -> ExitCode {
    sandbox::run_sandboxed(
        OutputFormat::from_json_flag(args.json.is_some()),
        |sandbox| Ok(run_in_sandbox(args, sandbox)?.all_sessions_survived()),
    )
}

fn run_in_sandbox(args: &DemoArgs, sandbox: &Sandbox) -> anyhow::Result<DemoReport> {
    let clock = Clock::start();
    let progress = Progress::new(clock);
    let router = RouterSpec::new(sandbox.program()).vrrp_interval_ms(args.advertisement_interval);
    let mut site = build_site(router, args.topology, sandbox, &progress)?;
    let start_traffic =
        |site: &Site| TrafficLoad::start(&site.network, args.connections, clock, &progress);
    let report = scenario::run(&mut site, start_traffic, |site, _, traffic| {
        let mut rounds = Vec::new();
        for number in 1..=args.rounds {
            let round = round::run_round(site, &traffic, number, &progress)?;
            progress.print_line(&round.format_timeline());
            rounds.push(round);
            // With `--keep`, also restore the killed node after the last round.
            if number < args.rounds || args.keep {
                round::restart_killed_node(site, &mut rounds, &progress)?;
            }
        }
        Ok(DemoReport::new(args, rounds, traffic.stop()?))
    })?;
    progress.clear_spinner();
    println!("{}", report.summary_text());
    if let Some(file) = &args.json {
        write_json(&report, file)?;
    }
    if args.keep {
        let has_page = args.topology == Deployment::DualNode;
        let key = has_page
            .then(|| keep::enable_api(&site, sandbox, &[]))
            .transpose()?;
        keep::wait_for_ctrl_c(&site, sandbox, key.as_deref().map(|key| (key, "")))?;
    }
    Ok(report)
}

/// Builds the site, and announces the start of its members.
fn build_site(
    router: RouterSpec,
    deployment: Deployment,
    sandbox: &Sandbox,
    progress: &Progress,
) -> anyhow::Result<Site> {
    let (spec, equipment, members) = match deployment {
        Deployment::DualNode => (
            router.site(),
            "three switches, two nodes, a witness",
            "the witness and both nodes",
        ),
        Deployment::DualRouter => (
            dual_router::site(&router, "allow"),
            "two switches, two routers",
            "both routers",
        ),
    };
    progress.print_step(&format!("building the lab: client, server, {equipment}"));
    let site = spec.progress(progress).build(sandbox.directory())?;
    progress.print_step(&format!("starting {members}"));
    Ok(site)
}

/// Prints the JSON report as the last line of output, and writes it to `file` unless that is `-`.
fn write_json(report: &DemoReport, file: &Path) -> anyhow::Result<()> {
    let line =
        serde_json::to_string(&report.to_json()).context("cannot encode the report as JSON")?;
    if file != Path::new("-") {
        std::fs::write(file, format!("{line}\n"))
            .with_context(|| format!("cannot write {}", file.display()))?;
    }
    println!("{line}");
    Ok(())
}
