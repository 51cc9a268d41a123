//! Limits shared between crates.

use std::time::Duration;

/// Longest configuration text, in bytes: it must fit into one message between members. What checks a
/// file says so before a cluster has to.
pub const MAX_CONFIGURATION_BYTES: usize = 4 << 20;

/// Most addresses at which a member is reached: those of its HA links, of which there are up to four, and ways
/// beside them, for a witness that is elsewhere.
pub const MAX_MEMBER_ADDRESSES: usize = 8;

/// Longest that a token is good, by which a machine becomes a member: who finds it later has nothing.
pub const MAX_TOKEN_LIFE: Duration = Duration::from_hours(7 * 24);
