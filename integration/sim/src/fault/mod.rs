//! The faults that a run can inject.

mod plan;
mod scenario;

use core::fmt;

use types::NodeId;

pub use plan::Plan;
pub(crate) use scenario::{ELECTION, REIGN, laid_until};

use crate::clock::Millis;

/// Something that goes wrong.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Fault {
    /// Something of the links between members.
    Network(NetworkFault),
    /// A member loses its power, and gets it back after a while.
    Crash(NodeId, Millis),
    /// The same, at a moment at which its disk has something to lose.
    CrashUnsynced(NodeId, Millis),
    /// A member is shut down in order, and started again after a while.
    Stop(NodeId, Millis),
    /// A member loses its power and its disk, and comes back with an empty one.
    Replace(NodeId, Millis),
    /// A copy is taken of a member's disk.
    Copy(NodeId),
    /// A member loses its power, and comes back with that copy.
    PutBack {
        /// Whose disk.
        node: NodeId,
        /// For how long it has no power.
        down: Millis,
        /// Who has none when it comes back, and for how long.
        then: Option<(NodeId, Millis)>,
    },
    /// The leader is cut off until the witness votes for the other node; the witness crashes while that vote is not on its
    /// disk yet, and then the other node is cut off: does the witness follow the former leader again?
    LoseVote {
        /// How long the witness' disk takes at most.
        disk: Millis,
        /// For how long it has no power.
        down: Millis,
    },
    /// The leader crashes when entries have been missing on its disk for a while, which the other node
    /// never heard of: does anybody else count on them?
    LoseEntries {
        /// For how long they have been missing.
        after: Millis,
        /// For how long the leader has no power.
        down: Millis,
    },
    /// The leader hears the others and is not heard, until it is cut off; then an operator lets it go on alone, with whatever
    /// the others gave up: did they tell anybody that it is off the table?
    LoseAnswers {
        /// For how long it hears them.
        deaf: Millis,
    },
    /// Everybody loses power; the members get it back one after the other.
    PowerCut(Vec<(NodeId, Millis)>),
    /// A member does nothing for a while, and its clock has gone on.
    Stall(NodeId, Millis),
    /// A member's clock jumps ahead.
    Jump(NodeId, Millis),
    /// A member's disk takes up to that long for each sync.
    SlowDisk(NodeId, Millis),
    /// A member's disk takes no more writes.
    FullDisk(NodeId),
    /// A member's disk is quick and has room again.
    MendDisk(NodeId),
    /// Something beside the HA links.
    Site(SiteFault),
    /// An operator orders a node to go on alone, perhaps in error.
    Order(NodeId),
}

/// Something that goes wrong, or is well again, on the links between members.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum NetworkFault {
    /// Nobody hears one member, and it hears nobody.
    Isolate(NodeId),
    /// Two members do not hear each other.
    Part(NodeId, NodeId),
    /// One member does not hear the other, which hears it.
    Deafen {
        /// Who speaks in vain.
        from: NodeId,
        /// Who does not hear.
        to: NodeId,
    },
    /// Nobody hears anybody.
    PartAll,
    /// That many messages of a thousand are lost, on all links.
    Lose(u64),
    /// That many messages of a thousand are lost, in one direction.
    LoseOneWay {
        /// From here.
        from: NodeId,
        /// To there.
        to: NodeId,
        /// How many of a thousand.
        permille: u64,
    },
    /// Messages take up to that long, and overtake each other.
    Delay(Millis),
    /// That many messages of a thousand come twice.
    Duplicate(u64),
    /// The network is healthy again.
    Mend,
}

/// Something that goes wrong, or is well again, beside the HA links: what a node's evidence is about.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum SiteFault {
    /// The nodes hear each other nowhere any more, neither on HA links nor on a shared interface.
    Split,
    /// Advertisements on the shared interfaces are not heard.
    CutLan,
    /// No anchor answers a node.
    Offside(NodeId),
    /// Shared interfaces carry advertisements again, and anchors answer.
    Mend,
}

impl Fault {
    /// The same, at whoever `holder` says to be there now.
    pub(crate) fn at(&self, holder: impl Fn(NodeId) -> NodeId) -> Self {
        match self {
            Self::Network(fault) => Self::Network(fault.at(holder)),
            Self::Crash(node, down) => Self::Crash(holder(*node), *down),
            Self::CrashUnsynced(node, down) => Self::CrashUnsynced(holder(*node), *down),
            Self::Stop(node, down) => Self::Stop(holder(*node), *down),
            Self::Replace(node, down) => Self::Replace(holder(*node), *down),
            Self::Copy(node) => Self::Copy(holder(*node)),
            Self::PutBack { node, down, then } => Self::PutBack {
                node: holder(*node),
                down: *down,
                then: then.map(|(other, lasts)| (holder(other), lasts)),
            },
            Self::PowerCut(down) => {
                let down = down.iter().map(|(node, down)| (holder(*node), *down));
                Self::PowerCut(down.collect())
            }
            Self::Stall(node, time) => Self::Stall(holder(*node), *time),
            Self::Jump(node, time) => Self::Jump(holder(*node), *time),
            Self::SlowDisk(node, most) => Self::SlowDisk(holder(*node), *most),
            Self::FullDisk(node) => Self::FullDisk(holder(*node)),
            Self::MendDisk(node) => Self::MendDisk(holder(*node)),
            Self::Site(SiteFault::Offside(node)) => Self::Site(SiteFault::Offside(holder(*node))),
            Self::Order(node) => Self::Order(holder(*node)),
            Self::LoseVote { .. }
            | Self::LoseEntries { .. }
            | Self::LoseAnswers { .. }
            | Self::Site(_) => self.clone(),
        }
    }
}

impl NetworkFault {
    fn at(self, holder: impl Fn(NodeId) -> NodeId) -> Self {
        match self {
            Self::Isolate(node) => Self::Isolate(holder(node)),
            Self::Part(one, other) => Self::Part(holder(one), holder(other)),
            Self::Deafen { from, to } => Self::Deafen {
                from: holder(from),
                to: holder(to),
            },
            Self::LoseOneWay { from, to, permille } => Self::LoseOneWay {
                from: holder(from),
                to: holder(to),
                permille,
            },
            Self::PartAll | Self::Lose(_) | Self::Delay(_) | Self::Duplicate(_) | Self::Mend => {
                self
            }
        }
    }
}

impl fmt::Display for NetworkFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Isolate(node) => write!(f, "node {node} is isolated"),
            Self::Part(one, other) => write!(f, "nodes {one} and {other} are partitioned"),
            Self::Deafen { from, to } => {
                write!(f, "messages from node {from} to node {to} are dropped")
            }
            Self::PartAll => f.write_str("all members are partitioned"),
            Self::Lose(permille) => write!(f, "{permille} of 1000 messages are lost"),
            Self::LoseOneWay { from, to, permille } => {
                write!(
                    f,
                    "{permille} of 1000 messages from {from} to {to} are lost"
                )
            }
            Self::Delay(most) => write!(f, "messages take up to {} ms", most.0),
            Self::Duplicate(permille) => write!(f, "{permille} of 1000 messages are duplicated"),
            Self::Mend => f.write_str("the network is repaired"),
        }
    }
}

impl fmt::Display for SiteFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Split => f.write_str("all links between the nodes are down"),
            Self::CutLan => f.write_str("advertisements are dropped"),
            Self::Offside(node) => write!(f, "node {node} reaches no tie-breaker"),
            Self::Mend => f.write_str("advertisements and tie-breakers are restored"),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Network(fault) => fault.fmt(f),
            Self::Crash(node, down) => write!(f, "node {node} crashes for {} ms", down.0),
            Self::CrashUnsynced(node, down) => {
                write!(
                    f,
                    "node {node} will crash with unsynced writes for {} ms",
                    down.0
                )
            }
            Self::Stop(node, down) => write!(f, "node {node} is stopped for {} ms", down.0),
            Self::Replace(node, down) => {
                write!(f, "node {node} gets an empty disk within {} ms", down.0)
            }
            Self::Copy(node) => write!(f, "the disk of node {node} is copied"),
            Self::PutBack { node, down, .. } => {
                write!(
                    f,
                    "node {node} is restored from backup within {} ms",
                    down.0
                )
            }
            Self::LoseVote { .. } => f.write_str("the witness will lose a vote"),
            Self::LoseEntries { after, .. } => {
                write!(f, "the leader will lose entries of {} ms", after.0)
            }
            Self::LoseAnswers { deaf } => {
                write!(
                    f,
                    "the leader's messages will be dropped for {} ms before it is isolated",
                    deaf.0
                )
            }
            Self::PowerCut(_) => f.write_str("all members lose power"),
            Self::Stall(node, time) => write!(f, "node {node} stalls for {} ms", time.0),
            Self::Jump(node, time) => write!(f, "the clock of node {node} jumps {} ms", time.0),
            Self::SlowDisk(node, most) => {
                write!(f, "the disk of node {node} takes up to {} ms", most.0)
            }
            Self::FullDisk(node) => write!(f, "the disk of node {node} is full"),
            Self::MendDisk(node) => write!(f, "the disk of node {node} is repaired"),
            Self::Site(fault) => fault.fmt(f),
            Self::Order(node) => write!(f, "node {node} is requested to force quorum"),
        }
    }
}
