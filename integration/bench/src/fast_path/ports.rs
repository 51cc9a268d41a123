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

use super::DEADLINE;
use super::first_packets::{LENGTH, Opening, ends};
use super::rate::BATCHES;
use super::routers::{Router, check_linux};
use super::traffic::{Carousel, Offer, sender};
use crate::forwarding::{LAB_CORE, pin};
use crate::report::{Case, Layout, object};
use lab::failure::Audience;
use lab::progress::Progress;
use lab::sandbox::{self, Sandbox};
use lab::topology::Single;
use relay::{Relay, RxMode};

/// Frames that are timed, each of a new session.
const FRAMES: u32 = 200_000;
/// Rounds of a frame that is under way alone.
const ROUNDS: u32 = 200;
/// For the kernel to be done with the network of the measurement before.
const CALM: Duration = Duration::from_secs(1);

/// Benchmark options.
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
    pub table: Layout,
    /// Print the results as one JSON object on the last line.
    #[arg(long)]
    pub json: bool,
}

/// How long a frame takes.
struct Times {
    among_many: Duration,
    alone: Duration,
}

/// Runs the measurement; to be called before the process starts any thread.
pub(crate) fn run(args: &PortsArgs) -> ExitCode {
    sandbox::perform(Audience::of(args.json), |sandbox| perform(args, sandbox))
}

fn perform(args: &PortsArgs, sandbox: &Sandbox) -> anyhow::Result<bool> {
    check_linux(FRAMES)?;
    let clock = Clock::start();
    let progress = Progress::new(clock);
    let peer = Router::Conntrack;
    progress.step(peer.name());
    let theirs = Opening::start(peer, clock, sandbox)?.rate(FRAMES, 1, clock)?;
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
    for way in RxMode::ALL {
        progress.step(way.name());
        let times = measure(way, clock)?;
        let ours = times.among_many.as_secs_f64().recip();
        let alone_us = 1e6 * times.alone.as_secs_f64();
        table.add_row(row(way.name(), ours, format!("{alone_us:.0} us")));
        cases.push(Case {
            name: way.name().to_owned(),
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
    progress.end();
    args.table.print(table);
    if args.json {
        println!("{}", object("ports", "packets/s", &cases, &Value::Null));
    }
    Ok(true)
}

fn measure(way: RxMode, clock: Clock) -> anyhow::Result<Times> {
    let network = Single::build()?;
    let ends = ends(&network)?;
    let mut carousel = Carousel::start(&network.sink, "wan0", &network.generator)?;
    carousel.turn(&ends, 2 * FRAMES, 1)?;
    let lone = sender(&network.generator, "lan0")?;
    let mut offer = Offer::new(&network.generator, ends, 64, &[LENGTH])?;
    network.node.run(|| {
        pin(LAB_CORE)?;
        let mut relay = Relay::open(way, ends.router_mac)?;
        std::thread::sleep(CALM);
        lone.send(&[ends.datagram(0).frame(LENGTH)])?;
        let alone = each(&mut relay, ROUNDS, clock)?;
        for _ in 0..BATCHES {
            offer.send()?;
        }
        let among_many = each(&mut relay, FRAMES, clock)?;
        Ok(Times { among_many, alone })
    })?
}

/// Relays so many frames; how long each took.
fn each(relay: &mut Relay, frames: u32, clock: Clock) -> anyhow::Result<Duration> {
    let begun = clock.now();
    let mut relayed = 0;
    while relayed < frames {
        ensure!(
            clock.now() - begun < DEADLINE,
            "only {relayed} frames came within {DEADLINE:?}"
        );
        relayed += u32::try_from(relay.turn()?)?;
    }
    Ok((clock.now() - begun) / relayed)
}
