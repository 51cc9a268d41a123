//! Arguments of `tandem request`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

use super::{
    AlarmsRequest, DEFAULT_SOCKET, DhcpRequest, RoutingRequest, StatsRequest, Ttl, UplinkRequest,
};

/// Run an operation on a running node.
#[derive(Clone, Debug, Subcommand)]
#[command(after_help = "Exit status:
  0 done   1 refused   2 usage   3 not reachable   4 not permitted   5 unsafe without --force
  7 outcome unknown: check the state before retrying

Examples:
  tandem request ha switchover --dry-run
  tandem request ha switchover
  tandem request ha maintenance --for 2h
  tandem request cluster unfreeze")]
pub enum RequestCommand {
    /// Switch over, enter maintenance or test failover.
    #[command(subcommand)]
    Ha(HaRequest),
    /// Recover from a lost quorum and delete candidate configurations.
    #[command(subcommand)]
    Cluster(ClusterRequest),
    /// Control the routing stack (FRR).
    #[command(subcommand)]
    Routing(RoutingRequest),
    /// Manage DHCP leases.
    #[command(subcommand)]
    Dhcp(DhcpRequest),
    /// Reconnect an uplink to its provider.
    #[command(subcommand)]
    Uplink(UplinkRequest),
    /// Acknowledge alarms.
    #[command(subcommand)]
    Alarms(AlarmsRequest),
    /// Test the receivers of notifications.
    #[command(subcommand)]
    Notifications(NotificationsRequest),
    /// Reset counters.
    #[command(subcommand)]
    Stats(StatsRequest),
}

/// Subcommands of `tandem request notifications`.
#[derive(Clone, Debug, Subcommand)]
pub enum NotificationsRequest {
    /// Send a test message from this node, and fail unless each receiver accepts it.
    #[command(
        after_help = "Examples:\n  tandem request notifications test\n  tandem request notifications test noc --node b"
    )]
    Test {
        /// The name of one receiver; by default all.
        receiver: Option<String>,
        /// The text of the message.
        #[arg(long)]
        text: Option<String>,
        /// The options common to all requests.
        #[command(flatten)]
        options: RequestOptions,
    },
}

/// Subcommands of `tandem request ha`.
#[derive(Clone, Debug, Subcommand)]
pub enum HaRequest {
    /// Transfer the active role to the peer
    ///
    /// Run it on the active node, which keeps forwarding until the peer has taken over. Sessions opened in the last
    /// few milliseconds may need a retransmission. If the peer does not take over, this node becomes active again.
    /// A node that receives SIGTERM switches over in the same way before it exits. With several redundancy groups,
    /// all that are active on this node move in turn.
    ///
    /// Without `--force`, the request fails with status 5 if the peer lacks sessions or runs another configuration,
    /// if there is no quorum, or if `preempt` would immediately move the role back. With it, the role moves even if
    /// the peer lacks a link that this node has.
    ///
    /// `--dry-run` reports whether the peer can take over, and with how many sessions. It exits with 5 if `--force`
    /// would be needed, and 1 if this node is not active.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:
  tandem request ha switchover --dry-run    check that the peer is ready
  tandem request ha switchover              move all groups active on this node
  tandem request ha switchover --group west move one redundancy group
  tandem request ha switchover --json | jq .taken_after_us")]
    Switchover(SwitchoverArgs),
    /// Put this node into maintenance mode
    ///
    /// An active node switches over first. During maintenance it becomes active only if the peer fails or loses a
    /// link that this node still has. The pair's alarms are held until maintenance ends or expires.
    ///
    /// The mode persists across restarts, and lasts at most seven days. Repeating the command restarts the timer.
    /// `show ha` names the node, user and duration, and the verdict is `maintenance` unless there is no quorum or
    /// both nodes are active. Afterwards the `revert` policy decides whether the role moves back.
    ///
    /// Without `--force`, the request fails with status 5 if the peer might lose traffic, cannot take over or is
    /// itself in maintenance. With it, a node whose peer is down or lacks a link stays active until it is stopped,
    /// and the reply says so.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:
  tandem request ha maintenance                        for an hour
  tandem request ha maintenance --for 3h --why 'new fan'
  tandem request ha maintenance --end                  leave maintenance mode")]
    Maintenance(MaintenanceArgs),
    /// Test failover: make the peer active for ten seconds and report the result
    ///
    /// The role then returns, and the report has both times. Forwarding continues, and the preconditions are those
    /// of a switchover. Run a drill after each network change. With `drill-interval DAYS` in the
    /// `redundancy-group`, `show ha` asks for one when the standby has not been active for that long.
    ///
    /// If the peer fails or loses a link during the drill, this node takes over and the drill fails (status 1). If
    /// this node fails, the peer stays active. Interrupting the command does not stop the drill. `show ha history`
    /// records both role changes and the report.
    ///
    /// This node first measures each interface's receive rate for half a second. If the peer's rate is more than
    /// `--loss-limit PERCENT` (default 50) lower for half a second, the drill is aborted, which takes about a
    /// second in total. If traffic then returns within five seconds, the drill has "failed", and the `drill` check
    /// fails until another drill passes. Otherwise the traffic probably ended, and the drill is "inconclusive".
    ///
    /// Interfaces with fewer than 50 packets per second are ignored, and a limit of 100 disables the check; the
    /// report says when loss was not measured. The drill is also aborted if the peer's advertisements are missing
    /// on any interface for two seconds, or if the peer stays active too long.
    ///
    /// Kinds of simulated failure:
    ///   - `--kind node`: this node stops sending heartbeats, advertisements and announcements, but forwards until
    ///     the peer takes over. The reported outage is that of a hung process, which takes about three
    ///     advertisement intervals to detect. If the peer does not take over, the drill fails and this node stays active. Refused
    ///     with advertisement intervals above one second; a takeover by a third-party router ends it. Raft keeps
    ///     running, so quorum loss is not tested.
    ///   - `--kind link`: this node stops advertising on one interface (`--interface NAME`, by default the group's
    ///     first) and reports its link as down. The carrier stays up and no packets are lost; the NIC's own link
    ///     detection is not tested.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:
  tandem request ha drill                              test a switchover
  tandem request ha drill --kind node                  simulate a node failure
  tandem request ha drill --kind link --interface wan  simulate a link failure
  tandem request ha drill --json | jq .taken_after_us")]
    Drill(DrillArgs),
}

/// Subcommands of `tandem request cluster`.
#[derive(Clone, Debug, Subcommand)]
pub enum ClusterRequest {
    /// Force a quorum on this node without the peer
    ///
    /// Starts a new generation of the control group from this node's state, with this node as its only member. When
    /// the peer returns, it detects the higher generation, saves its divergent configurations as candidates and
    /// rejoins. `tandem show cluster` records the user and time.
    ///
    /// The command returns once the node accepts commits; see the procedure (see recovery.md). It is refused while
    /// there is a quorum, or if the disk lacks space for the new generation. It requires `--force` (otherwise
    /// status 5) if the peer is reachable over an HA link, a shared interface or Raft, or if the witness is also
    /// unreachable: peer and witness may then still have a quorum, and their commits would become candidates.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:
  tandem request cluster force-quorum
  tandem request cluster force-quorum --force    even if the peer is reachable")]
    #[command(name = "force-quorum", visible_alias = "survive")]
    ForceQuorum(ForceQuorumArgs),
    /// Unfreeze the cluster by confirming that the peer is down
    ///
    /// It acts like `force-quorum`, and is recorded with the reason `thaw`. It is refused if the witness is also
    /// unreachable.
    #[command(verbatim_doc_comment)]
    #[command(
        after_help = "Refused if this node is not frozen, or while the peer is reachable on any link.

Examples:
  tandem request cluster unfreeze"
    )]
    #[command(name = "unfreeze", visible_alias = "thaw")]
    Unfreeze(RequestOptions),
    /// Delete candidate configurations listed by `tandem show cluster`
    ///
    /// The deletion is permanent.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:
  tandem show config --candidate b-r7 > lost.conf    save a copy first
  tandem request cluster drop-candidate b-r7
  tandem request cluster drop-candidate b-r8 b-r9 b-r10")]
    DropCandidate(DropCandidateArgs),
}

impl RequestCommand {
    /// The options common to all `request` commands.
    pub(crate) const fn options(&self) -> &RequestOptions {
        match self {
            Self::Ha(HaRequest::Switchover(args)) => &args.options,
            Self::Ha(HaRequest::Maintenance(args)) => &args.options,
            Self::Cluster(ClusterRequest::ForceQuorum(args)) => &args.options,
            Self::Routing(RoutingRequest::ClearArp(args)) => &args.options,
            Self::Routing(RoutingRequest::ClearTunnelRoutes(args)) => &args.options,
            Self::Routing(RoutingRequest::ClearBgp(args)) => &args.options,
            Self::Ha(HaRequest::Drill(args)) => &args.options,
            Self::Dhcp(DhcpRequest::ClearLease(args)) => &args.options,
            Self::Cluster(ClusterRequest::Unfreeze(options))
            | Self::Alarms(AlarmsRequest::Acknowledge { options, .. })
            | Self::Dhcp(
                DhcpRequest::Renew { options, .. } | DhcpRequest::Release { options, .. },
            )
            | Self::Uplink(UplinkRequest::Reconnect { options, .. })
            | Self::Notifications(NotificationsRequest::Test { options, .. })
            | Self::Stats(StatsRequest::Clear(options))
            | Self::Routing(RoutingRequest::Restart(options)) => options,
            Self::Cluster(ClusterRequest::DropCandidate(args)) => &args.options,
        }
    }
}

/// Options common to all requests.
#[derive(Args, Clone, Debug)]
pub struct RequestOptions {
    /// Print one JSON object instead of text.
    #[arg(long)]
    pub json: bool,
    /// API socket of the node (`api-socket` in node.toml).
    #[arg(long, value_name = "PATH", env = "TANDEM_SOCKET", default_value = DEFAULT_SOCKET)]
    pub socket: PathBuf,
    /// Run the request on this node instead of the local one.
    #[arg(long, value_name = "NAME")]
    pub node: Option<String>,
}

/// Arguments of `tandem request ha drill`.
#[derive(Args, Clone, Debug)]
pub struct DrillArgs {
    /// Event that triggers the failover.
    #[arg(long, value_enum, default_value = "switchover")]
    pub kind: DrillKind,
    /// With --kind link: the network-interface to report as down [default: the group's first].
    #[arg(long, value_name = "NAME")]
    pub interface: Option<String>,
    /// Abort if a peer interface receives more than this percentage fewer packets than this node did.
    #[arg(long, value_name = "PERCENT", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub loss_limit: u32,
    /// Redundancy group to test. Required if this node is active for several.
    #[arg(long, value_name = "NAME")]
    pub group: Option<String>,
    /// Options common to all requests.
    #[command(flatten)]
    pub options: RequestOptions,
}

/// Event that triggers the failover in a drill.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub enum DrillKind {
    /// Planned switchover.
    Switchover,
    /// Simulated node failure: this node stops sending heartbeats and advertisements.
    Node,
    /// Simulated link failure on this node.
    Link,
}

/// Arguments of `tandem request ha switchover`.
#[derive(Args, Clone, Debug)]
pub struct SwitchoverArgs {
    /// Move only this redundancy group instead of all groups active on this node.
    #[arg(long, value_name = "NAME")]
    pub group: Option<String>,
    /// Check readiness without switching over.
    #[arg(long)]
    pub dry_run: bool,
    /// Switch over even if sessions or packets may be lost.
    #[arg(long)]
    pub force: bool,
    /// Options common to all requests.
    #[command(flatten)]
    pub options: RequestOptions,
}

/// Arguments of `tandem request ha maintenance`.
#[derive(Args, Clone, Debug)]
pub struct MaintenanceArgs {
    /// End maintenance automatically after this time.
    #[arg(long = "for", value_name = "TIME", default_value = "1h")]
    pub time: Ttl,
    /// Reason to display in `tandem show ha`.
    #[arg(
        long,
        value_name = "TEXT",
        default_value = "",
        hide_default_value = true
    )]
    pub why: String,
    /// Leave maintenance mode.
    #[arg(long, conflicts_with_all = ["time", "why", "force"])]
    pub end: bool,
    /// Proceed even if traffic may be lost or the peer cannot take over.
    #[arg(long)]
    pub force: bool,
    /// Options common to all requests.
    #[command(flatten)]
    pub options: RequestOptions,
}

/// Arguments of `tandem request cluster force-quorum`, whose alias is `survive`.
#[derive(Args, Clone, Debug)]
pub struct ForceQuorumArgs {
    /// Proceed even if the peer is reachable.
    #[arg(long)]
    pub force: bool,
    /// Options common to all requests.
    #[command(flatten)]
    pub options: RequestOptions,
}

/// Arguments of `tandem request cluster drop-candidate`.
#[derive(Args, Clone, Debug)]
pub struct DropCandidateArgs {
    /// Names of the candidates to delete.
    #[arg(value_name = "NAME", required = true)]
    pub names: Vec<String>,
    /// Options common to all requests.
    #[command(flatten)]
    pub options: RequestOptions,
}
