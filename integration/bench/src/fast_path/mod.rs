//! `tandem lab bench forwarding`: compares Tandem's fast path with Linux forwarding for established sessions
//! with source NAT. Router and generator share one core.
//!
//! The cost per packet is the core's time per packet minus the time to generate and count one without a
//! router. Without XDP, that cost includes the socket buffers of both ends, which a bare TC redirect shows.

mod check;
mod conntrackd;
pub(super) mod datagram;
mod delay;
pub(super) mod dns;
pub(super) mod firewall;
mod first_packets;
pub(super) mod gateway;
mod rate;
pub(super) mod records;
mod routers;
pub(super) mod setup;
pub(super) mod shaping;
mod standby;
pub(super) mod svr;
pub(super) mod traffic;

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::{Result, ensure};
use comfy_table::Table;
use runtime::Clock;
use serde_json::json;
use types::MacAddr;

use super::device_counters::DeviceCounter;
use super::flowtable;
use super::forwarding::session::device_mac;
use super::forwarding::{Family, ForwardingArgs, FrameSizes, XdpAttachMode};
use super::report::{BenchCase, Report};
use crate::runner::Run;
use check::{ExpectedAddresses, FrameChecker};
use datagram::{Endpoints, min_frame_len};
use lab::host::Host;
use lab::link::DirectLink;
use lab::sandbox::Sandbox;
use lab::topology::SingleNodeNetwork;
use lab::topology::pair_witness::{SERVER, SERVER_V6, WAN_ADDRESS};
use routers::{
    GatewayFeature, LAN_VLAN_ID, PORT_FORWARD_ADDRESS, RouterVariant, RunningRouter,
    conntrack_capacity, conntrack_limit_hint,
};
use traffic::{FrameSource, Recirculator};

/// The address of the first client on the LAN.
const FIRST_CLIENT: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 100);
const FIRST_CLIENT_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 1, 0, 0, 0, 0, 0x1000);
/// The rate at which first packets are sent to open sessions, per second. One session processor sustains it.
const NEW_SESSIONS_PER_SECOND: f64 = 60_000.0;
const SESSION_WARM_UP_PPS: f64 = 100_000.0;
/// Number of packets sent after a session's first so that it becomes established, including one spare.
const PACKETS_TO_ESTABLISH_SESSION: u32 = 3;
/// The number of sessions used when the traffic generator is measured without a router.
const SESSIONS_IN_NO_ROUTER_BASELINE: u32 = 128;
/// How long received frames are verified.
const FRAME_VERIFICATION_TIME: Duration = Duration::from_millis(500);
/// All packets are assumed to have arrived after this long without another.
const QUIET_TIME_UNTIL_ALL_RECEIVED: Duration = Duration::from_millis(100);
/// Size of the frame check sequence that a NIC appends to each frame.
const FCS_BYTES: usize = 4;
/// Time allowed for a router to start and resolve its neighbours.
const ROUTER_START_TIMEOUT: Duration = Duration::from_secs(20);
/// The session count from which the lower benchmark targets for large tables apply.
const LARGE_TABLE_MIN_SESSIONS: u32 = 100_000;

/// The target for the time per packet at the TC level, as a share of Linux's.
const MAX_TC_SHARE_OF_LINUX_TIME: f64 = 0.5;
const TABLE_COLUMNS: [&str; 8] = [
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
    frames_checked: u64,
    frames_wrong: u64,
    /// The difference between the sessions' packet counters and the packets that the router sent.
    packet_counter_error: Option<u64>,
    /// The share of packets that took the router's flowtable; 0 without one.
    flowtable_share: f64,
}

impl RouterResult {
    fn is_correct(self) -> bool {
        self.frames_wrong == 0
            && self.frames_checked > 0
            && self.packet_counter_error.unwrap_or(0) == 0
    }

    /// Formats the result as a table row. `alone` is the generator's packet rate without a router.
    fn table_row(
        self,
        router: RouterVariant,
        traffic: TrafficProfile,
        alone: f64,
    ) -> [String; TABLE_COLUMNS.len()] {
        [
            self.sessions.to_string(),
            traffic.to_string(),
            router.name().to_owned(),
            format!("{:.0} kpps", self.pps / 1e3),
            format!("{:.0} ns", router_ns_per_packet(self.pps, alone)),
            self.frames_checked.to_string(),
            self.frames_wrong.to_string(),
            self.packet_counter_error
                .map_or_else(String::new, |packets| packets.to_string()),
        ]
    }
}

pub(super) fn measure(args: &ForwardingArgs, run: &Run<'_>) -> Result<Report> {
    let capacity = conntrack_capacity()?;
    if let Some(most) = args.session_counts().max().filter(|most| *most > capacity) {
        eprintln!(
            "Linux gets fewer sessions than Tandem, to its advantage; {}",
            conntrack_limit_hint(most, capacity)
        );
    }
    let mut cases = Vec::new();
    let mut table = Table::new();
    table.set_header(TABLE_COLUMNS);
    let measurement = BenchContext::new(run, args.seconds);
    let has_flowtables = flowtable::probe()?;
    let mut ceilings = Vec::new();
    for traffic in args.traffic_profiles() {
        run.step(&format!("{traffic}: the generator alone"));
        let alone = measurement.measure_pps_without_router(traffic)?;
        ceilings.push(json!({ "frames": traffic.to_string(), "pps": alone }));
        let redirect = measurement.measure_redirect_pps(traffic)?;
        let floor_ns = router_ns_per_packet(redirect, alone);
        for (name, pps) in [
            ("none: the generator alone", alone),
            (RouterVariant::Redirect.name(), redirect),
        ] {
            let rate = format!("{:.0} kpps", pps / 1e3);
            let cost = format!("{:.0} ns", router_ns_per_packet(pps, alone));
            table.add_row(["", &traffic.to_string(), name, &rate, &cost]);
        }
        for sessions in args.session_counts() {
            let mut measure = |router: RouterVariant, sessions| {
                let name = router.name();
                run.step(&format!("{traffic} of {sessions} sessions: {name}"));
                let result = measurement.measure_router(router, sessions, traffic)?;
                table.add_row(result.table_row(router, traffic, alone));
                anyhow::Ok(result)
            };
            let linux = measure(RouterVariant::Linux, sessions.min(capacity))?;
            let flowtable = has_flowtables
                .then(|| measure(RouterVariant::Flowtable, linux.sessions))
                .transpose()?;
            for &mode in &args.xdp {
                let ours = measure(mode.into(), sessions)?;
                let (name, case) = (format!("{traffic}, {sessions} sessions"), [ours, linux]);
                let case = match mode {
                    XdpAttachMode::Off => tc_case(format!("{name}, TC"), case, alone, floor_ns),
                    XdpAttachMode::Driver | XdpAttachMode::Generic => xdp_case(name, case, alone),
                };
                let other = flowtable.map(|theirs| flowtable_case(&case.name, [ours, theirs]));
                cases.extend([case].into_iter().chain(other));
            }
        }
    }
    Ok(Report::new("packets/s", cases)
        .with_table(table)
        .with_ceiling(json!(ceilings)))
}

/// The nanoseconds per packet spent in the router, excluding the time to generate and count it.
fn router_ns_per_packet(pps: f64, alone: f64) -> f64 {
    1e9 / pps - 1e9 / alone
}

fn tc_case(
    name: String,
    [ours, theirs]: [RouterResult; 2],
    alone: f64,
    floor_ns: f64,
) -> BenchCase {
    let [own, others] = [ours, theirs].map(|result| router_ns_per_packet(result.pps, alone));
    let (share, own_work, others_work) = (own / others, own - floor_ns, others - floor_ns);
    let bar = format!(
        "{share:.2} x Linux's time per packet (target {MAX_TC_SHARE_OF_LINUX_TIME}), and {:.2} x beyond a bare redirect",
        own_work / others_work
    );
    let pass = share <= MAX_TC_SHARE_OF_LINUX_TIME && ours.is_correct() && theirs.is_correct();
    let details = json!({
        "net_ns": own, "peer_net_ns": others, "beyond_redirect_ns": own_work, "peer_beyond_redirect_ns": others_work,
        "peer_sessions": theirs.sessions, "compared": ours.frames_checked, "wrong": ours.frames_wrong,
        "miscounted": ours.packet_counter_error,
    });
    BenchCase::new(name, ours.pps)
        .against(RouterVariant::Linux.name(), theirs.pps)
        .target(bar, pass)
        .details(details)
}

fn xdp_case(name: String, [ours, theirs]: [RouterResult; 2], alone: f64) -> BenchCase {
    let sessions = ours.sessions;
    let (gross, share) = if sessions < LARGE_TABLE_MIN_SESSIONS {
        (6.0, 6.0)
    } else {
        (4.0, 3.0)
    };
    let ratio = ours.pps / theirs.pps;
    let [own, others] = [ours, theirs].map(|result| router_ns_per_packet(result.pps, alone));
    let costs = others / own;
    let bar = format!(
        "{ratio:.2} x as many packets (target {gross}), each for 1/{costs:.1} of the time (target 1/{share:.0})"
    );
    let pass = ratio >= gross && costs >= share && ours.is_correct() && theirs.is_correct();
    let details = json!({
        "net_ns": own, "peer_net_ns": others, "peer_sessions": theirs.sessions,
        "compared": ours.frames_checked, "wrong": ours.frames_wrong, "miscounted": ours.packet_counter_error,
    });
    BenchCase::new(name, ours.pps)
        .against(RouterVariant::Linux.name(), theirs.pps)
        .target(bar, pass)
        .details(details)
}

fn flowtable_case(name: &str, [ours, theirs]: [RouterResult; 2]) -> BenchCase {
    let (label, target) = (flowtable::LABEL, flowtable::TARGET_RATIO);
    let mut case = BenchCase::rates(name, &[ours.pps], label, &[theirs.pps], target);
    case.pass = case.pass.map(|it| it && theirs.is_correct());
    flowtable::mark_case(case, theirs.flowtable_share)
}

/// The address family and frame sizes of the measured traffic.
#[derive(Clone, Copy, Debug)]
pub(super) struct TrafficProfile {
    pub(super) family: Family,
    pub(super) frames: FrameSizes,
}

impl TrafficProfile {
    fn endpoints(self, client_mac: MacAddr, router_mac: MacAddr) -> Endpoints {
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

    /// The frame lengths to cycle through, without the FCS. Each is at least long enough for the session number and
    /// checksum word in the payload.
    fn frame_lengths(self) -> Vec<usize> {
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

impl fmt::Display for TrafficProfile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let family = match self.family {
            Family::Ipv4 => "IPv4",
            Family::Ipv6 => "IPv6",
        };
        match self.frame_lengths()[..] {
            [length] => write!(f, "{family}, {} bytes", length + FCS_BYTES),
            _ => write!(f, "{family}, IMIX"),
        }
    }
}

struct BenchContext<'a> {
    sandbox: &'a Sandbox,
    clock: Clock,
    /// The measurement duration, in seconds.
    seconds: u64,
}

impl<'a> BenchContext<'a> {
    fn new(run: &Run<'a>, seconds: u8) -> Self {
        Self {
            sandbox: run.sandbox,
            clock: run.clock,
            seconds: seconds.into(),
        }
    }

    /// Polls until `holds` returns `Ok(true)` or the deadline passes. Errors are retried.
    fn wait_until(&self, what: &str, mut holds: impl FnMut() -> Result<bool>) -> Result<()> {
        let deadline = self.clock.now() + ROUTER_START_TIMEOUT;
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
    fn measure_pps_without_router(&self, traffic: TrafficProfile) -> Result<f64> {
        let [generator, sink] = [Host::new("generator")?, Host::new("sink")?];
        let _wire = DirectLink::between(&generator, &sink, "lan0")?;
        let mut recirculator = Recirculator::start(&sink, "lan0", &generator)?;
        let ends = traffic.endpoints(device_mac(&generator, "lan0")?, device_mac(&sink, "lan0")?);
        let mut frame_source = FrameSource::new(
            &generator,
            ends,
            SESSIONS_IN_NO_ROUTER_BASELINE,
            &traffic.frame_lengths(),
        )?;
        self.measure_pps(
            &mut frame_source,
            &mut recirculator,
            SESSIONS_IN_NO_ROUTER_BASELINE,
        )
    }

    /// The packet rate through a host that only redirects each frame.
    fn measure_redirect_pps(&self, traffic: TrafficProfile) -> Result<f64> {
        let network = SingleNodeNetwork::build()?;
        let (generator, sink) = (&network.traffic_generator, &network.traffic_sink);
        let mut recirculator = Recirculator::start(sink, "wan0", generator)?;
        RunningRouter::start(RouterVariant::Redirect, &network, self.sandbox)?;
        let ends = traffic.endpoints(device_mac(generator, "lan0")?, device_mac(sink, "wan0")?);
        let sessions = SESSIONS_IN_NO_ROUTER_BASELINE;
        let mut source = FrameSource::new(generator, ends, sessions, &traffic.frame_lengths())?;
        self.measure_pps(&mut source, &mut recirculator, sessions)
    }

    fn measure_router(
        &self,
        router: RouterVariant,
        sessions: u32,
        traffic: TrafficProfile,
    ) -> Result<RouterResult> {
        let network = SingleNodeNetwork::build()?;
        let mut recirculator =
            Recirculator::start(&network.traffic_sink, "wan0", &network.traffic_generator)?;
        let _provider = routers::start_provider(router, &network)?;
        let mut running = RunningRouter::start(router, &network, self.sandbox)?;
        let [client, gateway] = [&network.traffic_generator, &network.node];
        let mut endpoints =
            traffic.endpoints(device_mac(client, "lan0")?, device_mac(gateway, "lan0")?);
        let mut expected = ExpectedAddresses {
            endpoints,
            router_mac: device_mac(&network.node, "wan0")?,
            server_mac: device_mac(&network.traffic_sink, "wan0")?,
            nat_source: match traffic.family {
                Family::Ipv4 => Some(WAN_ADDRESS.into()),
                Family::Ipv6 => None,
            },
        };
        if router == RouterVariant::Gateway(GatewayFeature::DestinationNat) {
            (endpoints.server, expected.nat_source) = (PORT_FORWARD_ADDRESS.into(), None);
        }
        let mut frame_source = FrameSource::new(
            &network.traffic_generator,
            endpoints,
            sessions,
            &traffic.frame_lengths(),
        )?;
        if router == RouterVariant::Gateway(GatewayFeature::Vlan) {
            frame_source.add_vlan_tag(LAN_VLAN_ID);
            recirculator.vlan = LAN_VLAN_ID;
        }
        wait_for_forwarding(&mut frame_source, &recirculator, &mut running, self.clock)?;
        if router == RouterVariant::TandemGenericXdp {
            // The node has disabled GRO, and without it or a native XDP program, redirected frames would be dropped.
            network.node.enable_gro("lan0")?;
        }
        self.establish_sessions(&mut frame_source, sessions)?;
        running.check_running()?;
        // Packets that still wait for the session processor would join the circulating ones, and overflow a veth's queue.
        final_received_count(&recirculator)?;
        let mut measure = || self.measure_pps(&mut frame_source, &mut recirculator, sessions);
        let (pps, flowtable_share) = if router == RouterVariant::Flowtable {
            flowtable::with_offloaded_share(&network.node, flowtable::MIN_OFFLOADED_SHARE, measure)?
        } else {
            (measure()?, 0.0)
        };
        running.check_running()?;
        // Verify after the measurement, because capturing costs CPU time, and more with one router than with the other.
        let check = FrameChecker::start(&network.traffic_sink, expected)?;
        let until = self.clock.now() + FRAME_VERIFICATION_TIME;
        while self.clock.now() < until {
            frame_source.send_batch()?;
        }
        let (frames_checked, frames_wrong) = check.stop_and_count_checked_and_bad()?;
        let sent = packets_sent_by_router(&network, &recirculator)?;
        Ok(RouterResult {
            sessions,
            pps,
            frames_checked,
            frames_wrong,
            packet_counter_error: running.packet_counter_discrepancy(sent, sessions)?,
            flowtable_share,
        })
    }

    /// Opens all sessions, at a rate at which no first packet is lost.
    fn establish_sessions(&self, frame_source: &mut FrameSource, sessions: u32) -> Result<()> {
        let all = sessions.max(1024);
        frame_source.send_paced(all, NEW_SESSIONS_PER_SECOND, self.clock)?;
        frame_source.send_paced(
            all * PACKETS_TO_ESTABLISH_SESSION,
            SESSION_WARM_UP_PPS,
            self.clock,
        )
    }
}

/// Bounds the number of packets that the router has given to its WAN device. It is exact unless the device has dropped
/// some, because the device counts each attempt to send a packet.
fn packets_sent_by_router(
    network: &SingleNodeNetwork,
    recirculator: &Recirculator,
) -> Result<RangeInclusive<u64>> {
    let received = final_received_count(recirculator)?;
    Ok(received..=received + DeviceCounter::TxDropped.read(&network.node, "wan0")?)
}

/// Waits until no more packets arrive, and returns the total received.
fn final_received_count(recirculator: &Recirculator) -> Result<u64> {
    let mut before = None;
    loop {
        let taken = recirculator.total_received()?;
        if before == Some(taken) {
            return Ok(taken);
        }
        before = Some(taken);
        std::thread::sleep(QUIET_TIME_UNTIL_ALL_RECEIVED);
    }
}

/// Sends packets until the router forwards them.
fn wait_for_forwarding(
    frame_source: &mut FrameSource,
    recirculator: &Recirculator,
    running: &mut RunningRouter,
    clock: Clock,
) -> Result<()> {
    let deadline = clock.now() + ROUTER_START_TIMEOUT;
    while recirculator.total_received()? == 0 {
        running.check_running()?;
        ensure!(clock.now() < deadline, "the router forwards nothing");
        frame_source.send_batch()?;
        std::thread::sleep(Duration::from_millis(50));
    }
    // The router checks once a second which devices accept XDP-redirected frames.
    std::thread::sleep(Duration::from_millis(1_500));
    Ok(())
}
