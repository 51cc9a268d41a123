//! Computes the health of the pair from the state of both nodes, and lists the failed checks.
//!
//! ```text
//! both nodes active ───────────────────────────────────────► split-brain
//! a group has no leader or has ended here ─────────────────► no-quorum
//! maintenance ─────────────────────────────────────────────► maintenance
//! no standby that could take over, or no node active ──────► unprotected
//! any other check failed: a takeover would lose something,
//! or what guards against the next failure is reduced ──────► degraded
//! none ────────────────────────────────────────────────────► protected
//! ```
//!
//! [`crate::readiness`] covers a single node.

mod checks;
mod facts;
mod groups;
mod routing;

pub use checks::DISK_LOW_PERCENT;
pub(crate) use checks::WITNESS_UNREACHABLE_AFTER;
pub use facts::{
    HaLinkFacts, Maintenance, NodeFacts, OverdueFailoverDrill, PairFacts, PeerFacts, Quorum,
    StorageFacts, TrafficFaults, WitnessFacts,
};
pub use groups::GroupFacts;
pub use routing::RoutingFault;

use core::fmt;

use serde::{Deserialize, Serialize};

/// The health of the pair, ordered by severity.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub enum Verdict {
    /// Either node could fail now without losing a session.
    Protected,
    /// A takeover would work but lose something, or some redundancy is reduced.
    Degraded,
    /// No node could take over.
    Unprotected,
    /// An operator has declared maintenance, which overrides the less severe verdicts.
    Maintenance,
    /// A Raft group cannot commit: the configuration is read-only, or sessions are not replicated.
    NoQuorum,
    /// Both nodes are active for the same redundancy group.
    SplitBrain,
}

impl Verdict {
    /// The verdict's name in command output.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Protected => "protected",
            Self::Degraded => "degraded",
            Self::Unprotected => "unprotected",
            Self::NoQuorum => "no-quorum",
            Self::SplitBrain => "split-brain",
            Self::Maintenance => "maintenance",
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// A health check of the HA pair. Each variant describes the condition under which it passes.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Check {
    /// The router is not in maintenance mode.
    Maintenance,
    /// Exactly one node is active.
    Roles,
    /// Both Raft groups have a leader.
    Quorum,
    /// Both Raft groups run on both nodes.
    Groups,
    /// The peer's heartbeats and status reports arrive.
    Peer,
    /// The standby node is ready to take over.
    Standby,
    /// Every HA link works in both directions.
    HaLinks,
    /// The witness is reachable and votes.
    Witness,
    /// The interfaces of the redundancy group are up.
    Interfaces,
    /// Every interface has a network device that can be used.
    Devices,
    /// All tracked neighbours are reachable.
    Neighbors,
    /// All tracked local conditions, such as processes and interfaces, hold.
    Conditions,
    /// No other host or router uses the virtual addresses.
    Addresses,
    /// Both nodes run the committed configuration.
    Configuration,
    /// Committed session changes are applied in time, and the replication queue has capacity.
    Replication,
    /// No session change was dropped recently.
    Refusals,
    /// The session processors' tables match the committed table.
    Drift,
    /// The Raft store is undamaged, and its disk has free space.
    Storage,
    /// No configuration that was superseded after a partition awaits an operator's review.
    Candidates,
    /// The standby has been active within the interval for drills (trial switchovers), and its last drill did not fail.
    Drill,
    /// The wall clocks of both nodes agree.
    Clocks,
    /// The routing stack runs where it should and has converged, and the standby has the learned routes.
    Routing,
    /// No new session was refused lately for lack of a NAT port.
    NatPorts,
    /// No new session was refused lately because the table was full.
    SessionTable,
    /// Every service and static route has a live next hop.
    NextHop,
    /// Frames to each virtual MAC address reach the active node.
    VirtualMac,
    /// Every service works, on both nodes.
    Services,
}

impl Check {
    /// All checks, in declaration order.
    #[rustfmt::skip]
    pub const ALL: [Self; 27] = [
        Self::Maintenance, Self::Roles, Self::Quorum, Self::Groups, Self::Peer, Self::Standby, Self::HaLinks, Self::Witness,
        Self::Interfaces, Self::Devices, Self::Neighbors, Self::Conditions, Self::Addresses, Self::Configuration, Self::Replication, Self::Refusals,
        Self::Drift, Self::Storage, Self::Candidates, Self::Drill, Self::Clocks, Self::Routing,
        Self::NatPorts, Self::SessionTable, Self::NextHop, Self::VirtualMac, Self::Services,
    ];

    /// The check's name in command output.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Maintenance => "maintenance",
            Self::Roles => "roles",
            Self::Quorum => "quorum",
            Self::Groups => "groups",
            Self::Peer => "peer",
            Self::Standby => "standby",
            Self::HaLinks => "ha-links",
            Self::Witness => "witness",
            Self::Interfaces => "interfaces",
            Self::Devices => "devices",
            Self::Neighbors => "neighbors",
            Self::Conditions => "conditions",
            Self::Addresses => "addresses",
            Self::Configuration => "configuration",
            Self::Replication => "replication",
            Self::Refusals => "refusals",
            Self::Drift => "drift",
            Self::Storage => "storage",
            Self::Candidates => "candidates",
            Self::Drill => "drill",
            Self::Clocks => "clocks",
            Self::Routing => "routing",
            Self::NatPorts => "nat-ports",
            Self::SessionTable => "session-table",
            Self::NextHop => "next-hop",
            Self::VirtualMac => "virtual-mac",
            Self::Services => "services",
        }
    }
}

/// A failed health check, with its finding and advice.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct CheckFailure {
    /// The check that failed.
    pub check: Check,
    /// The verdict that this failure alone would cause.
    pub verdict: Verdict,
    /// A description of the problem for operators.
    pub found: String,
    /// What the operator should do next.
    pub next_step: String,
    /// Whether a switchover is safe despite this failure.
    pub allows_switchover: bool,
    /// The name of the alarm that reports this failure; `None` if the alarm is named after the check.
    pub alarm: Option<String>,
}

impl CheckFailure {
    /// Builds a check failure that blocks a switchover, and raises the alarm named after `check`.
    fn new(check: Check, verdict: Verdict, found: &str, next_step: &str) -> Self {
        Self {
            check,
            verdict,
            found: found.to_owned(),
            next_step: next_step.to_owned(),
            allows_switchover: false,
            alarm: None,
        }
    }

    fn degraded(check: Check, found: &str, next_step: &str) -> Self {
        Self::new(check, Verdict::Degraded, found, next_step)
    }

    fn unprotected(check: Check, found: &str, next_step: &str) -> Self {
        Self::new(check, Verdict::Unprotected, found, next_step)
    }
}

/// A configuration change that takes effect only after a restart.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum RestartReason {
    /// The only redundancy group was renamed or removed. An older release also uses this for changed VRRP settings.
    Settings,
    /// The first redundancy group was added. An older release also uses this for added shared interfaces.
    Addresses,
    /// The router has several redundancy groups, and their list has changed.
    Groups,
}

/// The HA verdict, with the failed checks that caused it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct VerdictReport {
    /// The overall health of the pair.
    pub verdict: Verdict,
    /// The failed checks, most severe first.
    pub failed: Vec<CheckFailure>,
}

impl VerdictReport {
    /// Whether the router or one of its nodes is in maintenance.
    pub fn reports_maintenance(&self) -> bool {
        self.failed.iter().any(|it| it.check == Check::Maintenance)
    }
}

/// Runs all health checks on `facts` and derives the HA verdict. It has no side effects and cannot fail.
pub fn evaluate_ha_health(facts: &PairFacts) -> VerdictReport {
    let mut failed = checks::run_all_checks(facts);
    // The sort is stable, so failures of equal severity stay in the order in which a takeover depends on them.
    failed.sort_by_key(|check| core::cmp::Reverse(check.verdict));
    let verdict = failed.first().map_or(Verdict::Protected, |it| it.verdict);
    VerdictReport { verdict, failed }
}

#[cfg(test)]
pub(crate) mod tests;
