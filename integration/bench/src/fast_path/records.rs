//! `tandem lab bench session-records`: compares the session setup rate with and without an IPFIX collector.

use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use lab::sandbox::Sandbox;
use lab::site::Instance;
use lab::topology::SingleNodeNetwork;
use serde_json::Value;

use super::first_packets::SessionSetupRig;
use super::routers::{RouterVariant, RunningRouter};
use crate::forwarding::{GENERATOR_CORE, NODE_CORE, pin_to_core};
use crate::report::{BenchCase, Report};
use crate::runner::{Benchmark, Run};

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
    sessions: u32,
    /// Number of rounds. The target applies to the median.
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..=25))]
    rounds: u8,
}

impl Benchmark for SessionRecordsArgs {
    fn needs_two_cores(&self) -> bool {
        true
    }

    fn measure(&self, run: &Run<'_>) -> Result<Report> {
        let (sandbox, clock) = (run.sandbox, run.clock);
        let [without, with] = run.alternate(self.rounds, [false, true], |is_exporting| {
            let mut rig = if is_exporting {
                SessionSetupRig::start_with(
                    |network| start_exporting_node(network, sandbox),
                    clock,
                )?
            } else {
                SessionSetupRig::start(RouterVariant::TandemOnOneCore, clock, sandbox)?
            };
            let rate = rig.measure_setup_rate(self.sessions, 1, clock)?;
            if is_exporting {
                check_export(rig.router.node()?, self.sessions)?;
            }
            Ok(rate)
        })?;
        let (name, target) = (
            "new sessions with IPFIX over TCP",
            MIN_SETUP_RATE_RATIO_WITH_IPFIX,
        );
        let case = BenchCase::rates(name, &with, "without records", &without, target);
        Ok(Report::new("sessions/s", [case]))
    }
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
    RunningRouter::start_tandem_node(network, sandbox, &[GENERATOR_CORE], COLLECTOR_CONFIG)
}

/// Fails unless the records of all `sessions` were sent, without which the measured rate is invalid.
fn check_export(node: &Instance, sessions: u32) -> Result<()> {
    let mut reply = Value::Null;
    for _ in 0..20 {
        reply = node.show("sessions records")?;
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
