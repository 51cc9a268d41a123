//! Limits shared between crates.

use std::time::Duration;

/// The maximum size of a configuration text, in bytes, so that it fits into one message between members. Offline checks
/// of a file enforce it too.
pub const MAX_CONFIGURATION_BYTES: usize = 4 << 20;

/// The maximum number of addresses of a member: up to four on HA links, plus others for reaching a remote witness.
pub const MAX_ADDRESSES_PER_MEMBER: usize = 8;
/// The maximum number of heartbeat links between the two nodes.
pub const MAX_HA_LINKS: usize = 4;

/// The maximum validity period of a join token, which limits the use of a leaked one.
pub const MAX_JOIN_TOKEN_TTL: Duration = Duration::from_hours(7 * 24);
