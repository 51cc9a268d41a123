//! `tandem lab bench replication`: measures session replication rate and lag, through
//! the product's session processors and its state group, compared with conntrackd.
//!
//! ```text
//!  generator ─► SessionProc ─► replicate ─► state group ═══ state group ─► program ─► SessionProc
//!               (member 1)                      ╚════════ witness           (member 2)
//! ```
//! Each member is a process in a network namespace of its own. The baseline's routers are kernels in such
//! namespaces, with the daemons that Debian packages.

mod bridge;
pub(crate) mod conntrackd;
pub(super) use conntrackd::read_nf_conntrack_max;
mod cluster;
mod frames;
mod generator;
mod lag;
mod member;
mod network;
mod packets;
mod protocol;
mod remote;
mod report;
mod site;
mod tandem;

use std::process::ExitCode;

use clap::{Args, ValueEnum};
use runtime::Clock;

use conntrackd::{CacheMode, ConntrackdRateResult};
use lab::progress::Progress;
use lab::sandbox::{self, EnterOutcome, Sandbox};
use network::MemberNetwork;
use packets::{EndToEndBench, EndToEndRateResult};
use tandem::{FullSessionTableResult, SessionRateResult, StandbyDownResult, TandemBench};

pub use member::{MemberArgs, run as run_member};

/// How long the end-to-end test, which sends real packets, runs at each session rate.
const END_TO_END_RUN_SECONDS: u64 = 2;
/// New sessions per second at which the witness must meet its traffic and memory targets while the standby is down.
const WITNESS_TEST_SESSIONS_PER_SECOND: u64 = 100_000;
/// Attempts per rate before the rate counts as not sustained, to tolerate other load on the machine.
const MAX_ATTEMPTS_PER_RATE: usize = 2;

/// Options of `tandem lab bench replication`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Exit status:
  0 every target is met   1 one is not, or the lab failed   2 a package is missing

Examples:
  tandem lab bench replication
  tandem lab bench replication --only ours --rates 100000 --json")]
pub struct ReplicationArgs {
    /// Sessions in the table when memory and resynchronisation are measured. The memory target applies only from one
    /// million.
    #[arg(long, value_name = "N", default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1_000..=1_100_000))]
    pub sessions: u64,
    /// Increasing session rates per second. Stops at the first rate that is not sustained.
    #[arg(long, value_name = "N", value_delimiter = ',', default_values_t = [50_000, 100_000, 125_000, 150_000, 175_000, 200_000, 250_000, 300_000])]
    pub rates: Vec<u64>,
    /// How long each rate is offered.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=10))]
    pub seconds: u64,
    /// Increasing session rates per second for the test with real packets through a full pair.
    #[arg(long, value_name = "N", value_delimiter = ',', default_values_t = [25_000, 50_000, 100_000, 125_000], value_parser = clap::value_parser!(u64).range(1..=150_000))]
    pub packet_rates: Vec<u64>,
    /// Increasing session rates per second for conntrackd.
    #[arg(long, value_name = "N", value_delimiter = ',', default_values_t = [20_000, 40_000, 60_000, 80_000, 100_000, 120_000])]
    pub peer_rates: Vec<u64>,
    /// Print the results as one JSON object on the last line.
    #[arg(long)]
    pub json: bool,
    /// Measure only one implementation, and print no ratio.
    #[arg(long, value_enum)]
    pub only: Option<Implementation>,
}

/// Implementation under test.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub enum Implementation {
    /// Tandem.
    Ours,
    /// conntrackd.
    Peer,
}

/// Runs the replication benchmark. Must be called before the process starts any thread.
pub fn run(args: &ReplicationArgs) -> ExitCode {
    if args.only != Some(Implementation::Ours)
        && let Err(missing) = conntrackd::check_installed()
    {
        eprintln!("error: {missing}");
        return ExitCode::from(super::EXIT_MISSING_PACKAGE);
    }
    let outcome = match sandbox::enter() {
        Ok(EnterOutcome::Outside(code)) => return code,
        Ok(EnterOutcome::Inside(sandbox)) => run_benchmark(args, &sandbox),
        Err(error) => Err(error.into()),
    };
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run_benchmark(args: &ReplicationArgs, sandbox: &Sandbox) -> anyhow::Result<bool> {
    let clock = Clock::start();
    let progress = Progress::new(clock);
    let mut results = ReplicationResults::default();
    if args.only != Some(Implementation::Ours) {
        results.conntrackd_results = measure_conntrackd(args, sandbox, clock, &progress)?;
    }
    if args.only != Some(Implementation::Peer) {
        let network = MemberNetwork::build()?;
        let ours = TandemBench {
            network: &network,
            sandbox,
            clock,
            progress: &progress,
        };
        results.rate_results = measure_tandem_rates(args, &ours)?;
        let rate = args
            .rates
            .iter()
            .max()
            .map_or(WITNESS_TEST_SESSIONS_PER_SECOND, |most| {
                WITNESS_TEST_SESSIONS_PER_SECOND.min(*most)
            });
        results.without_standby = Some(ours.measure_without_standby(rate, args.seconds)?);
        results.full_table = Some(ours.measure_full_table(args.sessions)?);
        results.packet_rate_results = measure_end_to_end_rates(args, sandbox, clock, &progress)?;
    }
    progress.clear_spinner();
    Ok(report::print_and_check_targets(args, &results))
}

/// The results of the replication benchmark.
#[derive(Default)]
struct ReplicationResults {
    rate_results: Vec<SessionRateResult>,
    without_standby: Option<StandbyDownResult>,
    full_table: Option<FullSessionTableResult>,
    packet_rate_results: Vec<EndToEndRateResult>,
    conntrackd_results: Vec<ConntrackdRateResult>,
}

fn measure_tandem_rates(
    args: &ReplicationArgs,
    ours: &TandemBench<'_>,
) -> anyhow::Result<Vec<SessionRateResult>> {
    let mut steps = Vec::new();
    test_rates_until_one_fails(&args.rates, |rate, attempt| {
        let seconds = args.seconds.min(site::MAX_SESSIONS / rate);
        let step =
            ours.measure_replication_at_rate(&format!("rate-{rate}-{attempt}"), rate, seconds)?;
        let holds = step.holds;
        steps.push(step);
        Ok(holds)
    })?;
    Ok(steps)
}

fn measure_end_to_end_rates(
    args: &ReplicationArgs,
    sandbox: &Sandbox,
    clock: Clock,
    progress: &Progress,
) -> anyhow::Result<Vec<EndToEndRateResult>> {
    let mut steps = Vec::new();
    test_rates_until_one_fails(&args.packet_rates, |rate, _| {
        // Use a fresh pair for each attempt, because nodes report the lag of their most recent changes.
        let pair = EndToEndBench::build(rate * END_TO_END_RUN_SECONDS, sandbox, clock, progress)?;
        let step = pair.measure_replication_at_rate(rate, END_TO_END_RUN_SECONDS, progress)?;
        let holds = step.holds;
        steps.push(step);
        Ok(holds)
    })?;
    Ok(steps)
}

fn measure_conntrackd(
    args: &ReplicationArgs,
    sandbox: &Sandbox,
    clock: Clock,
    progress: &Progress,
) -> anyhow::Result<Vec<ConntrackdRateResult>> {
    // Stay below the conntrack table limit, so that it does not cap the result.
    let most = conntrackd::read_nf_conntrack_max()? / 10 * 9;
    let mut steps = Vec::new();
    for cache_mode in [CacheMode::Cache, CacheMode::Kernel] {
        test_rates_until_one_fails(&args.peer_rates, |rate, attempt| {
            let count = (rate * args.seconds).min(most);
            let home = sandbox
                .directory()
                .join(format!("{cache_mode:?}-{rate}-{attempt}"));
            let step = conntrackd::measure_replication_at_rate(
                home,
                cache_mode,
                (rate, count),
                clock,
                progress,
            )?;
            let holds = step.holds;
            steps.push(step);
            Ok(holds)
        })?;
    }
    Ok(steps)
}

/// Tests each rate in order, with retries, and stops at the first that is not sustained.
fn test_rates_until_one_fails(
    rates: &[u64],
    mut holds: impl FnMut(u64, usize) -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    for rate in rates {
        let mut held = false;
        for attempt in 0..MAX_ATTEMPTS_PER_RATE {
            held = holds(*rate, attempt)?;
            if held {
                break;
            }
        }
        if !held {
            break;
        }
    }
    Ok(())
}
