//! The ordered actions and reports that a redundancy group emits.

use core::fmt;
use core::time::Duration;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use types::{ConflictProbe, Epoch, Instant, NodeId, SwitchoverReason};

use super::event::MemberId;
use crate::advert::Priority;

/// An effect that a redundancy group requests from its caller.
///
/// The order matters. Forwarding is disabled (the epoch fence closes) or starts draining before priority 0 is sent, and
/// is enabled before the first advertisement and announcement.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Action {
    /// Enable forwarding under this epoch, by opening the epoch fence (the switch that the data plane checks).
    OpenGate(Epoch),
    /// Keep forwarding until the epoch fence closes or reopens, but stop sending from the virtual MAC addresses, so
    /// that switches do not relearn them here.
    Drain,
    /// Close the epoch fence: stop forwarding, and stop answering for the virtual addresses.
    CloseGate,
    /// Send one ADVERTISEMENT.
    Advertise {
        /// The member on whose interface to send.
        member: MemberId,
        /// The priority to advertise.
        priority: Priority,
    },
    /// Start the announcement schedule of a member's addresses (gratuitous ARP, unsolicited NA).
    Announce {
        /// The member whose virtual addresses to announce.
        member: MemberId,
    },
    /// Send this dual-active conflict probe on every member that has a link.
    Probe(ConflictProbe),
    /// Send a heartbeat on every HA link now, ahead of the schedule.
    Heartbeat,
    /// Pass this report to the log and to other subsystems.
    Report(GroupReport),
}

/// A redundancy group's notification for operators and other subsystems.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum GroupReport {
    /// The group's state changed.
    Transition(Transition),
    /// The peer is Active too, under a lower epoch.
    Conflict {
        /// The local node's epoch, which is higher and wins the conflict.
        ours: Epoch,
        /// The peer's epoch, which is lower and loses the conflict.
        theirs: Epoch,
    },
    /// Both nodes were Active after losing contact, and this node steps down. A `Transition` report follows.
    DualActive(DualActive),
    /// The dual-active conflict has ended, because the peer has stepped down.
    ConflictOver,
    /// This node stays Active and claims a new epoch, because a higher epoch than its own had been used.
    EpochRaised {
        /// The previous epoch.
        from: Epoch,
        /// The newly claimed epoch.
        to: Epoch,
    },
    /// Another router has taken the active role that this node released.
    HandedOver {
        /// The time between the release and the takeover.
        after: Duration,
    },
    /// The peer's heartbeats report Active, but no member receives its advertisements.
    AdvertsUnheard {
        /// The peer's node ID.
        peer: NodeId,
    },
}

/// A dual-active incident, reported once by the node that steps down.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct DualActive {
    /// How the dual-active conflict was detected.
    pub found_by: DetectionSource,
    /// An upper bound on the dual-active time: how long this node was Active without contact with its peer.
    pub at_most: Duration,
    /// When this node stepped down, which ended the dual-active conflict.
    pub ended_at: Instant,
}

/// How a node detected that its peer is also Active.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum DetectionSource {
    /// A heartbeat on an HA link revealed the conflict.
    Heartbeat,
    /// A VRRP advertisement on a shared interface revealed the conflict.
    Advertisement,
    /// Only conflict probes, by ARP or Neighbor Discovery, revealed the conflict.
    Probe,
    /// A higher epoch recorded in the control group, which may have arrived through the witness.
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

/// The state of a redundancy group, without associated data.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub enum StateName {
    /// The redundancy group has not started, or has stopped.
    Initialize,
    /// On standby with all links up, ready to take over.
    Backup,
    /// Holding the active role and forwarding.
    Active,
    /// On standby with a member's link down.
    Fault,
}

impl StateName {
    /// The state's name in operator output.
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
    /// The previous state.
    pub from: StateName,
    /// The new state.
    pub to: StateName,
    /// The epoch that begins (to Active) or ends (from Active), else the highest one known.
    pub epoch: Epoch,
    /// The reason for the transition.
    pub cause: TransitionCause,
    /// When the last advertisement or heartbeat of the Active router was received.
    pub last_heard_at: Option<Instant>,
    /// When the cause of the transition was first detected.
    pub detected_at: Instant,
    /// When the transition was decided.
    pub decided_at: Instant,
}

/// Why a group's state changed.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub enum TransitionCause {
    /// The node started.
    Startup,
    /// The node is shutting down gracefully.
    Shutdown,
    /// `Active_Down_Timer` of every member ran out.
    ActiveDownTimer,
    /// The down timers expired, and either no router had been Active or none took the role that this node had released.
    NobodyElse,
    /// Heartbeats and advertisements of the Active peer stopped.
    PeerSilent,
    /// The Active router sent priority 0.
    PriorityZero,
    /// The Active peer reported in a heartbeat that it stepped down, with the reason if that was a planned switchover.
    PeerReleased(Option<SwitchoverReason>),
    /// Another node claimed this epoch, which is higher than the local one.
    HigherEpoch(Epoch),
    /// The third-party router with this address won the VRRP election.
    BetterRouter(IpAddr),
    /// The peer has more links, or its epoch is unknown and it wins by priority and node ID.
    BetterPeer(NodeId),
    /// A member's link went down.
    LinkDown(MemberId),
    /// The last link that was down came back.
    LinkRestored,
    /// This node released the active role in a switchover.
    Release(SwitchoverReason),
}

impl TransitionCause {
    /// A stable label for the cause, without its details, for monitoring systems.
    pub const fn label(self) -> &'static str {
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

impl fmt::Display for TransitionCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Startup => f.write_str("startup"),
            Self::Shutdown => f.write_str("shutdown"),
            Self::ActiveDownTimer => f.write_str("adverts of the active router stopped"),
            Self::NobodyElse => f.write_str("no other router is active"),
            Self::PeerSilent => f.write_str("heartbeats and adverts of the peer stopped"),
            Self::PriorityZero => f.write_str("the active router resigned"),
            Self::PeerReleased(reason) => {
                f.write_str("the peer stepped down")?;
                f.write_str(match reason {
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
