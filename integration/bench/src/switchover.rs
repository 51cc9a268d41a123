//! `tandem lab bench switchover`: measures loss in a planned switchover, compared with keepalived and
//! conntrackd.
//!
//! All traffic is generated on one core. A lab link queues 256 frames and is drained by the core that started
//! draining it. If another core fed it, it would overflow whenever the hypervisor preempts the first, with or
//! without a switchover.

use core::fmt;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::Args;
use comfy_table::Table;
use serde::Serialize;
use serde_json::json;

use super::failover::Implementation;
use super::pair::{RouterPair, SessionCounts};
use super::peer::{KEEPALIVED_REPORT_LABEL, KeepalivedPair};
use super::report::{BenchCase, Report};
use super::steal::CpuTicks;
use crate::runner::{Benchmark, Program, Run};
use lab::host::{Host, UnknownUnicastPolicy};
use lab::load::{ECHO_PORT, TrafficLoad};
use lab::sys::run_pinned_to_one_core;
use lab::topology::PairNetwork;
use lab::topology::pair_witness::{SERVER, SERVER_V6};
use lab::traffic::tap::{CapturedDatagramCounts, RouterPortCapture};
use lab::traffic::{TcpOptions, UdpProbe, unix_nanos};

/// Pause before each switchover.
const PAUSE_BEFORE_SWITCHOVER: Duration = Duration::from_millis(500);
/// Interval between UDP probe datagrams: 10,000 per second.
const PROBE_INTERVAL: Duration = Duration::from_micros(100);
/// Minimum interval between data blocks on each TCP connection. Longer if the probe leaves too little CPU time.
const TCP_EXCHANGE_INTERVAL: Duration = Duration::from_millis(500);
/// A probe datagram counts as lost if its reply has not arrived this long after the measurement window.
const LATE_PROBE_REPLY_WAIT: Duration = Duration::from_millis(250);
/// Time for the nodes to detect changed network devices, which they poll once per second.
///
/// Once a node detects the change, flows move to the fast path and their packets overtake those still queued. The
/// benchmark waits first, so that it does not attribute this reordering to a switchover.
const DEVICE_CHANGE_DETECTION_TIME: Duration = Duration::from_secs(2);

/// Options of `tandem lab bench switchover`.
#[derive(Clone, Debug, Args)]
#[command(
    after_help = "keepalived is stopped to make it release the active role. Both are measured with a probe of
each address family. Losses are counted from socket to socket; reordering and loss inside a router
are measured at its switch ports.

Exit status:
  0 Tandem loses no packet and no connection, and reorders nothing
  1 it does, or the lab failed
  2 a package is missing

Examples:
  tandem lab bench switchover
  tandem lab bench switchover --rounds 4 --connections 200 --only ours --json"
)]
pub(crate) struct SwitchoverArgs {
    /// Switchovers of each side and address family.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u8).range(1..=100))]
    rounds: u8,
    /// TCP connections through the router that exchange data up to twice a second.
    #[arg(long, value_name = "N", default_value_t = 2_000, value_parser = clap::value_parser!(u32).range(1..=20_000))]
    connections: u32,
    /// Interval of VRRP advertisements in milliseconds, for both.
    #[arg(long, value_name = "MS", default_value_t = 10, value_parser = clap::value_parser!(u16).range(10..=40_950))]
    advertisement_interval: u16,
    /// Measure one side only.
    #[arg(long, value_enum)]
    only: Option<Implementation>,
}

/// The packet loss, reordering and TCP impact of one switchover.
#[derive(Clone, Copy, Debug, Serialize)]
struct SwitchoverImpact {
    sent: u64,
    lost: u64,
    /// Probe datagrams that were reordered anywhere between the probe's two sockets.
    overtaken: u64,
    in_routers: CapturedDatagramCounts,
    longest_gap_ms: f64,
    tcp_before: u64,
    tcp_after: u64,
    /// TCP segments that the client and server retransmitted.
    tcp_resent: u64,
}

impl SwitchoverImpact {
    const fn is_hitless(&self) -> bool {
        // Each datagram passes the tap twice. If the tap missed many, its reorder count means nothing.
        let is_watched = self.in_routers.passed >= self.sent * 2;
        let is_in_order = is_watched && self.in_routers.reordered == 0;
        self.lost == 0 && is_in_order && self.tcp_after >= self.tcp_before
    }
}

impl fmt::Display for SwitchoverImpact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} packets lost ({} in a router), {} reordered by a router, {:.1} ms outage, {} of {} TCP \
             connections survive",
            self.lost,
            self.in_routers.swallowed,
            self.in_routers.reordered,
            self.longest_gap_ms,
            self.tcp_after,
            self.tcp_before
        )
    }
}

impl Benchmark for SwitchoverArgs {
    fn programs(&self) -> Vec<Program> {
        Implementation::programs(self.only)
    }

    fn measure(&self, run: &Run<'_>) -> Result<Report> {
        let (interval, before) = (self.advertisement_interval, CpuTicks::read_all_cores());
        let (mut ours, mut theirs) = Default::default();
        if self.only != Some(Implementation::Peer) {
            run.step("Tandem");
            let mut pair = run.start_site(run.router(interval))?;
            ours = measure_ipv4_and_ipv6(&mut pair, self, run).context("Tandem")?;
        }
        if self.only != Some(Implementation::Ours) {
            run.step(KEEPALIVED_REPORT_LABEL);
            let mut pair = KeepalivedPair::build(run, UnknownUnicastPolicy::Block, interval, 0)?;
            theirs =
                measure_ipv4_and_ipv6(&mut pair, self, run).context(KEEPALIVED_REPORT_LABEL)?;
        }
        CpuTicks::warn_of_steal_time_since(before, "gaps, and packets that wait in the old node,");
        let table = results_table([("Tandem", &ours), (KEEPALIVED_REPORT_LABEL, &theirs)]);
        let case = switchover_case(&ours.concat(), &theirs.concat());
        Ok(Report::new("packets", [case]).with_table(table))
    }
}

/// Measures switchovers with an IPv4 probe, then with an IPv6 probe.
fn measure_ipv4_and_ipv6(
    pair: &mut impl RouterPair,
    args: &SwitchoverArgs,
    run: &Run<'_>,
) -> Result<[Vec<SwitchoverImpact>; 2]> {
    pair.wait_for_standby(SessionCounts::default())?;
    // Let the links accept XDP redirects, as real NICs do, so that offloaded sessions stay in the kernel.
    pair.network().enable_xdp_redirect()?;
    std::thread::sleep(DEVICE_CHANGE_DETECTION_TIME);
    let options = TcpOptions {
        send_interval: TCP_EXCHANGE_INTERVAL,
        ..TcpOptions::new((SERVER, ECHO_PORT).into(), args.connections)
    };
    let load = run_pinned_to_one_core(|| {
        TrafficLoad::start_with_tcp_options(pair.network(), options, run.clock, &run.progress)
    })??;
    let mut by = |server| measure_switchovers(pair, &load, server, args.rounds, run);
    Ok([by(SERVER.into())?, by(SERVER_V6.into())?])
}

fn measure_switchovers(
    pair: &mut impl RouterPair,
    load: &TrafficLoad,
    server: IpAddr,
    rounds: u8,
    run: &Run<'_>,
) -> Result<Vec<SwitchoverImpact>> {
    let client = &pair.network().client;
    let probe = run_pinned_to_one_core(|| {
        UdpProbe::start(client, (server, ECHO_PORT).into(), PROBE_INTERVAL)
    })??;
    let tap = RouterPortCapture::start(pair.network(), &probe)?;
    let mut costs = Vec::new();
    for number in 1..=rounds {
        let before = load.tcp.report();
        let copies = SessionCounts::tcp(u32::try_from(before.alive).unwrap_or(u32::MAX));
        let active = pair.wait_for_standby(copies)?;
        std::thread::sleep(PAUSE_BEFORE_SWITCHOVER);
        let resent = retransmitted_segments(pair.network())?;
        let passage = tap.counts();
        let (started, overtaken) = (unix_nanos(), probe.timeline().reordered_reply_count());
        pair.switch_over(active)?;
        load.tcp.start_liveness_check();
        let after =
            load.wait_until_tcp_resumes(run.clock, &run.progress, || pair.check_running())?;
        let until = unix_nanos();
        std::thread::sleep(LATE_PROBE_REPLY_WAIT);
        let seen = probe.timeline().report_between(started, until);
        let cost = SwitchoverImpact {
            sent: seen.sent,
            lost: seen.lost,
            in_routers: tap.counts().since(passage),
            overtaken: probe.timeline().reordered_reply_count() - overtaken,
            longest_gap_ms: seen.longest_gap_ms,
            tcp_before: before.alive,
            tcp_after: load.tcp.confirmed_alive_count().min(after.alive),
            tcp_resent: retransmitted_segments(pair.network())? - resent,
        };
        let name = active.name();
        run.step(&format!("round {number}, away from router {name}: {cost}"));
        costs.push(cost);
        pair.return_to_standby(active)?;
    }
    Ok(costs)
}

/// The total TCP segments that the client and server kernels have retransmitted.
fn retransmitted_segments(network: &PairNetwork) -> Result<u64> {
    let of = |host: &Host| {
        let table = host.run(|| std::fs::read_to_string("/proc/thread-self/net/snmp"))??;
        let mut rows = table.lines().filter(|row| row.starts_with("Tcp:"));
        let (names, values) = rows.next().zip(rows.next()).unwrap_or_default();
        let mut counters = names.split(' ').zip(values.split(' '));
        let counter = counters.find(|(name, _)| *name == "RetransSegs");
        anyhow::Ok(
            counter
                .context("the kernel counts no retransmissions")?
                .1
                .parse::<u64>()?,
        )
    };
    Ok(of(&network.client)? + of(&network.server)?)
}

fn switchover_case(ours: &[SwitchoverImpact], theirs: &[SwitchoverImpact]) -> BenchCase {
    let lost = |costs: &[SwitchoverImpact]| {
        let lost: u64 = costs.iter().map(|cost| cost.lost).sum();
        let lost = f64::from(u32::try_from(lost).unwrap_or(u32::MAX));
        (!costs.is_empty()).then_some(lost)
    };
    let bar = "no packet of ours is lost or reordered by a router, and no TCP connection dies";
    let pass = (!ours.is_empty()).then(|| ours.iter().all(SwitchoverImpact::is_hitless));
    let mut case = BenchCase::new("planned switchovers, 10 000 packets a second", lost(ours))
        .against(KEEPALIVED_REPORT_LABEL, lost(theirs))
        .target(bar, pass);
    // A ratio is meaningless when the expected loss is zero.
    case.ratio = None;
    case.details(json!({ "statistic": "packets lost in all rounds", "ours": ours, "peer": theirs }))
}

fn results_table(sides: [(&str, &[Vec<SwitchoverImpact>; 2]); 2]) -> Table {
    let mut table = Table::new();
    table.set_header([
        "",
        "rounds without loss",
        "packets lost",
        "of them in routers",
        "reordered by routers",
        "end to end",
        "longest gap",
        "TCP survivors",
        "retransmissions",
    ]);
    let rows = sides.into_iter().flat_map(|(name, [v4, v6])| {
        [(format!("{name}, IPv4"), v4), (format!("{name}, IPv6"), v6)]
    });
    for (name, costs) in rows.filter(|(_, costs)| !costs.is_empty()) {
        let sum = |figure: fn(&SwitchoverImpact) -> u64| costs.iter().map(figure).sum::<u64>();
        let clean = costs.iter().filter(|cost| cost.lost == 0).count();
        let gaps = costs.iter().map(|cost| cost.longest_gap_ms);
        table.add_row([
            name,
            format!("{clean} of {}", costs.len()),
            sum(|cost| cost.lost).to_string(),
            sum(|cost| cost.in_routers.swallowed).to_string(),
            sum(|cost| cost.in_routers.reordered).to_string(),
            sum(|cost| cost.overtaken).to_string(),
            format!("{:.1} ms", gaps.fold(0.0, f64::max)),
            format!(
                "{} of {}",
                sum(|cost| cost.tcp_after),
                sum(|cost| cost.tcp_before)
            ),
            sum(|cost| cost.tcp_resent).to_string(),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    const HITLESS_IMPACT: SwitchoverImpact = SwitchoverImpact {
        sent: 100,
        lost: 0,
        overtaken: 7,
        in_routers: CapturedDatagramCounts {
            passed: 200,
            reordered: 0,
            swallowed: 0,
        },
        longest_gap_ms: 0.4,
        tcp_before: 200,
        tcp_after: 200,
        tcp_resent: 3,
    };

    #[test]
    fn one_lost_or_reordered_packet_or_dead_connection_fails_the_target() {
        assert_eq!(switchover_case(&[HITLESS_IMPACT], &[]).pass, Some(true));
        let seen = |passed, reordered| SwitchoverImpact {
            in_routers: CapturedDatagramCounts {
                passed,
                reordered,
                swallowed: 0,
            },
            ..HITLESS_IMPACT
        };
        let spoilt = [
            seen(200, 1),
            seen(150, 0),
            SwitchoverImpact {
                lost: 1,
                ..HITLESS_IMPACT
            },
            SwitchoverImpact {
                tcp_after: 199,
                ..HITLESS_IMPACT
            },
        ];
        for cost in spoilt {
            assert_eq!(
                switchover_case(&[HITLESS_IMPACT, cost], &[HITLESS_IMPACT]).pass,
                Some(false)
            );
        }
        assert_eq!(switchover_case(&[], &[HITLESS_IMPACT]).pass, None);
    }
}
