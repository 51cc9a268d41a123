//! `tandem lab bench pppoe-failover`: compares the outage of a node failure over PPPoE and over a static uplink.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::demo::testbed::Testbed;
use lab::failure::OutputFormat;
use lab::load::ECHO_PORT;
use lab::progress::Progress;
use lab::sandbox::{self, Sandbox};
use lab::topology::pair_witness::SERVER;
use lab::topology::pppoe::{provider_options, start_provider, with_pppoe_uplink};
use lab::topology::{PairNetwork, SiteOptions};
use lab::traffic::{EchoServer, TcpOptions, TcpTraffic, UdpProbe, unix_nanos};
use runtime::Clock;
use serde_json::json;

use crate::pair::{
    DEFAULT_ADVERT_INTERVAL_MS, RouterPair, SessionCounts, start_tandem, start_tandem_with_config,
    wait_until,
};
use crate::report::{BenchCase, absolute_target_case, median, print_verdicts_and_json};

const MAX_OUTAGE_RATIO_TO_STATIC: f64 = 1.2;
const TCP_CONNECTION_COUNT: u32 = 100;
const PROBE_INTERVAL: Duration = Duration::from_millis(1);
/// The time for which traffic runs before a failure, and after it has resumed.
const STEADY_TRAFFIC_TIME: Duration = Duration::from_secs(1);
/// Replies that arrive this long after the end of a round count as lost.
const LATE_REPLY_WAIT: Duration = Duration::from_millis(250);

/// Options of `tandem lab bench pppoe-failover`.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Exit status:
  0 the median outage over PPPoE is at most 1.2 times that over a static uplink
  1 it is longer, the PPPoE session or a TCP connection was lost, or the lab failed

Examples:
  tandem lab bench pppoe-failover
  tandem lab bench pppoe-failover --rounds 21 --json")]
pub(crate) struct PppoeFailoverArgs {
    /// Node failures per kind of uplink.
    #[arg(long, value_name = "N", default_value_t = 11, value_parser = clap::value_parser!(u8).range(1..=50))]
    pub(crate) rounds: u8,
    /// Interval of VRRP advertisements.
    #[arg(long, value_name = "MS", default_value_t = DEFAULT_ADVERT_INTERVAL_MS, value_parser = clap::value_parser!(u16).range(10..=2_000))]
    pub(crate) advertisement_interval: u16,
    /// Print the results as one JSON object on the last line.
    #[arg(long)]
    pub(crate) json: bool,
}

/// Runs the benchmark. The process must not have started a thread.
pub(crate) fn run(args: &PppoeFailoverArgs) -> ExitCode {
    sandbox::run_sandboxed(OutputFormat::from_json_flag(args.json), |sandbox| {
        let case = compare_uplinks(args, sandbox)?;
        Ok(print_verdicts_and_json(
            "pppoe-failover",
            "ms",
            &[case],
            args.json,
        ))
    })
}

fn compare_uplinks(args: &PppoeFailoverArgs, sandbox: &Sandbox) -> Result<BenchCase> {
    let clock = Clock::start();
    let progress = Progress::new(clock);
    let options = SiteOptions {
        vrrp_interval_ms: args.advertisement_interval,
        ..SiteOptions::default()
    };
    progress.print_step("static uplink");
    let pair = start_tandem(PairNetwork::build()?, sandbox, options, "", clock)?;
    let static_outages = measure_outages_ms(pair, args.rounds, &progress)?;

    progress.print_step("PPPoE uplink");
    let network = PairNetwork::build()?;
    let provider = start_provider(&network, provider_options())?;
    let pair = start_tandem_with_config(network, sandbox, options, with_pppoe_uplink, clock)?;
    let pppoe_outages = measure_outages_ms(pair, args.rounds, &progress)?;
    progress.clear_spinner();
    let counters = provider.counters();
    ensure!(
        (counters.sessions, counters.authentications) == (1, 1),
        "the pair did not keep its PPPoE session: {counters:?}"
    );

    let (ours, baseline) = median(&pppoe_outages)
        .zip(median(&static_outages))
        .context("no round was measured")?;
    let ratio = ours / baseline;
    let target = format!(
        "{ours:.1} ms against {baseline:.1} ms, {ratio:.2} x a static uplink (target {MAX_OUTAGE_RATIO_TO_STATIC})"
    );
    Ok(BenchCase {
        details: json!({ "pppoe": pppoe_outages, "static": static_outages }),
        ..absolute_target_case(
            "median outage over PPPoE",
            ours,
            Some(("static uplink", baseline)),
            (&target, ratio <= MAX_OUTAGE_RATIO_TO_STATIC),
        )
    })
}

/// Fails the active node `rounds` times, and returns the longest gap between the probe's replies in each round.
fn measure_outages_ms(mut pair: Testbed, rounds: u8, progress: &Progress) -> Result<Vec<f64>> {
    pair.wait_until_ready(progress)?;
    let (PairNetwork { client, server, .. }, clock) = (pair.network(), pair.clock);
    let _server = EchoServer::start(server, ECHO_PORT)?;
    let target = (SERVER, ECHO_PORT).into();
    let probe = UdpProbe::start(client, target, PROBE_INTERVAL)?;
    let has_reply_after = |unix_ns| probe.timeline().first_reply_time_after(unix_ns).is_some();
    let started_at = unix_nanos();
    wait_until(clock, "the first reply", || has_reply_after(started_at))?;
    let tcp = TcpTraffic::start(client, TcpOptions::new(target, TCP_CONNECTION_COUNT), clock)?;
    let sessions = SessionCounts {
        tcp_connections: TCP_CONNECTION_COUNT,
        idle_udp_sessions: 1,
    };
    let mut outages = Vec::new();
    for round in 1..=rounds {
        let active = RouterPair::wait_until_ready(&mut pair, sessions, progress)?;
        std::thread::sleep(STEADY_TRAFFIC_TIME);
        let failed_at = pair.kill_router(active)?;
        let killed_at = unix_nanos();
        tcp.start_liveness_check();
        wait_until(clock, "the probe and all TCP connections to resume", || {
            has_reply_after(killed_at) && tcp.confirmed_alive_count() >= TCP_CONNECTION_COUNT.into()
        })?;
        std::thread::sleep(STEADY_TRAFFIC_TIME);
        let until = unix_nanos();
        std::thread::sleep(LATE_REPLY_WAIT);
        let outage_ms = probe
            .timeline()
            .report_between(failed_at, until)
            .longest_gap_ms;
        progress.print_step(&format!("failure {round}: {outage_ms:.1} ms"));
        outages.push(outage_ms);
        pair.restart(active)?;
    }
    Ok(outages)
}
