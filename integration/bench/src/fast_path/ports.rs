//! `tandem lab bench ports`: measures a packet's round trip to user space with no processing.
//!
//! The result compares socket types and is the upper bound for `bench session-setup`: it uses the same
//! generator, single core and conntrack baseline.

mod relay;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::ensure;
use clap::Args;
use comfy_table::Table;
use runtime::Clock;
use serde_json::{Value, json};

use super::ROUTER_START_TIMEOUT;
use super::first_packets::{FRAME_BYTES, SessionSetupRig, traffic_endpoints};
use super::rate::BATCHES_IN_FLIGHT;
use super::routers::{RouterVariant, check_conntrack_capacity};
use super::traffic::{FrameSource, Recirculator, open_frame_sender};
use crate::forwarding::{GENERATOR_CORE, pin_to_core};
use crate::report::{BenchCase, TableFormat, json_report};
use lab::failure::OutputFormat;
use lab::progress::Progress;
use lab::sandbox::{self, Sandbox};
use lab::topology::SingleNodeNetwork;
use relay::{Relay, RxMode};

/// Number of frames that are timed, each of a new session.
const TIMED_FRAME_COUNT: u32 = 200_000;
/// Number of round trips timed with a single frame in flight.
const LATENCY_ROUND_TRIPS: u32 = 200;
/// Time for the kernel to tear down the previous measurement's network.
const NETWORK_TEARDOWN_WAIT: Duration = Duration::from_secs(1);

/// Options of `tandem lab bench ports`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Exit status:
  0 it was measured; there is no target   1 the lab failed

Needs root and nftables.

Examples:
  tandem lab bench ports
  tandem lab bench ports --table markdown")]
pub struct PortsArgs {
    /// Table format.
    #[arg(long, value_enum, default_value_t)]
    pub table: TableFormat,
    /// Print the results as one JSON object on the last line.
    #[arg(long)]
    pub json: bool,
}

/// The time per relayed frame, under load and with a single frame in flight.
struct RelayTimesPerFrame {
    under_load: Duration,
    single_frame: Duration,
}

/// Runs the benchmark. Must be called before the process starts any thread.
pub(crate) fn run(args: &PortsArgs) -> ExitCode {
    sandbox::run_sandboxed(OutputFormat::from_json_flag(args.json), |sandbox| {
        run_benchmark(args, sandbox)
    })
}

fn run_benchmark(args: &PortsArgs, sandbox: &Sandbox) -> anyhow::Result<bool> {
    check_conntrack_capacity(TIMED_FRAME_COUNT)?;
    let clock = Clock::start();
    let progress = Progress::new(clock);
    let peer = RouterVariant::Conntrack;
    progress.print_step(peer.name());
    let theirs = SessionSetupRig::start(peer, clock, sandbox)?.measure_setup_rate(
        TIMED_FRAME_COUNT,
        1,
        clock,
    )?;
    let mut table = Table::new();
    table.set_header([
        "receive method",
        "first packets",
        "each",
        "ratio",
        "single packet",
    ]);
    let row = |name: &str, rate: f64, alone: String| {
        let each = format!("{:.2} us", 1e6 / rate);
        [
            name.to_owned(),
            format!("{rate:.0}/s"),
            each,
            format!("{:.2}", rate / theirs),
            alone,
        ]
    };
    let mut cases = Vec::new();
    for mode in RxMode::ALL {
        progress.print_step(mode.name());
        let times = measure_frame_times(mode, clock)?;
        let ours = times.under_load.as_secs_f64().recip();
        let alone_us = 1e6 * times.single_frame.as_secs_f64();
        table.add_row(row(mode.name(), ours, format!("{alone_us:.0} us")));
        cases.push(BenchCase {
            name: mode.name().to_owned(),
            ours: Some(ours),
            peer: Some(theirs),
            peer_name: peer.name().to_owned(),
            ratio: Some(ours / theirs),
            bar: "none".to_owned(),
            pass: None,
            details: json!({ "alone_us": alone_us }),
        });
    }
    table.add_row(row(peer.name(), theirs, String::new()));
    progress.clear_spinner();
    args.table.print(table);
    if args.json {
        println!(
            "{}",
            json_report("ports", "packets/s", &cases, &Value::Null)
        );
    }
    Ok(true)
}

fn measure_frame_times(mode: RxMode, clock: Clock) -> anyhow::Result<RelayTimesPerFrame> {
    let network = SingleNodeNetwork::build()?;
    let ends = traffic_endpoints(&network)?;
    let mut carousel =
        Recirculator::start(&network.traffic_sink, "wan0", &network.traffic_generator)?;
    carousel.recirculate(&ends, 2 * TIMED_FRAME_COUNT, 1)?;
    let lone = open_frame_sender(&network.traffic_generator, "lan0")?;
    let mut offer = FrameSource::new(&network.traffic_generator, ends, 64, &[FRAME_BYTES])?;
    network.node.run(|| {
        pin_to_core(GENERATOR_CORE)?;
        let mut relay = Relay::open(mode, ends.router_mac)?;
        std::thread::sleep(NETWORK_TEARDOWN_WAIT);
        lone.send(&[ends.datagram(0).to_frame(FRAME_BYTES)])?;
        let single_frame = time_per_frame(&mut relay, LATENCY_ROUND_TRIPS, clock)?;
        for _ in 0..BATCHES_IN_FLIGHT {
            offer.send_batch()?;
        }
        let under_load = time_per_frame(&mut relay, TIMED_FRAME_COUNT, clock)?;
        Ok(RelayTimesPerFrame {
            under_load,
            single_frame,
        })
    })?
}

/// Relays `frames` frames and returns the mean time per frame.
fn time_per_frame(relay: &mut Relay, frames: u32, clock: Clock) -> anyhow::Result<Duration> {
    let started = clock.now();
    let mut relayed = 0;
    while relayed < frames {
        ensure!(
            clock.now() - started < ROUTER_START_TIMEOUT,
            "only {relayed} frames came within {ROUTER_START_TIMEOUT:?}"
        );
        relayed += u32::try_from(relay.relay_batch()?)?;
    }
    Ok((clock.now() - started) / relayed)
}
