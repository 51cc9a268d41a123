//! The words after `tandem request`: what a node is told to do.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

use super::{AlarmsRequest, DEFAULT_SOCKET, Life, RoutingRequest, StatsRequest};

/// What to do on a running node.
#[derive(Clone, Debug, Subcommand)]
#[command(after_help = "\
Exit status:
  0 done   1 refused   2 usage   3 not reachable   4 not permitted   5 may do harm, and --force is missing
  7 nobody knows whether it is done: look before trying again

Examples:
  tandem request ha switchover --dry-run
  tandem request ha switchover
  tandem request ha maintenance --for 2h
  tandem request cluster thaw")]
pub enum RequestCommand {
    /// Who is active.
    #[command(subcommand)]
    Ha(HaRequest),
    /// The cluster's agreement: going on without the other node, and what was left behind.
    #[command(subcommand)]
    Cluster(ClusterRequest),
    /// The routing stack.
    #[command(subcommand)]
    Routing(RoutingRequest),
    /// Alarms.
    #[command(subcommand)]
    Alarms(AlarmsRequest),
    /// Counters.
    #[command(subcommand)]
    Stats(StatsRequest),
}

/// `tandem request ha`.
#[derive(Clone, Debug, Subcommand)]
pub enum HaRequest {
    /// Make the other node the active one.
    ///
    /// Packets go on through this node until the other one has taken over, so that none is lost. Refused on a node that is
    /// not active, and while the other node might not go on with everything.
    #[command(after_help = "\
Examples:
  tandem request ha switchover --dry-run    could the other node take over now?
  tandem request ha switchover              before this machine is worked on
  tandem request ha switchover --group west one of several redundancy groups
  tandem request ha switchover --json | jq .taken_after_us")]
    Switchover(SwitchoverArgs),
    /// Say that somebody works on this machine: the other node has the role meanwhile.
    ///
    /// An active node gives its role away first, as in a switchover. It serves again only when the other one is gone or lacks a
    /// link that this one has. The alarms of the pair wait until the work is done, or its time is over.
    #[command(after_help = "\
Examples:
  tandem request ha maintenance                        for an hour
  tandem request ha maintenance --for 3h --why 'new fan'
  tandem request ha maintenance --end                  the work is done")]
    Maintenance(MaintenanceArgs),
    /// Lend the role to the other node for ten seconds, and report how it went.
    ///
    /// Packets go on all the time; if too many are missing at the other node, the role is called back at once. Refused on a node
    /// that is not active, and while the other node might not go on with everything. 'tandem show ha history' keeps the report.
    #[command(after_help = "\
Examples:
  tandem request ha drill                              is the other node really able to?
  tandem request ha drill --kind node                  and does it notice when this one dies?
  tandem request ha drill --kind link --interface wan  or loses a link?
  tandem request ha drill --json | jq .taken_after_us")]
    Drill(DrillArgs),
}

/// `tandem request cluster`.
#[derive(Clone, Debug, Subcommand)]
pub enum ClusterRequest {
    /// Go on without the other node, now.
    ///
    /// This node begins the next generation of the control group, with itself as the only member. When
    /// the other node returns it sees the higher generation, keeps what only it had as candidates, and
    /// joins. Refused while the other node is heard anywhere.
    #[command(after_help = "\
Examples:
  tandem request cluster survive
  tandem request cluster survive --force    although the other node is heard")]
    Survive(SurviveArgs),
    /// End a freeze: confirm that the other node is off.
    #[command(after_help = "\
Refused on a node that has not frozen, and while the other node is heard anywhere.

Examples:
  tandem request cluster thaw")]
    Thaw(RequestOptions),
    /// Forget candidates that `tandem show cluster` lists.
    #[command(after_help = "\
Examples:
  tandem show config --candidate b-r7 > lost.conf    keep the text first
  tandem request cluster drop-candidate b-r7
  tandem request cluster drop-candidate b-r8 b-r9 b-r10")]
    DropCandidate(CandidateArgs),
}

impl RequestCommand {
    /// What all orders have in common.
    pub(crate) const fn options(&self) -> &RequestOptions {
        match self {
            Self::Ha(HaRequest::Switchover(args)) => &args.options,
            Self::Ha(HaRequest::Maintenance(args)) => &args.options,
            Self::Cluster(ClusterRequest::Survive(args)) => &args.options,
            Self::Ha(HaRequest::Drill(args)) => &args.options,
            Self::Cluster(ClusterRequest::Thaw(options))
            | Self::Alarms(AlarmsRequest::Acknowledge { options, .. })
            | Self::Stats(StatsRequest::Clear(options))
            | Self::Routing(RoutingRequest::Restart(options)) => options,
            Self::Cluster(ClusterRequest::DropCandidate(args)) => &args.options,
        }
    }
}

/// What all orders have in common.
#[derive(Args, Clone, Debug)]
pub struct RequestOptions {
    /// Print one JSON object instead of sentences.
    #[arg(long)]
    pub json: bool,
    /// Socket of the node to tell: `api-socket` in its node.toml.
    #[arg(long, value_name = "PATH", env = "TANDEM_SOCKET", default_value = DEFAULT_SOCKET)]
    pub socket: PathBuf,
    /// Have this node do it instead.
    #[arg(long, value_name = "NAME")]
    pub node: Option<String>,
}

/// `tandem request ha drill`.
#[derive(Args, Clone, Debug)]
pub struct DrillArgs {
    /// How the other node comes by the role.
    #[arg(long, value_enum, default_value = "switchover")]
    pub kind: DrillKind,
    /// With the kind link: the network-interface that seems to be down [default: the first one of the group].
    #[arg(long, value_name = "NAME")]
    pub interface: Option<String>,
    /// Call the role back when an interface of the other node lacks more than this share of the packets that it had here.
    #[arg(long, value_name = "PERCENT", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub loss_limit: u32,
    /// The redundancy group to lend; needed where this node is active for several.
    #[arg(long, value_name = "NAME")]
    pub group: Option<String>,
    /// What all orders have in common.
    #[command(flatten)]
    pub options: RequestOptions,
}

/// How the other node comes by the role in a drill.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub enum DrillKind {
    /// This node gives it away.
    Switchover,
    /// This node says nothing any more, and the other one takes over as from a dead one.
    Node,
    /// This node behaves as if one of its links were down.
    Link,
}

/// `tandem request ha switchover`.
#[derive(Args, Clone, Debug)]
pub struct SwitchoverArgs {
    /// Move this redundancy group only, and not all that this node is active for.
    #[arg(long, value_name = "NAME")]
    pub group: Option<String>,
    /// Say what would come of it, and do nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Do it although something might be lost.
    #[arg(long)]
    pub force: bool,
    /// What all orders have in common.
    #[command(flatten)]
    pub options: RequestOptions,
}

/// `tandem request ha maintenance`.
#[derive(Args, Clone, Debug)]
pub struct MaintenanceArgs {
    /// It ends by itself after this time.
    #[arg(long = "for", value_name = "TIME", default_value = "1h")]
    pub time: Life,
    /// What for; shown with the verdict.
    #[arg(
        long,
        value_name = "TEXT",
        default_value = "",
        hide_default_value = true
    )]
    pub why: String,
    /// The work is done.
    #[arg(long, conflicts_with_all = ["time", "why", "force"])]
    pub end: bool,
    /// Begin although something might be lost, or nobody else could serve.
    #[arg(long)]
    pub force: bool,
    /// What all orders have in common.
    #[command(flatten)]
    pub options: RequestOptions,
}

/// `tandem request cluster survive`.
#[derive(Args, Clone, Debug)]
pub struct SurviveArgs {
    /// Do it although the other node is heard.
    #[arg(long)]
    pub force: bool,
    /// What all orders have in common.
    #[command(flatten)]
    pub options: RequestOptions,
}

/// `tandem request cluster drop-candidate`.
#[derive(Args, Clone, Debug)]
pub struct CandidateArgs {
    /// The candidates' names.
    #[arg(value_name = "NAME", required = true)]
    pub names: Vec<String>,
    /// What all orders have in common.
    #[command(flatten)]
    pub options: RequestOptions,
}
