//! The words after `tandem show` and `tandem validate`; those after `tandem request` are in
//! [`order`], those after `tandem configure` in [`configure`].

use std::net::IpAddr;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use types::Protocol;

mod configure;
mod ha;
mod members;
mod monitoring;
mod order;
mod routing;
mod rows;
mod since;
mod system;

pub use configure::{CommitArgs, CommitOptions, ConfigureCommand};
pub use ha::{Event, ExplainArgs, HaArgs, HaView, WhatIf};
pub use members::{
    ClusterCommand, HaLinkArg, InitArgs, JoinArgs, Kind, Life, MachineArgs, MembersOptions,
    RemoveArgs, ReplaceArgs, RevokeArgs, TokenArgs, UpgradeCommand,
};
pub use monitoring::{AlarmsArgs, AlarmsRequest, EventsArgs, MetricsView, StatsArgs, StatsRequest};
pub use order::{
    CandidateArgs, ClusterRequest, HaRequest, MaintenanceArgs, RequestCommand, RequestOptions,
    SurviveArgs, SwitchoverArgs,
};
pub(crate) use order::{DrillArgs, DrillKind};
pub use routing::{
    BgpView, FibArgs, FibView, OspfView, RibArgs, RibPart, RoutingRequest, RoutingView,
};
pub use rows::Rows;
pub use since::Since;
pub use system::{Detail, DeviceInterfaceArgs, SystemArgs};
pub(crate) use system::{SystemView, UtilizationView};

/// Where a node listens unless its node.toml says otherwise.
pub(crate) const DEFAULT_SOCKET: &str = "/var/lib/tandem/tandem.sock";

/// What to look at on a running node.
#[derive(Clone, Debug, Subcommand)]
#[command(after_help = "\
Exit status:
  0 answered   1 the node could not answer   2 usage   3 not reachable   4 not permitted
  6 with --node all: one node has not answered

Examples:
  tandem show ha
  tandem show sessions --service web --rows 10
  tandem show cluster --json --socket /run/tandem/a.sock
  tandem show vrrp --watch 1")]
pub enum ShowCommand {
    /// The verdict on the pair and its reasons, roles, HA links, past takeovers.
    #[command(after_help = "\
Examples:
  tandem show ha                   is the site protected, and if not, why?
  tandem show ha --json | jq .verdict
  tandem show ha --watch 1         follow a switchover
  tandem show ha explain           what if the active node died now?
  tandem show ha drift             do both nodes hold the same sessions?
  tandem show ha links             what is lost on which HA link?")]
    Ha(HaArgs),
    /// VRRP virtual routers: state, priority, advertisements.
    #[command(after_help = "\
Examples:
  tandem show vrrp
  tandem show vrrp detail          timers, addresses, what was wrong with which advertisement
  tandem show vrrp --json | jq '.virtual_routers[].state'")]
    Vrrp(VrrpArgs),
    /// Who is active for which shared interfaces, why, and whether tracked neighbours are reached.
    #[command(after_help = "\
Examples:
  tandem show redundancy-groups
  tandem show redundancy-groups --json | jq '.groups[].tracked[] | select(.state != \"reached\").address'")]
    RedundancyGroups(ShowOptions),
    /// Network interfaces: status, redundancy status, addresses, counters.
    #[command(after_help = "\
Examples:
  tandem show interfaces
  tandem show interfaces --json | jq '.interfaces[] | select(.oper == \"down\").name'")]
    Interfaces(ShowOptions),
    /// The same by port, as a session-smart router has it: a block for each, or a summary.
    #[command(after_help = "\
Examples:
  tandem show device-interface summary --node all
  tandem show device-interface --name lan")]
    DeviceInterface(DeviceInterfaceArgs),
    /// And by network-interface: addresses, gateways, status.
    #[command(after_help = "Examples:\n  tandem show network-interface")]
    NetworkInterface(ShowOptions),
    /// Sessions, one line for each direction.
    #[command(after_help = "\
Examples:
  tandem show sessions                              the 50 oldest
  tandem show sessions --rows all --service web
  tandem show sessions --protocol udp --port 53
  tandem show sessions top bandwidth
  tandem show sessions --by-id 00000000-0000-0000-0000-000000000001
  tandem show sessions --address 192.0.2.10 --json")]
    Sessions(SessionsArgs),
    /// Raft groups: leader, lineage, term, log, members; survivals and candidates.
    #[command(after_help = "\
Examples:
  tandem show cluster
  tandem show cluster --json | jq -r '.candidates[].name'
  tandem show cluster --json | jq '.groups[] | {name, leader}'")]
    Cluster(ShowOptions),
    /// Routes that packets follow.
    #[command(after_help = "\
Examples:
  tandem show fib
  tandem show fib --rows all
  tandem show fib lookup 198.51.100.7")]
    Fib(FibArgs),
    /// All routes that this node knows of itself, whether packets follow them or not.
    #[command(after_help = "\
Examples:
  tandem show rib summary
  tandem show rib static           and why one of them is not used")]
    Rib(RibArgs),
    /// BGP.
    #[command(subcommand, after_help = "Examples:\n  tandem show bgp summary")]
    Bgp(BgpView),
    /// OSPF.
    #[command(subcommand, after_help = "Examples:\n  tandem show ospf neighbors")]
    Ospf(OspfView),
    /// The routing stack.
    #[command(
        subcommand,
        after_help = "Examples:\n  tandem show routing convergence --watch 1"
    )]
    Routing(RoutingView),
    /// Packets that ended on this node, by reason.
    #[command(after_help = "\
Examples:
  tandem show drops                reasons that have dropped something
  tandem show drops --all          every reason there is, with its meaning
  tandem show drops --watch 1")]
    Drops(DropsArgs),
    /// The running configuration, as text that can be loaded again.
    #[command(after_help = "\
The text goes to standard output, everything else to standard error. Secrets are shown as (hidden); a commit of that keeps
them.

Examples:
  tandem show config > site.conf
  tandem show config --candidate b-r7 > lost.conf
  tandem show config history
  tandem validate site.conf")]
    Config(ConfigArgs),
    /// Resolved neighbours (ARP and neighbour discovery).
    #[command(
        visible_alias = "arp",
        after_help = "\
Examples:
  tandem show neighbors
  tandem show neighbors --json | jq '.neighbors[].mac'"
    )]
    Neighbors(ShowOptions),
    /// Paths to the peers of secure vector routing: whether each works, and how well.
    #[command(after_help = "\
Examples:
  tandem show peers
  tandem show peers --json | jq '.paths[] | select(.status != \"up\")'")]
    Peers(ShowOptions),
    /// Session processors: sessions, packets, utilization of each thread.
    #[command(after_help = "\
Examples:
  tandem show processors
  tandem show processors --watch 5")]
    Processors(ShowOptions),
    /// Figures by their path, now or over some time.
    #[command(after_help = "\
Without a path, all metrics are listed with their labels and units.

Examples:
  tandem show stats process thread cpu usage --since 1h
  tandem show stats interface received bytes interface wan --since 1d --function p95
  tandem show stats vrrp --node all
  tandem show stats process thread process-name highway thread-name SessionProc-00
  tandem show stats traffic-eng internal-application internal-application 'Service Area'
  tandem show stats process thread --json | jq '.stats[] | select(.metric == \"cpu usage\")'")]
    Stats(StatsArgs),
    /// The node at a glance; its connections, its processes, how busy its session processors are.
    #[command(after_help = "\
Examples:
  tandem show system --node all
  tandem show system utilization session-processors
  tandem show system utilization session-processors detail --watch 2")]
    System(SystemArgs),
    /// What needs somebody, on either node.
    #[command(after_help = "\
Examples:
  tandem show alarms
  tandem show alarms --id 41       cause, impact and next step of one
  tandem show alarms shelved")]
    Alarms(AlarmsArgs),
    /// What has happened on both nodes, and who did what, in one order.
    #[command(after_help = "\
Examples:
  tandem show events --since 1h
  tandem show events alarm         the history of alarms
  tandem show events audit --rows all --json")]
    Events(EventsArgs),
    /// The history of metrics.
    #[command(subcommand, after_help = "Examples:\n  tandem show metrics retention")]
    Metrics(MetricsView),
    /// The machine, and what the node makes of it: cores, drivers, rights.
    #[command(after_help = "\
Examples:
  tandem show platform
  tandem show platform --json | jq '.devices[] | {name, driver, fast_path}'")]
    Platform(ShowOptions),
    /// Which software the node runs, and since when.
    #[command(after_help = "\
Examples:
  tandem show version")]
    Version(ShowOptions),
}

/// `tandem show vrrp`.
#[derive(Args, Clone, Debug)]
pub struct VrrpArgs {
    /// Everything about each virtual router.
    #[arg(value_enum)]
    pub detail: Option<Detail>,
    /// What all views have in common.
    #[command(flatten)]
    pub options: ShowOptions,
}

impl ShowCommand {
    /// What all views have in common.
    pub(crate) const fn options(&self) -> &ShowOptions {
        match self {
            Self::Ha(args) => args.options(),
            Self::Vrrp(args) => &args.options,
            Self::RedundancyGroups(options)
            | Self::Interfaces(options)
            | Self::NetworkInterface(options)
            | Self::Cluster(options)
            | Self::Bgp(BgpView::Summary(options))
            | Self::Ospf(OspfView::Neighbors(options))
            | Self::Routing(RoutingView::Convergence(options))
            | Self::Metrics(MetricsView::Retention(options))
            | Self::Neighbors(options)
            | Self::Peers(options)
            | Self::Platform(options)
            | Self::Processors(options)
            | Self::Version(options) => options,
            Self::Fib(args) => args.options(),
            Self::Rib(args) => &args.options,
            Self::Sessions(args) => &args.options,
            Self::Drops(args) => &args.options,
            Self::Config(args) => &args.options,
            Self::Alarms(args) => &args.options,
            Self::Events(args) => &args.options,
            Self::Stats(args) => &args.options,
            Self::System(args) => args.options(),
            Self::DeviceInterface(args) => &args.options,
        }
    }
}

/// What all views have in common.
#[derive(Args, Clone, Debug)]
pub struct ShowOptions {
    /// Print one JSON object instead of tables.
    #[arg(long)]
    pub json: bool,
    /// Socket of the node to ask: `api-socket` in its node.toml.
    #[arg(long, value_name = "PATH", env = "TANDEM_SOCKET", default_value = DEFAULT_SOCKET)]
    pub socket: PathBuf,
    /// Have this node answer instead, or `all` one after the other.
    #[arg(long, value_name = "NAME|all")]
    pub node: Option<String>,
    /// Longest table to print, a number or `all`. JSON is cut only for sessions and routes.
    #[arg(long, value_name = "N|all", default_value_t = Rows::At(50))]
    pub rows: Rows,
    /// Ask again every so many seconds, until interrupted.
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..=86_400))]
    pub watch: Option<u32>,
}

/// `tandem show sessions`.
#[derive(Args, Clone, Debug)]
pub struct SessionsArgs {
    /// Those that go by a peer instead, each with the state of its recovery; or the ten that carry most.
    #[arg(value_name = "recovery|top", value_parser = ["recovery", "top"], hide_possible_values = true)]
    pub part: Option<String>,
    /// What the top is by.
    #[arg(value_name = "bandwidth", value_parser = ["bandwidth"], hide_possible_values = true)]
    pub measure: Option<String>,
    /// All about the session with this id.
    #[arg(long, value_name = "ID", conflicts_with = "part")]
    pub by_id: Option<String>,
    /// Only sessions of this service.
    #[arg(long, value_name = "NAME")]
    pub service: Option<String>,
    /// Only sessions of this source tenant.
    #[arg(long, value_name = "NAME")]
    pub tenant: Option<String>,
    /// Only this protocol: tcp, udp, icmp, icmpv6 or a number.
    #[arg(long, value_name = "PROTOCOL", value_parser = protocol)]
    pub protocol: Option<Protocol>,
    /// Only sessions with this address on either side, translated or not.
    #[arg(long, value_name = "IP")]
    pub address: Option<IpAddr>,
    /// Only sessions with this port (or ICMP identifier) on either side, translated or not.
    #[arg(long, value_name = "PORT")]
    pub port: Option<u16>,
    /// What all views have in common.
    #[command(flatten)]
    pub options: ShowOptions,
}

/// `tandem show config`.
#[derive(Args, Clone, Debug)]
pub struct ConfigArgs {
    /// The commits that are kept instead (who, when, why), or which one runs.
    #[arg(value_parser = ["history", "version"], conflicts_with = "candidate")]
    pub part: Option<String>,
    /// A candidate that `tandem show cluster` lists, instead of the running configuration.
    #[arg(long, value_name = "NAME")]
    pub candidate: Option<String>,
    /// What all views have in common.
    #[command(flatten)]
    pub options: ShowOptions,
}

/// `tandem show drops`.
#[derive(Args, Clone, Debug)]
pub struct DropsArgs {
    /// List reasons that have not dropped anything too.
    #[arg(long)]
    pub all: bool,
    /// What all views have in common.
    #[command(flatten)]
    pub options: ShowOptions,
}

/// `tandem validate`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
A file that ends in .toml is read as a node.toml, every other one as a configuration.

Exit status:
  0 valid, perhaps with warnings   1 not valid, or not readable   2 usage

Examples:
  tandem validate site.conf
  tandem validate /etc/tandem/node.toml
  tandem validate site.conf --json | jq '.problems[].path'")]
pub struct ValidateArgs {
    /// The file to check.
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Print one JSON object: valid, how many problems, and the first thousand of them.
    #[arg(long)]
    pub json: bool,
}

fn protocol(text: &str) -> Result<Protocol, String> {
    match text.to_ascii_lowercase().as_str() {
        "tcp" => Ok(Protocol::TCP),
        "udp" => Ok(Protocol::UDP),
        "icmp" => Ok(Protocol::ICMP),
        "icmpv6" => Ok(Protocol::ICMPV6),
        number => number
            .parse()
            .map(Protocol)
            .map_err(|_| "give tcp, udp, icmp, icmpv6 or a number from 0 to 255".to_owned()),
    }
}
