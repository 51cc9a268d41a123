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
pub(crate) use checks::WITNESS_SILENT;
pub use facts::{
    LinkFacts, Maintenance, NodeFacts, PairFacts, PeerFacts, Quorum, StorageFacts, TrafficFaults,
    Untried, WitnessFacts,
};
pub use groups::GroupFacts;
pub use routing::RoutingFault;

use core::fmt;

use serde::{Deserialize, Serialize};

/// The health of the pair, ordered by severity.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub enum Verdict {
    /// Either node may fail now, and no session is lost.
    Protected,
    /// A takeover would work, but not with everything, or one guard is missing.
    Degraded,
    /// Nobody could take over.
    Unprotected,
    /// Somebody works on this router and has said so: nothing of the above is news.
    Maintenance,
    /// Nothing can be agreed on: the configuration is read-only, sessions are not replicated.
    NoQuorum,
    /// Both nodes forward.
    SplitBrain,
}

impl Verdict {
    /// The word that commands print.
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

/// A health check.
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
    /// The other node is heard and says how it is.
    Peer,
    /// The node that is not active could take over.
    Standby,
    /// Every HA link works in both directions.
    HaLinks,
    /// The witness is heard.
    Witness,
    /// The interfaces of the redundancy group are up.
    Interfaces,
    /// Every interface has a network device that can be used.
    Devices,
    /// Tracked neighbours are reached.
    Neighbors,
    /// What is tracked of the nodes themselves is in order.
    Conditions,
    /// Nobody else says that it has the virtual addresses.
    Addresses,
    /// The committed configuration runs.
    Configuration,
    /// Committed session changes are applied in time, and new ones find room.
    Replication,
    /// No session change was given up lately.
    Refusals,
    /// The tables of the session processors hold what was agreed on.
    Drift,
    /// There is room on the disk.
    Storage,
    /// No configuration that was committed while the nodes were apart waits for somebody to read it.
    Candidates,
    /// The standby has had the role lately.
    Drill,
    /// The clocks of both nodes say the same.
    Clocks,
    /// The routing stack runs where it should and has converged, and the standby has what it has learnt.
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
    /// In their order.
    #[rustfmt::skip]
    pub const ALL: [Self; 27] = [
        Self::Maintenance, Self::Roles, Self::Quorum, Self::Groups, Self::Peer, Self::Standby, Self::HaLinks, Self::Witness,
        Self::Interfaces, Self::Devices, Self::Neighbors, Self::Conditions, Self::Addresses, Self::Configuration, Self::Replication, Self::Refusals,
        Self::Drift, Self::Storage, Self::Candidates, Self::Drill, Self::Clocks, Self::Routing,
        Self::NatPorts, Self::SessionTable, Self::NextHop, Self::VirtualMac, Self::Services,
    ];

    /// The word that commands print.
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

/// A check that failed.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Failed {
    /// Which.
    pub check: Check,
    /// What it alone makes of the pair.
    pub verdict: Verdict,
    /// What was found.
    pub found: String,
    /// What to do next.
    pub next_step: String,
    /// Nothing is lost for it if the role goes to the other node.
    pub may_go: bool,
    /// The alarm that reports it, if that is not named after the check.
    pub alarm: Option<String>,
}

/// A configuration change that takes effect only after a restart.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Outdated {
    /// The only redundancy group was renamed or removed. An older release also reports changed VRRP settings.
    Settings,
    /// The first redundancy group was added. An older release also reports added shared interfaces.
    Addresses,
    /// The list of several redundancy groups has changed.
    Groups,
}

/// Verdict and reasons.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Judgement {
    /// The word.
    pub verdict: Verdict,
    /// Why it is not better; the worst first.
    pub failed: Vec<Failed>,
}

impl Judgement {
    /// Whether somebody works on the router.
    pub fn is_maintenance(&self) -> bool {
        self.failed
            .iter()
            .any(|failed| failed.check == Check::Maintenance)
    }
}

/// Judges the facts. Total and pure.
pub fn judge(facts: &PairFacts) -> Judgement {
    let mut failed = checks::failed(facts);
    // Stable: checks of one severity stay in the order of the chain that a takeover needs.
    failed.sort_by_key(|check| core::cmp::Reverse(check.verdict));
    Judgement {
        verdict: failed
            .first()
            .map_or(Verdict::Protected, |worst| worst.verdict),
        failed,
    }
}

#[cfg(test)]
pub(crate) mod tests;
