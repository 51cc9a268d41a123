//! `tandem lab bench takeover-at-scale`: measures failover with a full session table. Compares Tandem with
//! few sessions, Tandem with a million, and keepalived with conntrackd.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::Args;
use runtime::Clock;
use serde_json::{Value, json};

use super::failover::trial::{
    RoundResult, TrialParameters, all_tcp_survived, results_table, run_trial, v4_outages_ms,
};
use super::failover::{Implementation, Scenario};
use super::peer::read_nf_conntrack_max;
use super::peer::{self, KeepalivedPair};
use super::report::{self, BenchCase, TableFormat, json_report, median};
use lab::demo::testbed::Testbed;
use lab::failure::OutputFormat;
use lab::host::UnknownUnicastPolicy;
use lab::progress::Progress;
use lab::sandbox::{self, Sandbox};
use lab::topology::SiteOptions;

/// The VRRP advertisement interval of both Tandem and keepalived.
const ADVERT_INTERVAL_MS: u16 = 10;
/// The number of connections in the small-table run that the other runs are compared with.
const BASELINE_RUN_TCP_CONNECTIONS: u32 = 200;
/// How much longer an outage may be with a full table than with a small one.
const MAX_FULL_TABLE_EXTRA_OUTAGE_MS: f64 = 20.0;

/// Options of `tandem lab bench takeover-at-scale`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Exit status:
  0 outage and longest TCP stall are not 20 ms longer than with 200 sessions, and no TCP connection dies
  1 they are, or one does, or the lab failed   2 a package is missing

keepalived with conntrackd is failed only once, because a restarted router does not regain all connections.
If nf_conntrack_max is too low for its sessions, the command prints the required value.

Examples:
  tandem lab bench takeover-at-scale
  tandem lab bench takeover-at-scale --only ours --sessions 100000 --rounds 1 --json")]
pub(crate) struct TakeoverArgs {
    /// Sessions that both nodes hold.
    #[arg(long, value_name = "N", default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1_000..=1_000_000))]
    pub(crate) sessions: u32,
    /// Sessions of keepalived and conntrackd.
    #[arg(long, value_name = "N", default_value_t = 300_000, value_parser = clap::value_parser!(u32).range(1_000..=1_000_000))]
    pub(crate) peer_sessions: u32,
    /// TCP connections through the router that exchange data all the time.
    #[arg(long, value_name = "N", default_value_t = 2_000, value_parser = clap::value_parser!(u32).range(1..=20_000))]
    pub(crate) connections: u32,
    /// Number of Tandem failovers.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=100))]
    pub(crate) rounds: u8,
    /// Table format.
    #[arg(long, value_enum, default_value_t)]
    pub(crate) table: TableFormat,
    /// Print the results as one JSON object on the last line.
    #[arg(long)]
    pub(crate) json: bool,
    /// Measure one side only.
    #[arg(long, value_enum)]
    pub(crate) only: Option<Implementation>,
}

/// Runs the benchmark of failover at scale. Must be called before the process starts any thread.
pub(crate) fn run(args: &TakeoverArgs) -> ExitCode {
    let audience = OutputFormat::from_json_flag(args.json);
    if args.only != Some(Implementation::Ours)
        && let Err(missing) = peer::check_installed()
    {
        return audience.report_error(&missing.to_string(), super::EXIT_MISSING_PACKAGE);
    }
    sandbox::run_sandboxed(audience, |sandbox| run_benchmark(args, sandbox))
}

fn run_benchmark(args: &TakeoverArgs, sandbox: &Sandbox) -> anyhow::Result<bool> {
    let clock = Clock::start();
    let progress = Progress::new(clock);
    let few = TrialParameters {
        scenario: Scenario::Node,
        rounds: args.rounds,
        connections: BASELINE_RUN_TCP_CONNECTIONS,
        background_sessions: 0,
        has_large_session_tables: true,
        allows_incomplete_resync: false,
        seed: 0,
        advert_interval: Duration::from_millis(ADVERT_INTERVAL_MS.into()),
    };
    let many = |background_sessions| TrialParameters {
        connections: args.connections,
        background_sessions,
        ..few
    };
    let mut costs = [const { Vec::new() }; 4];
    let [ours_few, ours_busy, ours_many, peers] = &mut costs;
    if args.only != Some(Implementation::Ours) {
        // Check the conntrack limit first, so that no measurement is wasted.
        check_conntrack_limit(args)?;
    }
    if args.only != Some(Implementation::Peer) {
        *ours_few = measure_tandem(few, sandbox, clock, &progress)?;
        // A run with the connections only separates their cost from that of the large table.
        *ours_busy = measure_tandem(many(0), sandbox, clock, &progress)?;
        *ours_many = measure_tandem(many(args.sessions), sandbox, clock, &progress)?;
    }
    if args.only != Some(Implementation::Ours) {
        progress.print_step(peer::KEEPALIVED_REPORT_LABEL);
        let background_sessions = args.peer_sessions;
        let mut pair = KeepalivedPair::build(
            UnknownUnicastPolicy::Block,
            sandbox,
            ADVERT_INTERVAL_MS,
            background_sessions,
            clock,
        )?;
        let once = TrialParameters {
            rounds: 1,
            allows_incomplete_resync: true,
            ..many(background_sessions)
        };
        *peers =
            run_trial(&mut pair, once, clock, &progress).context(peer::KEEPALIVED_REPORT_LABEL)?;
    }
    progress.clear_spinner();
    Ok(print_results(args, &costs))
}

/// Prints the results. Returns true if the targets are met or Tandem was not measured.
fn print_results(args: &TakeoverArgs, [few, busy, many, peers]: &[Vec<RoundResult>; 4]) -> bool {
    args.table.print(results_table(&[
        (
            format!("Tandem, {BASELINE_RUN_TCP_CONNECTIONS} sessions"),
            few,
        ),
        (format!("Tandem, {} sessions", args.connections), busy),
        (format!("Tandem, {} sessions", args.sessions), many),
        (
            format!(
                "{}, {} sessions",
                peer::KEEPALIVED_REPORT_LABEL,
                args.peer_sessions
            ),
            peers,
        ),
    ]));
    let cases = [
        failover_outage_bench_case(args, few, many, peers),
        tcp_stall_bench_case([few, busy, many, peers]),
    ];
    let passed = many.is_empty() || report::print_verdicts(&cases);
    if args.json {
        println!(
            "{}",
            json_report("takeover-at-scale", "ms", &cases, &Value::Null)
        );
    }
    passed
}

fn measure_tandem(
    trial: TrialParameters,
    sandbox: &Sandbox,
    clock: Clock,
    progress: &Progress,
) -> anyhow::Result<Vec<RoundResult>> {
    progress.print_step(&format!(
        "Tandem, {} sessions",
        trial.background_sessions.max(trial.connections)
    ));
    let options = SiteOptions {
        vrrp_interval_ms: ADVERT_INTERVAL_MS,
        ..SiteOptions::default()
    };
    let mut pair = Testbed::build(sandbox, options, clock, progress)?;
    run_trial(&mut pair, trial, clock, progress).context("Tandem")
}

fn check_conntrack_limit(args: &TakeoverArgs) -> anyhow::Result<()> {
    let most = read_nf_conntrack_max()?;
    let needed = u64::from(args.peer_sessions) + 2 * u64::from(args.connections);
    ensure!(
        needed <= most,
        "this kernel tracks {most} connections at most, and {needed} are to be measured: as root on \
         the host, write {needed} to /proc/sys/net/netfilter/nf_conntrack_max, or give \
         --peer-sessions or --only ours"
    );
    Ok(())
}

fn failover_outage_bench_case(
    args: &TakeoverArgs,
    few: &[RoundResult],
    many: &[RoundResult],
    peers: &[RoundResult],
) -> BenchCase {
    let [base, ours, theirs] = [few, many, peers].map(|costs| median(&v4_outages_ms(costs)));
    BenchCase {
        name: format!("node failure with {} sessions", args.sessions),
        ours,
        peer: theirs,
        peer_name: peer::KEEPALIVED_REPORT_LABEL.to_owned(),
        ratio: ours.zip(theirs).map(|(ours, theirs)| ours / theirs),
        bar: format!(
            "an outage at most {MAX_FULL_TABLE_EXTRA_OUTAGE_MS} ms longer than with {BASELINE_RUN_TCP_CONNECTIONS}, and all {} TCP connections survive",
            args.connections
        ),
        pass: base.zip(ours).map(|(base, ours)| {
            ours <= base + MAX_FULL_TABLE_EXTRA_OUTAGE_MS && all_tcp_survived(many)
        }),
        details: json!({
            "statistic": "median outage",
            "few_sessions": few, "ours": many,
            "peer": peers, "peer_sessions": args.peer_sessions,
        }),
    }
}

fn tcp_stall_bench_case(costs: [&[RoundResult]; 4]) -> BenchCase {
    let stall =
        |cost: &RoundResult| f64::from(u32::try_from(cost.tcp_stall_ms).unwrap_or(u32::MAX));
    let [base, busy, ours, theirs] =
        costs.map(|costs| median(&costs.iter().map(stall).collect::<Vec<_>>()));
    let [few, many] = [base, ours].map(Option::unwrap_or_default);
    BenchCase {
        name: "longest TCP stall of a failure, median".to_owned(),
        ours,
        peer: theirs,
        peer_name: peer::KEEPALIVED_REPORT_LABEL.to_owned(),
        ratio: ours.zip(theirs).map(|(ours, theirs)| ours / theirs),
        bar: format!(
            "{many:.0} ms, and {few:.0} ms with {BASELINE_RUN_TCP_CONNECTIONS} sessions (target {MAX_FULL_TABLE_EXTRA_OUTAGE_MS} ms more)"
        ),
        pass: base
            .zip(ours)
            .map(|(base, ours)| ours <= base + MAX_FULL_TABLE_EXTRA_OUTAGE_MS),
        details: json!({ "few_sessions_ms": base, "connections_alone_ms": busy }),
    }
}
