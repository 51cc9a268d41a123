//! Command-line arguments of `tandem show` and `tandem validate`. Submodules define those of the other
//! commands.

use std::net::IpAddr;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use types::Protocol;

mod clear;
mod configure;
mod diagnostics;
mod flows;
mod ha;
mod members;
mod monitoring;
mod request;
mod routing;
mod rows;
mod since;
mod system;

pub use clear::ClearCommand;
pub use configure::{CommitArgs, CommitOptions, ConfigureCommand};
pub use diagnostics::{
    BundleArgs, CaptureArgs, ClearArpArgs, DiagnosticCommand, PingArgs, SaveCommand,
    ServicePingArgs, TracerouteArgs,
};
pub(crate) use diagnostics::{EchoArgs, PathArgs};
pub use flows::{DeleteCommand, DeleteSessionsArgs, TraceArgs};
pub use ha::{Event, ExplainArgs, HaArgs, HaView, WhatIf};
pub use members::{
    ClusterCommand, HaLinkArg, InitArgs, JoinArgs, Kind, MachineArgs, MembersOptions, RemoveArgs,
    ReplaceArgs, RevokeArgs, TokenArgs, Ttl, UpgradeCommand,
};
pub use monitoring::{AlarmsArgs, AlarmsRequest, EventsArgs, MetricsView, StatsArgs, StatsRequest};
pub use request::{
    CandidateArgs, ClusterRequest, ForceQuorumArgs, HaRequest, MaintenanceArgs, RequestCommand,
    RequestOptions, SwitchoverArgs,
};
pub(crate) use request::{DrillArgs, DrillKind};
pub use routing::{
    BgpView, ClearBgpArgs, FibArgs, FibView, OspfView, RibArgs, RibPart, RoutingRequest,
    RoutingView,
};
pub use rows::Rows;
pub use since::Since;
pub use system::{Detail, DeviceInterfaceArgs, SystemArgs};
pub(crate) use system::{SystemView, UtilizationView};

/// The default path of a node's API socket, which node.toml can override.
pub(crate) const DEFAULT_SOCKET: &str = "/var/lib/tandem/tandem.sock";

/// Show the state of a running node.
#[derive(Clone, Debug, Subcommand)]
#[command(after_help = "Exit status:
  0 success   1 the node could not answer   2 usage   3 not reachable   4 not permitted
  6 with --node all: one node did not answer

Examples:
  tandem show ha
  tandem show sessions --service web --rows 10
  tandem show cluster --json --socket /run/tandem/a.sock
  tandem show vrrp --watch 1")]
pub enum ShowCommand {
    /// Show HA status, failed checks, node roles, HA links and recent failovers.
    #[command(after_help = "Examples:
  tandem show ha                   protection status and failed checks
  tandem show ha --json | jq .verdict
  tandem show ha --watch 1         follow a switchover
  tandem show ha explain           predicted effect of each failure
  tandem show ha drift             session consistency between the nodes
  tandem show ha links             heartbeat loss per HA link")]
    Ha(HaArgs),
    /// Show VRRP virtual routers: state, priority and advertisement counters.
    #[command(after_help = "Examples:
  tandem show vrrp
  tandem show vrrp detail          timers, addresses, invalid advertisements by reason
  tandem show vrrp --json | jq '.virtual_routers[].state'")]
    Vrrp(VrrpArgs),
    /// Show redundancy groups: active node, priorities and tracked objects.
    #[command(after_help = "\
Examples:
  tandem show redundancy-groups
  tandem show redundancy-groups --json | jq '.groups[].tracked[] | select(.state != \"reached\").address'")]
    RedundancyGroups(ShowOptions),
    /// Show interface status, redundancy status, addresses and counters.
    #[command(after_help = "\
Examples:
  tandem show interfaces
  tandem show interfaces --json | jq '.interfaces[] | select(.oper == \"down\").name'")]
    Interfaces(ShowOptions),
    /// Show status and counters per device-interface (port).
    #[command(after_help = "\
Examples:
  tandem show device-interface summary --node all
  tandem show device-interface --name lan")]
    DeviceInterface(DeviceInterfaceArgs),
    /// Show addresses, gateways and status per network-interface.
    #[command(after_help = "Examples:\n  tandem show network-interface")]
    NetworkInterface(ShowOptions),
    /// Show sessions, one row per direction.
    #[command(after_help = "\
Examples:
  tandem show sessions                              the 50 oldest
  tandem show sessions --rows all --service web
  tandem show sessions --protocol udp --port 53
  tandem show sessions top bandwidth
  tandem show sessions --by-id 00000000-0000-0000-0000-000000000001
  tandem show sessions --address 192.0.2.10 --json")]
    Sessions(SessionsArgs),
    /// Show Raft groups, members, forced-quorum history and candidate configurations.
    #[command(after_help = "\
Examples:
  tandem show cluster
  tandem show cluster --json | jq -r '.candidates[].name'
  tandem show cluster --json | jq '.groups[] | {name, leader}'")]
    Cluster(ShowOptions),
    /// Show the forwarding table (FIB).
    #[command(after_help = "\
Examples:
  tandem show fib
  tandem show fib --rows all
  tandem show fib lookup 198.51.100.7")]
    Fib(FibArgs),
    /// Show the local routing table (RIB), including routes that are not selected.
    #[command(after_help = "Examples:
  tandem show rib summary
  tandem show rib static           static routes, with the reason if unused")]
    Rib(RibArgs),
    /// Show BGP state.
    #[command(subcommand, after_help = "Examples:\n  tandem show bgp summary")]
    Bgp(BgpView),
    /// Show OSPF state.
    #[command(subcommand, after_help = "Examples:\n  tandem show ospf neighbors")]
    Ospf(OspfView),
    /// Show the state of the routing stack (FRR).
    #[command(
        subcommand,
        after_help = "Examples:\n  tandem show routing convergence --watch 1"
    )]
    Routing(RoutingView),
    /// Show dropped packets by reason.
    #[command(after_help = "Examples:
  tandem show drops                reasons with a non-zero count
  tandem show drops --all          all reasons, with descriptions
  tandem show drops recent         addresses and rules of the latest drops
  tandem show drops --watch 1")]
    Drops(DropsArgs),
    /// Show the running configuration in loadable form.
    #[command(
        after_help = "The text goes to standard output, everything else to standard error. Secrets are shown as (hidden); committing
that placeholder keeps the existing secret.

Examples:
  tandem show config > site.conf
  tandem show config --candidate b-r7 > lost.conf
  tandem show config history
  tandem validate site.conf"
    )]
    Config(ConfigArgs),
    /// Show the neighbor table (ARP and IPv6 Neighbor Discovery).
    #[command(
        visible_alias = "arp",
        after_help = "\
Examples:
  tandem show neighbors
  tandem show neighbors --json | jq '.neighbors[].mac'"
    )]
    Neighbors(ShowOptions),
    /// Show DHCP servers, relay agents, clients and leases.
    #[command(after_help = "\
Examples:
  tandem show dhcp --rows all
  tandem show dhcp --json | jq '.leases[] | {address, host_name}'")]
    Dhcp(ShowOptions),
    /// Show IGMP and MLD interfaces and group memberships.
    #[command(
        visible_alias = "mld",
        after_help = "\
Examples:
  tandem show igmp --rows all
  tandem show igmp --json | jq .memberships"
    )]
    Igmp(ShowOptions),
    /// Show the PIM state, neighbors and rendezvous points.
    #[command(after_help = "\
Examples:
  tandem show pim --rows all
  tandem show pim --json | jq .pim_neighbors")]
    Pim(ShowOptions),
    /// Show multicast routes.
    #[command(after_help = "\
Examples:
  tandem show mroute --rows all
  tandem show mroute --json | jq .routes")]
    Mroute(ShowOptions),
    /// Show the status and quality of paths to Secure Vector Routing peers.
    #[command(after_help = "\
Examples:
  tandem show peers
  tandem show peers --json | jq '.paths[] | select(.status != \"up\")'")]
    Peers(ShowOptions),
    /// Show the effective policy in order of evaluation, with hit counts.
    #[command(after_help = "\
Examples:
  tandem show firewall --rows all
  tandem show firewall --json | jq '.rules[] | select(.hits == 0)'")]
    Firewall(ShowOptions),
    /// Show services and their access rules, with hit counts.
    #[command(
        after_help = "Examples:\n  tandem show service\n  tandem show service web --node all"
    )]
    Service(NamedArgs),
    /// Show tenants, with hit counts.
    #[command(after_help = "Examples:\n  tandem show tenant\n  tandem show tenant guest --json")]
    Tenant(NamedArgs),
    /// Show the paths of service-routes: uplinks, port forwards and their probes.
    #[command(after_help = "\
Examples:
  tandem show service-path
  tandem show service-path --json | jq '.paths[] | select(.state == \"down\")'")]
    ServicePath(ShowOptions),
    /// Show sessions, packets and utilization per session processor thread.
    #[command(after_help = "\
Examples:
  tandem show processors
  tandem show processors --watch 5")]
    Processors(ShowOptions),
    /// Show current or historical metrics by path.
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
    /// Show node status, connectivity, processes and utilization.
    #[command(after_help = "\
Examples:
  tandem show system --node all
  tandem show system utilization session-processors
  tandem show system utilization session-processors detail --watch 2")]
    System(SystemArgs),
    /// Show the active alarms of both nodes.
    #[command(after_help = "Examples:
  tandem show alarms
  tandem show alarms --id 41       cause, impact and next step of one alarm
  tandem show alarms shelved")]
    Alarms(AlarmsArgs),
    /// Show the merged event and audit log of both nodes.
    #[command(after_help = "\
Examples:
  tandem show events --since 1h
  tandem show events alarm         the history of alarms
  tandem show events audit --rows all --json")]
    Events(EventsArgs),
    /// Show how metric history is stored.
    #[command(subcommand, after_help = "Examples:\n  tandem show metrics retention")]
    Metrics(MetricsView),
    /// Show CPU, memory, network drivers and packet I/O modes.
    #[command(after_help = "\
Examples:
  tandem show platform
  tandem show platform --json | jq '.devices[] | {name, driver, fast_path}'")]
    Platform(ShowOptions),
    /// Show the software version and uptime.
    #[command(after_help = "\
Examples:
  tandem show version")]
    Version(ShowOptions),
}

/// Arguments of `tandem show vrrp`.
#[derive(Args, Clone, Debug)]
pub struct VrrpArgs {
    /// Show details for each virtual router.
    #[arg(value_enum)]
    pub detail: Option<Detail>,
    /// Options common to all `show` commands.
    #[command(flatten)]
    pub options: ShowOptions,
}

impl ShowCommand {
    /// The options common to all `show` commands.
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
            | Self::Dhcp(options)
            | Self::Igmp(options)
            | Self::Pim(options)
            | Self::Mroute(options)
            | Self::Peers(options)
            | Self::Firewall(options)
            | Self::ServicePath(options)
            | Self::Platform(options)
            | Self::Processors(options)
            | Self::Version(options) => options,
            Self::Fib(args) => args.options(),
            Self::Rib(args) => &args.options,
            Self::Sessions(args) => &args.options,
            Self::Service(args) | Self::Tenant(args) => &args.options,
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

/// Options common to all `show` commands.
#[derive(Args, Clone, Debug)]
pub struct ShowOptions {
    /// Print one JSON object instead of tables.
    #[arg(long)]
    pub json: bool,
    /// API socket of the node (`api-socket` in node.toml).
    #[arg(long, value_name = "PATH", env = "TANDEM_SOCKET", default_value = DEFAULT_SOCKET)]
    pub socket: PathBuf,
    /// Query this node instead of the local one, or `all` for each in turn.
    #[arg(long, value_name = "NAME|all")]
    pub node: Option<String>,
    /// Maximum rows per table, or `all`. Limits JSON output only for sessions and routes.
    #[arg(long, value_name = "N|all", default_value_t = Rows::AtMost(50))]
    pub rows: Rows,
    /// Repeat at this interval until interrupted.
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..=86_400))]
    pub watch: Option<u32>,
}

/// Arguments of `tandem show sessions`.
#[derive(Args, Clone, Debug)]
pub struct SessionsArgs {
    /// `recovery`: peer sessions and their recovery state. `top`: the ten busiest sessions. `records`: the export of session records.
    #[arg(value_name = "recovery|top|records", value_parser = ["recovery", "top", "records"], hide_possible_values = true)]
    pub part: Option<String>,
    /// Sort key for `top`.
    #[arg(value_name = "bandwidth", value_parser = ["bandwidth"], hide_possible_values = true)]
    pub measure: Option<String>,
    /// Show details of the session with this ID.
    #[arg(long, value_name = "ID", conflicts_with = "part")]
    pub by_id: Option<String>,
    /// Only sessions of this service.
    #[arg(long, value_name = "NAME")]
    pub service: Option<String>,
    /// Only sessions of this source tenant.
    #[arg(long, value_name = "NAME")]
    pub tenant: Option<String>,
    /// Only this protocol: tcp, udp, icmp, icmpv6, gre, esp or a number.
    #[arg(long, value_name = "PROTOCOL")]
    pub protocol: Option<Protocol>,
    /// Only sessions with this address or prefix on either side, translated or not.
    #[arg(long, value_name = "IP", value_parser = address_or_prefix)]
    pub address: Option<String>,
    /// Only sessions with this port (or ICMP identifier) on either side, translated or not.
    #[arg(long, value_name = "PORT")]
    pub port: Option<u16>,
    /// Options common to all `show` commands.
    #[command(flatten)]
    pub options: ShowOptions,
}

/// Checks the text and keeps it, because an older node accepts an address only without a prefix length.
fn address_or_prefix(text: &str) -> Result<String, &'static str> {
    let is_valid = text.parse::<IpAddr>().is_ok() || text.parse::<ipnet::IpNet>().is_ok();
    is_valid
        .then(|| text.to_owned())
        .ok_or("expected an IP address or prefix")
}

/// Arguments of `tandem show config`.
#[derive(Args, Clone, Debug)]
pub struct ConfigArgs {
    /// `history`: retained commits. `version`: the running revision.
    #[arg(value_parser = ["history", "version"], conflicts_with = "candidate")]
    pub part: Option<String>,
    /// Show this candidate (see `tandem show cluster`) instead of the running configuration.
    #[arg(long, value_name = "NAME")]
    pub candidate: Option<String>,
    /// Options common to all `show` commands.
    #[command(flatten)]
    pub options: ShowOptions,
}

/// Arguments of `tandem show service` and `tandem show tenant`.
#[derive(Args, Clone, Debug)]
pub struct NamedArgs {
    /// Only the entry of this name.
    pub name: Option<String>,
    /// Options common to all `show` commands.
    #[command(flatten)]
    pub options: ShowOptions,
}

/// Arguments of `tandem show drops`.
#[derive(Args, Clone, Debug)]
pub struct DropsArgs {
    /// `recent`: the latest dropped flows, with addresses and rules.
    #[arg(value_name = "recent", value_parser = ["recent"], hide_possible_values = true, conflicts_with = "all")]
    pub part: Option<String>,
    /// With `recent`: only this source or destination.
    #[arg(long, value_name = "IP", requires = "part")]
    pub address: Option<String>,
    /// With `recent`: only this drop reason.
    #[arg(long, requires = "part")]
    pub reason: Option<String>,
    /// Include reasons with a count of zero.
    #[arg(long)]
    pub all: bool,
    /// Options common to all `show` commands.
    #[command(flatten)]
    pub options: ShowOptions,
}

/// Arguments of `tandem validate`.
#[derive(Args, Clone, Debug)]
#[command(
    after_help = "A file that ends in .toml is read as a node.toml, any other file as a configuration.

Exit status:
  0 valid, possibly with warnings   1 not valid, or not readable   2 usage

Examples:
  tandem validate site.conf
  tandem validate site.conf --against old.conf
  tandem validate /etc/tandem/node.toml
  tandem validate site.conf --json | jq '.problems[].path'"
)]
pub struct ValidateArgs {
    /// The file to check.
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Also show who gains and who loses access, compared with this configuration.
    #[arg(long, value_name = "OLD_FILE")]
    pub against: Option<PathBuf>,
    /// Print one JSON object with the result, the problem counts and up to 1000 problems.
    #[arg(long)]
    pub json: bool,
}
