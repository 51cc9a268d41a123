//! `tandem lab bench forwarding`: compares Tandem's fast path with Linux forwarding for established sessions
//! with source NAT. Router and generator share one core.
//!
//! The cost per packet is the core's time per packet minus the time to generate and count one without a
//! router.

pub(super) mod api;
mod check;
mod conntrackd;
pub(super) mod datagram;
mod delay;
pub(super) mod firewall;
mod first_packets;
pub(super) mod gateway;
mod interleave;
pub(super) mod ports;
mod rate;
pub(super) mod records;
mod routers;
pub(super) mod setup;
pub(super) mod svr;
pub(super) mod traffic;

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::ensure;
use comfy_table::Table;
use runtime::Clock;
use serde_json::json;
use types::MacAddr;

use super::forwarding::session::own_mac;
use super::forwarding::{Family, ForwardingArgs, FrameSizes};
use super::report::{BenchCase, json_report, print_verdicts};
use check::{Expected, FrameChecker};
use datagram::{Endpoints, min_frame_len};
use lab::failure::OutputFormat;
use lab::host::Host;
use lab::link::Wire;
use lab::progress::Progress;
use lab::sandbox::{self, Sandbox};
use lab::topology::SingleNodeNetwork;
use lab::topology::pair_witness::{SERVER, SERVER_V6, WAN_ADDRESS};
use routers::{
    Feature, PUBLISHED, Router, RunningRouter, VLAN, conntrack_capacity, conntrack_limit_hint,
};
use traffic::{FrameSource, Recirculator};

/// The address of the first client on the LAN.
const FIRST_CLIENT: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 100);
const FIRST_CLIENT_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 1, 0, 0, 0, 0, 0x1000);
/// First packets per second. `ESTABLISH_RATE` is the rate of later packets while XDP flows are installed. A session
/// processor sustains both.
const FIRST_PACKET_RATE: f64 = 60_000.0;
const ESTABLISH_RATE: f64 = 100_000.0;
/// Number of packets sent after a session's first so that it becomes established, including one spare.
const ESTABLISH_PACKETS: u32 = 3;
/// A small number of sessions, used when the generator is measured without a router.
const FEW_SESSIONS: u32 = 128;
/// How long received frames are verified.
const VERIFY_TIME: Duration = Duration::from_millis(500);
/// All packets are assumed to have arrived after this long without another.
const DRAIN_IDLE_TIME: Duration = Duration::from_millis(100);
/// Size of the frame check sequence that a NIC appends to each frame.
const FCS_BYTES: usize = 4;
/// Time allowed for a router to start and resolve its neighbours.
const DEADLINE: Duration = Duration::from_secs(20);
/// From this number of sessions, the lower targets for large tables apply.
const MANY_SESSIONS: u32 = 100_000;

const COLUMNS: [&str; 8] = [
    "sessions",
    "frames",
    "router",
    "forwarded",
    "a packet, net",
    "compared",
    "wrong",
    "miscounted",
];

/// The results of one router with one traffic type and session count.
#[derive(Clone, Copy, Debug, Default)]
struct RouterResult {
    sessions: u32,
    pps: f64,
    compared: u64,
    wrong: u64,
    /// The difference between the sessions' packet counters and the packets received.
    miscounted: Option<u64>,
}

impl RouterResult {
    /// Formats the result as a table row. `generator_only_rate` is the generator's rate without a router.
    fn row(self, router: Router, traffic: Traffic, alone: f64) -> [String; COLUMNS.len()] {
        [
            self.sessions.to_string(),
            traffic.to_string(),
            router.name().to_owned(),
            format!("{:.0} kpps", self.pps / 1e3),
            format!("{:.0} ns", net_cost_ns(self.pps, alone)),
            self.compared.to_string(),
            self.wrong.to_string(),
            self.miscounted
                .map_or_else(String::new, |packets| packets.to_string()),
        ]
    }
}

/// Runs the benchmark. Must be called before the process starts any thread.
pub(super) fn run(args: &ForwardingArgs) -> ExitCode {
    sandbox::run_sandboxed(OutputFormat::from_json_flag(args.json), |sandbox| {
        perform(args, sandbox)
    })
}

fn perform(args: &ForwardingArgs, sandbox: &Sandbox) -> anyhow::Result<bool> {
    let capacity = conntrack_capacity()?;
    if let Some(most) = args.session_counts().max().filter(|most| *most > capacity) {
        eprintln!(
            "Linux gets fewer sessions than Tandem, to its advantage; {}",
            conntrack_limit_hint(most, capacity)
        );
    }
    let clock = Clock::start();
    let progress = Progress::new(clock);
    let mut cases = Vec::new();
    let mut table = Table::new();
    table.set_header(COLUMNS);
    let measurement = Measurement {
        sandbox,
        clock,
        seconds: args.seconds.into(),
    };
    let mut ceilings = Vec::new();
    for traffic in args.traffic() {
        progress.step(&format!("{traffic}: the generator alone"));
        let alone = measurement.generator_only_rate(traffic)?;
        ceilings.push(json!({ "frames": traffic.to_string(), "pps": alone }));
        let rate = format!("{:.0} kpps", alone / 1e3);
        table.add_row(["", &traffic.to_string(), "none: the generator alone", &rate]);
        for sessions in args.session_counts() {
            let mut both = [RouterResult::default(); 2];
            let sides = [
                (args.xdp.into(), sessions),
                (Router::Linux, sessions.min(capacity)),
            ];
            for (result, (router, sessions)) in both.iter_mut().zip(sides) {
                progress.step(&format!(
                    "{traffic} of {sessions} sessions: {}",
                    router.name()
                ));
                *result = measurement.measure_router(router, sessions, traffic)?;
                table.add_row(result.row(router, traffic, alone));
            }
            cases.push(case(traffic, both, alone));
        }
    }
    progress.end();
    args.table.print(table);
    let passed = print_verdicts(&cases);
    if args.json {
        let ceilings = json!(ceilings);
        println!(
            "{}",
            json_report("forwarding", "packets/s", &cases, &ceilings)
        );
    }
    Ok(passed)
}

/// The nanoseconds per packet spent in the router, excluding the time to generate and count it.
fn net_cost_ns(pps: f64, alone: f64) -> f64 {
    1e9 / pps - 1e9 / alone
}

fn case(traffic: Traffic, [ours, theirs]: [RouterResult; 2], alone: f64) -> BenchCase {
    let sessions = ours.sessions;
    let (gross, share) = if sessions < MANY_SESSIONS {
        (3.0, 6.0)
    } else {
        (2.2, 3.0)
    };
    let ratio = ours.pps / theirs.pps;
    let [own, others] = [ours, theirs].map(|result| net_cost_ns(result.pps, alone));
    let costs = others / own;
    let right = |result: RouterResult| {
        result.wrong == 0 && result.compared > 0 && result.miscounted.unwrap_or(0) == 0
    };
    BenchCase {
        name: format!("{traffic}, {sessions} sessions"),
        ours: Some(ours.pps),
        peer: Some(theirs.pps),
        peer_name: Router::Linux.name().to_owned(),
        ratio: Some(ratio),
        bar: format!(
            "{ratio:.2} x as many packets (target {gross}), each for 1/{costs:.1} of the time (target 1/{share:.0})"
        ),
        pass: Some(ratio >= gross && costs >= share && right(ours) && right(theirs)),
        details: json!({
            "net_ns": own, "peer_net_ns": others, "peer_sessions": theirs.sessions,
            "compared": ours.compared, "wrong": ours.wrong, "miscounted": ours.miscounted,
        }),
    }
}

/// The address family and frame sizes of the measured traffic.
#[derive(Clone, Copy, Debug)]
pub(super) struct Traffic {
    pub(super) family: Family,
    pub(super) frames: FrameSizes,
}

impl Traffic {
    fn ends(self, client_mac: MacAddr, router_mac: MacAddr) -> Endpoints {
        let (client, server): (IpAddr, IpAddr) = match self.family {
            Family::Ipv4 => (FIRST_CLIENT.into(), SERVER.into()),
            Family::Ipv6 => (FIRST_CLIENT_V6.into(), SERVER_V6.into()),
        };
        Endpoints {
            client_mac,
            router_mac,
            client,
            server,
        }
    }

    /// The frame lengths to cycle through, without the FCS. Each is at least long enough for the label.
    fn lengths(self) -> Vec<usize> {
        let least = match self.family {
            Family::Ipv4 => min_frame_len(SERVER.into()),
            Family::Ipv6 => min_frame_len(SERVER_V6.into()),
        };
        let lengths = self.frames.sizes().iter();
        lengths
            .map(|size| usize::from(*size).saturating_sub(FCS_BYTES).max(least))
            .collect()
    }
}

impl fmt::Display for Traffic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let family = match self.family {
            Family::Ipv4 => "IPv4",
            Family::Ipv6 => "IPv6",
        };
        match self.lengths()[..] {
            [length] => write!(f, "{family}, {} bytes", length + FCS_BYTES),
            _ => write!(f, "{family}, IMIX"),
        }
    }
}

struct Measurement<'a> {
    sandbox: &'a Sandbox,
    clock: Clock,
    /// The measurement duration, in seconds.
    seconds: u64,
}

impl Measurement<'_> {
    /// Polls until `holds` returns `Ok(true)` or the deadline passes. Errors are retried.
    fn wait_until(
        &self,
        what: &str,
        mut holds: impl FnMut() -> anyhow::Result<bool>,
    ) -> anyhow::Result<()> {
        let deadline = self.clock.now() + DEADLINE;
        loop {
            let seen = holds();
            if matches!(seen, Ok(true)) {
                return Ok(());
            }
            ensure!(
                self.clock.now() < deadline,
                "still waiting for {what}: {seen:?}"
            );
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    /// The generator's packet rate without a router between source and sink.
    fn generator_only_rate(&self, traffic: Traffic) -> anyhow::Result<f64> {
        let [generator, sink] = [Host::new("generator")?, Host::new("sink")?];
        let _wire = Wire::between(&generator, &sink, "lan0")?;
        let mut carousel = Recirculator::start(&sink, "lan0", &generator)?;
        let ends = traffic.ends(own_mac(&generator, "lan0")?, own_mac(&sink, "lan0")?);
        let mut offer = FrameSource::new(&generator, ends, FEW_SESSIONS, &traffic.lengths())?;
        self.measure(&mut offer, &mut carousel, FEW_SESSIONS)
    }

    fn measure_router(
        &self,
        router: Router,
        sessions: u32,
        traffic: Traffic,
    ) -> anyhow::Result<RouterResult> {
        let network = SingleNodeNetwork::build()?;
        let mut carousel = Recirculator::start(&network.sink, "wan0", &network.generator)?;
        let mut running = RunningRouter::start(router, &network, self.sandbox)?;
        let [client, gateway] = [&network.generator, &network.node];
        let mut ends = traffic.ends(own_mac(client, "lan0")?, own_mac(gateway, "lan0")?);
        let mut expected = Expected {
            ends,
            router_mac: own_mac(&network.node, "wan0")?,
            server_mac: own_mac(&network.sink, "wan0")?,
            external: match traffic.family {
                Family::Ipv4 => Some(WAN_ADDRESS.into()),
                Family::Ipv6 => None,
            },
        };
        if router == Router::Gateway(Feature::DestinationNat) {
            (ends.server, expected.external) = (PUBLISHED.into(), None);
        }
        let mut offer = FrameSource::new(&network.generator, ends, sessions, &traffic.lengths())?;
        if router == Router::Gateway(Feature::Vlan) {
            offer.tag(VLAN);
            carousel.vlan = VLAN;
        }
        wait_for_forwarding(&mut offer, &carousel, &mut running, self.clock)?;
        if router == Router::TandemGeneric {
            // The node has disabled GRO, and without it or a native XDP program, redirected frames would be dropped.
            network.node.enable_gro("lan0")?;
        }
        self.establish(&mut offer, sessions)?;
        running.check()?;
        let pps = self.measure(&mut offer, &mut carousel, sessions)?;
        running.check()?;
        // Verify after the measurement, because capturing costs CPU time, and more with one router than with the other.
        let check = FrameChecker::start(&network.sink, expected)?;
        let until = self.clock.now() + VERIFY_TIME;
        while self.clock.now() < until {
            offer.send()?;
        }
        let (compared, wrong) = check.stop()?;
        let miscounted = running.miscounted(drained_total(&carousel)?, sessions)?;
        Ok(RouterResult {
            sessions,
            pps,
            compared,
            wrong,
            miscounted,
        })
    }

    /// Opens all sessions, at a rate at which no first packet is lost.
    fn establish(&self, offer: &mut FrameSource, sessions: u32) -> anyhow::Result<()> {
        let all = sessions.max(1024);
        offer.send_paced(all, FIRST_PACKET_RATE, self.clock)?;
        offer.send_paced(all * ESTABLISH_PACKETS, ESTABLISH_RATE, self.clock)
    }
}

/// Waits until no more packets arrive, and returns the total received.
fn drained_total(carousel: &Recirculator) -> anyhow::Result<u64> {
    let mut before = None;
    loop {
        let taken = carousel.total()?;
        if before == Some(taken) {
            return Ok(taken);
        }
        before = Some(taken);
        std::thread::sleep(DRAIN_IDLE_TIME);
    }
}

/// Sends packets until the router forwards them.
fn wait_for_forwarding(
    offer: &mut FrameSource,
    carousel: &Recirculator,
    running: &mut RunningRouter,
    clock: Clock,
) -> anyhow::Result<()> {
    let deadline = clock.now() + DEADLINE;
    while carousel.total()? == 0 {
        running.check()?;
        ensure!(clock.now() < deadline, "the router forwards nothing");
        offer.send()?;
        std::thread::sleep(Duration::from_millis(50));
    }
    // The router checks once a second which devices accept XDP-redirected frames.
    std::thread::sleep(Duration::from_millis(1_500));
    Ok(())
}
