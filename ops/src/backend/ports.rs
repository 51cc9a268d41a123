//! The [`Node`] trait with its request and error types. The `node` crate implements it over channels to its
//! actors.

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use proto::Stamp;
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
pub type Answer<'a, T> = Pin<Box<dyn Future<Output = Result<T, ApiError>> + Send + 'a>>;

/// The fields common to all replies.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Header {
    /// The node's name.
    pub node: String,
    /// The router's name.
    pub router: String,
    /// Now, in milliseconds of Unix time.
    pub unix_ms: u64,
}

impl Header {
    pub(crate) fn stamp(&self) -> Stamp<'_> {
        Stamp {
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
    /// Who answers, and when.
    fn header(&self) -> Header;
    /// Role, readiness, HA links, past takeovers.
    fn ha(&self) -> Answer<'_, HaReply>;
    /// Equality of the session tables, and repairs.
    fn ha_drift(&self) -> Answer<'_, HaDriftReply>;
    /// HA links.
    fn ha_links(&self) -> Answer<'_, HaLinksReply>;
    /// What would happen if a part of the site failed now.
    fn ha_explain(&self) -> Answer<'_, HaExplainReply>;
    /// Who took the roles of the pair and who left them.
    fn ha_history(&self) -> Answer<'_, HaHistoryReply>;
    /// VRRP virtual routers.
    fn vrrp(&self) -> Answer<'_, VrrpReply>;
    /// Redundancy groups.
    fn redundancy_groups(&self) -> Answer<'_, RedundancyGroupsReply>;
    /// Network interfaces.
    fn interfaces(&self) -> Answer<'_, InterfacesReply>;
    /// Sessions that `filter` admits; [`crate::view::Selection`] makes the reply from records.
    fn sessions(&self, filter: SessionFilter) -> Answer<'_, SessionsReply>;
    /// Raft groups and their members.
    fn cluster(&self) -> Answer<'_, ClusterReply>;
    /// Routes that packets follow.
    fn fib(&self, filter: FibFilter) -> Answer<'_, FibReply>;
    /// Routes that this node knows of itself.
    fn rib(&self, filter: RibFilter) -> Answer<'_, RibReply>;
    /// The routing stack.
    fn routing(&self) -> Answer<'_, RoutingReply>;
    /// Resets the BGP session with `neighbor`, or all sessions. With `soft`, only refreshes their routes.
    fn clear_bgp(
        &self,
        neighbor: Option<std::net::IpAddr>,
        soft: bool,
        by: String,
    ) -> Answer<'_, proto::ops::ClearBgpReply>;
    /// Starts the routing stack anew, in the name of `by`.
    fn restart_routing(&self, by: String) -> Answer<'_, RestartRoutingReply>;
    /// Drop counters; [`crate::view::drops`] makes the reply from them.
    fn drops(&self) -> Answer<'_, DropsReply>;
    /// The running configuration as text, or the candidate of that name.
    fn config(&self, candidate: Option<String>) -> Answer<'_, ConfigReply>;
    /// Resolved neighbours; [`crate::view::neighbors`] makes the reply from records.
    fn neighbors(&self) -> Answer<'_, NeighborsReply>;
    /// IGMP and MLD memberships, PIM neighbours and multicast routes.
    fn multicast(&self) -> Answer<'_, proto::ops::MulticastReply>;
    /// DHCP servers, relay agents, clients and leases.
    fn dhcp(&self) -> Answer<'_, DhcpReply>;
    /// The paths to peers.
    fn peers(&self) -> Answer<'_, PeersReply>;
    /// The paths of service-routes.
    fn service_paths(&self) -> Answer<'_, proto::ops::ServicePathsReply>;
    /// Session processors.
    fn processors(&self) -> Answer<'_, ProcessorsReply>;
    /// Every figure of `family`; the server chooses among them.
    fn stats(&self, family: Family) -> Answer<'_, Vec<Stat>>;
    /// The machine, and what the node makes of it.
    fn platform(&self) -> Answer<'_, PlatformReply>;
    /// Which software runs, and since when.
    fn version(&self) -> Answer<'_, VersionReply>;
    /// Goes on without the other node, in the name of `by`.
    fn go_on(&self, order: QuorumRecovery, by: String) -> Answer<'_, LineageReply>;
    /// Gives the role to the other node, in the name of `by`.
    fn switch_over(&self, order: SwitchOver, by: String) -> Answer<'_, SwitchoverReply>;
    /// Begins or ends maintenance of this node, in the name of `by`.
    fn maintain(&self, order: Maintain, by: String) -> Answer<'_, MaintenanceReply>;
    /// Lends the role to the other node for a moment, in the name of `by`. Dropping the future changes nothing.
    fn drill(&self, order: Drill, by: String) -> Answer<'_, DrillReply>;
    /// Forgets the candidate `name`.
    fn drop_candidates(&self, names: Vec<String>) -> Answer<'_, DropCandidatesReply>;
    /// Makes `commit` the running configuration of the cluster, in the name of `by`. Dropping the future
    /// leaves open whether it is done.
    fn commit(&self, commit: Commit, by: String) -> Answer<'_, CommitConfigReply>;
    /// What operators may do about members; `None` where there are none.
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
    /// The past, the alarms and who may do what; `None` where nothing is kept and everybody may do everything.
    fn management_port(&self) -> Option<&dyn ManagementPort> {
        None
    }
}

/// A request to commit a configuration.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Commit {
    /// The whole tree in the operators' grammar; nobody has checked it yet.
    pub text: String,
    /// The revision that it was made from; without it, the newest one that the node knows of.
    pub base: Option<Revision>,
    /// Instead of the text: what ran so many commits before the base.
    pub rollback: Option<u32>,
    /// Instead of the text: lines that change the base.
    pub edits: Vec<String>,
    /// Why it is made; may be empty.
    pub comment: String,
    /// It is rolled back unless it is confirmed within this time.
    pub confirm_within: Option<Duration>,
    /// The other node is not asked whether it suits its machine.
    pub validate_local: bool,
    /// Only check it, and say what it would disturb.
    pub dry_run: bool,
    /// The only parts that its author may change, if there are such.
    pub resources: Option<Vec<String>>,
}

/// A request to move the active role to the peer.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct SwitchOver {
    /// Of this redundancy group; `None` for all that the node is active for.
    pub group: Option<String>,
    /// Only say what would come of it.
    pub dry_run: bool,
    /// Although something might be lost.
    pub force: bool,
}

/// A request to enter or leave maintenance mode.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Maintain {
    /// It begins.
    Begin {
        /// It ends by itself after this time.
        time: Duration,
        /// What for; may be empty.
        why: String,
        /// Although something might be lost, or nobody else could serve.
        force: bool,
    },
    /// It is done.
    End,
}

/// A request for a failover drill.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Drill {
    /// How.
    pub kind: DrillKind,
    /// With this redundancy group; `None` for the only one that the node is active for.
    pub group: Option<String>,
    /// It is aborted when an interface lacks more than so many of a hundred packets; 100 for never.
    pub loss_limit_percent: u8,
}

impl Drill {
    /// Traffic varies by itself: a node that cannot serve lacks far more.
    pub const LOSS_LIMIT_PERCENT: u8 = 50;
}

/// The event that a drill simulates.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum DrillKind {
    /// It is given.
    Switchover,
    /// As from a dead node.
    NodeFailure,
    /// As from a node that has lost the link of this interface; `None` for the group's first one.
    LinkFailure(Option<String>),
}

/// How an operator recovers from a lost quorum.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum QuorumRecovery {
    /// If the other node is not heard anywhere.
    Survive,
    /// Even if it is.
    SurviveForced,
    /// The node has frozen, and the operator confirms that the other one is off.
    Thaw,
}

/// Why the node failed or refused a request.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum ApiError {
    /// The actor that knows has ended or was never started.
    #[error("the {part} is not running")]
    NotRunning {
        /// The actor, such as `control group`.
        part: &'static str,
    },
    /// The actor that knows is too busy, or stuck.
    #[error("the {part} did not answer within {waited:?}")]
    Late {
        /// The actor.
        part: &'static str,
        /// How long it was given.
        waited: Duration,
    },
    /// What was asked for does not exist yet on this node.
    #[error("there is no {missing} on this node yet")]
    NotYet {
        /// Such as `committed configuration`.
        missing: &'static str,
    },
    /// The node will not do what it was told to.
    #[error("{reason}")]
    Refused {
        /// Why, and what to do instead.
        reason: String,
    },
    /// The caller is nobody, or may not.
    #[error("{reason}")]
    Denied {
        /// Which of the two.
        reason: String,
    },
    /// It was tried, and may be done now or later: nobody knows.
    #[error("{reason}")]
    OutcomeUnknown {
        /// What happened, and how to find out.
        reason: String,
    },
    /// The node will not do it without being forced, because it may disturb traffic or lose work.
    #[error("{reason}")]
    NeedsForce {
        /// What speaks against it.
        reason: String,
    },
}
