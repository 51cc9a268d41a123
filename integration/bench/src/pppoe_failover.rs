//! `tandem lab bench pppoe-failover`: compares the outage of a node failure over PPPoE and over a static uplink.

use std::time::Duration;

use anyhow::{Result, ensure};
use lab::load::ECHO_PORT;
use lab::site::Site;
use lab::topology::PairNetwork;
use lab::topology::pair_witness::SERVER;
use lab::topology::pppoe::{provider_options, start_provider, with_pppoe_uplink};
use lab::traffic::{EchoServer, TcpOptions, TcpTraffic, UdpProbe, unix_nanos};
use serde_json::json;

use crate::pair::{DEFAULT_ADVERT_INTERVAL_MS, RouterPair, SessionCounts};
use crate::report::{BenchCase, Report};
use crate::runner::{Benchmark, Run};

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
    rounds: u8,
    /// Interval of VRRP advertisements.
    #[arg(long, value_name = "MS", default_value_t = DEFAULT_ADVERT_INTERVAL_MS, value_parser = clap::value_parser!(u16).range(10..=2_000))]
    advertisement_interval: u16,
}

impl Benchmark for PppoeFailoverArgs {
    fn measure(&self, run: &Run<'_>) -> Result<Report> {
        let router = run.router(self.advertisement_interval);
        run.step("static uplink");
        let pair = run.build_site(router.clone())?;
        let fixed = measure_outages_ms(pair, self.rounds, run)?;

        run.step("PPPoE uplink");
        let pair = run.build_site(router.edit_config(with_pppoe_uplink))?;
        let provider = start_provider(&pair.network, provider_options())?;
        let pppoe = measure_outages_ms(pair, self.rounds, run)?;
        let counters = provider.counters();
        ensure!(
            (counters.sessions, counters.authentications) == (1, 1),
            "the pair did not keep its PPPoE session: {counters:?}"
        );

        let name = "median outage over PPPoE";
        let case = BenchCase::times(
            name,
            &pppoe,
            "static uplink",
            &fixed,
            MAX_OUTAGE_RATIO_TO_STATIC,
        );
        let details = json!({ "pppoe": pppoe, "static": fixed });
        Ok(Report::new("ms", [case.details(details)]))
    }
}

/// Fails the active node `rounds` times, and returns the longest gap between the probe's replies in each round.
fn measure_outages_ms(mut pair: Site, rounds: u8, run: &Run<'_>) -> Result<Vec<f64>> {
    pair.start_and_wait()?;
    let PairNetwork { client, server, .. } = pair.network();
    let _server = EchoServer::start(server, ECHO_PORT)?;
    let target = (SERVER, ECHO_PORT).into();
    let probe = UdpProbe::start(client, target, PROBE_INTERVAL)?;
    let has_reply_after = |unix_ns| probe.timeline().first_reply_time_after(unix_ns).is_some();
    let started_at = unix_nanos();
    run.wait_until("the first reply", || has_reply_after(started_at))?;
    let tcp = TcpTraffic::start(
        client,
        TcpOptions::new(target, TCP_CONNECTION_COUNT),
        run.clock,
    )?;
    let sessions = SessionCounts {
        tcp_connections: TCP_CONNECTION_COUNT,
        idle_udp_sessions: 1,
    };
    let mut outages = Vec::new();
    for round in 1..=rounds {
        let active = pair.wait_for_standby(sessions)?;
        std::thread::sleep(STEADY_TRAFFIC_TIME);
        let failed_at = pair.kill_router(active)?;
        let killed_at = unix_nanos();
        tcp.start_liveness_check();
        run.wait_until("the probe and all TCP connections to resume", || {
            has_reply_after(killed_at) && tcp.confirmed_alive_count() >= TCP_CONNECTION_COUNT.into()
        })?;
        std::thread::sleep(STEADY_TRAFFIC_TIME);
        let until = unix_nanos();
        std::thread::sleep(LATE_REPLY_WAIT);
        let outage_ms = probe
            .timeline()
            .report_between(failed_at, until)
            .longest_gap_ms;
        run.step(&format!("failure {round}: {outage_ms:.1} ms"));
        outages.push(outage_ms);
        pair.restart(active)?;
    }
    Ok(outages)
}
