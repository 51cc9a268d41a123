//! `tandem lab bench …`: compares Tandem with the equivalent Linux tools in one run on one machine.
//!
//! Absolute results vary between machines, so comparisons use the ratio of measurements from the same run.

mod background;
mod bgp_takeover;
pub mod churn;
mod clients;
mod credentials;
mod device_counters;
pub mod elections;
pub mod failover;
mod fast_path;
pub mod fib;
mod flowtable;
pub mod forwarding;
mod idle;
mod large_site;
pub mod links;
pub mod management;
mod multicast;
mod operators;
mod pair;
mod peer;
mod pppoe_failover;
pub mod raft;
pub mod replication;
mod report;
pub mod sim;
mod steal;
pub mod switchover;
pub mod takeover;
mod tunnels;

use std::process::ExitCode;

use clap::Subcommand;

use lab::demo::observe::{self, ObserveArgs};
use lab::failure::EXIT_MISSING_PACKAGE;
use lab::pppoe::command::PppoeProviderArgs;

pub use bgp_takeover::BgpTakeoverArgs;
pub use churn::ChurnArgs;
pub use clients::ClientsArgs;
pub use elections::ElectionsArgs;
pub use failover::FailoverArgs;
pub use fast_path::api::ApiArgs;
pub use fast_path::dns::DnsArgs;
pub use fast_path::firewall::FirewallArgs;
pub use fast_path::gateway::GatewayArgs;
pub use fast_path::ports::PortsArgs;
pub use fast_path::records::SessionRecordsArgs;
pub use fast_path::setup::SessionSetupArgs;
pub use fast_path::shaping::ShapingArgs;
pub use fast_path::svr::SvrArgs;
pub use fib::FibArgs;
pub use forwarding::ForwardingArgs;
pub use idle::IdleArgs;
pub use large_site::LargeSiteArgs;
pub use links::LinksArgs;
pub use management::ManagementArgs;
pub use multicast::MulticastArgs;
pub use pppoe_failover::PppoeFailoverArgs;
pub use raft::RaftArgs;
pub use replication::{MemberArgs, ReplicationArgs};
pub use report::TableFormat;
pub use sim::SimArgs;
pub use switchover::SwitchoverArgs;
pub use takeover::TakeoverArgs;
pub use tunnels::TunnelsArgs;

/// Subcommands of `tandem lab`.
#[derive(Clone, Debug, Subcommand)]
pub enum LabCommand {
    /// Benchmark Tandem against the equivalent Linux tools.
    #[command(subcommand)]
    Bench(BenchCommand),
    /// Run one member of a benchmark cluster (internal).
    #[command(hide = true)]
    Member(MemberArgs),
    /// Fail a node while Prometheus scrapes the pair, and show the recorded metrics.
    Observe(ObserveArgs),
    /// Run a PPPoE provider on a lab device, without PPP in the kernel.
    PppoeProvider(PppoeProviderArgs),
    /// Simulate clusters with fault injection on a virtual network, clock and disk.
    Sim(SimArgs),
}

/// The available benchmarks.
#[derive(Clone, Debug, Subcommand)]
pub enum BenchCommand {
    /// Effect of misbehaving WebSocket clients on forwarding, memory and other clients.
    Api(ApiArgs),
    /// Duration and memory of a takeover with a full BGP table from BIRD.
    BgpTakeover(BgpTakeoverArgs),
    /// Resource leaks during half an hour of session churn.
    Churn(ChurnArgs),
    /// iperf3 and wrk through a pair, compared with Linux.
    Clients(ClientsArgs),
    /// Rate of cached DNS answers, compared with dnsmasq on a Linux router.
    Dns(DnsArgs),
    /// Leader election time and commit safety under repeated leader failures.
    Elections(ElectionsArgs),
    /// Outage after node and link failures, compared with keepalived and conntrackd.
    Failover(FailoverArgs),
    /// Full-table route loading, replication, updates and lookups, compared with Linux and prefix-trie.
    Fib(FibArgs),
    /// Single-core forwarding rate of established UDP sessions with source NAT, compared with Linux.
    Forwarding(ForwardingArgs),
    /// Forwarding rate with a VLAN, destination NAT and PPPoE, compared with source NAT.
    Gateway(GatewayArgs),
    /// CPU time and memory of an idle node, beside keepalived and conntrackd.
    Idle(IdleArgs),
    /// Commit time and failover with many VLANs and port forwards, compared with two interfaces.
    LargeSite(LargeSiteArgs),
    /// Commit latency while HA links fail under load.
    Links(LinksArgs),
    /// Commit time of a large configuration, and the cost of 180 days of metric history.
    Management(ManagementArgs),
    /// Outage of a multicast stream after a node failure, compared with unicast.
    Multicast(MulticastArgs),
    /// Cost of a frame's round trip to user space, per socket type.
    Ports(PortsArgs),
    /// Outage after a node failure over PPPoE, compared with a static uplink.
    PppoeFailover(PppoeFailoverArgs),
    /// Commit throughput and latency of the durable Raft group.
    Raft(RaftArgs),
    /// Session replication rate and lag, compared with conntrackd.
    Replication(ReplicationArgs),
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

/// Runs a `tandem lab` command. Must be called before the process starts any thread.
pub fn run(command: &LabCommand) -> ExitCode {
    let is_optimised = env!("TANDEM_OPT_LEVEL") == "3";
    if matches!(command, LabCommand::Bench(_))
        && !is_optimised
        && lab::sandbox::is_outside_sandbox()
    {
        eprintln!(
            "note: this build is not fully optimised; measure with 'cargo run --profile dist'"
        );
    }
    match command {
        LabCommand::Bench(BenchCommand::Api(args)) => fast_path::api::run(args),
        LabCommand::Bench(BenchCommand::BgpTakeover(args)) => bgp_takeover::run(args),
        LabCommand::Bench(BenchCommand::Churn(args)) => churn::run(args),
        LabCommand::Bench(BenchCommand::Clients(args)) => clients::run(args),
        LabCommand::Bench(BenchCommand::Dns(args)) => fast_path::dns::run(args),
        LabCommand::Bench(BenchCommand::Elections(args)) => elections::run(args),
        LabCommand::Bench(BenchCommand::Failover(args)) => failover::run(args),
        LabCommand::Bench(BenchCommand::Fib(args)) => fib::run(args),
        LabCommand::Bench(BenchCommand::Forwarding(args)) => forwarding::run(args),
        LabCommand::Bench(BenchCommand::Gateway(args)) => fast_path::gateway::run(args),
        LabCommand::Bench(BenchCommand::Idle(args)) => idle::run(args),
        LabCommand::Bench(BenchCommand::LargeSite(args)) => large_site::run(args),
        LabCommand::Bench(BenchCommand::Links(args)) => links::run(args),
        LabCommand::Bench(BenchCommand::Management(args)) => management::run(args),
        LabCommand::Bench(BenchCommand::Multicast(args)) => multicast::run(args),
        LabCommand::Bench(BenchCommand::Ports(args)) => fast_path::ports::run(args),
        LabCommand::Bench(BenchCommand::PppoeFailover(args)) => pppoe_failover::run(args),
        LabCommand::Bench(BenchCommand::Tunnels(args)) => tunnels::run(args),
        LabCommand::Bench(BenchCommand::Raft(args)) => raft::run(args),
        LabCommand::Bench(BenchCommand::Replication(args)) => replication::run(args),
        LabCommand::Bench(BenchCommand::SessionRecords(args)) => fast_path::records::run(args),
        LabCommand::Bench(BenchCommand::Firewall(args)) => fast_path::firewall::run(args),
        LabCommand::Bench(BenchCommand::SessionSetup(args)) => fast_path::setup::run(args),
        LabCommand::Bench(BenchCommand::Shaping(args)) => fast_path::shaping::run(args),
        LabCommand::Bench(BenchCommand::Svr(args)) => fast_path::svr::run(args),
        LabCommand::Bench(BenchCommand::Switchover(args)) => switchover::run(args),
        LabCommand::Bench(BenchCommand::TakeoverAtScale(args)) => takeover::run(args),
        LabCommand::Member(args) => replication::run_member(args),
        LabCommand::Observe(args) => observe::run(args),
        LabCommand::PppoeProvider(args) => lab::pppoe::command::run(args),
        LabCommand::Sim(args) => sim::run(args),
    }
}
