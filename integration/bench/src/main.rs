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
mod sim;
mod steal;
mod switchover;
mod takeover;
mod tunnels;

use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};

use anyhow::Context as _;
use clap::{Parser, Subcommand};

use lab::failure::EXIT_MISSING_PACKAGE;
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
use sim::SimArgs;
use switchover::SwitchoverArgs;
use takeover::TakeoverArgs;
use tunnels::TunnelsArgs;

/// Benchmarks and the simulator of Tandem.
#[derive(Debug, Parser)]
#[command(name = "tandem-lab", bin_name = "tandem lab", version)]
enum LabCommand {
    /// Benchmark Tandem against the equivalent Linux tools.
    #[command(
        subcommand,
        after_help = "TANDEM_PROGRAM names another build of tandem to measure."
    )]
    Bench(BenchCommand),
    /// Simulate clusters with fault injection on a virtual network, clock and disk.
    Sim(SimArgs),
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

fn main() -> ExitCode {
    match LabCommand::parse() {
        LabCommand::Bench(command) => run_benchmark(&command),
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

fn run_benchmark(command: &BenchCommand) -> ExitCode {
    if let Err(error) = select_program() {
        eprintln!("error: {error:#}");
        return ExitCode::from(EXIT_MISSING_PACKAGE);
    }
    if env!("TANDEM_OPT_LEVEL") != "3" && lab::sandbox::is_outside_sandbox() {
        eprintln!(
            "note: this build is not fully optimised; measure with 'cargo run --profile dist'"
        );
    }
    match command {
        BenchCommand::BgpTakeover(args) => bgp_takeover::run(args),
        BenchCommand::Clients(args) => clients::run(args),
        BenchCommand::Dns(args) => fast_path::dns::run(args),
        BenchCommand::Failover(args) => failover::run(args),
        BenchCommand::Forwarding(args) => forwarding::run(args),
        BenchCommand::Gateway(args) => fast_path::gateway::run(args),
        BenchCommand::Idle(args) => idle::run(args),
        BenchCommand::LargeSite(args) => large_site::run(args),
        BenchCommand::Multicast(args) => multicast::run(args),
        BenchCommand::PppoeFailover(args) => pppoe_failover::run(args),
        BenchCommand::Tunnels(args) => tunnels::run(args),
        BenchCommand::SessionRecords(args) => fast_path::records::run(args),
        BenchCommand::Firewall(args) => fast_path::firewall::run(args),
        BenchCommand::SessionSetup(args) => fast_path::setup::run(args),
        BenchCommand::Shaping(args) => fast_path::shaping::run(args),
        BenchCommand::Svr(args) => fast_path::svr::run(args),
        BenchCommand::Switchover(args) => switchover::run(args),
        BenchCommand::TakeoverAtScale(args) => takeover::run(args),
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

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
        let root = LabCommand::command();
        let benchmarks = root.find_subcommand("bench").unwrap().get_subcommands();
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
