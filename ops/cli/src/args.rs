//! Command-line arguments of `tandem show` and `tandem validate`. Submodules define those of the other
//! commands.

use std::net::IpAddr;
use std::path::PathBuf;

use clap::Args;
use types::Protocol;

mod clear;
mod clear_leases;
mod configure;
mod dhcp_client;
mod diagnostics;
mod flows;
mod ha;
mod members;
mod monitoring;
mod peer;
mod request;
mod routing;
mod rows;
mod since;
mod site;
mod system;
mod uplink;

pub use clear::ClearCommand;
pub use clear_leases::ClearLeaseArgs;
pub use configure::{CommitArgs, CommitOptions, ConfigureCommand};
pub use dhcp_client::DhcpRequest;
pub use diagnostics::{
    BundleArgs, CaptureArgs, ClearArpArgs, DiagnosticCommand, PingArgs, SaveCommand,
    ServicePingArgs, TracerouteArgs,
};
pub(crate) use diagnostics::{EchoArgs, SourceAndEgressArgs};
pub use flows::{DeleteCommand, DeleteSessionsArgs, TraceArgs};
pub use ha::{ExplainArgs, FailureKind, HaArgs, HaView, WhatIfKeyword};
pub use members::{
    ClusterCommand, HaLinkArg, InitArgs, JoinArgs, MemberAddressAndDirArgs, MemberKindArg,
    MembersOptions, RemoveArgs, ReplaceArgs, RevokeArgs, RolloutArgs, SetAddressArgs, TokenArgs,
    Ttl, UpgradeCommand,
};
pub use monitoring::{AlarmsArgs, AlarmsRequest, EventsArgs, MetricsView, StatsArgs, StatsRequest};
pub use peer::{InvitePeerArgs, JoinPeerArgs, PeerCommand, RemovePeerArgs};
pub use request::{
    ClusterRequest, DropCandidateArgs, ForceQuorumArgs, HaRequest, MaintenanceArgs,
    NotificationsRequest, RequestCommand, RequestOptions, SwitchoverArgs,
};
pub(crate) use request::{DrillArgs, DrillKind};
pub use routing::{
    BgpView, ClearBgpArgs, ClearTunnelRoutesArgs, FibArgs, FibView, IpView, OspfView, RibArgs,
    RibPart, RoutingRequest, RoutingView,
};
pub use rows::RowLimit;
pub use since::Since;
pub use site::{CertificateArgs, ClientsArgs};
pub use system::{DetailKeyword, DeviceInterfaceArgs, SystemArgs};
pub(crate) use system::{SystemView, UtilizationView};
pub use uplink::UplinkRequest;

/// The default path of a node's API socket, which node.toml can override.
pub(crate) const DEFAULT_SOCKET: &str = "/var/lib/tandem/tandem.sock";

/// Arguments of `tandem show vrrp`.
#[derive(Args, Clone, Debug)]
pub struct VrrpArgs {
    /// Show details for each virtual router.
    #[arg(value_enum)]
    pub detail: Option<DetailKeyword>,
    /// Options common to all `show` commands.
    #[command(flatten)]
    pub options: ShowOptions,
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
    #[arg(long, value_name = "N|all", default_value_t = RowLimit::AtMost(50))]
    pub rows: RowLimit,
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

/// Validates an IP address or prefix and returns its text unchanged.
fn address_or_prefix(text: &str) -> Result<String, &'static str> {
    let is_valid = text.parse::<IpAddr>().is_ok() || text.parse::<ipnet::IpNet>().is_ok();
    is_valid
        .then(|| text.to_owned())
        .ok_or("expected an IP address or prefix")
}

/// Arguments of `tandem show config`.
#[derive(Args, Clone, Debug)]
pub struct ConfigArgs {
    /// `history`: retained commits. `version`: the running revision. `flat`: one line per value. `commands`: the same as `set` commands.
    #[arg(value_parser = ["history", "version", "flat", "commands"], conflicts_with = "candidate")]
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

/// Arguments of `tandem show dhcp`.
#[derive(Args, Clone, Debug)]
pub struct DhcpArgs {
    /// `leases` or `server leases`: only the leases of the DHCP servers.
    #[arg(value_name = "leases", value_parser = ["server", "leases"], hide_possible_values = true)]
    pub part: Vec<String>,
    /// Options common to all `show` commands.
    #[command(flatten)]
    pub options: ShowOptions,
}

/// Arguments of `tandem show nat`.
#[derive(Args, Clone, Debug)]
pub struct NatArgs {
    /// Only the translations of this address.
    #[arg(value_parser = ["source", "destination"])]
    pub part: Option<String>,
    /// Has no effect.
    #[arg(value_name = "rules", value_parser = ["rules"], hide_possible_values = true)]
    pub rules: Option<String>,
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

For a node.toml, the command also checks the certificates, keys and configuration that the file names; router and node
names must match. Anything that would prevent a start is an error, and an unreadable file is a warning.

For a configuration, it also reviews the policy of every router, as a commit does: a broken assertion is an error.

Each problem has a number, a severity, a position, the setting's path and value, a reason and the next step. The command
prints up to 100 problems, counts the rest, and cuts values and paths at 80 characters. It ignores a byte order mark,
and refuses a node.toml over 64 KiB or a configuration over 4 MiB, the cluster's limit.

The JSON has `file`, `valid`, the counts `errors`, `warnings` and `unlisted`, and the list `problems`. Each problem has
`severity`, `line`, `column`, `path`, `value`, `reason` and `next_step`. `--against` adds the list `access`.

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
