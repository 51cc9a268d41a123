//! `tandem lab bench switchover`: measures loss in a planned switchover, compared with keepalived and
//! conntrackd.
//!
//! All traffic is generated on one core. A lab link queues 256 frames and is drained by the core that started
//! draining it. If another core fed it, it would overflow whenever the hypervisor preempts the first, with or
//! without a switchover.

use core::fmt;
use std::net::IpAddr;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use comfy_table::Table;
use runtime::Clock;
use serde::Serialize;
use serde_json::{Value, json};

use super::failover::Implementation;
use super::pair::{Copies, Pair};
use super::peer::{self, Peer};
use super::report::{Case, object};
use super::steal::Ticks;
use lab::demo::testbed::Testbed;
use lab::failure::Audience;
use lab::host::{Host, Unknown};
use lab::load::{ECHO, Load};
use lab::progress::Progress;
use lab::sandbox::{self, Sandbox};
use lab::sys::on_one_core;
use lab::topology::pair_witness::{SERVER, SERVER_V6};
use lab::topology::{PairWitness, SiteOptions};
use lab::traffic::tap::{Tap, TapCounts};
use lab::traffic::{TcpOptions, UdpProbe, unix_nanos};

/// Calm before each switchover.
const CALM: Duration = Duration::from_millis(500);
/// Between two datagrams of the probe: ten thousand a second.
const PACE: Duration = Duration::from_micros(100);
/// Between two blocks of a TCP connection, or longer where the probe leaves too little of the core.
const EXCHANGE: Duration = Duration::from_millis(500);
/// Datagrams that are answered later than this count as lost.
const GRACE: Duration = Duration::from_millis(250);
/// For nodes to find that their devices have changed: they ask once a second. Flows go over to the fast path then, and overtake
/// what still waits for a session processor, which is no switchover's doing.
const NOTICED: Duration = Duration::from_secs(2);

/// Benchmark options.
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
pub struct SwitchoverArgs {
    /// Switchovers of each side and address family.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u8).range(1..=100))]
    pub rounds: u8,
    /// TCP connections through the router that exchange data up to twice a second.
    #[arg(long, value_name = "N", default_value_t = 2_000, value_parser = clap::value_parser!(u32).range(1..=20_000))]
    pub connections: u32,
    /// Interval of VRRP advertisements in milliseconds, for both.
    #[arg(long, value_name = "MS", default_value_t = 10, value_parser = clap::value_parser!(u16).range(10..=40_950))]
    pub advertisement_interval: u16,
    /// Print the results as one JSON object on the last line.
    #[arg(long)]
    pub json: bool,
    /// Measure one side only.
    #[arg(long, value_enum)]
    pub only: Option<Implementation>,
}

/// What one switchover cost.
#[derive(Clone, Copy, Debug, Serialize)]
struct Cost {
    sent: u64,
    lost: u64,
    /// Anywhere between the probe's two sockets.
    overtaken: u64,
    in_routers: TapCounts,
    longest_gap_ms: f64,
    tcp_before: u64,
    tcp_after: u64,
    /// Segments that client and server sent again.
    tcp_resent: u64,
}

impl Cost {
    const fn is_nothing(&self) -> bool {
        // Each passes twice. A tap that has missed many would prove nothing.
        let is_watched = self.in_routers.passed >= self.sent * 2;
        let is_in_order = is_watched && self.in_routers.reordered == 0;
        self.lost == 0 && is_in_order && self.tcp_after >= self.tcp_before
    }
}

impl fmt::Display for Cost {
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

/// Runs the comparison; to be called before the process starts any thread.
pub fn run(args: &SwitchoverArgs) -> ExitCode {
    let audience = Audience::of(args.json);
    if args.only != Some(Implementation::Ours)
        && let Err(missing) = peer::check_installed()
    {
        return audience.told(&missing.to_string(), super::MISSING);
    }
    sandbox::perform(audience, |sandbox| compare(args, sandbox))
}

fn compare(args: &SwitchoverArgs, sandbox: &Sandbox) -> anyhow::Result<bool> {
    let clock = Clock::start();
    let (progress, before) = (Progress::new(clock), Ticks::now());
    let interval = args.advertisement_interval;
    let (mut ours, mut theirs) = Default::default();
    if args.only != Some(Implementation::Peer) {
        progress.step("Tandem");
        let options = SiteOptions {
            advertisement_ms: interval,
            ..SiteOptions::default()
        };
        let mut pair = Testbed::build_with(Unknown::Block, sandbox, options, clock, &progress)?;
        ours = in_both_families(&mut pair, args, clock, &progress).context("Tandem")?;
    }
    if args.only != Some(Implementation::Ours) {
        progress.step(peer::NAME);
        let mut pair = Peer::build(Unknown::Block, sandbox, interval, 0, clock)?;
        theirs = in_both_families(&mut pair, args, clock, &progress).context(peer::NAME)?;
    }
    progress.end();
    Ticks::tell_since(before, "gaps, and packets that wait in the old node,");
    println!("\n{}", table([("Tandem", &ours), (peer::NAME, &theirs)]));
    let (ours, theirs) = (ours.concat(), theirs.concat());
    let case = verdict(&ours, &theirs);
    if let Some(pass) = case.pass {
        let word = if pass { "passed" } else { "MISSED" };
        println!("{}: {}: {word}", case.name, case.bar);
    }
    let pass = case.pass.unwrap_or(true);
    if args.json {
        println!("{}", object("switchover", "packets", &[case], &Value::Null));
    }
    Ok(pass)
}

/// With a probe of IPv4, then with one of IPv6.
fn in_both_families(
    pair: &mut impl Pair,
    args: &SwitchoverArgs,
    clock: Clock,
    progress: &Progress,
) -> anyhow::Result<[Vec<Cost>; 2]> {
    pair.wait_until_ready(Copies::default(), progress)?;
    // As network cards do it: known sessions stay in the kernel.
    pair.network().take_redirected()?;
    std::thread::sleep(NOTICED);
    let options = TcpOptions {
        interval: EXCHANGE,
        ..TcpOptions::new((SERVER, ECHO).into(), args.connections)
    };
    let load = on_one_core(|| Load::with(pair.network(), options, clock, progress))??;
    let mut by = |server| measure(pair, (&load, server), args.rounds, clock, progress);
    Ok([by(SERVER.into())?, by(SERVER_V6.into())?])
}

fn measure(
    pair: &mut impl Pair,
    (load, server): (&Load, IpAddr),
    rounds: u8,
    clock: Clock,
    progress: &Progress,
) -> anyhow::Result<Vec<Cost>> {
    let client = &pair.network().client;
    let probe = on_one_core(|| UdpProbe::start(client, (server, ECHO).into(), PACE))??;
    let tap = Tap::start(pair.network(), &probe)?;
    let mut costs = Vec::new();
    for number in 1..=rounds {
        let before = load.tcp.report();
        let copies = Copies {
            tcp: u32::try_from(before.alive).unwrap_or(u32::MAX),
            crowd: 0,
        };
        let active = pair.wait_until_ready(copies, progress)?;
        std::thread::sleep(CALM);
        let resent = resent_segments(pair.network())?;
        let passage = tap.passage();
        let (begun, overtaken) = (unix_nanos(), probe.timeline().overtaken());
        pair.hand_over(active)?;
        load.tcp.demand_proof();
        let after = load.watch(clock, progress, || pair.check_running())?;
        let until = unix_nanos();
        std::thread::sleep(GRACE);
        let seen = probe.timeline().window(begun, until);
        let cost = Cost {
            sent: seen.sent,
            lost: seen.lost,
            in_routers: tap.passage().since(passage),
            overtaken: probe.timeline().overtaken() - overtaken,
            longest_gap_ms: seen.longest_gap_ms,
            tcp_before: before.alive,
            tcp_after: load.tcp.proven().min(after.alive),
            tcp_resent: resent_segments(pair.network())? - resent,
        };
        let name = active.name();
        progress.step(&format!("round {number}, away from router {name}: {cost}"));
        costs.push(cost);
        pair.stand_by(active)?;
    }
    Ok(costs)
}

/// By the kernels of client and server, since they began.
fn resent_segments(network: &PairWitness) -> anyhow::Result<u64> {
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

fn verdict(ours: &[Cost], theirs: &[Cost]) -> Case {
    let lost = |costs: &[Cost]| {
        let lost: u64 = costs.iter().map(|cost| cost.lost).sum();
        let lost = f64::from(u32::try_from(lost).unwrap_or(u32::MAX));
        (!costs.is_empty()).then_some(lost)
    };
    Case {
        name: "planned switchovers, 10 000 packets a second".to_owned(),
        ours: lost(ours),
        peer: lost(theirs),
        peer_name: peer::NAME.to_owned(),
        // Of nothing.
        ratio: None,
        bar: "no packet of ours is lost or reordered by a router, and no TCP connection dies"
            .to_owned(),
        pass: (!ours.is_empty()).then(|| ours.iter().all(Cost::is_nothing)),
        details: json!({ "statistic": "packets lost in all rounds", "ours": ours, "peer": theirs }),
    }
}

fn table(sides: [(&str, &[Vec<Cost>; 2]); 2]) -> Table {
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
        let sum = |figure: fn(&Cost) -> u64| costs.iter().map(figure).sum::<u64>();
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

    const CLEAN: Cost = Cost {
        sent: 100,
        lost: 0,
        overtaken: 7,
        in_routers: TapCounts {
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
    fn one_packet_or_one_connection_misses_the_bar() {
        assert_eq!(verdict(&[CLEAN], &[]).pass, Some(true));
        let seen = |passed, reordered| Cost {
            in_routers: TapCounts {
                passed,
                reordered,
                swallowed: 0,
            },
            ..CLEAN
        };
        let spoilt = [
            seen(200, 1),
            seen(150, 0),
            Cost { lost: 1, ..CLEAN },
            Cost {
                tcp_after: 199,
                ..CLEAN
            },
        ];
        for cost in spoilt {
            assert_eq!(verdict(&[CLEAN, cost], &[CLEAN]).pass, Some(false));
        }
        assert_eq!(verdict(&[], &[CLEAN]).pass, None);
    }
}
