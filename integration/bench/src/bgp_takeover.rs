//! `tandem lab bench bgp-takeover`: fails the active node of a pair that has a full table from BIRD, and measures the
//! graceful restart and the memory of both nodes.

use std::fmt::Write as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use lab::process::{Process, resident_bytes};
use lab::site::{Fault, Site};
use lab::topology::{PairNetwork, Side};
use runtime::Clock;
use serde_json::Value;

use crate::peer::program_path;
use crate::report::{BenchCase, Report};
use crate::runner::{Benchmark, Program, Run};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const STEP_TIMEOUT: Duration = Duration::from_mins(15);
const END_OF_RIB_TIMEOUT: Duration = Duration::from_mins(1);
/// The number of prefixes with one AS path, about as on the Internet.
const PREFIXES_PER_AS_PATH: u32 = 10;
const ROUTING_CONFIG: [&str; 6] = [
    "router-id 203.0.113.1",
    "routing-protocol bgp local-as 64500",
    "routing-protocol bgp graceful-restart mode enabled",
    "routing-protocol bgp network 2001:db8:9::/48 prefix 2001:db8:9::/48",
    "routing-protocol bgp neighbor 2001:db8:2::10 neighbor-as 64510",
    "routing-protocol bgp neighbor 2001:db8:2::10 bfd interval 1000",
];
const BIRD_CONFIG: &str = r#"log stderr all; router id 203.0.113.10;
protocol device { }
protocol bfd { interface "*" { interval 1 s; multiplier 8; }; }
protocol bgp { local as 64510; neighbor 2001:db8:2::1 as 64500; bfd on; debug { states, events };
  ipv6 { import all; export where source = RTS_STATIC; }; }
"#;

/// Options of `tandem lab bench bgp-takeover`.
#[derive(Clone, Debug, Args)]
#[command(
    after_help = "Needs BIRD 2 and FRR. A million routes take about six minutes and 4 GiB.

Exit status:
  0 neither side lost a route   1 one did, or the lab failed

Examples:
  tandem lab bench bgp-takeover
  tandem lab bench bgp-takeover --routes 100000 --json"
)]
pub(crate) struct BgpTakeoverArgs {
    /// Number of IPv6 routes.
    #[arg(long, value_name = "N", default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1..=2_000_000))]
    routes: u32,
}

impl Benchmark for BgpTakeoverArgs {
    fn programs(&self) -> Vec<Program> {
        vec![("bird", "bird2"), ("vtysh", "frr")]
    }

    fn measure(&self, run: &Run<'_>) -> Result<Report> {
        let (routes, clock) = (self.routes, run.clock);
        run.step("loading the table from BIRD");
        let routing =
            ROUTING_CONFIG.map(|line| format!("router pair routing default-instance {line}"));
        // Use a long advertisement interval: failover is not measured, and both cores will be busy.
        let pair = &mut run.build_site(run.router(200).settings(&routing.join("\n")))?;
        let bird = start_bird(&pair.network, run.sandbox.directory(), routes)?;
        pair.start_members()?;
        let kernel_before = kernel_memory_mib()?;
        let first = pair.wait_until_ready_within(STEP_TIMEOUT)?;
        let second = first.other();
        wait_for_reply(pair, clock, second, "fib --rows 1", |fib| {
            fib.get("total").and_then(Value::as_u64) > Some(routes.into())
        })?;
        let tandem_mib = |side| pair.node(side).memory_bytes().map(to_mib);
        let memory = [
            ("Tandem on the active node", tandem_mib(first)?),
            ("FRR on the active node", frr_memory_mib(pair, first)?),
            ("kernel", kernel_memory_mib()? - kernel_before),
            ("Tandem on the standby", tandem_mib(second)?),
        ];

        run.step("failing the active node");
        let failed_at = clock.now();
        pair.inject(first, Fault::PowerCut)?;
        let converged = wait_for_reply(pair, clock, second, "routing convergence", |it| {
            it.pointer("/sweeps/0").is_some()
        })?;
        let converged_s = (clock.now() - failed_at).as_secs_f64();
        let swept = converged.pointer("/sweeps/0/swept").and_then(Value::as_f64);
        let swept = swept.context("the sweep has no count")?;
        let is_graceful = wait_for_graceful_restart(&bird, clock);
        let figure = |name: &str, value: f64| {
            BenchCase::new(name, value).target(format!("{value:.0}"), true)
        };
        let mut cases = Vec::from(memory.map(|(name, mib)| figure(&format!("{name}, MiB"), mib)));
        cases.push(figure("until converged, s", converged_s));
        let verdict = format!("{swept:.0} (target 0, and a graceful restart at BIRD)");
        let is_lossless = swept < 1.0 && is_graceful;
        cases.push(BenchCase::new("routes lost", swept).target(verdict, is_lossless));
        Ok(Report::new("as each case says", cases))
    }
}

/// Starts BIRD on the server's host, with `routes` prefixes of length 56 from `2001:db8:8000::/33`.
fn start_bird(network: &PairNetwork, directory: &Path, routes: u32) -> Result<Process> {
    let mut text = format!("{BIRD_CONFIG}protocol static {{ ipv6;\n");
    for number in 0..routes {
        let (high, low) = (0x8000 + number / 64, (number % 64) << 10);
        let origin_as = 4_200_000_000 + number / PREFIXES_PER_AS_PATH;
        let path = format!("bgp_path.prepend({origin_as});");
        writeln!(
            text,
            "route 2001:db8:{high:x}:{low:x}::/56 blackhole {{ {path} }};"
        )?;
    }
    let (file, socket) = (directory.join("bird.conf"), directory.join("bird.ctl"));
    std::fs::write(&file, text + "}\n")?;
    let mut bird = Command::new(program_path("bird")?);
    bird.args(["-f", "-c"]).arg(file).arg("-s").arg(socket);
    let log = directory.join("bird.log");
    Ok(Process::start(&network.server, "bird", bird, &log)?)
}

/// Repeats a `show` command on a node until `is_done` accepts the reply, and returns that reply.
fn wait_for_reply(
    pair: &mut Site,
    clock: Clock,
    side: Side,
    command: &str,
    is_done: impl Fn(&Value) -> bool,
) -> Result<Value> {
    let deadline = clock.now() + STEP_TIMEOUT;
    loop {
        pair.check_running()?;
        let reply = pair.show(side, command)?;
        if is_done(&reply) {
            return Ok(reply);
        }
        ensure!(
            clock.now() < deadline,
            "'show {command}' still gives {reply}"
        );
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Waits until BIRD has the new active node's End-of-RIB, and returns whether it kept the pair's routes until then.
fn wait_for_graceful_restart(bird: &Process, clock: Clock) -> bool {
    let deadline = clock.now() + END_OF_RIB_TIMEOUT;
    while clock.now() < deadline {
        let log = bird.log_tail(1_000);
        if log.contains("graceful restart done") {
            return !log.contains("changed to down");
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    false
}

fn frr_memory_mib(pair: &Site, side: Side) -> Result<f64> {
    let reply = pair.show(side, "routing convergence")?;
    let daemons = reply.get("daemons").and_then(Value::as_array);
    let mut bytes = 0;
    for daemon in daemons.into_iter().flatten() {
        let id = daemon.get("process_id").and_then(Value::as_u64);
        bytes += resident_bytes(id.context("an FRR daemon has exited")?.try_into()?)?;
    }
    Ok(to_mib(bytes))
}

/// The machine's unreclaimable slab and per-CPU memory, which includes the routes that zebra has installed.
fn kernel_memory_mib() -> Result<f64> {
    let text = std::fs::read_to_string("/proc/meminfo")?;
    let lines = text.lines();
    let kib = lines
        .filter(|line| line.starts_with("SUnreclaim:") || line.starts_with("Percpu:"))
        .filter_map(|line| line.split_whitespace().nth(1)?.parse::<u64>().ok());
    Ok(to_mib(kib.sum::<u64>() << 10))
}

fn to_mib(bytes: u64) -> f64 {
    f64::from(u32::try_from(bytes >> 20).unwrap_or(u32::MAX))
}
