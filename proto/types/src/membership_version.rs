//! The membership version, which orders member lists.

use core::fmt;
use core::str::FromStr;

/// The position in the control group's Raft log at which a member list was committed. An earlier list never overrides
/// a later one, so replaying the log cannot roll the membership back.
///
/// The version does not include the ID of the node that started the cluster generation. A new generation continues the
/// log index of the previous one, so if two nodes start a generation concurrently, the higher index wins.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct MembershipVersion {
    /// The cluster generation, which each forced quorum increases; 0 for a member list that was never committed.
    pub generation: u64,
    /// The index of the log entry that committed the member list.
    pub index: u64,
}

impl MembershipVersion {
    /// Whether the member list was committed by the control group.
    pub const fn is_committed(self) -> bool {
        self.generation != 0
    }
}

/// Formats the version as `generation/index`, as in `node.toml`.
impl fmt::Display for MembershipVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.generation, self.index)
    }
}

/// The text is not a membership version of the form `generation/index`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct InvalidMembershipVersion;

impl FromStr for MembershipVersion {
    type Err = InvalidMembershipVersion;

    fn from_str(text: &str) -> Result<Self, InvalidMembershipVersion> {
        let (generation, index) = text.split_once('/').ok_or(InvalidMembershipVersion)?;
        let number = |digits: &str| digits.parse().map_err(|_| InvalidMembershipVersion);
        Ok(Self {
            generation: number(generation)?,
            index: number(index)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn membership_versions_order_by_generation_before_index() {
        let membership_version = |generation, index| MembershipVersion { generation, index };
        assert!(membership_version(2, 1) > membership_version(1, 900));
        assert!(membership_version(1, 901) > membership_version(1, 900));
        assert!(membership_version(1, 0) > MembershipVersion::default());
        assert!(!MembershipVersion::default().is_committed());
    }

    #[test]
    fn membership_version_round_trips_through_text() {
        let membership_version = MembershipVersion {
            generation: 3,
            index: 57,
        };
        assert_eq!(
            membership_version.to_string().parse(),
            Ok(membership_version)
        );
        for wrong in ["", "3", "3/", "/57", "3/57/1", "-3/57", "a/b"] {
            assert_eq!(
                wrong.parse::<MembershipVersion>(),
                Err(InvalidMembershipVersion),
                "{wrong}"
            );
        }
    }
}
