//! The ordered actions and reports that a redundancy group emits.

use core::fmt;
use core::time::Duration;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use types::{Epoch, Instant, NodeId, Probe, SwitchoverReason};

use super::event::MemberId;
use crate::advert::Priority;

/// One effect. The list's order is part of its meaning: the gate closes or lingers before a priority 0 leaves,
/// and opens before the first advert and announcement do.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Action {
    /// Forward from now on, under this epoch.
    OpenGate(Epoch),
    /// Forward what still comes, until the gate closes or opens again, but let no switch look for the virtual routers here.
    Linger,
    /// Neither forward nor answer any more.
    CloseGate,
    /// Send one ADVERTISEMENT.
    Advertise {
        /// On whose device.
        member: MemberId,
        /// With which priority.
        priority: Priority,
    },
    /// Start the announcement schedule of a member's addresses (gratuitous ARP, unsolicited NA).
    Announce {
        /// Whose addresses.
        member: MemberId,
    },
    /// Send this conflict probe on every member that has a link.
    Probe(Probe),
    /// Send a heartbeat on every HA link without waiting for the next one's time.
    Heartbeat,
    /// Tell people and other parts of the node.
    Report(Report),
}

/// A notification for operators and other subsystems.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Report {
    /// The group's state changed.
    Transition(Transition),
    /// The peer is Active too, under a lower epoch.
    Conflict {
        /// Our epoch, which wins.
        ours: Epoch,
        /// The peer's.
        theirs: Epoch,
    },
    /// Both were Active because they had lost each other, and this node gives way: the transition follows.
    DualActive(DualActive),
    /// The peer has noticed and is Active no longer.
    ConflictOver,
    /// We stay Active and claim a newer epoch, because a higher one than ours had been used.
    EpochRaised {
        /// The epoch until now.
        from: Epoch,
        /// The epoch from now on.
        to: Epoch,
    },
    /// The role that we handed over has been taken.
    HandedOver {
        /// How long after we gave it away.
        after: Duration,
    },
    /// The peer says over the HA link that it is Active, but no member hears its adverts.
    AdvertsUnheard {
        /// The peer.
        peer: NodeId,
    },
}

/// A dual-active incident, reported once by the node that steps down.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct DualActive {
    /// What told it.
    pub found_by: DetectionSource,
    /// For how long this node had had the role without being in touch with the other one.
    pub at_most: Duration,
    /// When it gave way.
    pub ended_at: Instant,
}

/// How a node detected that its peer is also Active.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum DetectionSource {
    /// A heartbeat on an HA link.
    Heartbeat,
    /// An advertisement on a shared interface.
    Advertisement,
    /// Conflict probes alone, by ARP or Neighbor Discovery.
    Probe,
    /// The epoch that the cluster has on record, which may have come by the witness.
    Cluster,
}

impl fmt::Display for DualActive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let by = match self.found_by {
            DetectionSource::Heartbeat => "a heartbeat",
            DetectionSource::Advertisement => "an advertisement",
            DetectionSource::Probe => "a conflict probe",
            DetectionSource::Cluster => "the cluster's record",
        };
        let millis = self.at_most.as_micros().div_ceil(1_000);
        write!(
            f,
            "both nodes were active for at most {millis} ms, detected by {by}"
        )
    }
}

/// Name of a group's state.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub enum StateName {
    /// Not started or stopped.
    Initialize,
    /// Standby, ready.
    Backup,
    /// Forwarding.
    Active,
    /// A member's link is down.
    Fault,
}

impl StateName {
    /// The text that operators read.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Initialize => "initialize",
            Self::Backup => "backup",
            Self::Active => "active",
            Self::Fault => "fault",
        }
    }
}

impl fmt::Display for StateName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// A change of the group's state, for the log and for the failover timeline.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Transition {
    /// The state until now.
    pub from: StateName,
    /// The state from now on.
    pub to: StateName,
    /// The epoch that begins (to Active) or ends (from Active), else the highest one known.
    pub epoch: Epoch,
    /// Why.
    pub cause: Cause,
    /// When the Active router was last heard, by advert or heartbeat.
    pub last_heard_at: Option<Instant>,
    /// When the first evidence for the cause came in.
    pub detected_at: Instant,
    /// When the decision fell.
    pub decided_at: Instant,
}

/// Why a group's state changed.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub enum Cause {
    /// The node started.
    Startup,
    /// The node stops in order.
    Shutdown,
    /// `Active_Down_Timer` of every member ran out.
    ActiveDownTimer,
    /// The same where nobody had been Active, or nobody wanted the role that this node had given away.
    NobodyElse,
    /// Heartbeats and adverts of the Active peer stopped.
    PeerSilent,
    /// The Active router sent priority 0.
    PriorityZero,
    /// The Active peer said over an HA link that it gives way, and why if it does so in peace.
    PeerReleased(Option<SwitchoverReason>),
    /// A higher epoch than ours was claimed.
    HigherEpoch(Epoch),
    /// A router of a third party is better by the rules of VRRP.
    BetterRouter(IpAddr),
    /// The peer has more links, or its epoch is not known and it is better by priority and node number.
    BetterPeer(NodeId),
    /// A member's link went down.
    LinkDown(MemberId),
    /// The last link that was down came back.
    LinkRestored,
    /// The role was handed over.
    Release(SwitchoverReason),
}

impl Cause {
    /// Without its details, as monitoring systems read it.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Startup => "startup",
            Self::Shutdown => "shutdown",
            Self::ActiveDownTimer => "active_down_timer",
            Self::NobodyElse => "nobody_else",
            Self::PeerSilent => "peer_silent",
            Self::PriorityZero => "priority_zero",
            Self::PeerReleased(_) => "peer_released",
            Self::HigherEpoch(_) => "higher_epoch",
            Self::BetterRouter(_) | Self::BetterPeer(_) => "priority",
            Self::LinkDown(_) => "link_down",
            Self::LinkRestored => "link_restored",
            Self::Release(_) => "release",
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Startup => f.write_str("startup"),
            Self::Shutdown => f.write_str("shutdown"),
            Self::ActiveDownTimer => f.write_str("adverts of the active router stopped"),
            Self::NobodyElse => f.write_str("no other router is active"),
            Self::PeerSilent => f.write_str("heartbeats and adverts of the peer stopped"),
            Self::PriorityZero => f.write_str("the active router resigned"),
            Self::PeerReleased(parting) => {
                f.write_str("the peer stepped down")?;
                f.write_str(match parting {
                    None => "",
                    Some(SwitchoverReason::Order) => ": operator request",
                    Some(SwitchoverReason::Stop) => ": it is shutting down",
                    Some(SwitchoverReason::OutOfReach) => ": this node has better reachability",
                    Some(SwitchoverReason::Revert) => ": revert to this node",
                    Some(SwitchoverReason::Maintenance) => ": it is in maintenance",
                    Some(SwitchoverReason::Drill | SwitchoverReason::Recall) => " for a drill",
                    Some(SwitchoverReason::Apart) => {
                        ": the fabric is down and the first group is active here"
                    }
                })
            }
            Self::HigherEpoch(epoch) => write!(f, "epoch {epoch} is higher"),
            Self::BetterRouter(address) => write!(f, "router {address} is better"),
            Self::BetterPeer(node) => write!(f, "node {node} is better"),
            Self::LinkDown(member) => write!(f, "link of member {member} went down"),
            Self::LinkRestored => f.write_str("all links are back"),
            Self::Release(SwitchoverReason::Order) => f.write_str("released by an operator"),
            Self::Release(SwitchoverReason::Stop) => f.write_str("this node is shutting down"),
            Self::Release(SwitchoverReason::OutOfReach) => {
                f.write_str("the peer appears to have better reachability")
            }
            Self::Release(SwitchoverReason::Revert) => f.write_str("revert to the peer"),
            Self::Release(SwitchoverReason::Maintenance) => f.write_str("maintenance of this node"),
            Self::Release(SwitchoverReason::Drill | SwitchoverReason::Recall) => {
                f.write_str("a drill")
            }
            Self::Release(SwitchoverReason::Apart) => {
                f.write_str("the fabric is down and the peer has the first group")
            }
        }
    }
}
