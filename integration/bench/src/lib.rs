//! `tandem lab bench …`: Tandem beside what it replaces, in one run, on one machine.
//!
//! Absolute figures of such a laboratory move from machine to machine; the ratio of two measurements
//! of the same minute is what counts, and each bar is one.

pub mod churn;
mod credentials;
mod crowd;
pub mod elections;
pub mod failover;
mod fast_path;
pub mod fib;
pub mod forwarding;
pub mod links;
pub mod management;
mod operators;
mod pair;
mod peer;
pub mod raft;
pub mod replication;
mod report;
pub mod sim;
mod steal;
pub mod switchover;
pub mod takeover;

use std::process::ExitCode;

use clap::Subcommand;

use lab::demo::observe::{self, ObserveArgs};
use lab::failure::MISSING;

pub use churn::ChurnArgs;
pub use elections::ElectionsArgs;
pub use failover::FailoverArgs;
pub use fast_path::api::ApiArgs;
pub use fast_path::ports::PortsArgs;
pub use fast_path::setup::SessionSetupArgs;
pub use fast_path::svr::SvrArgs;
pub use fib::FibArgs;
pub use forwarding::ForwardingArgs;
pub use links::LinksArgs;
pub use management::ManagementArgs;
pub use raft::RaftArgs;
pub use replication::{MemberArgs, ReplicationArgs};
pub use report::Layout;
pub use sim::SimArgs;
pub use switchover::SwitchoverArgs;
pub use takeover::TakeoverArgs;

/// What the laboratory can do.
#[derive(Clone, Debug, Subcommand)]
pub enum LabCommand {
    /// Measure Tandem beside what it replaces.
    #[command(subcommand)]
    Bench(BenchCommand),
    /// One member of a measured cluster; started by the measurement itself.
    #[command(hide = true)]
    Member(MemberArgs),
    /// Let a node fail while Prometheus scrapes the pair, and show what it has seen.
    Observe(ObserveArgs),
    /// Run whole clusters on a virtual network, clock and disk, and break everything that can break.
    Sim(SimArgs),
}

/// What can be measured.
#[derive(Clone, Debug, Subcommand)]
pub enum BenchCommand {
    /// WebSocket clients that are idle, restless, mad or stuck: what they cost forwarding, memory and a good client.
    Api(ApiArgs),
    /// Sessions that come and go for half an hour: whatever they needed has to come back.
    Churn(ChurnArgs),
    /// The leader killed again and again under load: how soon there is another one, and what is lost.
    Elections(ElectionsArgs),
    /// A node's failure: Tandem beside keepalived and conntrackd.
    Failover(FailoverArgs),
    /// A full table of routes: loaded, copied to the standby, changed and looked up, beside Linux and a published crate.
    Fib(FibArgs),
    /// Established UDP sessions with source NAT through one node, on one core: Tandem beside Linux.
    Forwarding(ForwardingArgs),
    /// One HA link after the other cut under load: what operators feel of it.
    Links(LinksArgs),
    /// A large configuration committed to a running pair, and half a year of metrics written and read.
    Management(ManagementArgs),
    /// What a frame's way to user space and back costs, by each kind of socket, with nothing decided in between.
    Ports(PortsArgs),
    /// What the durable Raft group agrees on in a second, and how soon.
    Raft(RaftArgs),
    /// New sessions on one node until the other one holds them: Tandem beside conntrackd.
    Replication(ReplicationArgs),
    /// First packets alone, on one core: Tandem beside the kernel's connection tracking.
    SessionSetup(SessionSetupArgs),
    /// Sessions between two peers: beside plain forwarding and a tunnel of the kernel, and through failures.
    Svr(SvrArgs),
    /// The active role given away on request, and what is lost by it: Tandem beside keepalived and conntrackd.
    Switchover(SwitchoverArgs),
    /// A node's failure while the table is full: as with a few sessions, and beside keepalived and conntrackd.
    TakeoverAtScale(TakeoverArgs),
}

/// Runs a laboratory command; to be called before the process starts any thread.
pub fn run(command: &LabCommand) -> ExitCode {
    let is_optimised = env!("TANDEM_OPT_LEVEL") == "3";
    if matches!(command, LabCommand::Bench(_)) && !is_optimised && lab::sandbox::is_outside() {
        eprintln!(
            "note: this build is not fully optimised; measure with 'cargo run --profile dist'"
        );
    }
    match command {
        LabCommand::Bench(BenchCommand::Api(args)) => fast_path::api::run(args),
        LabCommand::Bench(BenchCommand::Churn(args)) => churn::run(args),
        LabCommand::Bench(BenchCommand::Elections(args)) => elections::run(args),
        LabCommand::Bench(BenchCommand::Failover(args)) => failover::run(args),
        LabCommand::Bench(BenchCommand::Fib(args)) => fib::run(args),
        LabCommand::Bench(BenchCommand::Forwarding(args)) => forwarding::run(args),
        LabCommand::Bench(BenchCommand::Links(args)) => links::run(args),
        LabCommand::Bench(BenchCommand::Management(args)) => management::run(args),
        LabCommand::Bench(BenchCommand::Ports(args)) => fast_path::ports::run(args),
        LabCommand::Bench(BenchCommand::Raft(args)) => raft::run(args),
        LabCommand::Bench(BenchCommand::Replication(args)) => replication::run(args),
        LabCommand::Bench(BenchCommand::SessionSetup(args)) => fast_path::setup::run(args),
        LabCommand::Bench(BenchCommand::Svr(args)) => fast_path::svr::run(args),
        LabCommand::Bench(BenchCommand::Switchover(args)) => switchover::run(args),
        LabCommand::Bench(BenchCommand::TakeoverAtScale(args)) => takeover::run(args),
        LabCommand::Member(args) => replication::run_member(args),
        LabCommand::Observe(args) => observe::run(args),
        LabCommand::Sim(args) => sim::run(args),
    }
}
