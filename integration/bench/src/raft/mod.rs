//! `tandem lab bench raft`: commit throughput and latency of the control group. Runs three members with stores on a
//! local disk, connected by the real transport over loopback.

mod disk;
mod members;
mod rounds;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::Args;
use comfy_table::Table;
use runtime::Clock;
use serde_json::json;

use super::report::{BenchCase, json_report, print_verdicts};
use lab::progress::Progress;
use members::InProcessCluster;
use rounds::{LatencySummary, ThroughputResult};

/// Target for control group commits per second with concurrent proposers.
const TARGET_COMMITS_PER_SECOND: f64 = 2_000.0;
/// Target for the p99 commit latency at 100 proposals per second.
const TARGET_COMMIT_LATENCY_P99_MS: f64 = 20.0;
/// A file system that reaches this many `fdatasync` calls per second is assumed to be in memory.
const MIN_RAM_DISK_SYNCS_PER_SECOND: f64 = 400_000.0;
/// Duration of the raw `fdatasync` measurement.
const DISK_TEST_DURATION: Duration = Duration::from_secs(1);

/// Options of `tandem lab bench raft`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Exit status:
  0 at least 2,000 durable commits a second, and p99 below 20 ms at 100 a second   1 a target was missed

Examples:
  tandem lab bench raft
  tandem lab bench raft --seconds 20 --directory /srv --json")]
pub struct RaftArgs {
    /// Duration of each phase.
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..=120))]
    pub seconds: u8,
    /// Concurrent proposals in the throughput phase.
    #[arg(long, value_name = "N", default_value_t = 256, value_parser = clap::value_parser!(u16).range(1..=4096))]
    pub proposers: u16,
    /// Directory on the disk under test. The benchmark removes its files afterwards.
    #[arg(long, value_name = "DIRECTORY", default_value = "/var/tmp")]
    pub directory: PathBuf,
    /// Print the results as one JSON object on the last line.
    #[arg(long)]
    pub json: bool,
}

/// The results of the Raft benchmark.
struct RaftResults {
    fdatasyncs_per_second: f64,
    throughput: ThroughputResult,
    leader_latency: LatencySummary,
    follower_latency: LatencySummary,
}

/// Runs the Raft benchmark and prints the results. Fails if a target is missed.
pub fn run(args: &RaftArgs) -> ExitCode {
    match measure_raft(args) {
        Ok(results) => {
            if print_and_check_targets(args, &results) {
                ExitCode::SUCCESS
            } else {
                ExitCode::FAILURE
            }
        }
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn measure_raft(args: &RaftArgs) -> anyhow::Result<RaftResults> {
    let clock = Clock::start();
    let progress = Progress::new(clock);
    let directory = disk::ScratchDirectory::create(&args.directory)?;
    progress.print_step("measuring the disk itself");
    let fdatasyncs_per_second =
        disk::fdatasync_rate(directory.path(), DISK_TEST_DURATION, clock).context("the disk")?;
    ensure!(
        fdatasyncs_per_second < MIN_RAM_DISK_SYNCS_PER_SECOND,
        "{} appears to be in memory ({fdatasyncs_per_second:.0} fdatasync/s): select a directory on a disk with --directory",
        args.directory.display()
    );
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?;
    let results = runtime.block_on(async {
        progress.print_step("starting two nodes and a witness");
        let members = InProcessCluster::start(directory.path(), clock).await?;
        let length = Duration::from_secs(args.seconds.into());
        progress.print_step(&format!(
            "{} proposals in flight for {} s",
            args.proposers, args.seconds
        ));
        let throughput =
            rounds::measure_throughput(&members, args.proposers, length, clock).await?;
        progress.print_step(&format!("100 proposals a second for {} s", args.seconds));
        let leader_latency = rounds::measure_latency(members.leader()?, length, clock).await?;
        let follower_latency = rounds::measure_latency(members.follower()?, length, clock).await?;
        members.stop().await;
        anyhow::Ok(RaftResults {
            fdatasyncs_per_second,
            throughput,
            leader_latency,
            follower_latency,
        })
    });
    runtime.shutdown_background();
    progress.clear_spinner();
    results
}

fn print_and_check_targets(args: &RaftArgs, results: &RaftResults) -> bool {
    let RaftResults {
        fdatasyncs_per_second,
        throughput,
        leader_latency,
        follower_latency,
    } = results;
    let mut table = Table::new();
    table.set_header([
        "durable group",
        "commits/s",
        "p50",
        "p99",
        "worst",
        "target",
    ]);
    table.add_row([
        format!("{} proposals in flight", args.proposers),
        format!("{:.0}", throughput.commits_per_second),
        format!("{:.1} ms", throughput.latency.p50_ms),
        format!("{:.1} ms", throughput.latency.p99_ms),
        format!("{:.1} ms", throughput.latency.worst_ms),
        format!("at least {TARGET_COMMITS_PER_SECOND:.0}/s"),
    ]);
    for (place, latency, bar) in [
        (
            "leader",
            leader_latency,
            format!("p99 below {TARGET_COMMIT_LATENCY_P99_MS} ms"),
        ),
        ("follower", follower_latency, String::new()),
    ] {
        table.add_row([
            format!("100 a second, at the {place}"),
            format!("{:.0}", latency.per_second),
            format!("{:.2} ms", latency.p50_ms),
            format!("{:.2} ms", latency.p99_ms),
            format!("{:.2} ms", latency.worst_ms),
            bar,
        ]);
    }
    println!("\n{table}");
    println!(
        "the disk alone: {fdatasyncs_per_second:.0} fdatasync/s of 4 KiB each, one after the other"
    );
    let cases = bench_cases(args, results);
    let passed = print_verdicts(&cases);
    if args.json {
        let ceiling = json!({ "fdatasync_per_second": fdatasyncs_per_second, "meaning": "4 KiB appended and \
            synchronised, one after the other, by one thread on the same disk" });
        println!("{}", json_report("raft", "see each case", &cases, &ceiling));
    }
    passed
}

fn bench_cases(args: &RaftArgs, results: &RaftResults) -> [BenchCase; 2] {
    let commits = results.throughput.commits_per_second;
    let p99 = results.leader_latency.p99_ms;
    [
        BenchCase {
            name: format!("durable commits/s, {} proposals under way", args.proposers),
            ours: Some(commits),
            peer: None,
            peer_name: "none".to_owned(),
            ratio: Some(commits / TARGET_COMMITS_PER_SECOND),
            bar: format!("ours >= {TARGET_COMMITS_PER_SECOND}"),
            pass: Some(commits >= TARGET_COMMITS_PER_SECOND),
            details: json!({ "unit": "commits/s", "latency": results.throughput.latency }),
        },
        BenchCase {
            name: "p99 of a proposal at 100/s".to_owned(),
            ours: Some(p99),
            peer: None,
            peer_name: "none".to_owned(),
            ratio: Some(p99 / TARGET_COMMIT_LATENCY_P99_MS),
            bar: format!("ours < {TARGET_COMMIT_LATENCY_P99_MS}"),
            pass: Some(p99 < TARGET_COMMIT_LATENCY_P99_MS),
            details: json!({
                "unit": "ms",
                "at_leader": results.leader_latency,
                "at_follower": results.follower_latency,
            }),
        },
    ]
}
