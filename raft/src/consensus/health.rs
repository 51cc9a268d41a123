//! The health of a group on this member.

/// Whether a group runs on this member.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Health {
    /// Not yet: it is being started, or no generation was begun.
    Starting,
    /// A leader is heard, or leads here with a quorum.
    Ok,
    /// No leader is heard, or it leads here without a quorum.
    NoQuorum,
    /// It ended, with the reason (and the path, if a disk is to blame).
    Stopped(String),
}
