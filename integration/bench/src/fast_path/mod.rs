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
use super::forwarding::{Family, ForwardingArgs, Frames};
use super::report::{Case, object, verdict};
use check::{Check, Expected};
use datagram::{Ends, shortest};
use lab::failure::Audience;
use lab::host::Host;
use lab::link::Wire;
use lab::progress::Progress;
use lab::sandbox::{self, Sandbox};
use lab::topology::Single;
use lab::topology::pair_witness::{SERVER, SERVER_V6, WAN_ADDRESS};
use routers::{Feature, PUBLISHED, Router, Running, VLAN, room_in_linux, too_many};
use traffic::{Carousel, Offer};

/// The first client of the LAN.
const FIRST_CLIENT: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 100);
const FIRST_CLIENT_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 1, 0, 0, 0, 0, 0x1000);
/// First packets a second, and later ones while the fast path is taught: paces that a session processor keeps up with.
const FIRST_PACE: f64 = 60_000.0;
const PACE: f64 = 100_000.0;
/// Packets of each session behind its first, before it counts as established, with one to spare.
const ROUNDS: u32 = 3;
/// Sessions while the carousel is measured alone.
const FEW: u32 = 128;
/// How long frames are compared.
const CHECKED: Duration = Duration::from_millis(500);
/// Without another packet for that long, all have arrived.
const SETTLED: Duration = Duration::from_millis(100);
/// What a card adds to each frame.
const CHECK_SEQUENCE: usize = 4;
/// For a router to start and to find its neighbours.
const DEADLINE: Duration = Duration::from_secs(20);
/// From this many sessions on the second bar holds.
const MANY: u32 = 100_000;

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

/// One router under one load.
#[derive(Clone, Copy, Debug, Default)]
struct Figures {
    sessions: u32,
    pps: f64,
    compared: u64,
    wrong: u64,
    /// Packets that are missing in the sessions' counters, or too many there.
    miscounted: Option<u64>,
}

impl Figures {
    /// For the table, beside a generator that makes `alone` packets a second.
    fn row(self, router: Router, traffic: Traffic, alone: f64) -> [String; COLUMNS.len()] {
        [
            self.sessions.to_string(),
            traffic.to_string(),
            router.name().to_owned(),
            format!("{:.0} kpps", self.pps / 1e3),
            format!("{:.0} ns", net(self.pps, alone)),
            self.compared.to_string(),
            self.wrong.to_string(),
            self.miscounted
                .map_or_else(String::new, |packets| packets.to_string()),
        ]
    }
}

/// Runs the measurement; to be called before the process starts any thread.
pub(super) fn run(args: &ForwardingArgs) -> ExitCode {
    sandbox::perform(Audience::of(args.json), |sandbox| perform(args, sandbox))
}

fn perform(args: &ForwardingArgs, sandbox: &Sandbox) -> anyhow::Result<bool> {
    let room = room_in_linux()?;
    if let Some(most) = args.numbers().max().filter(|most| *most > room) {
        eprintln!(
            "Linux gets fewer sessions than Tandem, to its advantage; {}",
            too_many(most, room)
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
        let alone = measurement.alone(traffic)?;
        ceilings.push(json!({ "frames": traffic.to_string(), "pps": alone }));
        let rate = format!("{:.0} kpps", alone / 1e3);
        table.add_row(["", &traffic.to_string(), "none: the generator alone", &rate]);
        for sessions in args.numbers() {
            let mut both = [Figures::default(); 2];
            let sides = [
                (args.xdp.into(), sessions),
                (Router::Linux, sessions.min(room)),
            ];
            for (figures, (router, sessions)) in both.iter_mut().zip(sides) {
                progress.step(&format!(
                    "{traffic} of {sessions} sessions: {}",
                    router.name()
                ));
                *figures = measurement.router(router, sessions, traffic)?;
                table.add_row(figures.row(router, traffic, alone));
            }
            cases.push(case(traffic, both, alone));
        }
    }
    progress.end();
    args.table.print(table);
    let passed = verdict(&cases);
    if args.json {
        let ceilings = json!(ceilings);
        println!("{}", object("forwarding", "packets/s", &cases, &ceilings));
    }
    Ok(passed)
}

/// Nanoseconds that a packet costs beyond making and taking it.
fn net(pps: f64, alone: f64) -> f64 {
    1e9 / pps - 1e9 / alone
}

fn case(traffic: Traffic, [ours, theirs]: [Figures; 2], alone: f64) -> Case {
    let sessions = ours.sessions;
    let (gross, share) = if sessions < MANY {
        (3.0, 6.0)
    } else {
        (2.2, 3.0)
    };
    let ratio = ours.pps / theirs.pps;
    let [own, others] = [ours, theirs].map(|figures| net(figures.pps, alone));
    let costs = others / own;
    let right = |figures: Figures| {
        figures.wrong == 0 && figures.compared > 0 && figures.miscounted.unwrap_or(0) == 0
    };
    Case {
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

/// Which datagrams are measured.
#[derive(Clone, Copy, Debug)]
pub(super) struct Traffic {
    pub(super) family: Family,
    pub(super) frames: Frames,
}

impl Traffic {
    fn ends(self, client_mac: MacAddr, router_mac: MacAddr) -> Ends {
        let (client, server): (IpAddr, IpAddr) = match self.family {
            Family::Ipv4 => (FIRST_CLIENT.into(), SERVER.into()),
            Family::Ipv6 => (FIRST_CLIENT_V6.into(), SERVER_V6.into()),
        };
        Ends {
            client_mac,
            router_mac,
            client,
            server,
        }
    }

    /// Of its frames, in turn, without the check sequence; none is too short for what it has to say.
    fn lengths(self) -> Vec<usize> {
        let least = match self.family {
            Family::Ipv4 => shortest(SERVER.into()),
            Family::Ipv6 => shortest(SERVER_V6.into()),
        };
        let lengths = self.frames.sizes().iter();
        lengths
            .map(|size| usize::from(*size).saturating_sub(CHECK_SEQUENCE).max(least))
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
            [length] => write!(f, "{family}, {} bytes", length + CHECK_SEQUENCE),
            _ => write!(f, "{family}, IMIX"),
        }
    }
}

struct Measurement<'a> {
    sandbox: &'a Sandbox,
    clock: Clock,
    /// How long packets are counted.
    seconds: u64,
}

impl Measurement<'_> {
    /// Looks until `holds`; a look that fails is one more.
    fn until(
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

    /// Packets a second that start and arrive with nobody in between.
    fn alone(&self, traffic: Traffic) -> anyhow::Result<f64> {
        let [generator, sink] = [Host::new("generator")?, Host::new("sink")?];
        let _wire = Wire::between(&generator, &sink, "lan0")?;
        let mut carousel = Carousel::start(&sink, "lan0", &generator)?;
        let ends = traffic.ends(own_mac(&generator, "lan0")?, own_mac(&sink, "lan0")?);
        let mut offer = Offer::new(&generator, ends, FEW, &traffic.lengths())?;
        self.measure(&mut offer, &mut carousel, FEW)
    }

    fn router(&self, router: Router, sessions: u32, traffic: Traffic) -> anyhow::Result<Figures> {
        let network = Single::build()?;
        let mut carousel = Carousel::start(&network.sink, "wan0", &network.generator)?;
        let mut running = Running::start(router, &network, self.sandbox)?;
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
        let mut offer = Offer::new(&network.generator, ends, sessions, &traffic.lengths())?;
        if router == Router::Gateway(Feature::Vlan) {
            offer.tag(VLAN);
            carousel.vlan = VLAN;
        }
        begin(&mut offer, &carousel, &mut running, self.clock)?;
        if router == Router::TandemGeneric {
            // The node has switched it off, and without a program in the driver the carousel's frames would vanish.
            network.node.receive_in_batches("lan0")?;
        }
        self.establish(&mut offer, sessions)?;
        running.check()?;
        let pps = self.measure(&mut offer, &mut carousel, sessions)?;
        running.check()?;
        // Behind the measurement: looking costs the core something, and one router more than the other.
        let check = Check::start(&network.sink, expected)?;
        let until = self.clock.now() + CHECKED;
        while self.clock.now() < until {
            offer.send()?;
        }
        let (compared, wrong) = check.stop()?;
        let miscounted = running.miscounted(all(&carousel)?, sessions)?;
        Ok(Figures {
            sessions,
            pps,
            compared,
            wrong,
            miscounted,
        })
    }

    /// Opens all sessions, at a pace at which no first packet is lost.
    fn establish(&self, offer: &mut Offer, sessions: u32) -> anyhow::Result<()> {
        let all = sessions.max(1024);
        offer.send_paced(all, FIRST_PACE, self.clock)?;
        offer.send_paced(all * ROUNDS, PACE, self.clock)
    }
}

/// How many packets have got through, once the last one has.
fn all(carousel: &Carousel) -> anyhow::Result<u64> {
    let mut before = None;
    loop {
        let taken = carousel.total()?;
        if before == Some(taken) {
            return Ok(taken);
        }
        before = Some(taken);
        std::thread::sleep(SETTLED);
    }
}

/// Waits until packets get through.
fn begin(
    offer: &mut Offer,
    carousel: &Carousel,
    running: &mut Running,
    clock: Clock,
) -> anyhow::Result<()> {
    let deadline = clock.now() + DEADLINE;
    while carousel.total()? == 0 {
        running.check()?;
        ensure!(clock.now() < deadline, "the router forwards nothing");
        offer.send()?;
        std::thread::sleep(Duration::from_millis(50));
    }
    // The router asks once a second which devices take what it redirects.
    std::thread::sleep(Duration::from_millis(1_500));
    Ok(())
}
