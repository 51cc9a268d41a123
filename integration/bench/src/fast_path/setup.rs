//! `tandem lab bench session-setup`: compares Tandem's session setup (policy, FIB, source NAT, session table
//! and replication to a standby) with conntrack, NAT and conntrackd on one core. Also measures scaling to two session processors,
//! the CPU time outside the processors, and first-packet latency.

use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::Args;
use comfy_table::Table;
use serde_json::json;

use super::BenchContext;
use super::conntrackd::{self, Conntrackd};
use super::delay::{self, FirstPacketLatency};
use super::first_packets::SessionSetupRig;
use super::routers::{RouterVariant, check_conntrack_capacity};
use super::standby::{CpuTimes, Standby};
use crate::report::{BenchCase, Report};
use crate::runner::{Benchmark, Program, Run};
use lab::topology::SingleNodeNetwork;

/// The target setup rate of two session processors, relative to one.
const TWO_PROCESSOR_SPEEDUP_TARGET: f64 = 1.8;
/// The target setup rate on one core, relative to conntrackd.
const CONNTRACKD_RATE_RATIO_TARGET: f64 = 2.0;
/// The target for the share of a session's CPU time that the active node spends outside its session processors.
const SHARED_CPU_PERCENT_TARGET: f64 = 5.0;
/// The target for the 99th percentile of first-packet latency, at 80 % of the maximum setup rate.
const P99_LATENCY_TARGET: Duration = Duration::from_millis(1);

/// Options of `tandem lab bench session-setup`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Exit status:
  0 every target was met   1 a target was missed

Needs root, nftables, conntrackd and two cores.

Examples:
  tandem lab bench session-setup
  tandem lab bench session-setup --sessions 100000 --json")]
pub(crate) struct SessionSetupArgs {
    /// Sessions to open.
    #[arg(long, value_name = "N", default_value_t = 200_000, value_parser = clap::value_parser!(u32).range(10_000..=1_000_000))]
    sessions: u32,
    /// Number of rounds. Each target applies to the median.
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..=25))]
    rounds: u8,
}

impl Benchmark for SessionSetupArgs {
    fn programs(&self) -> Vec<Program> {
        vec![("nft", "nftables"), ("conntrackd", "conntrackd")]
    }

    fn needs_two_cores(&self) -> bool {
        true
    }

    fn measure(&self, run: &Run<'_>) -> Result<Report> {
        check_conntrack_capacity(self.sessions)?;
        let rounds = run.rounds(self.rounds, || SetupRound::measure(self.sessions, run))?;
        let p99 = |round: &SetupRound| round.latency.p99.unwrap_or(Duration::MAX).as_secs_f64();
        let cases = [
            one_core_setup_rate_case(
                median_round(&rounds, |it| it.conntrackd_rate / it.replicated_rate)?,
                self.sessions,
            ),
            two_core_speedup_bench_case(
                median_round(&rounds, |it| it.one_core_rate / it.two_core_rate)?,
                self.sessions,
            ),
            shared_cpu_case(median_round(&rounds, |it| it.active_cpu.shared_percent())?),
            latency_case(median_round(&rounds, p99)?.latency),
        ];
        Ok(Report::new("sessions/s", cases).with_table(results_table(&rounds)))
    }
}

/// The results of one round of the session setup benchmark, for every router variant. Rates are in sessions per second.
#[derive(Clone, Copy, Debug)]
struct SetupRound {
    latency: FirstPacketLatency,
    conntrack_rate: f64,
    conntrackd_rate: f64,
    /// Tandem's rate on one core, timed until its standby has installed the sessions.
    replicated_rate: f64,
    /// The CPU time per session of that run.
    active_cpu: CpuTimes,
    standby_cpu: CpuTimes,
    one_core_rate: f64,
    two_core_rate: f64,
}

impl SetupRound {
    fn measure(sessions: u32, run: &Run<'_>) -> Result<Self> {
        let (sandbox, clock) = (run.sandbox, run.clock);
        let rate = |router, cores| {
            SessionSetupRig::start(router, clock, sandbox)?
                .measure_setup_rate(sessions, cores, clock)
        };
        let context = BenchContext::new(run, 0);
        let conntrackd_rate = {
            let mut linux = SessionSetupRig::start(RouterVariant::Linux, clock, sandbox)?;
            let daemons = Conntrackd::start(&linux.network.node, &context)?;
            linux.measure_replicated_rate(sessions, clock, || daemons.replicated_sessions())?
        };
        let (replicated_rate, active_cpu, standby_cpu) = {
            let mut standby = None;
            let start = |network: &SingleNodeNetwork| {
                let (active, started) = Standby::start_pair(&network.node, &context)?;
                standby = Some(started);
                Ok(active)
            };
            let mut pair = SessionSetupRig::start_with(start, clock)?;
            let standby = standby.context("the standby was not started")?;
            let active_cpu = |pair: &SessionSetupRig| {
                CpuTimes::of(pair.router.0.as_ref().context("the router is no node")?)
            };
            let before = (active_cpu(&pair)?, standby.cpu_times()?);
            let rate =
                pair.measure_replicated_rate(sessions, clock, || standby.installed_sessions())?;
            (
                rate,
                active_cpu(&pair)?.per_session_since(before.0, sessions),
                standby.cpu_times()?.per_session_since(before.1, sessions),
            )
        };
        Ok(Self {
            latency: delay::measure_latency(clock, sandbox)?,
            conntrack_rate: rate(RouterVariant::Conntrack, 1)?,
            conntrackd_rate,
            replicated_rate,
            active_cpu,
            standby_cpu,
            one_core_rate: rate(RouterVariant::TandemOnOneCore, 1)?,
            two_core_rate: rate(RouterVariant::TandemOnTwoCores, 2)?,
        })
    }
}

/// The round with the median `cost`. For an even number of rounds, the worse of the middle two.
fn median_round(rounds: &[SetupRound], cost: impl Fn(&SetupRound) -> f64) -> Result<SetupRound> {
    let mut rounds = rounds.to_vec();
    rounds.sort_by(|one, other| cost(one).total_cmp(&cost(other)));
    rounds
        .get(rounds.len() / 2)
        .copied()
        .context("no round was measured")
}

fn results_table(rounds: &[SetupRound]) -> Table {
    let mut table = Table::new();
    let routers = [
        RouterVariant::Conntrack,
        RouterVariant::TandemOnOneCore,
        RouterVariant::TandemOnTwoCores,
    ];
    table.set_header(routers.map(RouterVariant::name).into_iter().chain([
        conntrackd::CONNTRACKD_LABEL,
        "Tandem with standby",
        "p99 of a first packet",
    ]));
    for round in rounds {
        let rates = [
            round.conntrack_rate,
            round.one_core_rate,
            round.two_core_rate,
            round.conntrackd_rate,
            round.replicated_rate,
        ]
        .map(|rate| format!("{rate:.0}/s"));
        table.add_row(
            rates
                .into_iter()
                .chain([format_ms(round.latency.p99.map(millis))]),
        );
    }
    table
}

fn one_core_setup_rate_case(round: SetupRound, sessions: u32) -> BenchCase {
    let mut case = BenchCase::rates(
        "new sessions on one core",
        &[round.replicated_rate],
        conntrackd::CONNTRACKD_LABEL,
        &[round.conntrackd_rate],
        CONNTRACKD_RATE_RATIO_TARGET,
    );
    case.bar = format!(
        "{}, {:.2} x bare conntrack",
        case.bar,
        round.replicated_rate / round.conntrack_rate
    );
    case.details = json!({ "sessions": sessions, "bare_conntrack": round.conntrack_rate });
    case
}

fn two_core_speedup_bench_case(
    SetupRound {
        one_core_rate,
        two_core_rate,
        ..
    }: SetupRound,
    sessions: u32,
) -> BenchCase {
    let ratio = two_core_rate / one_core_rate;
    let bar = format!("{ratio:.2} x as many as one opens (target {TWO_PROCESSOR_SPEEDUP_TARGET})");
    let pass = ratio >= TWO_PROCESSOR_SPEEDUP_TARGET;
    let details = json!({ "sessions": sessions });
    BenchCase::new("two session processors on two cores", two_core_rate)
        .against("Tandem, one processor on one core", one_core_rate)
        .target(bar, pass)
        .details(details)
}

fn shared_cpu_case(round: SetupRound) -> BenchCase {
    let (active, standby) = (round.active_cpu, round.standby_cpu);
    let describe = |cpu: CpuTimes| {
        let (percent, all) = (cpu.shared_percent(), cpu.processors + cpu.shared);
        format!("{percent:.1} % of {all:.2?} per session")
    };
    let bar = format!(
        "{} (target {SHARED_CPU_PERCENT_TARGET} %), and {} on the standby",
        describe(active),
        describe(standby)
    );
    let details = json!({
        "percent": active.shared_percent(), "standby_percent": standby.shared_percent(),
        "shared_ns": active.shared.as_nanos(), "standby_shared_ns": standby.shared.as_nanos(),
    });
    BenchCase::new(
        "CPU time outside the session processors",
        round.replicated_rate,
    )
    .target(bar, active.shared_percent() < SHARED_CPU_PERCENT_TARGET)
    .details(details)
}

fn latency_case(delays: FirstPacketLatency) -> BenchCase {
    let FirstPacketLatency {
        max_setups_per_second,
        packets_sent,
        packets_lost,
        median,
        p99,
        worst,
    } = delays;
    let [median, p99] = [median, p99].map(|time| time.map(millis));
    let bar = format!(
        "{} in the median, p99 {} (target {} ms), worst {:.1} ms, {packets_lost} of {packets_sent} lost",
        format_ms(median),
        format_ms(p99),
        millis(P99_LATENCY_TARGET),
        millis(worst)
    );
    let pass = p99.is_some_and(|p99| p99 < millis(P99_LATENCY_TARGET));
    let details = json!({
        "median_ms": median, "p99_ms": p99, "worst_ms": millis(worst), "sent": packets_sent, "lost": packets_lost,
    });
    BenchCase::new(
        format!("first packets at four fifths of {max_setups_per_second:.0}/s"),
        max_setups_per_second,
    )
    .target(bar, pass)
    .details(details)
}

fn millis(time: Duration) -> f64 {
    1e3 * time.as_secs_f64()
}

fn format_ms(time_ms: Option<f64>) -> String {
    time_ms.map_or("never".to_owned(), |time| format!("{time:.2} ms"))
}
