//! The health of a group on this member.

/// The health of a Raft group as seen by this member.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Health {
    /// The Raft group is starting: no instance of it runs on this member yet.
    Starting,
    /// This member is in contact with a leader, or is the leader and has a quorum.
    Ok,
    /// This member has no contact with a leader, or the leader cannot commit.
    NoQuorum,
    /// The group has stopped on this member. Holds the reason, including the path after a disk failure.
    Stopped(String),
}
