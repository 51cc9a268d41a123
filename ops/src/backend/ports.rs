//! The [`Node`] trait with its request and error types. The `node` crate implements it over channels to its
//! actors.

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use proto::ReplyHeader;
use proto::ops::{
    ClusterReply, CommitConfigReply, ConfigReply, DhcpReply, DrillReply, DropCandidatesReply,
    DropsReply, FibReply, HaDriftReply, HaExplainReply, HaHistoryReply, HaLinksReply, HaReply,
    InterfacesReply, LineageReply, MaintenanceReply, NeighborsReply, PeersReply, PlatformReply,
    ProcessorsReply, RedundancyGroupsReply, RestartRoutingReply, RibReply, RoutingReply,
    SessionsReply, Stat, SwitchoverReply, VersionReply, VrrpReply,
};
use types::Revision;
use types::stat::Family;

use super::diagnostics::DiagnosticsPort;
use super::management::ManagementPort;
use super::members::MembersPort;
use crate::query::view::{FibFilter, RibFilter, SessionFilter};

/// A pending reply. Boxed, so that [`Node`] is dyn compatible.
pub type ReplyFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, ApiError>> + Send + 'a>>;

/// The fields common to all replies.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Header {
    /// The node's name.
    pub node: String,
    /// The router's name.
    pub router: String,
    /// The time of the reply, in Unix milliseconds.
    pub unix_ms: u64,
}

impl Header {
    pub(crate) fn stamp(&self) -> ReplyHeader<'_> {
        ReplyHeader {
            node: &self.node,
            router: &self.router,
            unix_ms: self.unix_ms,
        }
    }
}

/// The queries and operations of a running node.
///
/// Replies may leave `node`, `router` and `unix_ms` at their defaults: the server fills them in from
/// [`Node::header`]. The server drops a future that times out, so the futures must be cancel safe.
pub trait Node: Send + Sync + 'static {
    /// The node name, router name and current time to put in a reply.
    fn header(&self) -> Header;
    /// The HA status: role, readiness, HA links and past takeovers.
    fn ha(&self) -> ReplyFuture<'_, HaReply>;
    /// The consistency of the two nodes' session tables, and the repairs made.
    fn ha_drift(&self) -> ReplyFuture<'_, HaDriftReply>;
    /// The state of the HA links.
    fn ha_links(&self) -> ReplyFuture<'_, HaLinksReply>;
    /// The predicted effect if a node, an interface or an HA link failed now.
    fn ha_explain(&self) -> ReplyFuture<'_, HaExplainReply>;
    /// The history of role changes of both nodes.
    fn ha_history(&self) -> ReplyFuture<'_, HaHistoryReply>;
    /// The state of the VRRP virtual routers.
    fn vrrp(&self) -> ReplyFuture<'_, VrrpReply>;
    /// The state of the redundancy groups.
    fn redundancy_groups(&self) -> ReplyFuture<'_, RedundancyGroupsReply>;
    /// The state and counters of the network interfaces.
    fn interfaces(&self) -> ReplyFuture<'_, InterfacesReply>;
    /// The sessions that match `filter`. [`crate::view::Selection`] builds the reply from session records.
    fn sessions(&self, filter: SessionFilter) -> ReplyFuture<'_, SessionsReply>;
    /// Raft groups and their members.
    fn cluster(&self) -> ReplyFuture<'_, ClusterReply>;
    /// The FIB routes that match `filter`.
    fn fib(&self, filter: FibFilter) -> ReplyFuture<'_, FibReply>;
    /// The routes in this node's RIB that match `filter`.
    fn rib(&self, filter: RibFilter) -> ReplyFuture<'_, RibReply>;
    /// The state of the routing stack (FRR) and its protocols.
    fn routing(&self) -> ReplyFuture<'_, RoutingReply>;
    /// Resets the BGP session with `neighbor`, or all sessions. With `soft`, only refreshes their routes.
    fn clear_bgp(
        &self,
        neighbor: Option<std::net::IpAddr>,
        soft: bool,
        by: String,
    ) -> ReplyFuture<'_, proto::ops::ClearBgpReply>;
    /// Restarts the routing stack on behalf of the user `by`.
    fn restart_routing(&self, by: String) -> ReplyFuture<'_, RestartRoutingReply>;
    /// The drop counters. [`crate::view::drops`] builds the reply from them.
    fn drops(&self) -> ReplyFuture<'_, DropsReply>;
    /// The running configuration as text, or the candidate of that name.
    fn config(&self, candidate: Option<String>) -> ReplyFuture<'_, ConfigReply>;
    /// The resolved neighbours. [`crate::view::neighbors`] builds the reply from their records.
    fn neighbors(&self) -> ReplyFuture<'_, NeighborsReply>;
    /// IGMP and MLD memberships, PIM neighbours and multicast routes.
    fn multicast(&self) -> ReplyFuture<'_, proto::ops::MulticastReply>;
    /// DHCP servers, relay agents, clients and leases.
    fn dhcp(&self) -> ReplyFuture<'_, DhcpReply>;
    /// The SVR paths to peer routers.
    fn peers(&self) -> ReplyFuture<'_, PeersReply>;
    /// The paths of service-routes.
    fn service_paths(&self) -> ReplyFuture<'_, proto::ops::ServicePathsReply>;
    /// The load and counters of the session processors.
    fn processors(&self) -> ReplyFuture<'_, ProcessorsReply>;
    /// The current values of all metrics of `family`. The server filters them.
    fn stats(&self, family: Family) -> ReplyFuture<'_, Vec<Stat>>;
    /// The host's platform details and the node's use of them, for `show platform`.
    fn platform(&self) -> ReplyFuture<'_, PlatformReply>;
    /// The software version and the uptime.
    fn version(&self) -> ReplyFuture<'_, VersionReply>;
    /// Forces a quorum without the peer or unfreezes the node, as `request` selects, on behalf of the user `by`.
    fn recover_quorum(&self, request: QuorumRecovery, by: String) -> ReplyFuture<'_, LineageReply>;
    /// Moves the active role to the peer, on behalf of the user `by`.
    fn switch_over(&self, request: SwitchOver, by: String) -> ReplyFuture<'_, SwitchoverReply>;
    /// Starts or ends maintenance mode of this node, on behalf of the user `by`.
    fn maintain(&self, request: MaintenanceAction, by: String)
    -> ReplyFuture<'_, MaintenanceReply>;
    /// Runs a failover drill, which briefly makes the peer active, on behalf of the user `by`. Dropping the future does
    /// not cancel the drill.
    fn drill(&self, request: Drill, by: String) -> ReplyFuture<'_, DrillReply>;
    /// Deletes the saved candidate configurations `names`.
    fn drop_candidates(&self, names: Vec<String>) -> ReplyFuture<'_, DropCandidatesReply>;
    /// Commits a configuration to the cluster on behalf of the user `by`. If the future is dropped, the commit may
    /// still take effect.
    fn commit(&self, commit: Commit, by: String) -> ReplyFuture<'_, CommitConfigReply>;
    /// Membership operations; `None` if the process is not part of a cluster.
    fn members_port(&self) -> Option<&dyn MembersPort> {
        None
    }
    /// Flow diagnostics; `None` without a data plane.
    fn flows_port(&self) -> Option<&dyn super::flows::FlowsPort> {
        None
    }

    /// Capture and probes; `None` without a data plane.
    fn diagnostics_port(&self) -> Option<&dyn DiagnosticsPort> {
        None
    }
    /// History, alarms and access control. `None` if the process has none, in which case every caller is an
    /// administrator.
    fn management_port(&self) -> Option<&dyn ManagementPort> {
        None
    }
}

/// A request to commit a configuration.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Commit {
    /// The complete configuration in the text syntax, not validated yet.
    pub text: String,
    /// The revision on which the change is based. Defaults to the latest revision known to the node.
    pub base: Option<Revision>,
    /// Alternative to `text`: restore the configuration from this many commits before the base.
    pub rollback: Option<u32>,
    /// Alternative to `text`: edit lines to apply to the base revision.
    pub edits: Vec<String>,
    /// The commit comment; may be empty.
    pub comment: String,
    /// If set, the commit is rolled back unless it is confirmed within this time.
    pub confirm_within: Option<Duration>,
    /// Whether to skip validation on the peer.
    pub validate_local: bool,
    /// Whether to only validate the configuration and report its impact.
    pub dry_run: bool,
    /// If set, the only parts of the configuration that the author may change.
    pub resources: Option<Vec<String>>,
}

/// A request to move the active role to the peer.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct SwitchOver {
    /// The redundancy group to move; `None` for all groups for which this node is active.
    pub group: Option<String>,
    /// Whether to only report the expected result.
    pub dry_run: bool,
    /// Whether to proceed even if traffic or sessions might be lost.
    pub force: bool,
}

/// A request to enter or leave maintenance mode.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum MaintenanceAction {
    /// Enter maintenance mode.
    Start {
        /// The duration after which maintenance mode ends automatically.
        time: Duration,
        /// The operator's reason; may be empty.
        why: String,
        /// Whether to proceed even if traffic or sessions might be lost, or the peer cannot take over.
        force: bool,
    },
    /// Leave maintenance mode.
    End,
}

/// A request for a failover drill.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Drill {
    /// The event to simulate.
    pub kind: DrillKind,
    /// The redundancy group to test; `None` for the only group for which this node is active.
    pub group: Option<String>,
    /// The drill is aborted if packet loss on an interface exceeds this percentage; 100 disables the check.
    pub loss_limit_percent: u8,
}

impl Drill {
    /// The default loss limit. It is above normal traffic variation, and far below the loss at a node that cannot
    /// forward.
    pub const LOSS_LIMIT_PERCENT: u8 = 50;
}

/// The event that a drill simulates.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum DrillKind {
    /// A planned switchover.
    Switchover,
    /// A failure of this node.
    NodeFailure,
    /// The loss of this interface's link; `None` for the group's first interface.
    LinkFailure(Option<String>),
}

/// How an operator recovers from a lost quorum.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum QuorumRecovery {
    /// Force a quorum, provided that the peer is unreachable on all paths.
    ForceQuorum,
    /// Force a quorum even if the peer is reachable.
    ForceQuorumDespitePeer,
    /// Unfreeze a frozen node. The operator confirms that the peer is off.
    Unfreeze,
}

/// Why the node failed or refused a request.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum ApiError {
    /// The subsystem that handles the request has stopped or was never started.
    #[error("the {part} is not running")]
    NotRunning {
        /// The name of the subsystem, such as `control group`.
        part: &'static str,
    },
    /// The subsystem that handles the request did not reply in time.
    #[error("the {part} did not answer within {waited:?}")]
    TimedOut {
        /// The name of the subsystem.
        part: &'static str,
        /// The timeout that expired.
        waited: Duration,
    },
    /// The requested data does not exist on this node yet.
    #[error("there is no {missing} on this node yet")]
    NotYetAvailable {
        /// The name of the missing data, such as `committed configuration`.
        missing: &'static str,
    },
    /// The node rejected the request.
    #[error("{reason}")]
    Refused {
        /// The reason, and what to do instead.
        reason: String,
    },
    /// Authentication or authorization failed.
    #[error("{reason}")]
    Denied {
        /// The reason for the denial.
        reason: String,
    },
    /// The request was attempted, and may have taken effect or may still do so.
    #[error("{reason}")]
    OutcomeUnknown {
        /// What happened, and how to check the outcome.
        reason: String,
    },
    /// The request may disrupt traffic or lose changes, so it requires `force`.
    #[error("{reason}")]
    NeedsForce {
        /// The explanation of the risk.
        reason: String,
    },
}
