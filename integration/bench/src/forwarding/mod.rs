//! `tandem lab bench forwarding`: 64-byte UDP of established sessions with source NAT, through one
//! node on one core, offered from another core.
//!
//! ```text
//! core 0: generator ──► lan0 [ node, core 1 ] wan0 ──► sink: interface counters, sampled frames
//! ```
//! The veth pair's receiving half runs on the sender's core: the generator pays for delivering to the
//! node, and the node for delivering to the sink.

pub(super) mod frame;
mod generator;
pub(super) mod session;
mod sink;

use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::{Args, ValueEnum};
use comfy_table::Table;
use nix::sched::{CpuSet, sched_setaffinity};
use nix::unistd::Pid;
use runtime::Clock;
use serde_json::json;

use super::fast_path::TrafficProfile;
use super::report::{BenchCase, Report};
use crate::runner::{Benchmark, Program, Run};
use generator::Generator;
use lab::cluster::Member;
use lab::host::Host;
use lab::site::{Instance, RouterSpec};
use lab::topology::{Side, SingleNodeNetwork, single};
use sink::Sink;
pub(super) use sink::open_sampling_socket;

/// The target forwarding rate of the packet-socket path on one core.
const TARGET_PPS: f64 = 150_000.0;
/// The minimum ratio of offered to forwarded packets, which shows that the node was saturated.
const MIN_OFFERED_TO_FORWARDED_RATIO: f64 = 1.1;
/// Maximum number of sessions with `--port`, where each session has its own socket.
const MAX_SLOW_PATH_BENCH_SESSIONS: u32 = 4096;
/// Initial period that is not measured, while caches warm up and queues fill.
const WARM_UP_TIME: Duration = Duration::from_millis(500);
/// The CPU core on which the traffic generator and the sink run.
pub(super) const GENERATOR_CORE: usize = 0;
/// The CPU core on which the node under test runs.
pub(super) const NODE_CORE: usize = 1;

/// Options of `tandem lab bench forwarding`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Exit status:
  0 every target was met, all sampled frames were correct   1 a target was missed, or data was corrupt

Needs root and nftables, except with --port, which measures the slow path: at least 150,000
packets a second on a dedicated core.

Examples:
  tandem lab bench forwarding
  tandem lab bench forwarding --sessions 128,1000000 --frames 64,1500,imix
  tandem lab bench forwarding --families ipv6 --table markdown
  tandem lab bench forwarding --port raw --json")]
pub(crate) struct ForwardingArgs {
    /// Disable the fast path and use this packet I/O backend.
    #[arg(long, value_enum)]
    pub(crate) port: Option<IoBackend>,
    /// Session counts to measure in turn. With --port, only the first is used.
    #[arg(long, value_name = "N", value_delimiter = ',', default_values_t = [128, 100_000, 1_000_000], value_parser = clap::value_parser!(u32).range(1..=4_000_000))]
    pub(crate) sessions: Vec<u32>,
    /// Frame size in bytes including the FCS, or `imix`: 64, 594 and 1518 bytes at 7:4:1. IPv6 test frames
    /// have at least 72 bytes.
    #[arg(
        long,
        value_name = "BYTES",
        value_delimiter = ',',
        default_value = "64",
        conflicts_with = "port"
    )]
    pub(crate) frames: Vec<FrameSizes>,
    /// Address families to measure. Neither implementation translates IPv6.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "ipv4",
        conflicts_with = "port"
    )]
    pub(crate) families: Vec<Family>,
    /// XDP modes to measure. The targets are set for `driver` and `off`.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "off,driver",
        conflicts_with = "port"
    )]
    pub(crate) xdp: Vec<XdpAttachMode>,
    /// Measurement duration.
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..=60))]
    pub(crate) seconds: u8,
}

/// Packet I/O backend.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub(crate) enum IoBackend {
    /// Packet sockets with batched system calls.
    Raw,
    /// The pnet library's sockets.
    Pnet,
}

/// XDP attach mode.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub(crate) enum XdpAttachMode {
    /// No XDP. The fast path runs at the TC level, as it does by default on most devices.
    Off,
    /// Native XDP.
    Driver,
    /// Generic XDP, as used when the driver lacks XDP support.
    Generic,
}

/// Address family.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub(crate) enum Family {
    /// IPv4, with source NAT.
    Ipv4,
    /// IPv6, without NAT.
    Ipv6,
}

/// Frame size, including the FCS.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum FrameSizes {
    /// All frames have this size in bytes.
    Fixed([u16; 1]),
    /// The simple Internet mix (IMIX).
    Imix,
}

/// The IMIX frame sizes, interleaved: seven of 64 bytes, four of 594 and one of 1518.
const IMIX: [u16; 12] = [64, 594, 64, 64, 594, 64, 1518, 64, 594, 64, 594, 64];

impl FrameSizes {
    /// The frame sizes to cycle through.
    pub(super) const fn sizes(&self) -> &[u16] {
        match self {
            Self::Fixed(size) => size,
            Self::Imix => &IMIX,
        }
    }
}

impl FromStr for FrameSizes {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.parse() {
            _ if text == "imix" => Ok(Self::Imix),
            Ok(size @ 64..=1518) => Ok(Self::Fixed([size])),
            Ok(_) | Err(_) => Err("expected a size of 64 to 1518 bytes, or imix".to_owned()),
        }
    }
}

impl ForwardingArgs {
    /// The requested session counts.
    pub(super) fn session_counts(&self) -> impl Iterator<Item = u32> + '_ {
        self.sessions.iter().copied()
    }

    /// All requested combinations of address family and frame size.
    pub(super) fn traffic_profiles(&self) -> impl Iterator<Item = TrafficProfile> + '_ {
        let families = self.families.iter().copied();
        families.flat_map(|family| {
            let frames = self.frames.iter().copied();
            frames.map(move |frames| TrafficProfile { family, frames })
        })
    }

    /// The session count for a `--port` measurement.
    fn slow_path_sessions(&self) -> Result<u16> {
        let first = self
            .sessions
            .first()
            .copied()
            .unwrap_or(MAX_SLOW_PATH_BENCH_SESSIONS);
        ensure!(
            first <= MAX_SLOW_PATH_BENCH_SESSIONS,
            "--port is measured with {MAX_SLOW_PATH_BENCH_SESSIONS} sessions at most"
        );
        Ok(u16::try_from(first)?)
    }
}

impl IoBackend {
    const fn name(self) -> &'static str {
        match self {
            Self::Raw => "raw",
            Self::Pnet => "pnet",
        }
    }
}

/// The results of a slow-path measurement.
#[derive(Clone, Copy, Debug)]
struct SlowPathResult {
    offered_pps: f64,
    forwarded_pps: f64,
    frames_checked: u64,
    frames_wrong: u64,
}

impl Benchmark for ForwardingArgs {
    fn programs(&self) -> Vec<Program> {
        match self.port {
            Some(_) => Vec::new(),
            None => vec![("nft", "nftables")],
        }
    }

    fn needs_two_cores(&self) -> bool {
        true
    }

    fn measure(&self, run: &Run<'_>) -> Result<Report> {
        match self.port {
            Some(port) => run_slow_path_bench(self, port, run),
            None => super::fast_path::measure(self, run),
        }
    }
}

fn run_slow_path_bench(args: &ForwardingArgs, port: IoBackend, run: &Run<'_>) -> Result<Report> {
    let (session_count, clock) = (args.slow_path_sessions()?, run.clock);
    run.step("building the lab: generator, one node, sink");
    let network = SingleNodeNetwork::build()?;
    let router = single::router(run.sandbox.program(), port.name(), "off", 1);
    let directory = run.sandbox.directory();
    let mut node = start_node(&router, Side::A, &network.node, directory, &[NODE_CORE])?;
    run.step(&format!(
        "opening {session_count} UDP sessions through the NAT"
    ));
    let sessions =
        session::establish_sessions(&network, session_count, clock, || node.check_running())?;
    run.step(&format!("offering 64-byte frames for {} s", args.seconds));
    let result = measure_slow_path(&network, &sessions, args, clock)?;
    Ok(slow_path_report(args, port, result))
}

/// Starts the node `side` of `router` on `host`, confined to `cores`. The caller continues on the generator's core.
pub(super) fn start_node(
    router: &RouterSpec,
    side: Side,
    host: &Host,
    directory: &Path,
    cores: &[usize],
) -> Result<Instance> {
    let mut node = router.install(Member::Node(side), host, directory)?;
    // The stored configuration of an earlier node would override the file.
    node.delete_data()?;
    // The process inherits the cores from this thread, and each of its threads from it.
    set_affinity(Pid::from_raw(0), cores)?;
    let started = node.start();
    pin_to_core(GENERATOR_CORE)?;
    started.map(|()| node)
}

/// Pins the calling thread, and the threads and processes that it starts later, to `core`.
pub(super) fn pin_to_core(core: usize) -> Result<()> {
    set_affinity(Pid::from_raw(0), &[core])
}

/// Sets the CPU affinity of `thread` to `cores`. ID 0 is the calling thread.
pub(super) fn set_affinity(thread: Pid, cores: &[usize]) -> Result<()> {
    let mut set = CpuSet::new();
    for core in cores {
        set.set(*core)?;
    }
    sched_setaffinity(thread, &set).with_context(|| format!("cannot use cores {cores:?}"))
}

fn measure_slow_path(
    network: &SingleNodeNetwork,
    sessions: &session::EstablishedSessions,
    args: &ForwardingArgs,
    clock: Clock,
) -> Result<SlowPathResult> {
    let sink = Sink::start(&network.traffic_sink, sessions)?;
    let generator = Generator::start(&network.traffic_generator, sessions)?;
    std::thread::sleep(WARM_UP_TIME);
    let started = clock.now();
    let (offered_before, arrived_before) = (generator.frames_sent(), sink.frames_arrived()?);
    std::thread::sleep(Duration::from_secs(args.seconds.into()));
    let (offered, arrived) = (generator.frames_sent(), sink.frames_arrived()?);
    let seconds = clock.now().saturating_since(started).as_secs_f64();
    generator.stop()?;
    let (frames_checked, frames_wrong) = sink.stop_and_count_checked_and_bad()?;
    let rate = |packets: u64| f64::from(u32::try_from(packets).unwrap_or(u32::MAX)) / seconds;
    Ok(SlowPathResult {
        offered_pps: rate(offered - offered_before),
        forwarded_pps: rate(arrived - arrived_before),
        frames_checked,
        frames_wrong,
    })
}

fn slow_path_report(args: &ForwardingArgs, port: IoBackend, result: SlowPathResult) -> Report {
    let SlowPathResult {
        offered_pps,
        forwarded_pps,
        frames_checked,
        frames_wrong,
    } = result;
    // A node that keeps up with the offered load has not shown its maximum rate.
    let is_saturated = offered_pps >= MIN_OFFERED_TO_FORWARDED_RATIO * forwarded_pps;
    let pass =
        forwarded_pps >= TARGET_PPS && frames_wrong == 0 && frames_checked > 0 && is_saturated;
    let mut table = Table::new();
    table.set_header([
        "port",
        "offered",
        "forwarded",
        "a packet",
        "frames compared",
        "wrong",
    ]);
    table.add_row([
        port.name().to_owned(),
        format!("{:.0} kpps", offered_pps / 1e3),
        format!("{:.1} kpps", forwarded_pps / 1e3),
        format!("{:.2} us", 1e6 / forwarded_pps),
        frames_checked.to_string(),
        frames_wrong.to_string(),
    ]);
    let (sessions, port) = (
        args.sessions.first().copied().unwrap_or_default(),
        port.name(),
    );
    let name = format!("64-byte UDP, {sessions} sessions, source NAT, port {port}");
    let details =
        json!({ "offered_pps": offered_pps, "compared": frames_checked, "wrong": frames_wrong });
    let mut case =
        BenchCase::new(name, forwarded_pps).target(format!("ours >= {TARGET_PPS}"), pass);
    case.ratio = Some(forwarded_pps / TARGET_PPS);
    Report::new("packets/s", [case.details(details)])
        .with_table(table)
        .with_ceiling(json!(offered_pps))
}
