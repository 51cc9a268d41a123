//! `tandem lab bench firewall`: measures what a large rule list and address set cost, and the time of an access difference.

use std::fmt::Write as _;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, Ipv6Addr, TcpListener};
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use lab::sandbox::Sandbox;
use lab::topology::SingleNodeNetwork;
use lab::topology::pair_witness::CLIENT;
use runtime::Clock;
use serde_json::Value;
use types::digest::splitmix64;

use super::first_packets::SessionSetupRig;
use super::routers::{RouterVariant, RunningRouter};
use crate::forwarding::GENERATOR_CORE;
use crate::report::{BenchCase, Report, median};
use crate::runner::{Benchmark, Run};

const RULE_COUNT: u32 = 5_000;
const PREFIX_COUNT: u32 = 500_000;
const POLICY_DIFF_RULE_COUNT: u32 = 1_000;

const MIN_SETUP_RATE_RATIO_WITH_RULES: f64 = 0.8;
const MEMORY_TARGET_MIB: f64 = 64.0;
const POLICY_DIFF_TIME_LIMIT_S: f64 = 1.0;

const OFFICE_EXAMPLE_CONFIG: &str = include_str!("../../../../proto/config/examples/office.conf");

/// Options of `tandem lab bench firewall`.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Exit status:
  0 every target was met   1 a target was missed, or the lab failed

Needs root and two cores.

Examples:
  tandem lab bench firewall --rounds 9 --json")]
pub(crate) struct FirewallArgs {
    /// Sessions to open.
    #[arg(long, value_name = "N", default_value_t = 200_000, value_parser = clap::value_parser!(u32).range(10_000..=1_000_000))]
    sessions: u32,
    /// Number of rounds. Each target applies to the median.
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..=25))]
    rounds: u8,
}

impl Benchmark for FirewallArgs {
    fn needs_two_cores(&self) -> bool {
        true
    }

    fn measure(&self, run: &Run<'_>) -> Result<Report> {
        let (sandbox, clock) = (run.sandbox, run.clock);
        let [mut without, mut with, mut memory] = [const { Vec::new() }; 3];
        let review = run.rounds(self.rounds, || {
            let mut opening =
                SessionSetupRig::start(RouterVariant::TandemOnOneCore, clock, sandbox)?;
            let baseline = opening.router.node()?.memory_bytes()?;
            without.push(opening.measure_setup_rate(self.sessions, 1, clock)?);
            drop(opening);
            let mut opening = SessionSetupRig::start_with(
                |network| start_firewall_node(network, sandbox),
                clock,
            )?;
            let added = opening
                .router
                .node()?
                .memory_bytes()?
                .saturating_sub(baseline);
            memory.push(f64::from(u32::try_from(added >> 10)?) / 1024.0);
            with.push(opening.measure_setup_rate(self.sessions, 1, clock)?);
            drop(opening);
            Ok(measure_policy_diff_time(sandbox, clock)?.as_secs_f64())
        })?;
        let name = format!("new sessions with {RULE_COUNT} rules and {PREFIX_COUNT} prefixes");
        let difference = format!("access difference of {POLICY_DIFF_RULE_COUNT} rules");
        let cases = [
            BenchCase::rates(
                &name,
                &with,
                "without rules",
                &without,
                MIN_SETUP_RATE_RATIO_WITH_RULES,
            ),
            median_below("added memory", &memory, MEMORY_TARGET_MIB, "MiB"),
            median_below(&difference, &review, POLICY_DIFF_TIME_LIMIT_S, "s"),
        ];
        Ok(Report::new("sessions/s", cases))
    }
}

fn median_below(name: &str, values: &[f64], target: f64, unit: &str) -> BenchCase {
    let value = median(values).unwrap_or(f64::NAN);
    BenchCase::new(name, value)
        .target(
            format!("{value:.2} {unit} (target {target})"),
            value < target,
        )
        .details(serde_json::json!({ "unit": unit }))
}

/// Starts a node whose firewall rules match none of the measured flows, and waits until it has downloaded its address
/// set.
fn start_firewall_node(network: &SingleNodeNetwork, sandbox: &Sandbox) -> Result<RunningRouter> {
    let listener = network
        .traffic_generator
        .run(|| TcpListener::bind((CLIENT, 0)))??;
    let url = format!("http://{}/", listener.local_addr()?);
    std::thread::spawn(move || serve_prefix_list(&listener));
    let mut lines = generate_rules(RULE_COUNT, Ipv4Addr::new(198, 19, 0, 0))?;
    writeln!(lines, "config authority address-set listed url {url}")?;
    for (number, side) in [(RULE_COUNT + 1, "source"), (RULE_COUNT + 2, "destination")] {
        writeln!(
            lines,
            "config authority firewall rule {number} {side} listed"
        )?;
        writeln!(lines, "config authority firewall rule {number} action drop")?;
    }
    let running = RunningRouter::start_tandem_node(network, sandbox, &[GENERATOR_CORE], &lines)?;
    let mut set = Value::Null;
    for _ in 0..120 {
        std::thread::sleep(Duration::from_millis(500));
        let reply = running.node()?.show("firewall").unwrap_or_default();
        set = reply.pointer("/sets/0").cloned().unwrap_or_default();
        if set.get("fetched").and_then(Value::as_u64) == Some(PREFIX_COUNT.into()) {
            // The node compiles the address set into its forwarding rules after the download.
            std::thread::sleep(Duration::from_secs(1));
            return Ok(running);
        }
    }
    bail!("the node has not downloaded the set: {set}")
}

/// Serves one HTTP request with a list of prefixes, no two of which are adjacent.
fn serve_prefix_list(listener: &TcpListener) -> Result<()> {
    const IPV4_PREFIX_COUNT: u32 = 1 << 15;
    let mut list = String::new();
    for index in 0..IPV4_PREFIX_COUNT {
        writeln!(list, "{}", Ipv4Addr::from_bits(0xc613_0000 + 2 * index))?;
    }
    for index in IPV4_PREFIX_COUNT..PREFIX_COUNT {
        let network = (0x2001_0db8_8000_0000 + 2 * u128::from(index)) << 64;
        writeln!(list, "{}/64", Ipv6Addr::from_bits(network))?;
    }
    let (mut stream, _) = listener.accept()?;
    ensure!(stream.read(&mut [0; 4096])? > 0, "the request is empty");
    write!(
        stream,
        "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{list}",
        list.len()
    )?;
    Ok(())
}

/// Generates the configuration of `count` firewall rules with a mix of conditions. Each names a destination in
/// 198.18.0.0/16, or a source in the /24 at `sources`.
fn generate_rules(count: u32, sources: Ipv4Addr) -> Result<String> {
    let mut text = String::new();
    for number in 1..=count {
        let [kind, _, host, x, y, port, protocol, _] = splitmix64(number.into()).to_be_bytes();
        // A commit refuses a denial behind a wider allow rule.
        let mut settings = vec![format!(
            "action {}",
            if 2 * number > count { "allow" } else { "drop" }
        )];
        if kind % 4 < 2 {
            settings.push(format!(
                "source {}",
                Ipv4Addr::from_bits(sources.to_bits() + u32::from(host))
            ));
        }
        match kind % 4 {
            1 | 2 => settings.push(format!("destination 198.18.{x}.{y}")),
            3 => settings.push(format!("destination 198.18.{x}.0/24")),
            _ => {}
        }
        if kind % 4 == 0 || protocol % 4 > 0 {
            settings.push(format!(
                "protocol {}",
                if protocol % 2 == 0 { "tcp" } else { "udp" }
            ));
            settings.push(format!("destination-port {}", 1 + 4 * u16::from(port)));
        }
        for setting in settings {
            writeln!(text, "config authority firewall rule {number} {setting}")?;
        }
    }
    Ok(text)
}

/// The wall time of `tandem validate --against`, for rules added to the office example.
fn measure_policy_diff_time(sandbox: &Sandbox, clock: Clock) -> Result<Duration> {
    let [old, new] = ["old.conf", "new.conf"].map(|it| sandbox.directory().join(it));
    std::fs::write(&old, OFFICE_EXAMPLE_CONFIG)?;
    std::fs::write(
        &new,
        OFFICE_EXAMPLE_CONFIG.to_owned()
            + &generate_rules(POLICY_DIFF_RULE_COUNT, Ipv4Addr::new(192, 0, 2, 0))?,
    )?;
    let start = clock.now();
    let mut command = Command::new(sandbox.program());
    let output = command
        .arg("validate")
        .arg(new)
        .arg("--against")
        .arg(old)
        .output()?;
    let (time, text) = (clock.now() - start, String::from_utf8_lossy(&output.stdout));
    ensure!(
        text.contains(" lose"),
        "the validation lists no change of access: {text}"
    );
    Ok(time)
}
