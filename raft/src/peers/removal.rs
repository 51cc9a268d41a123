//! The reason for this member's removal, learned from the member list or a hello reply.

use raft_state::{MemberRemoval, RemovalCause};

/// How this member was removed. Removal is permanent; the machine must join again.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct RemovalNotice {
    /// The operator who removed the member; `None` if another machine replaced it.
    pub removed_by: Option<String>,
    /// The time of the removal, in seconds of Unix time.
    pub at_unix_s: u64,
}

impl From<&MemberRemoval> for RemovalNotice {
    fn from(removal: &MemberRemoval) -> Self {
        Self {
            removed_by: match &removal.cause {
                RemovalCause::Removed { requested_by } => Some(requested_by.clone()),
                RemovalCause::Replaced => None,
            },
            at_unix_s: removal.at_unix_s,
        }
    }
}

impl From<proto::raft::Dismissal> for RemovalNotice {
    fn from(message: proto::raft::Dismissal) -> Self {
        Self {
            removed_by: (!message.by.is_empty()).then_some(message.by),
            at_unix_s: message.at_unix_s,
        }
    }
}

impl From<RemovalNotice> for proto::raft::Dismissal {
    fn from(how: RemovalNotice) -> Self {
        Self {
            by: how.removed_by.unwrap_or_default(),
            at_unix_s: how.at_unix_s,
        }
    }
}
