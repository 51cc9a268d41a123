//! The faults that a run can inject.

mod plan;
mod scenario;

use core::fmt;

use types::NodeId;

pub use plan::FaultPlan;
pub(crate) use scenario::{
    TIME_FOR_LEADER_TO_COMMIT, WAIT_FOR_NEW_LEADER, fault_precondition_deadline,
};

use crate::clock::Millis;

/// A fault, or the repair of one, that the simulator injects.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Fault {
    /// A fault on the links between members.
    Network(NetworkFault),
    /// A member loses power for the given time.
    Crash(NodeId, Millis),
    /// Like `Crash`, but delayed until the member's disk has unsynced writes.
    CrashUnsynced(NodeId, Millis),
    /// A member shuts down cleanly and restarts after the given time.
    Stop(NodeId, Millis),
    /// A member loses power and restarts with an empty disk after the given time.
    ReplaceDisk(NodeId, Millis),
    /// A backup is taken of a member's disk.
    BackUpDisk(NodeId),
    /// A member loses power and restarts with its disk restored from the backup.
    RestoreDisk {
        /// The member whose disk is restored.
        node: NodeId,
        /// How long the member is without power.
        downtime: Millis,
        /// A second member that loses power when the restored member restarts, and its downtime.
        other_outage: Option<(NodeId, Millis)>,
    },
    /// Isolates the leader until the witness votes for the other node, crashes the witness before that vote is synced,
    /// then isolates the other node. Checks that the witness does not follow the former leader again.
    LoseVote {
        /// The maximum sync latency of the witness's disk.
        max_sync_latency: Millis,
        /// How long the witness is without power.
        downtime: Millis,
    },
    /// Crashes the leader while it has unsynced entries that the other node never received. Checks that no member
    /// relies on those entries.
    LoseEntries {
        /// How long the entries stay unsynced before the crash.
        crash_after: Millis,
        /// How long the leader is without power.
        downtime: Millis,
    },
    /// Drops the leader's outgoing messages, then isolates it and forces a quorum there. Checks that no client was sent
    /// a rejection for a proposal that the leader then commits.
    LoseReplies {
        /// How long the leader still receives messages while its own are dropped.
        drop_duration: Millis,
    },
    /// All members lose power, each for its given time.
    PowerCut(Vec<(NodeId, Millis)>),
    /// A member is paused for the given time while its clock keeps running.
    Stall(NodeId, Millis),
    /// A member's clock jumps ahead.
    ClockJump(NodeId, Millis),
    /// Each sync of a member's disk takes up to the given time.
    SlowDisk(NodeId, Millis),
    /// A member's disk is full and rejects writes.
    FullDisk(NodeId),
    /// A member's disk returns to normal latency and has free space again.
    RepairDisk(NodeId),
    /// A fault outside the HA links: in VRRP advertisements or in the reachability of tie-breakers.
    Site(VrrpOrTieBreakerFault),
    /// An operator forces a quorum on a node, possibly by mistake.
    ForceQuorum(NodeId),
}

/// A fault, or its repair, on the links between members.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum NetworkFault {
    /// One member is cut off from all others in both directions.
    Isolate(NodeId),
    /// Two members are partitioned from each other.
    Partition(NodeId, NodeId),
    /// Messages between two members are dropped in one direction only.
    BlockOneWay {
        /// The sender of the dropped messages.
        from: NodeId,
        /// The destination of the dropped messages.
        to: NodeId,
    },
    /// Every member is partitioned from every other.
    PartitionAll,
    /// Messages on all links are lost at the given rate per thousand.
    PacketLoss(u64),
    /// Messages in one direction between two members are lost at a given rate.
    OneWayLoss {
        /// The sender of the affected messages.
        from: NodeId,
        /// The destination of the affected messages.
        to: NodeId,
        /// The loss rate per thousand messages.
        permille: u64,
    },
    /// Messages are delayed by up to the given time, and may be reordered.
    Delay(Millis),
    /// Messages are duplicated at the given rate per thousand.
    Duplicate(u64),
    /// Clears all network faults.
    Repair,
}

/// A fault, or its repair, in the signals that a node uses to decide on a forced quorum: advertisements and
/// tie-breakers.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum VrrpOrTieBreakerFault {
    /// The nodes lose all contact, on the HA links and on the VRRP interfaces.
    SplitBrain,
    /// VRRP advertisements between the nodes are dropped.
    DropAdvertisements,
    /// A node cannot reach any tie-breaker (a host that it must reach to force a quorum).
    TieBreakersUnreachable(NodeId),
    /// Clears all site faults: VRRP advertisements are delivered and tie-breakers reply again.
    Repair,
}

impl Fault {
    /// Returns this fault with each member ID mapped through `holder`, so that it targets the replacement of a replaced
    /// member.
    pub(crate) fn map_members(&self, holder: impl Fn(NodeId) -> NodeId) -> Self {
        match self {
            Self::Network(fault) => Self::Network(fault.map_members(holder)),
            Self::Crash(node, downtime) => Self::Crash(holder(*node), *downtime),
            Self::CrashUnsynced(node, downtime) => Self::CrashUnsynced(holder(*node), *downtime),
            Self::Stop(node, downtime) => Self::Stop(holder(*node), *downtime),
            Self::ReplaceDisk(node, downtime) => Self::ReplaceDisk(holder(*node), *downtime),
            Self::BackUpDisk(node) => Self::BackUpDisk(holder(*node)),
            Self::RestoreDisk {
                node,
                downtime,
                other_outage,
            } => Self::RestoreDisk {
                node: holder(*node),
                downtime: *downtime,
                other_outage: other_outage.map(|(other, lasts)| (holder(other), lasts)),
            },
            Self::PowerCut(downtime) => {
                let downtime = downtime
                    .iter()
                    .map(|(node, downtime)| (holder(*node), *downtime));
                Self::PowerCut(downtime.collect())
            }
            Self::Stall(node, time) => Self::Stall(holder(*node), *time),
            Self::ClockJump(node, time) => Self::ClockJump(holder(*node), *time),
            Self::SlowDisk(node, most) => Self::SlowDisk(holder(*node), *most),
            Self::FullDisk(node) => Self::FullDisk(holder(*node)),
            Self::RepairDisk(node) => Self::RepairDisk(holder(*node)),
            Self::Site(VrrpOrTieBreakerFault::TieBreakersUnreachable(node)) => {
                Self::Site(VrrpOrTieBreakerFault::TieBreakersUnreachable(holder(*node)))
            }
            Self::ForceQuorum(node) => Self::ForceQuorum(holder(*node)),
            Self::LoseVote { .. }
            | Self::LoseEntries { .. }
            | Self::LoseReplies { .. }
            | Self::Site(_) => self.clone(),
        }
    }
}

impl NetworkFault {
    fn map_members(self, holder: impl Fn(NodeId) -> NodeId) -> Self {
        match self {
            Self::Isolate(node) => Self::Isolate(holder(node)),
            Self::Partition(one, other) => Self::Partition(holder(one), holder(other)),
            Self::BlockOneWay { from, to } => Self::BlockOneWay {
                from: holder(from),
                to: holder(to),
            },
            Self::OneWayLoss { from, to, permille } => Self::OneWayLoss {
                from: holder(from),
                to: holder(to),
                permille,
            },
            Self::PartitionAll
            | Self::PacketLoss(_)
            | Self::Delay(_)
            | Self::Duplicate(_)
            | Self::Repair => self,
        }
    }
}

impl fmt::Display for NetworkFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Isolate(node) => write!(f, "node {node} is isolated"),
            Self::Partition(one, other) => write!(f, "nodes {one} and {other} are partitioned"),
            Self::BlockOneWay { from, to } => {
                write!(f, "messages from node {from} to node {to} are dropped")
            }
            Self::PartitionAll => f.write_str("all members are partitioned"),
            Self::PacketLoss(permille) => write!(f, "{permille} of 1000 messages are lost"),
            Self::OneWayLoss { from, to, permille } => {
                write!(
                    f,
                    "{permille} of 1000 messages from {from} to {to} are lost"
                )
            }
            Self::Delay(most) => write!(f, "messages take up to {} ms", most.0),
            Self::Duplicate(permille) => write!(f, "{permille} of 1000 messages are duplicated"),
            Self::Repair => f.write_str("the network is repaired"),
        }
    }
}

impl fmt::Display for VrrpOrTieBreakerFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SplitBrain => f.write_str("all links between the nodes are down"),
            Self::DropAdvertisements => f.write_str("advertisements are dropped"),
            Self::TieBreakersUnreachable(node) => write!(f, "node {node} reaches no tie-breaker"),
            Self::Repair => f.write_str("advertisements and tie-breakers are restored"),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Network(fault) => fault.fmt(f),
            Self::Crash(node, downtime) => write!(f, "node {node} crashes for {} ms", downtime.0),
            Self::CrashUnsynced(node, downtime) => {
                write!(
                    f,
                    "node {node} will crash with unsynced writes for {} ms",
                    downtime.0
                )
            }
            Self::Stop(node, downtime) => write!(f, "node {node} is stopped for {} ms", downtime.0),
            Self::ReplaceDisk(node, downtime) => {
                write!(f, "node {node} gets an empty disk within {} ms", downtime.0)
            }
            Self::BackUpDisk(node) => write!(f, "the disk of node {node} is copied"),
            Self::RestoreDisk { node, downtime, .. } => {
                write!(
                    f,
                    "node {node} is restored from backup within {} ms",
                    downtime.0
                )
            }
            Self::LoseVote { .. } => f.write_str("the witness will lose a vote"),
            Self::LoseEntries { crash_after, .. } => {
                write!(f, "the leader will lose entries of {} ms", crash_after.0)
            }
            Self::LoseReplies { drop_duration } => {
                write!(
                    f,
                    "the leader's messages will be dropped for {} ms before it is isolated",
                    drop_duration.0
                )
            }
            Self::PowerCut(_) => f.write_str("all members lose power"),
            Self::Stall(node, time) => write!(f, "node {node} stalls for {} ms", time.0),
            Self::ClockJump(node, time) => {
                write!(f, "the clock of node {node} jumps {} ms", time.0)
            }
            Self::SlowDisk(node, most) => {
                write!(f, "the disk of node {node} takes up to {} ms", most.0)
            }
            Self::FullDisk(node) => write!(f, "the disk of node {node} is full"),
            Self::RepairDisk(node) => write!(f, "the disk of node {node} is repaired"),
            Self::Site(fault) => fault.fmt(f),
            Self::ForceQuorum(node) => write!(f, "node {node} is requested to force quorum"),
        }
    }
}
