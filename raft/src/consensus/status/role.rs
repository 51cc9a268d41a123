//! A member's role in a group.

/// A member's role in a Raft group.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum MemberRole {
    /// The member is a voter.
    Voter,
    /// The member is a voter, but reports that the group has stopped on it.
    Stopped,
    /// The member receives the log but does not vote yet.
    Learner,
    /// The member is not in the Raft membership, or only under a superseded incarnation.
    Absent,
}

impl MemberRole {
    /// The role's name in lower case, for display.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Voter => "voter",
            Self::Stopped => "stopped",
            Self::Learner => "learner",
            Self::Absent => "absent",
        }
    }
}
