//! The input events and configuration of a redundancy group.

use core::fmt;
use core::time::Duration;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use types::{Epoch, NodeId, PeerState, Probe, SwitchoverReason, Vrid};

use crate::advert::{Advert, Family, Priority};
use crate::timers::AdvertInterval;
use crate::tracking::PriorityPenalty;

/// A member's place in its group's plan.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct MemberId(pub u8);

impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// One virtual router of the group.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct MemberPlan {
    /// Which virtual router.
    pub vrid: Vrid,
    /// Of which family.
    pub family: Family,
    /// The source address of its advertisements. If that is unspecified, the member sends none and follows the group.
    pub source: IpAddr,
}

/// The configuration of a redundancy group.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct GroupPlan {
    /// This node.
    pub node: NodeId,
    /// Our weight in every member. No node of a pair is the owner: the addresses belong to both.
    pub priority: Priority,
    /// Whether a better priority takes the role from a living peer.
    pub preempt_mode: bool,
    /// Whether, of two Active nodes with one priority, the one stays that has run for longer.
    pub uptime_tiebreaker: bool,
    /// When this process began, in nanoseconds of Unix time.
    pub boot: u64,
    /// `Advertisement_Interval` of every member.
    pub interval: AdvertInterval,
    /// The virtual routers that share one fate.
    pub members: Vec<MemberPlan>,
    /// The peer's advert addresses, as far as the configuration knows them; more are learnt.
    pub peer_sources: Vec<IpAddr>,
    /// The highest epoch that this node remembers.
    pub initial_epoch: Epoch,
    /// How long after its start this node leaves the role to others.
    pub start_hold: Duration,
}

impl GroupPlan {
    /// Checks the plan, and enables preemption for an address owner (RFC 9568 §6.1).
    pub fn checked(mut self) -> Result<Self, InvalidGroup> {
        if self.members.is_empty() {
            return Err(InvalidGroup::NoMembers);
        }
        if self.priority == Priority::RELEASE {
            return Err(InvalidGroup::ReservedPriority(self.priority));
        }
        if self.members.len() > usize::from(u8::MAX) {
            return Err(InvalidGroup::TooManyMembers(self.members.len()));
        }
        self.preempt_mode |= self.priority == Priority::OWNER;
        Ok(self)
    }
}

/// Why no group can be made from a plan.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum InvalidGroup {
    /// A group without members has nothing to own.
    #[error("a redundancy group needs at least one virtual router")]
    NoMembers,
    /// More members than a [`MemberId`] can number.
    #[error("{0} virtual routers are more than a redundancy group can have (255)")]
    TooManyMembers(usize),
    /// 0 means something else on the wire.
    #[error("a redundancy group's priority is 1 to 255, not {0}")]
    ReservedPriority(Priority),
}

/// Whether a peer that was Active and now says this has left the addresses to us.
pub(super) const fn is_stepping_down(state: PeerState) -> bool {
    match state {
        PeerState::Initialize | PeerState::Fault | PeerState::Released => true,
        PeerState::Backup | PeerState::Active => false,
    }
}

/// A heartbeat's content, as far as the election reads it. We send the same about ourselves.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct PeerClaim {
    /// The sender.
    pub node: NodeId,
    /// Its role.
    pub state: PeerState,
    /// The epoch under which it is Active, else the highest that it has seen.
    pub epoch: Epoch,
    /// Its weight as configured.
    pub priority: Priority,
    /// What it does not reach takes from that: tracked neighbours their weight, a link [`LINK`](super::LINK).
    pub lost: u16,
    /// Why it has given the role away, if it has not had it since.
    pub parting: Option<SwitchoverReason>,
    /// Whether it hears our heartbeats, too.
    pub hears_us: bool,
    /// When its process began, in nanoseconds of Unix time.
    pub boot: u64,
}

/// An input to the group state machine.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Event {
    /// The process is ready; links that are up have been reported.
    Startup,
    /// The process ends in order.
    Shutdown,
    /// Time has passed and everything that had arrived by then has been handed over.
    Tick,
    /// A valid advert of another router reached a member.
    Heard {
        /// Where it came in.
        member: MemberId,
        /// What it says.
        advert: Advert,
    },
    /// A member's device has a carrier and is up.
    LinkUp(MemberId),
    /// A member's device lost its carrier or was taken down.
    LinkDown(MemberId),

    /// The advert addresses of the peer, learnt over an HA link.
    PeerSources(Vec<IpAddr>),
    /// A heartbeat came in.
    PeerHeartbeat(PeerClaim),
    /// No heartbeat on any HA link for the detection time.
    PeerSilent,
    /// The router has a second node from now on, or no longer.
    Paired(bool),
    /// A conflict probe for its address reached a member.
    Probed {
        /// Where it came in.
        member: MemberId,
        /// What it says.
        probe: Probe,
    },
    /// BFD (RFC 5882 §3) or liveness probes have lost the other router on a member's link, with this detection time.
    RouterSilent(MemberId, Duration),
    /// Somebody else (the cluster's log) knows of this epoch.
    SeenEpoch(Epoch),
    /// The cluster's log has this epoch, but its owner does not seem to run. An Active node claims a higher one.
    PastEpoch(Epoch),
    /// Another group of the router has got as far as this epoch. That moves nothing; the next claim is above it, so that the
    /// epochs of all groups tell in which order things happened.
    OtherGroupsEpoch(Epoch),
    /// The peer is to take over as if this node were dead.
    PlayDead,
    /// Links that are said to be down from now on are so for a drill, or no longer: packets still pass there.
    InjectedFault(bool),
    /// A role that was lent for a drill is wanted back now.
    Recall,
    /// The role is handed over.
    Release(SwitchoverReason),
    /// Tracked neighbours answer no longer, or again.
    Tracked(PriorityPenalty),
    /// Somebody works on this node, or no longer: the role had better be elsewhere.
    Maintenance(bool),
    /// Our own thread woke this much too late: its silence is not the peer's.
    Late(Duration),
}
