//! `tandem lab bench session-records`: compares the session setup rate with and without an IPFIX collector.

use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use lab::failure::OutputFormat;
use lab::observe::ShowClient;
use lab::progress::Progress;
use lab::sandbox::{self, Sandbox};
use lab::topology::SingleNodeNetwork;
use runtime::Clock;
use serde_json::Value;

use super::first_packets::SessionSetupRig;
use super::routers::RunningRouter;
use crate::forwarding::{GENERATOR_CORE, NODE_CORE, pin_to_core, require_two_cpu_cores};
use crate::report::{print_verdicts_and_json, ratio_to_baseline_case};

const MIN_SETUP_RATE_RATIO_WITH_IPFIX: f64 = 0.9;
const COLLECTOR_CONFIG: &str = "config authority ipfix-collector lab ip-address 127.0.0.1\n";

/// Options of `tandem lab bench session-records`.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Exit status:
  0 the target was met   1 it was missed, or the lab failed

Needs root and two cores. The whole node runs on one, and the collector on the other.

Examples:
  tandem lab bench session-records --rounds 9 --json")]
pub(crate) struct SessionRecordsArgs {
    /// Sessions to open.
    #[arg(long, value_name = "N", default_value_t = 200_000, value_parser = clap::value_parser!(u32).range(10_000..=1_000_000))]
    pub(crate) sessions: u32,
    /// Number of rounds. The target applies to the median.
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..=25))]
    pub(crate) rounds: u8,
    /// Print the results as one JSON object on the last line.
    #[arg(long)]
    pub(crate) json: bool,
}

/// Runs the benchmark. The process must not have started a thread.
pub(crate) fn run(args: &SessionRecordsArgs) -> ExitCode {
    sandbox::run_sandboxed(OutputFormat::from_json_flag(args.json), |sandbox| {
        run_benchmark(args, sandbox)
    })
}

fn run_benchmark(args: &SessionRecordsArgs, sandbox: &Sandbox) -> Result<bool> {
    require_two_cpu_cores()?;
    let clock = Clock::start();
    let progress = Progress::new(clock);
    let (mut without, mut with) = (Vec::new(), Vec::new());
    for round in 1..=args.rounds {
        progress.print_step(&format!("round {round} of {}", args.rounds));
        let plain = |network: &SingleNodeNetwork| {
            RunningRouter::start_tandem_node(network, sandbox, (&[GENERATOR_CORE], 1), "")
        };
        without.push(
            SessionSetupRig::start_with(plain, clock)?.measure_setup_rate(
                args.sessions,
                1,
                clock,
            )?,
        );
        let mut exporting =
            SessionSetupRig::start_with(|network| start_exporting_node(network, sandbox), clock)?;
        with.push(exporting.measure_setup_rate(args.sessions, 1, clock)?);
        check_export(sandbox, args.sessions)?;
    }
    progress.clear_spinner();
    let case = ratio_to_baseline_case(
        "new sessions with IPFIX over TCP",
        &with,
        ("without records", &without),
        MIN_SETUP_RATE_RATIO_WITH_IPFIX,
    );
    Ok(print_verdicts_and_json(
        "session-records",
        "sessions/s",
        &[case],
        args.json,
    ))
}

/// Starts a node, and an IPFIX collector in its namespace that exits when the connection closes.
fn start_exporting_node(network: &SingleNodeNetwork, sandbox: &Sandbox) -> Result<RunningRouter> {
    let listener = network
        .node
        .run(|| TcpListener::bind((Ipv4Addr::LOCALHOST, 4739)))??;
    std::thread::spawn(move || -> Result<u64> {
        pin_to_core(NODE_CORE)?;
        Ok(io::copy(&mut listener.accept()?.0, &mut io::sink())?)
    });
    RunningRouter::start_tandem_node(network, sandbox, (&[GENERATOR_CORE], 1), COLLECTOR_CONFIG)
}

/// Fails unless the records of all `sessions` were sent, without which the measured rate is invalid.
fn check_export(sandbox: &Sandbox, sessions: u32) -> Result<()> {
    let observer = ShowClient::new(
        sandbox.program(),
        &sandbox.directory().join("a/tandem.sock"),
    );
    let mut reply = Value::Null;
    for _ in 0..20 {
        reply = observer.show("sessions records")?;
        let count = |path: &str| {
            reply
                .pointer(path)
                .and_then(Value::as_u64)
                .context("the node lists no collector")
        };
        // A few of the counted packets belong to sessions of the warm-up.
        let is_sent = count("/collectors/0/sent")? >= u64::from(sessions) * 99 / 100;
        if is_sent && count("/collectors/0/lost")? + count("/overflowed")? == 0 {
            return Ok(());
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    bail!("the records of {sessions} sessions were not all sent: {reply}")
}
