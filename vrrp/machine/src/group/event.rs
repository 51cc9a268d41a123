//! The input events and configuration of a redundancy group.

use core::fmt;
use core::time::Duration;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use types::{ConflictProbe, Epoch, NodeId, PeerState, SwitchoverReason, Vrid};

use crate::advert::{Advert, Family, Priority};
use crate::timers::AdvertInterval;
use crate::tracking::PriorityPenalty;

/// The index of a virtual router in its redundancy group's list of members.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct MemberId(pub u8);

impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The configuration of one virtual router in a redundancy group.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct MemberPlan {
    /// The virtual router ID.
    pub vrid: Vrid,
    /// The virtual router's address family.
    pub family: Family,
    /// The source address of the member's advertisements. If it is the unspecified address, the member sends none and
    /// follows the group's state.
    pub source: IpAddr,
}

/// The configuration of a redundancy group.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct GroupPlan {
    /// The local node's ID.
    pub node: NodeId,
    /// The local VRRP priority, shared by all members. Neither node of a pair is the address owner, because the
    /// addresses belong to both.
    pub priority: Priority,
    /// Whether a node with a higher priority takes the active role from a working peer.
    pub preempt_mode: bool,
    /// Whether the node with the longer uptime wins when two Active nodes have equal priority.
    pub uptime_tiebreaker: bool,
    /// Whether the configuration names a router outside the pair that has the same virtual addresses.
    pub has_other_router: bool,
    /// When this process started, in nanoseconds of Unix time.
    pub boot: u64,
    /// `Advertisement_Interval` of every member.
    pub interval: AdvertInterval,
    /// The virtual routers that fail over together.
    pub members: Vec<MemberPlan>,
    /// The configured source addresses of the peer's advertisements; more are learned at runtime.
    pub peer_sources: Vec<IpAddr>,
    /// The highest epoch that this node has stored from earlier runs.
    pub initial_epoch: Epoch,
    /// How long after startup this node waits before it may take over.
    pub start_hold: Duration,
}

impl GroupPlan {
    /// Validates the group's configuration, and enables preemption for an address owner (RFC 9568 §6.1).
    pub fn validated(mut self) -> Result<Self, InvalidGroup> {
        if self.members.is_empty() {
            return Err(InvalidGroup::NoMembers);
        }
        if self.priority == Priority::RELEASE_ACTIVE_ROLE {
            return Err(InvalidGroup::ReservedPriority(self.priority));
        }
        if self.members.len() > usize::from(u8::MAX) {
            return Err(InvalidGroup::TooManyMembers(self.members.len()));
        }
        self.preempt_mode |= self.priority == Priority::ADDRESS_OWNER;
        Ok(self)
    }
}

/// Why a redundancy group's configuration is invalid.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum InvalidGroup {
    /// The redundancy group has no virtual routers.
    #[error("a redundancy group needs at least one virtual router")]
    NoMembers,
    /// The group has more members than a [`MemberId`] can number.
    #[error("{0} virtual routers are more than a redundancy group can have (255)")]
    TooManyMembers(usize),
    /// The priority is 0, which is reserved for releasing the active role.
    #[error("a redundancy group's priority is 1 to 255, not {0}")]
    ReservedPriority(Priority),
}

/// Whether a formerly Active peer that now reports `state` has released the virtual addresses to this node.
pub(super) const fn has_given_up_active_role(state: PeerState) -> bool {
    match state {
        PeerState::Initialize | PeerState::Fault | PeerState::Released => true,
        PeerState::Backup | PeerState::Active => false,
    }
}

/// The fields of a heartbeat that the election uses; they describe the sending node.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct HeartbeatState {
    /// The sender's node ID.
    pub node: NodeId,
    /// The sender's state in the redundancy group.
    pub state: PeerState,
    /// The epoch under which the sender is Active, or else the highest that it has seen.
    pub epoch: Epoch,
    /// The sender's configured priority, without penalties.
    pub priority: Priority,
    /// The sender's total priority penalty: the weights of its lost tracked neighbours, plus
    /// [`LINK_DOWN_PENALTY`](super::LINK_DOWN_PENALTY) for each link that is down. The link count of an Active sender
    /// also encodes its [`Standing`](super::Standing).
    pub lost: u16,
    /// Why the sender released the active role, if it has not been Active since.
    pub parting: Option<SwitchoverReason>,
    /// Whether the sender receives the recipient's heartbeats.
    pub hears_us: bool,
    /// When the sender's process started, in nanoseconds of Unix time.
    pub boot: u64,
}

/// An input to the group state machine.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Event {
    /// Start the group. All links that are up must have been reported before.
    Startup,
    /// The process is shutting down gracefully.
    Shutdown,
    /// A timer event. All packets that arrived earlier must have been delivered first.
    Tick,
    /// A member received a valid advertisement from another router.
    Heard {
        /// The member that received the advertisement.
        member: MemberId,
        /// The received advertisement.
        advert: Advert,
    },
    /// A member's device has a carrier and is up.
    LinkUp(MemberId),
    /// A member's device lost its carrier or was taken down.
    LinkDown(MemberId),

    /// The source addresses of the peer's advertisements, learned over an HA link.
    PeerSources(Vec<IpAddr>),
    /// A heartbeat was received from the peer.
    PeerHeartbeat(HeartbeatState),
    /// No heartbeat has arrived on any HA link within the detection time.
    PeerSilent,
    /// The router has gained (`true`) or lost (`false`) its second node.
    Paired(bool),
    /// A member received a conflict probe for its virtual address.
    Probed {
        /// The member that received the probe.
        member: MemberId,
        /// The received probe.
        probe: ConflictProbe,
    },
    /// BFD (RFC 5882 §3) or liveness probes have lost the other router on a member's link, with this detection time.
    RouterSilent(MemberId, Duration),
    /// This epoch was seen in the control group's log.
    SeenEpoch(Epoch),
    /// The control group's log has this epoch, but the node that claimed it appears to be down. An Active node claims a
    /// higher one.
    PastEpoch(Epoch),
    /// Another redundancy group of the router has reached this epoch. The role does not change, but the next claim will
    /// be higher, so that epochs order events across all groups.
    OtherGroupsEpoch(Epoch),
    /// A link hello of the peer has arrived on a member's device.
    PeerOnLink(MemberId),
    /// The cluster connection shows that this peer has the active role.
    PeerServes(NodeId),
    /// The group's interfaces have accepted packets in the last second.
    SecondWithTraffic,
    /// Simulate a node failure for a drill (a failover test), so that the peer takes over.
    PlayDead,
    /// Starts (`true`) or ends fault injection: links reported down meanwhile are down only for a drill, and still
    /// carry packets.
    InjectedFault(bool),
    /// Request the active role back after a drill (a failover test).
    Recall,
    /// Release the active role in a switchover.
    Release(SwitchoverReason),
    /// The penalty for unreachable tracked neighbours has changed.
    Tracked(PriorityPenalty),
    /// Maintenance mode starts (`true`) or ends. During maintenance the peer is preferred for the active role.
    Maintenance(bool),
    /// The local thread woke up late by this duration, so missing advertisements do not indicate a peer failure.
    Late(Duration),
}
