//! `tandem lab bench takeover-at-scale`: measures failover with a full session table. Compares Tandem with
//! few sessions, Tandem with a million, and keepalived with conntrackd.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use serde_json::json;

use super::failover::trial::{
    RoundResult, TrialParameters, all_tcp_survived, median_outage_ms, results_table, run_trial,
};
use super::failover::{Implementation, Scenario};
use super::peer::{KEEPALIVED_REPORT_LABEL, KeepalivedPair, read_nf_conntrack_max};
use super::report::{BenchCase, Report, median_of};
use super::runner::{Benchmark, Program, Run};
use lab::host::UnknownUnicastPolicy;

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
    sessions: u32,
    /// Sessions of keepalived and conntrackd.
    #[arg(long, value_name = "N", default_value_t = 300_000, value_parser = clap::value_parser!(u32).range(1_000..=1_000_000))]
    peer_sessions: u32,
    /// TCP connections through the router that exchange data all the time.
    #[arg(long, value_name = "N", default_value_t = 2_000, value_parser = clap::value_parser!(u32).range(1..=20_000))]
    connections: u32,
    /// Number of Tandem failovers.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=100))]
    rounds: u8,
    /// Measure one side only.
    #[arg(long, value_enum)]
    only: Option<Implementation>,
}

impl Benchmark for TakeoverArgs {
    fn programs(&self) -> Vec<Program> {
        Implementation::programs(self.only)
    }

    fn measure(&self, run: &Run<'_>) -> Result<Report> {
        let few = TrialParameters {
            scenario: Scenario::Node,
            rounds: self.rounds,
            connections: BASELINE_RUN_TCP_CONNECTIONS,
            background_sessions: 0,
            has_large_session_tables: true,
            allows_incomplete_resync: false,
            seed: 0,
            advert_interval: Duration::from_millis(ADVERT_INTERVAL_MS.into()),
        };
        let many = |background_sessions| TrialParameters {
            connections: self.connections,
            background_sessions,
            ..few
        };
        let mut costs = [const { Vec::new() }; 4];
        let [ours_few, ours_busy, ours_many, peers] = &mut costs;
        if self.only != Some(Implementation::Ours) {
            // Check the conntrack limit first, so that no measurement is wasted.
            check_conntrack_limit(self)?;
        }
        if self.only != Some(Implementation::Peer) {
            *ours_few = measure_tandem(few, run)?;
            // A run with the connections only separates their cost from that of the large table.
            *ours_busy = measure_tandem(many(0), run)?;
            *ours_many = measure_tandem(many(self.sessions), run)?;
        }
        if self.only != Some(Implementation::Ours) {
            run.step(KEEPALIVED_REPORT_LABEL);
            let background_sessions = self.peer_sessions;
            let unknown = UnknownUnicastPolicy::Block;
            let mut pair =
                KeepalivedPair::build(run, unknown, ADVERT_INTERVAL_MS, background_sessions)?;
            let once = TrialParameters {
                rounds: 1,
                allows_incomplete_resync: true,
                ..many(background_sessions)
            };
            *peers = run_trial(&mut pair, once, run).context(KEEPALIVED_REPORT_LABEL)?;
        }
        Ok(report(self, &costs))
    }
}

fn report(args: &TakeoverArgs, [few, busy, many, peers]: &[Vec<RoundResult>; 4]) -> Report {
    let label = |router: &str, sessions: u32| format!("{router}, {sessions} sessions");
    let table = results_table(&[
        (label("Tandem", BASELINE_RUN_TCP_CONNECTIONS), few),
        (label("Tandem", args.connections), busy),
        (label("Tandem", args.sessions), many),
        (label(KEEPALIVED_REPORT_LABEL, args.peer_sessions), peers),
    ]);
    let cases = [
        failover_outage_bench_case(args, few, many, peers),
        tcp_stall_bench_case([few, busy, many, peers]),
    ];
    Report::new("ms", cases).with_table(table)
}

fn measure_tandem(trial: TrialParameters, run: &Run<'_>) -> Result<Vec<RoundResult>> {
    let sessions = trial.background_sessions.max(trial.connections);
    run.step(&format!("Tandem, {sessions} sessions"));
    let mut pair = run.start_site(run.router(ADVERT_INTERVAL_MS))?;
    run_trial(&mut pair, trial, run).context("Tandem")
}

fn check_conntrack_limit(args: &TakeoverArgs) -> Result<()> {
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
    let [base, ours, theirs] = [few, many, peers].map(median_outage_ms);
    let bar = format!(
        "an outage at most {MAX_FULL_TABLE_EXTRA_OUTAGE_MS} ms longer than with {BASELINE_RUN_TCP_CONNECTIONS}, and all {} TCP connections survive",
        args.connections
    );
    let pass = base.zip(ours).map(|(base, ours)| {
        ours <= base + MAX_FULL_TABLE_EXTRA_OUTAGE_MS && all_tcp_survived(many)
    });
    let details = json!({
        "statistic": "median outage",
        "few_sessions": few, "ours": many,
        "peer": peers, "peer_sessions": args.peer_sessions,
    });
    BenchCase::new(
        format!("node failure with {} sessions", args.sessions),
        ours,
    )
    .against(KEEPALIVED_REPORT_LABEL, theirs)
    .target(bar, pass)
    .details(details)
}

fn tcp_stall_bench_case(costs: [&[RoundResult]; 4]) -> BenchCase {
    let stall =
        |cost: &RoundResult| f64::from(u32::try_from(cost.tcp_stall_ms).unwrap_or(u32::MAX));
    let [base, busy, ours, theirs] = costs.map(|costs| median_of(costs, stall));
    let [few, many] = [base, ours].map(Option::unwrap_or_default);
    let bar = format!(
        "{many:.0} ms, and {few:.0} ms with {BASELINE_RUN_TCP_CONNECTIONS} sessions (target {MAX_FULL_TABLE_EXTRA_OUTAGE_MS} ms more)"
    );
    let pass = base
        .zip(ours)
        .map(|(base, ours)| ours <= base + MAX_FULL_TABLE_EXTRA_OUTAGE_MS);
    let details = json!({ "few_sessions_ms": base, "connections_alone_ms": busy });
    BenchCase::new("longest TCP stall of a failure, median", ours)
        .against(KEEPALIVED_REPORT_LABEL, theirs)
        .target(bar, pass)
        .details(details)
}
