//! One word about the pair, computed from facts of both nodes, with every check that failed.
//!
//! ```text
//! both nodes active ───────────────────────────────────────► split-brain
//! a group has no leader or has ended here ─────────────────► no-quorum
//! maintenance ─────────────────────────────────────────────► maintenance
//! no standby that could take over, or nobody active ───────► unprotected
//! any other check failed: a takeover would lose something,
//! or what guards against the next failure is reduced ──────► degraded
//! none ────────────────────────────────────────────────────► protected
//! ```
//! [`crate::readiness`] says what one node is; this says what the site has.

mod checks;
mod groups;
mod routing;

pub use checks::DISK_LOW_PERCENT;
pub(crate) use checks::WITNESS_SILENT;
pub use groups::GroupFacts;
pub use routing::RoutingLack;

use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use types::{Epoch, Name, Revision};

use crate::readiness::NodeRole;

/// The word. The order is that of severity.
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

/// What is looked at.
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
}

impl Check {
    /// In their order.
    #[rustfmt::skip]
    pub const ALL: [Self; 22] = [
        Self::Maintenance, Self::Roles, Self::Quorum, Self::Groups, Self::Peer, Self::Standby, Self::HaLinks, Self::Witness,
        Self::Interfaces, Self::Devices, Self::Neighbors, Self::Conditions, Self::Addresses, Self::Configuration, Self::Replication, Self::Refusals,
        Self::Drift, Self::Storage, Self::Candidates, Self::Drill, Self::Clocks, Self::Routing,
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
}

/// What of the configuration a node does only when it has started again.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Outdated {
    /// Timers, priorities and the like of its virtual routers.
    Settings,
    /// Shared addresses of a family that an interface had none of.
    Addresses,
    /// Which interfaces move together.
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

/// Whether a Raft group can agree on something, as one member sees it.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Quorum {
    /// It has a leader.
    Ok,
    /// It has none.
    Lacking,
    /// It has ended on this node.
    Stopped {
        /// Why, with the path if a disk is to blame.
        why: String,
    },
}

/// One node about itself.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct NodeFacts {
    /// Its name.
    pub name: String,
    /// What it is, in one word.
    pub role: NodeRole,
    /// The epoch under which it forwards.
    pub active: Option<Epoch>,
    /// The control group.
    pub control: Quorum,
    /// The state group.
    pub state: Quorum,
    /// The committed configuration.
    pub revision: Revision,
    /// The running configuration.
    pub running: Revision,
    /// Interfaces of the redundancy group that are down.
    pub interfaces_down: Vec<Name>,
    /// Interfaces of it on which the active node's advertisements do not arrive, though its heartbeats do.
    pub interfaces_deaf: Vec<Name>,
    /// Those of them on which hosts answer it.
    pub interfaces_reached: Vec<Name>,
    /// Tracked neighbours that do not answer it, or not for long yet, each with the interface that leads there.
    pub neighbors_lost: Vec<String>,
    /// What else is tracked and not relied on, such as `process dnsmasq`.
    pub conditions_failed: Vec<String>,
    /// Who else says that it has a virtual address, or the same virtual router: a sentence for each.
    pub contested: Vec<String>,
    /// Virtual addresses that the kernel of its machine has as well, with what to do about each.
    pub kernel_addresses: Vec<String>,
    /// Interfaces without a device that can be used, each with the reason.
    pub out_of_service: Vec<String>,
    /// Its virtual routers are not all that the running configuration says.
    pub needs_start: Option<Outdated>,
    /// It has every session and the configuration, whatever links it lacks.
    pub holds_everything: bool,
    /// How late changes of either direction are now.
    pub lag: Duration,
    /// Session changes that wait to be agreed on.
    pub pending: u64,
    /// How many may wait.
    pub capacity: u64,
    /// Foundation of the state group that it takes part in.
    pub generation: u64,
    /// Session changes that it has still to tell this one, because an earlier one agreed on them.
    pub untold: u64,
    /// Session changes that were given up in the last minute.
    pub refused_lately: u64,
    /// Shards whose tables are known to differ.
    pub shards_different: u32,
    /// How long ago the tables were last verified as a whole.
    pub verified_ago: Option<Duration>,
    /// The disk under the store.
    pub storage: StorageFacts,
    /// Configurations of a lineage that lost wait there because the cluster has no room for them.
    pub keeps_candidates: bool,
    /// What its routing lacks.
    pub routing: Vec<RoutingLack>,
}

/// The disk under a node's store.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct StorageFacts {
    /// Space left on it; `None` when that is not known.
    pub free_percent: Option<u8>,
    /// Why nothing can be written now, if so.
    pub lacks_room: Option<String>,
    /// Stores that were damaged, and are still beside the new one; the latest last.
    pub damaged: Vec<String>,
}

/// One HA link, as this node sees it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct LinkFacts {
    /// Its name.
    pub name: Name,
    /// The peer is heard.
    pub up: bool,
    /// The peer says that it hears this node.
    pub peer_hears_us: bool,
    /// Of the peer's heartbeats that were sent while the link was up, how many in a hundred got lost lately.
    pub loses_percent: u8,
}

/// The other node, as this one knows it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct PeerFacts {
    /// Its name.
    pub name: String,
    /// It is heard on an HA link.
    pub heard: bool,
    /// It answers other members, heartbeats or not.
    pub answers: bool,
    /// Between its wall clock and this machine's, to a second or two.
    pub apart: Duration,
    /// Something arrives from where it is, and is no heartbeat of this pair.
    pub garbled: bool,
    /// The epoch that its heartbeats claim to forward under, while it is heard.
    pub active: Option<Epoch>,
    /// What it says of itself, unless that is too old.
    pub report: Option<NodeFacts>,
    /// The configuration that it runs, if that is another one than here, and has been for longer than a commit takes.
    pub runs_other: Option<Revision>,
}

/// The witness.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct WitnessFacts {
    /// Its name.
    pub name: String,
    /// How long ago it was heard; `None` for never.
    pub heard_ago: Option<Duration>,
    /// Its vote counts in both groups.
    pub votes: bool,
    /// Why it cannot take part.
    pub trouble: Option<String>,
    /// How long it needs for an answer, if that is too long for an election.
    pub too_far: Option<Duration>,
}

/// Work that somebody has announced.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Maintenance {
    /// On the whole router, by its configuration.
    Router,
    /// On one node, for a while.
    Node {
        /// Its name.
        name: String,
        /// How long it may still go on.
        left: Duration,
        /// Who works there.
        by: String,
        /// What for; may be empty.
        why: String,
    },
}

/// A standby that nobody has seen serve for longer than the configuration allows.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Untried {
    /// Its name.
    pub name: String,
    /// How many days ago it took the role last.
    pub days: u64,
    /// It never did since then, which is as far back as anybody knows.
    pub never: bool,
}

/// Everything that the verdict depends on.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct PairFacts {
    /// What somebody has said that they work on.
    pub maintenance: Vec<Maintenance>,
    /// This node.
    pub here: NodeFacts,
    /// The other node; `None` on a router of one.
    pub peer: Option<PeerFacts>,
    /// The witness; `None` without one.
    pub witness: Option<WitnessFacts>,
    /// The HA links.
    pub links: Vec<LinkFacts>,
    /// Whether both nodes agree on the same at the same place of the log; `None` while no place was
    /// seen on both.
    pub agrees: Option<bool>,
    /// Configurations that were committed in a generation that lost.
    pub candidates: Vec<Name>,
    /// The standby, if it has not had the role for too long.
    pub untried: Option<Untried>,
    /// Nodes whose last drill has failed, each with what was found.
    pub failed_drills: Vec<(String, String)>,
    /// The redundancy groups, where there are several. Then a node counts as active in the rest if it is for any.
    pub groups: Vec<GroupFacts>,
    /// Packets could not cross between the nodes, as they have to while such groups are apart.
    pub lacks_fabric: bool,
    /// A router that is not of this cluster is heard with the virtual addresses.
    pub hears_other_router: bool,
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
