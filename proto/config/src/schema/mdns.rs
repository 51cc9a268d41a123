//! Schema of the mDNS relay.

use super::{Kind, Leaf};

/// The relay groups of a network-interface.
pub static MDNS_RELAY: Leaf = Leaf::new_affecting_sessions(
    "mdns-relay",
    Kind::Name,
    "A name of your choice; mDNS is relayed between the interfaces that have the same one.",
)
.with_multiple_values();
