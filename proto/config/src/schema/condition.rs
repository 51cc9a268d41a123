//! Schema of the local conditions that a redundancy-group tracks.

use super::{Branch, DESCRIPTION, Item, Kind, Leaf};

/// The priority penalty while a tracked interface or process is down.
pub static WEIGHT: Leaf = Leaf::failover(
    "weight",
    Kind::number(1, 253),
    "Subtracted from the node's priority while the tracked object is down.",
)
.default("100");

/// The priority penalty while a node lacks FRR or BGP routes.
pub static ROUTING_WEIGHT: Leaf = Leaf::failover(
    "routing-weight",
    Kind::number(0, 253),
    "Subtracted from a node's priority while it lacks FRR for a configured protocol, or, with \
     'prefer both', has the routes of no BGP neighbor.",
)
.default("100");

/// The priority penalty until the standby has all sessions.
pub static SESSIONS_WEIGHT: Leaf = Leaf::failover(
    "sessions-weight",
    Kind::number(0, 253),
    "Subtracted from the standby's priority until it is verified to have all sessions, which delays \
     preemption until then.",
)
.default("0");

/// Key of a tracked interface: the node.
pub static TRACKED_NODE: Leaf = Leaf::failover(
    "node",
    Kind::Reference("node"),
    "The node that has the device-interface.",
);

/// Key of a tracked interface: the device-interface.
pub static TRACKED_DEVICE: Leaf = Leaf::failover(
    "device-id",
    Kind::Reference("device-interface"),
    "The device-interface on that node, which is not shared.",
);

/// A tracked interface that belongs to only one node.
pub static TRACK_INTERFACE: Branch = Branch::list(
    "track-interface",
    &[&TRACKED_NODE, &TRACKED_DEVICE],
    &[Item::Leaf(&DESCRIPTION), Item::Leaf(&WEIGHT)],
    "An unshared interface, such as an uplink; the node's priority is reduced while its link is down.",
);

/// Key of a tracked process.
pub static PROCESS_NAME: Leaf = Leaf::failover(
    "name",
    Kind::DottedName,
    "As 'ps -e' prints it; the first 15 characters count.",
);

/// A tracked process, whose absence lowers the node's priority.
pub static TRACK_PROCESS: Branch = Branch::list(
    "track-process",
    &[&PROCESS_NAME],
    &[Item::Leaf(&DESCRIPTION), Item::Leaf(&WEIGHT)],
    "A process required on the active node; a node's priority is reduced while it is absent or stopped.",
);
