//! Inputs to the HA verdict: the state reported by the nodes and the witness.

use core::time::Duration;

use serde::{Deserialize, Serialize};
use types::{Epoch, Name, Revision};

use super::{GroupFacts, Outdated, RoutingFault};
use crate::measured::{LinkFault, LinkFaultKind, Measurements, ServiceFault};
use crate::readiness::NodeRole;

/// Whether a Raft group can commit, as one member sees it.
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

/// The state that one node reports.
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
    /// Those of them on which hosts or the other node answer it.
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
    pub routing: Vec<RoutingFault>,
    /// Sent as extensions of the status message.
    #[serde(skip)]
    pub traffic: TrafficFaults,
}

impl NodeFacts {
    /// Its failed services.
    pub fn service_faults(&self) -> impl Iterator<Item = &ServiceFault> {
        self.traffic.measured.iter().flat_map(|it| &it.services)
    }

    pub(crate) fn link_faults(&self) -> impl Iterator<Item = &LinkFault> {
        self.traffic.measured.iter().flat_map(|it| &it.links)
    }

    /// The links with a network that only the other node reaches.
    pub fn isolated(&self) -> impl Iterator<Item = &LinkFault> {
        self.link_faults()
            .filter(|it| it.kind == LinkFaultKind::Isolated)
    }

    pub(crate) fn is_isolated_on(&self, link: &Name) -> bool {
        self.isolated().any(|it| it.link == *link)
    }
}

/// Faults that make a node drop traffic which policy allows.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct TrafficFaults {
    /// New sessions find no source NAT port.
    pub nat_exhausted: bool,
    /// New sessions find no room in the table.
    pub table_full: bool,
    /// The devices on which this standby's probes of the virtual MAC address are lost.
    pub virtual_mac_blocked: Option<String>,
    /// The services and routes without a live next hop.
    pub no_next_hop: Option<String>,
    /// The IDs of dead gateways and of service paths that fail their probes. The standby adopts them.
    pub failed_paths: Vec<u64>,
    /// The health of services and shared links; `None` from a release that does not measure it.
    pub measured: Option<Measurements>,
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

/// A maintenance window announced by an operator.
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

/// A standby that has not been active within the drill interval.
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
