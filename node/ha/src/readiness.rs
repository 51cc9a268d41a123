//! Computes a node's HA state and the reasons why it is not ready.
//!
//! ```text
//! no committed configuration ───────────────► joining
//! epoch fence open ─────────────────────────► active
//! an interface of the group is down ────────► failed
//! no peer, no leader ───────────────────────► isolated
//! state group not a voter yet, or behind ───► syncing
//! any other reason ─────────────────────────► standby-not-ready
//! none ─────────────────────────────────────► standby-ready
//! ```

use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use types::{Epoch, Name, Revision};

/// The largest replication lag at which a node still counts as ready.
pub const MAX_READY_REPLICATION_LAG: Duration = Duration::from_secs(1);

/// The HA state of a node, as shown to operators.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum NodeRole {
    /// No committed configuration has been seen yet.
    Joining,
    /// The session table is being filled from the cluster.
    Syncing,
    /// The node could take over now, with every committed session.
    StandbyReady,
    /// The node would take over, but lacks something that its readiness reasons name.
    StandbyNotReady,
    /// The node is forwarding traffic.
    Active,
    /// Neither the peer nor a Raft leader is reachable.
    Isolated,
    /// An interface of the redundancy group is down. The node would take over with the interfaces that are up.
    Failed,
}

impl NodeRole {
    /// The state's name in command output.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Joining => "joining",
            Self::Syncing => "syncing",
            Self::StandbyReady => "standby-ready",
            Self::StandbyNotReady => "standby-not-ready",
            Self::Active => "active",
            Self::Isolated => "isolated",
            Self::Failed => "failed",
        }
    }
}

impl fmt::Display for NodeRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The size of a session table, and an order-independent checksum of its sessions.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct TableSummary {
    /// Sessions in the table.
    pub sessions: u64,
    /// Sum of the sessions' hashes, modulo 2^64.
    pub checksum: u64,
}

/// The local view of one Raft group.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct RaftGroupFacts {
    /// Why the Raft group has stopped on this node, if it has.
    pub stop_reason: Option<String>,
    /// Whether the group has a known leader.
    pub has_leader: bool,
    /// Whether this node is a voter. A returning node is a learner first.
    pub is_voter: bool,
    /// How long committed entries have been waiting to be applied here.
    pub apply_lag: Duration,
}

/// The inputs from which a node's HA state and readiness are computed.
#[derive(Clone, Debug)]
pub struct ReadinessFacts {
    /// The revision of the committed configuration; zero before the first commit.
    pub committed_revision: Revision,
    /// The revision of the configuration that the data plane runs.
    pub running_revision: Revision,
    /// The epoch under which this node forwards; `None` on standby.
    pub active_epoch: Option<Epoch>,
    /// The number of redundancy groups for which this node is standby; 0 unless there are several groups.
    pub standby_redundancy_group_count: usize,
    /// Whether the peer's heartbeats have recently arrived on any HA link.
    pub is_peer_reachable: bool,
    /// The local status of the control group.
    pub control_raft_group: RaftGroupFacts,
    /// The local status of the state group.
    pub session_raft_group: RaftGroupFacts,
    /// Whether the state group was recreated and the peer is still republishing its sessions.
    pub is_peer_resending_sessions: bool,
    /// Whether heartbeats show the peer as active while its Raft messages, which carry its sessions, do not arrive.
    pub is_active_peer_unresponsive: bool,
    /// The remaining VRRP hold time after startup.
    pub remaining_vrrp_startup_delay: Duration,
    /// Interfaces of the redundancy group that are down.
    pub interfaces_down: Vec<Name>,
    /// A description of each service or VLAN that does not work on this node.
    pub local_faults: Vec<String>,
    /// Why the Raft store cannot write, if it cannot.
    pub storage_error: Option<String>,
    /// The committed session table, as applied on this node.
    pub committed_sessions: TableSummary,
    /// The sessions installed in this node's session processors.
    pub data_plane_sessions: TableSummary,
}

/// Why a node is not ready.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum NotReadyReason {
    /// No configuration has been committed yet.
    NoConfiguration,
    /// The data plane runs a different revision from the committed one.
    ConfigurationBehind {
        /// The revision of the committed configuration.
        committed: Revision,
        /// The revision of the configuration that the data plane runs.
        running: Revision,
    },
    /// The peer's heartbeats arrive on no HA link.
    PeerSilent,
    /// A Raft group has stopped on this node. Forwarding continues, but consensus does not.
    GroupStopped {
        /// The name of the Raft group: `control` or `state`.
        group: &'static str,
        /// Why the group stopped, with the path if the cause is a disk.
        why: String,
    },
    /// A Raft group has no leader.
    NoLeader {
        /// The name of the Raft group: `control` or `state`.
        group: &'static str,
    },
    /// The state group has not made this node a voter yet.
    NotYetVoter,
    /// Session replication lags by more than `MAX_READY_REPLICATION_LAG`.
    StateBehind {
        /// The replication lag, in milliseconds.
        lag_ms: u64,
    },
    /// The state group was recreated, and the peer has not finished republishing its sessions.
    PeerRepublishing,
    /// The active node's heartbeats arrive, but its sessions do not.
    SessionsNotArriving,
    /// The Raft store is waiting for disk space, so this node may be unable to vote.
    DiskFull {
        /// A description of the storage fault, with the path.
        why: String,
    },
    /// An interface of the redundancy group is down.
    InterfaceDown {
        /// The name of the interface.
        interface: Name,
    },
    /// The session processors' tables differ from the committed table.
    TablesDiffer {
        /// The number of committed sessions.
        committed: u64,
        /// The number of installed sessions.
        programmed: u64,
    },
    /// The node has just started, and does not take over until its hold time ends.
    StartHold,
    /// A service or VLAN does not work on this node.
    Unavailable {
        /// A description of the fault.
        what: String,
    },
}

impl fmt::Display for NotReadyReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoConfiguration => f.write_str("no configuration has been committed yet"),
            Self::ConfigurationBehind { committed, running } => {
                write!(
                    f,
                    "configuration {committed} is committed, {running} is running"
                )
            }
            Self::Unavailable { what } => f.write_str(what),
            Self::StartHold => f.write_str("the VRRP hold time after startup has not ended"),
            Self::PeerSilent => f.write_str("the peer is silent on every HA link"),
            Self::GroupStopped { group, why } => write!(
                f,
                "the {group} group has stopped here: {why}; fix the cause and restart the node"
            ),
            Self::NoLeader { group } => write!(f, "the {group} group has no leader"),
            Self::NotYetVoter => f.write_str("the state group has not made this node a voter yet"),
            Self::StateBehind { lag_ms } => write!(f, "replication is {lag_ms} ms behind"),
            Self::PeerRepublishing => f.write_str(
                "the state group was recreated and the peer is still republishing its sessions",
            ),
            Self::SessionsNotArriving => f.write_str(
                "heartbeats arrive from the active node but sessions do not: the cluster connection is down \
                 ('tandem show cluster')",
            ),
            Self::DiskFull { why } => {
                write!(f, "{why}; the node resumes automatically once it can write")
            }
            Self::InterfaceDown { interface } => write!(f, "interface {interface} is down"),
            Self::TablesDiffer { committed: agreed, programmed } => {
                write!(
                    f,
                    "{programmed} sessions are programmed, the cluster committed {agreed}"
                )
            }
        }
    }
}

/// A node's HA state, its readiness, and the reasons why it is not ready.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ReadinessAssessment {
    /// The node's HA state.
    pub role: NodeRole,
    /// Whether this node could take over, or continue, without losing anything.
    pub ready: bool,
    /// The reasons why the node is not ready; empty if it is.
    pub reasons: Vec<NotReadyReason>,
}

impl ReadinessAssessment {
    /// Whether the node has all sessions and the configuration, and lacks at most links or services.
    pub fn has_sessions_and_config(&self) -> bool {
        let keeps_state = |reason: &NotReadyReason| {
            matches!(
                reason,
                NotReadyReason::InterfaceDown { .. } | NotReadyReason::Unavailable { .. }
            )
        };
        self.reasons.iter().all(keeps_state)
    }
}

/// Computes the node's HA state and readiness from `facts`. It has no side effects and cannot fail.
pub fn assess_readiness(facts: &ReadinessFacts) -> ReadinessAssessment {
    let reasons = not_ready_reasons(facts);
    ReadinessAssessment {
        role: node_role(facts, &reasons),
        ready: reasons.is_empty(),
        reasons,
    }
}

fn not_ready_reasons(facts: &ReadinessFacts) -> Vec<NotReadyReason> {
    let mut reasons = Vec::new();
    if facts.committed_revision == Revision::default() {
        reasons.push(NotReadyReason::NoConfiguration);
    } else if facts.committed_revision != facts.running_revision {
        let (committed, running) = (facts.committed_revision, facts.running_revision);
        reasons.push(NotReadyReason::ConfigurationBehind { committed, running });
    }
    let down = facts.interfaces_down.iter().cloned();
    reasons.extend(down.map(|interface| NotReadyReason::InterfaceDown { interface }));
    let unavailable = facts.local_faults.iter().cloned();
    reasons.extend(unavailable.map(|what| NotReadyReason::Unavailable { what }));
    if !facts.is_peer_reachable {
        reasons.push(NotReadyReason::PeerSilent);
    }
    for (group, seen) in [
        ("control", &facts.control_raft_group),
        ("state", &facts.session_raft_group),
    ] {
        if let Some(why) = &seen.stop_reason {
            let why = why.clone();
            reasons.push(NotReadyReason::GroupStopped { group, why });
        } else if !seen.has_leader {
            reasons.push(NotReadyReason::NoLeader { group });
        }
    }
    if let Some(why) = &facts.storage_error {
        let why = why.clone();
        reasons.push(NotReadyReason::DiskFull { why });
    }
    if !facts.session_raft_group.is_voter {
        reasons.push(NotReadyReason::NotYetVoter);
    }
    if facts.session_raft_group.apply_lag > MAX_READY_REPLICATION_LAG {
        let lag_ms =
            u64::try_from(facts.session_raft_group.apply_lag.as_millis()).unwrap_or(u64::MAX);
        reasons.push(NotReadyReason::StateBehind { lag_ms });
    }
    let stands_by = facts.active_epoch.is_none() || facts.standby_redundancy_group_count > 0;
    if facts.active_epoch.is_none() && !facts.remaining_vrrp_startup_delay.is_zero() {
        reasons.push(NotReadyReason::StartHold);
    }
    if stands_by && facts.is_peer_resending_sessions {
        reasons.push(NotReadyReason::PeerRepublishing);
    }
    if stands_by && facts.is_active_peer_unresponsive {
        reasons.push(NotReadyReason::SessionsNotArriving);
    }
    // The active node's table is ahead of the log by its newest sessions, so only a standby's is compared.
    if facts.active_epoch.is_none() && facts.committed_sessions != facts.data_plane_sessions {
        reasons.push(NotReadyReason::TablesDiffer {
            committed: facts.committed_sessions.sessions,
            programmed: facts.data_plane_sessions.sessions,
        });
    }
    reasons
}

fn node_role(facts: &ReadinessFacts, reasons: &[NotReadyReason]) -> NodeRole {
    let syncing = |reason: &NotReadyReason| {
        matches!(
            reason,
            NotReadyReason::NotYetVoter
                | NotReadyReason::StateBehind { .. }
                | NotReadyReason::PeerRepublishing
        )
    };
    if facts.active_epoch.is_some() {
        NodeRole::Active
    } else if facts.committed_revision == Revision::default() {
        NodeRole::Joining
    } else if !facts.interfaces_down.is_empty() {
        NodeRole::Failed
    } else if !facts.is_peer_reachable && !facts.session_raft_group.has_leader {
        NodeRole::Isolated
    } else if reasons.iter().any(syncing) {
        NodeRole::Syncing
    } else if reasons.is_empty() {
        NodeRole::StandbyReady
    } else {
        NodeRole::StandbyNotReady
    }
}

#[cfg(test)]
mod tests;
