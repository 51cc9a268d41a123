//! Inputs to the HA verdict: the state reported by the nodes and the witness.

use core::time::Duration;

use serde::{Deserialize, Serialize};
use types::{Epoch, Name, Revision};

use super::{GroupFacts, RestartReason, RoutingFault};
use crate::measured::{HealthMeasurements, LinkFault, LinkFaultKind, ServiceFault};
use crate::readiness::NodeRole;

/// Whether a Raft group can commit, as one member sees it.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Quorum {
    /// The group has a leader.
    Ok,
    /// The group has no leader.
    NoLeader,
    /// The group has stopped on this node.
    Stopped {
        /// Why the group stopped, with the path if the cause is a disk.
        why: String,
    },
}

/// One node's inputs to the HA verdict, which it also sends to its peer.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct NodeFacts {
    /// The node's name.
    pub name: String,
    /// The node's HA state.
    pub role: NodeRole,
    /// The epoch in which the node is active; `None` on standby.
    pub active: Option<Epoch>,
    /// The control group's quorum, as this node sees it.
    pub control: Quorum,
    /// The state group's quorum, as this node sees it.
    pub state: Quorum,
    /// The revision of the committed configuration.
    pub revision: Revision,
    /// The revision of the running configuration.
    pub running: Revision,
    /// Interfaces of the redundancy group that are down.
    pub interfaces_down: Vec<Name>,
    /// The devices on which the active node's advertisements do not arrive, although its heartbeats do.
    pub missing_adverts_on: Vec<Name>,
    /// The devices without advertisements on which hosts or the peer still reply to probes.
    pub filtered_adverts_on: Vec<Name>,
    /// The tracked neighbours that are unreachable or have only just recovered, each with its device.
    pub neighbors_lost: Vec<String>,
    /// The tracked conditions other than neighbours that fail or have only just recovered, such as `process dnsmasq`.
    pub conditions_failed: Vec<String>,
    /// One description for each other host or router that uses a virtual address or VRID.
    pub address_conflicts: Vec<String>,
    /// One description for each virtual address that is also configured in the node's kernel.
    pub kernel_addresses: Vec<String>,
    /// The interfaces without a usable device, each with the reason.
    pub out_of_service: Vec<String>,
    /// The configuration change that takes effect only after this node restarts, if any.
    pub needs_restart: Option<RestartReason>,
    /// Whether the node has all sessions and the configuration, regardless of its links.
    pub has_all_state: bool,
    /// The current replication lag, in whichever direction is slower.
    pub lag: Duration,
    /// The number of session changes waiting to be committed.
    pub pending: u64,
    /// The maximum number of pending session changes.
    pub capacity: u64,
    /// The node's generation of the state Raft group, which changes whenever the group starts with an empty log.
    pub generation: u64,
    /// The number of session changes from an earlier state generation that the node has yet to republish.
    pub republish_backlog: u64,
    /// The number of session changes dropped in the last minute.
    pub recently_refused: u64,
    /// The number of shards whose installed and committed tables differ.
    pub shards_different: u32,
    /// The time since all shards were last verified as equal.
    pub verified_ago: Option<Duration>,
    /// The state of the Raft store and its disk.
    pub storage: StorageFacts,
    /// Whether configurations that were superseded after a partition are waiting on the node, because the list of those
    /// saved for review is full.
    pub has_waiting_candidates: bool,
    /// The node's routing faults.
    pub routing: Vec<RoutingFault>,
    /// The node's traffic faults, which are sent as extensions of the status message.
    #[serde(skip)]
    pub traffic: TrafficFaults,
}

impl NodeFacts {
    /// The faults of the node's services.
    pub fn service_faults(&self) -> impl Iterator<Item = &ServiceFault> {
        self.traffic.measurements.iter().flat_map(|it| &it.services)
    }

    pub(crate) fn link_faults(&self) -> impl Iterator<Item = &LinkFault> {
        self.traffic.measurements.iter().flat_map(|it| &it.links)
    }

    /// The failed link checks of networks on which this node is isolated: hosts there reply only to its peer.
    pub fn links_where_only_peer_gets_replies(&self) -> impl Iterator<Item = &LinkFault> {
        self.link_faults()
            .filter(|it| it.kind == LinkFaultKind::Isolated)
    }

    pub(crate) fn only_peer_gets_replies_on(&self, link: &Name) -> bool {
        self.links_where_only_peer_gets_replies()
            .any(|it| it.link == *link)
    }
}

/// Faults that make a node drop traffic which policy allows.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct TrafficFaults {
    /// New sessions are refused because no source NAT port is free.
    pub nat_ports_exhausted: bool,
    /// New sessions are refused because the session table is full.
    pub session_table_full: bool,
    /// The devices on which this standby's probes of the virtual MAC address are lost.
    pub devices_blocking_virtual_mac: Option<String>,
    /// The services and routes without a live next hop.
    pub routes_without_next_hop: Option<String>,
    /// The IDs of dead gateways and of service paths that fail their probes. The standby copies the active node's.
    pub failed_paths: Vec<u64>,
    /// The health of services and shared links; `None` from a release that does not measure it.
    pub measurements: Option<HealthMeasurements>,
}

/// The state of a node's Raft store and its disk.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct StorageFacts {
    /// The free disk space in percent; `None` if unknown.
    pub free_percent: Option<u8>,
    /// Why the store cannot write, if it cannot.
    pub write_error: Option<String>,
    /// The paths of damaged stores that remain beside the current one, oldest first.
    pub damaged: Vec<String>,
}

/// One HA link, as this node sees it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct HaLinkFacts {
    /// The HA link's name.
    pub name: Name,
    /// Whether the peer's heartbeats arrive on this link.
    pub up: bool,
    /// Whether the peer reports that it receives this node's heartbeats on this link.
    pub peer_receives_heartbeats: bool,
    /// The percentage of the peer's recent heartbeats that were lost while the link was up.
    pub loss_percent: u8,
}

/// This node's view of its peer.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::struct_excessive_bools, reason = "independent observations")]
pub struct PeerFacts {
    /// The peer's name.
    pub name: String,
    /// Whether the peer's heartbeats arrive on any HA link.
    pub has_heartbeats: bool,
    /// Whether the peer responds to Raft although its heartbeats have been missing for a while.
    pub responds_to_raft: bool,
    /// The offset between the two wall clocks, accurate to a second or two.
    pub clock_offset: Duration,
    /// Whether datagrams that are not valid heartbeats of this pair arrive from the peer's address.
    pub sends_invalid_heartbeats: bool,
    /// The peer's epoch, if its heartbeats report it as active.
    pub active_epoch: Option<Epoch>,
    /// Whether the peer's heartbeats report it as a standby with a link down.
    pub has_link_down: bool,
    /// The peer's latest status report, unless it is too old.
    pub report: Option<NodeFacts>,
    /// The peer's running revision, if it has differed from this node's for longer than a commit takes.
    pub mismatched_config_revision: Option<Revision>,
}

/// This node's view of the witness.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct WitnessFacts {
    /// The witness's name.
    pub name: String,
    /// The time since the witness's last message; `None` if there was none.
    pub last_seen_ago: Option<Duration>,
    /// Whether the witness is a voter in both Raft groups.
    pub is_voter: bool,
    /// The fault that keeps the witness from taking part, if any.
    pub fault: Option<String>,
    /// The witness's round-trip time, if it is too long for an election.
    pub excessive_rtt: Option<Duration>,
}

/// A maintenance window announced by an operator.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Maintenance {
    /// The whole router is in maintenance mode, set in its configuration.
    Router,
    /// One node is in maintenance for a limited time.
    Node {
        /// The node's name.
        name: String,
        /// The remaining time of the maintenance window.
        remaining: Duration,
        /// The operator who started the maintenance.
        started_by: String,
        /// The reason that the operator gave; may be empty.
        reason: String,
    },
}

/// A standby that has not been active within the configured interval for drills (trial switchovers).
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct OverdueFailoverDrill {
    /// The standby node's name.
    pub name: String,
    /// The days since the node last became active or, if it never was, since the oldest recorded role change.
    pub days_inactive: u64,
    /// Whether the node has never been active in the recorded history.
    pub was_never_active: bool,
}

/// The inputs to the HA verdict: the state of both nodes, the witness and the HA links.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct PairFacts {
    /// The maintenance windows currently in effect.
    pub maintenance: Vec<Maintenance>,
    /// This node's own state.
    pub local: NodeFacts,
    /// The peer's state; `None` on a single-node router.
    pub peer: Option<PeerFacts>,
    /// The witness; `None` without one.
    pub witness: Option<WitnessFacts>,
    /// The HA links.
    pub links: Vec<HaLinkFacts>,
    /// Whether both nodes' committed tables match at the same log index; `None` until they have been compared.
    pub session_tables_match: Option<bool>,
    /// The names of configurations that were committed during a partition, then superseded and saved for review.
    pub superseded_config_names: Vec<Name>,
    /// The standby, if it has not been active within the drill interval.
    pub standby_overdue_for_drill: Option<OverdueFailoverDrill>,
    /// The name of each node whose last drill failed, with the drill's finding.
    pub failed_drills: Vec<(String, String)>,
    /// The redundancy groups, if there are several. In the other fields, active then means active for any group.
    pub groups: Vec<GroupFacts>,
    /// Whether packet forwarding over the HA links (the fabric) is down. It carries traffic between redundancy groups
    /// that are active on different nodes.
    pub is_ha_link_forwarding_down: bool,
    /// Whether advertisements for the virtual addresses arrive from another VRRP router.
    pub sees_other_vrrp_router: bool,
    /// Whether an outage has just ended, so that the status of a node may still lack the faults of its services.
    pub are_services_unchecked: bool,
}
