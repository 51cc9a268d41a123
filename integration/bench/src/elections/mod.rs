//! `tandem lab bench elections`: repeatedly kills the control group's leader while clients commit on both
//! nodes. Measures commit unavailability and checks that the history is linearizable.

mod kill;
mod report;

use std::process::ExitCode;
use std::sync::Arc;

use anyhow::Context as _;
use clap::Args;
use history::{HistorySummary, Violation};
use runtime::Clock;

use super::operators::{CommitAndSessionLoad, HistoryRecorder, check_history_is_linearizable};
use kill::{ElectionHarness, KillResult};
use lab::cluster::Member;
use lab::demo::testbed::Testbed;
use lab::failure::OutputFormat;
use lab::progress::Progress;
use lab::sandbox::{self, Sandbox};
use lab::topology::SiteOptions;

/// The VRRP advertisement interval. It is relaxed because VRRP is not measured here, although the killed leader may be
/// the active node.
const ADVERT_INTERVAL_MS: u16 = 50;

/// Options of `tandem lab bench elections`.
#[derive(Clone, Debug, Args)]
#[command(
    after_help = "Clients continuously read and commit configurations on both nodes while hosts open sessions. Two times are
measured from each SIGKILL: until the other node reports that it leads, and until it acknowledges a commit.

The client history is then checked without using any log. Commits must be linearizable: each takes effect
between request and reply, or, if unanswered, at any later time or never. No acknowledged commit may be lost.
`show config` reads local state and may be stale, so it is checked separately: it must never show an
uncommitted or future revision, nor go backwards while the node runs.

Exit status:
  0 every election took under a second and the history is linearizable   1 a check or the lab failed

Examples:
  tandem lab bench elections
  tandem lab bench elections --kills 3 --election-timeout 400 --json"
)]
pub struct ElectionsArgs {
    /// Number of times to kill the leader.
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    pub kills: u16,
    /// Number of clients that commit, half of them at each node.
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u8).range(2..=32))]
    pub clients: u8,
    /// `election-timeout-ms` for all members. By timers alone, a silent leader is replaced after three to
    /// four timeouts.
    #[arg(long, value_name = "MS", default_value_t = 150, value_parser = clap::value_parser!(u16).range(100..=10_000))]
    pub election_timeout: u16,
    /// Print the results as one JSON object on the last line.
    #[arg(long)]
    pub json: bool,
}

/// The results of the elections benchmark.
struct ElectionResults {
    kills: Vec<KillResult>,
    history: Result<HistorySummary, Violation>,
    failed_commits: usize,
    sessions_opened: u64,
    duration_s: f64,
    /// The highest memory use of the witness after any kill, in bytes.
    witness_peak_bytes: u64,
}

/// Runs the benchmark. Must be called before the process starts any thread.
pub fn run(args: &ElectionsArgs) -> ExitCode {
    sandbox::run_sandboxed(OutputFormat::from_json_flag(args.json), |sandbox| {
        let outcome = measure_elections(args, sandbox)?;
        Ok(report::print_results(args, &outcome))
    })
}

fn measure_elections(args: &ElectionsArgs, sandbox: &Sandbox) -> anyhow::Result<ElectionResults> {
    let clock = Clock::start();
    let progress = Progress::new(clock);
    let options = SiteOptions {
        vrrp_interval_ms: ADVERT_INTERVAL_MS,
        election_timeout_ms: Some(args.election_timeout),
        ..SiteOptions::default()
    };
    let mut testbed = Testbed::build(sandbox, options, clock, &progress)?;
    let active = testbed.wait_until_ready(&progress)?;
    let first = testbed.cluster.command_client(active).running_config()?;
    progress.print_step(&format!(
        "{} clients commit at both nodes; {} kills",
        args.clients, args.kills
    ));
    let recorder = Arc::new(HistoryRecorder::default());
    let mut clients = CommitAndSessionLoad::start(
        &testbed.cluster,
        args.clients,
        &first.text,
        clock,
        &recorder,
    )?;
    let started = clock.now();
    let mut kills = Vec::new();
    let mut rig = ElectionHarness {
        testbed: &mut testbed,
        clients: &mut clients,
        recorder: &recorder,
        progress: &progress,
    };
    rig.wait_until_recovered()?;
    let mut witness_peak_bytes = 0;
    for number in 1..=args.kills {
        let kill = rig
            .kill_leader()
            .with_context(|| format!("kill {number} of {}", args.kills))?;
        progress.print_step(&report::progress_line(number, args.kills, &kill));
        kills.push(kill);
        witness_peak_bytes =
            witness_peak_bytes.max(rig.testbed.cluster.memory_bytes(Member::Witness)?);
    }
    let sessions_opened = clients.stop_and_count_opened_sessions()?;
    let duration_s = (clock.now() - started).as_secs_f64();
    progress
        .print_step("waiting until both nodes run the same revision, then checking the history");
    let history = check_history_is_linearizable(&recorder, &first, &mut testbed, sandbox)?;
    progress.clear_spinner();
    Ok(ElectionResults {
        kills,
        history,
        failed_commits: recorder.failed_commit_count(),
        sessions_opened,
        duration_s,
        witness_peak_bytes,
    })
}
