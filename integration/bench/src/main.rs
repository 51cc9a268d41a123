//! `tandem-lab`: the benchmarks and the simulator, which `tandem lab` starts.
//!
//! A benchmark compares Tandem with the equivalent Linux tools in one run on one machine.
//! Absolute results vary between machines, so comparisons use the ratio of measurements from the same run.

mod background;
mod bgp_takeover;
mod clients;
mod device_counters;
mod failover;
mod fast_path;
mod flowtable;
mod forwarding;
mod idle;
mod large_site;
mod multicast;
mod pair;
mod peer;
mod pppoe_failover;
mod report;
mod runner;
mod sim;
mod steal;
mod switchover;
mod takeover;
mod tunnels;

use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};

use anyhow::Context as _;
use clap::{ArgMatches, Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

use lab::failure::{EXIT_MISSING_PACKAGE, OutputFormat};
use lab::sandbox::PROGRAM_ENV_VAR;

use bgp_takeover::BgpTakeoverArgs;
use clients::ClientsArgs;
use failover::FailoverArgs;
use fast_path::dns::DnsArgs;
use fast_path::firewall::FirewallArgs;
use fast_path::gateway::GatewayArgs;
use fast_path::records::SessionRecordsArgs;
use fast_path::setup::SessionSetupArgs;
use fast_path::shaping::ShapingArgs;
use fast_path::svr::SvrArgs;
use forwarding::ForwardingArgs;
use idle::IdleArgs;
use large_site::LargeSiteArgs;
use multicast::MulticastArgs;
use pppoe_failover::PppoeFailoverArgs;
use report::OutputArgs;
use runner::Benchmark;
use sim::SimArgs;
use switchover::SwitchoverArgs;
use takeover::TakeoverArgs;
use tunnels::TunnelsArgs;

/// Benchmarks and the simulator of Tandem.
#[derive(Debug, Parser)]
#[command(name = "tandem-lab", bin_name = "tandem lab", version)]
enum LabCommand {
    /// Benchmark Tandem against the equivalent Linux tools.
    Bench(BenchArgs),
    /// Simulate clusters with fault injection on a virtual network, clock and disk.
    Sim(SimArgs),
}

#[derive(Debug, Args)]
#[command(after_help = "TANDEM_PROGRAM names another build of tandem to measure.")]
struct BenchArgs {
    #[command(subcommand)]
    command: BenchCommand,
    #[command(flatten)]
    output: OutputArgs,
}

/// The available benchmarks.
#[derive(Clone, Debug, Subcommand)]
enum BenchCommand {
    /// Duration and memory of a takeover with a full BGP table from BIRD.
    BgpTakeover(BgpTakeoverArgs),
    /// iperf3 and wrk through a pair, compared with Linux.
    Clients(ClientsArgs),
    /// Rate of cached DNS answers, compared with dnsmasq on a Linux router.
    Dns(DnsArgs),
    /// Outage after node and link failures, compared with keepalived and conntrackd.
    Failover(FailoverArgs),
    /// Single-core forwarding rate of established UDP sessions with source NAT, compared with Linux.
    Forwarding(ForwardingArgs),
    /// Forwarding rate with a VLAN, destination NAT and PPPoE, compared with source NAT.
    Gateway(GatewayArgs),
    /// CPU time and memory of an idle node, beside keepalived and conntrackd.
    Idle(IdleArgs),
    /// Commit time and failover with many VLANs and port forwards, compared with two interfaces.
    LargeSite(LargeSiteArgs),
    /// Outage of a multicast stream after a node failure, compared with unicast.
    Multicast(MulticastArgs),
    /// Outage after a node failure over PPPoE, compared with a static uplink.
    PppoeFailover(PppoeFailoverArgs),
    /// Single-core session setup rate, compared with conntrack, NAT and conntrackd.
    SessionSetup(SessionSetupArgs),
    /// Session setup rate with session records, compared with none.
    SessionRecords(SessionRecordsArgs),
    /// Session setup rate and memory with many firewall rules and a large set, compared with none.
    Firewall(FirewallArgs),
    /// Throughput and added delay of a loaded, shaped uplink, compared with Linux and the same qdisc.
    Shaping(ShapingArgs),
    /// SVR forwarding and recovery, compared with plain forwarding and a kernel tunnel.
    Svr(SvrArgs),
    /// Packet loss in a planned switchover, compared with keepalived and conntrackd.
    Switchover(SwitchoverArgs),
    /// Failover with a full session table, compared with a small table and with keepalived and conntrackd.
    TakeoverAtScale(TakeoverArgs),
    /// WireGuard and IPsec: throughput compared with a Linux router, and outage after a node failure.
    Tunnels(TunnelsArgs),
}

impl BenchCommand {
    fn benchmark(&self) -> &dyn Benchmark {
        match self {
            Self::BgpTakeover(it) => it,
            Self::Clients(it) => it,
            Self::Dns(it) => it,
            Self::Failover(it) => it,
            Self::Firewall(it) => it,
            Self::Forwarding(it) => it,
            Self::Gateway(it) => it,
            Self::Idle(it) => it,
            Self::LargeSite(it) => it,
            Self::Multicast(it) => it,
            Self::PppoeFailover(it) => it,
            Self::SessionRecords(it) => it,
            Self::SessionSetup(it) => it,
            Self::Shaping(it) => it,
            Self::Svr(it) => it,
            Self::Switchover(it) => it,
            Self::TakeoverAtScale(it) => it,
            Self::Tunnels(it) => it,
        }
    }
}

fn main() -> ExitCode {
    let matches = LabCommand::command().get_matches();
    let name = matches
        .subcommand_matches("bench")
        .and_then(ArgMatches::subcommand_name);
    match LabCommand::from_arg_matches(&matches).unwrap_or_else(|error| error.exit()) {
        LabCommand::Bench(args) => run_benchmark(name.unwrap_or_default(), &args),
        LabCommand::Sim(args) => sim::run(&args),
    }
}

/// Executes this program again, unless `TANDEM_PROGRAM` already is the absolute path of the binary under test.
fn select_program() -> anyhow::Result<()> {
    let this = std::env::current_exe()?;
    let named = std::env::var_os(PROGRAM_ENV_VAR);
    let path = named
        .as_ref()
        .map_or(this.with_file_name("tandem"), Into::into);
    let program = path.canonicalize().with_context(|| {
        format!(
            "cannot measure {}; build it, or set {PROGRAM_ENV_VAR}",
            path.display()
        )
    })?;
    if named.is_some_and(|named| named == program) {
        return Ok(());
    }
    let mut again = Command::new(this);
    again.args(std::env::args_os().skip(1));
    Err(again.env(PROGRAM_ENV_VAR, program).exec().into())
}

fn run_benchmark(name: &str, BenchArgs { command, output }: &BenchArgs) -> ExitCode {
    if let Err(error) = select_program() {
        let format = OutputFormat::from_json_flag(output.json);
        return format.report_error(&format!("{error:#}"), EXIT_MISSING_PACKAGE);
    }
    if env!("TANDEM_OPT_LEVEL") != "3" && lab::sandbox::is_outside_sandbox() {
        eprintln!(
            "note: this build is not fully optimised; measure with 'cargo run --profile dist'"
        );
    }
    runner::run(name, command.benchmark(), output)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What CHANGELOG.md lists as removed.
    const REMOVED: [&str; 10] = [
        "bench api",
        "bench churn",
        "bench elections",
        "bench fib",
        "bench links",
        "bench management",
        "bench ports",
        "bench raft",
        "bench replication",
        "bench svr --peers",
    ];

    #[test]
    fn released_commands_and_options_are_still_present() {
        let released = include_str!("../../tests/released/interface-5876670c.txt");
        let lines = released
            .lines()
            .filter_map(|line| line.strip_prefix("command tandem lab "));
        let lines: Vec<_> = lines
            .filter(|line| line.starts_with("bench") || line.starts_with("sim"))
            .collect();
        assert!(lines.contains(&"bench failover --rounds VALUE"));
        let mut root = LabCommand::command();
        root.build();
        for line in lines {
            let (path, option) = line.split_once(" --").unzip();
            let mut words = path.unwrap_or(line).split(' ');
            let command = words.try_fold(&root, |command, word| command.find_subcommand(word));
            let is_present = command.is_some_and(|command| {
                option.is_none_or(|option| {
                    let name = option.trim_end_matches(" VALUE");
                    command
                        .get_arguments()
                        .any(|it| it.get_long() == Some(name))
                })
            });
            let is_removed = REMOVED.iter().any(|it| line.starts_with(it));
            assert_ne!(is_present, is_removed, "{line}");
        }
    }

    #[test]
    fn every_command_has_an_example_and_json() {
        let mut root = LabCommand::command();
        root.build();
        let benchmarks = root.find_subcommand("bench").unwrap().get_subcommands();
        let benchmarks = benchmarks.filter(|it| it.get_name() != "help");
        let benchmarks = benchmarks.map(|it| (format!("bench {}", it.get_name()), it));
        let sim = ("sim".to_owned(), root.find_subcommand("sim").unwrap());
        for (words, command) in benchmarks.chain([sim]) {
            let help = command.get_after_help().unwrap().to_string();
            assert!(help.contains(&format!("\n  tandem lab {words}")), "{words}");
            let has_json = command
                .get_arguments()
                .any(|it| it.get_long() == Some("json"));
            assert!(has_json, "{words}");
        }
    }
}
