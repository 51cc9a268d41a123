//! A member's role in a group.

/// A member's part in a group.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum MemberRole {
    /// Its vote counts.
    Voter,
    /// Its vote would count, and the group has ended there.
    Stopped,
    /// It catches up.
    Learner,
    /// It does not take part (yet, or any more).
    Absent,
}

impl MemberRole {
    /// The word for it.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Voter => "voter",
            Self::Stopped => "stopped",
            Self::Learner => "learner",
            Self::Absent => "absent",
        }
    }
}
