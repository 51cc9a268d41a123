//! Schema of the local conditions that a redundancy-group tracks.

use super::{Branch, DESCRIPTION, Item, Kind, Leaf};

/// The priority penalty while a tracked interface or process is down.
pub static PRIORITY_PENALTY: Leaf = Leaf::new_causing_failover(
    "weight",
    Kind::number(1, 253),
    "Subtracted from the node's priority while the tracked object is down.",
)
.default("100");

/// The priority penalty while a node lacks FRR or BGP routes.
pub static ROUTING_DOWN_PENALTY: Leaf = Leaf::new_causing_failover(
    "routing-weight",
    Kind::number(0, 253),
    "Subtracted from a node's priority while it lacks FRR for a configured protocol, or, with \
     'prefer both', has the routes of no BGP neighbor.",
)
.default("100");

/// The priority penalty that applies to the standby until it has all sessions.
pub static UNSYNCED_SESSIONS_PENALTY: Leaf = Leaf::new_causing_failover(
    "sessions-weight",
    Kind::number(0, 253),
    "Subtracted from the standby's priority until it is verified to have all sessions, which delays \
     preemption until then.",
)
.default("0");

/// First key of a `track-interface` entry: the node that has the interface.
pub static TRACKED_NODE: Leaf = Leaf::new_causing_failover(
    "node",
    Kind::Reference("node"),
    "The node that has the device-interface.",
);

/// Second key of a `track-interface` entry: the name of the device-interface.
pub static TRACKED_DEVICE: Leaf = Leaf::new_causing_failover(
    "device-id",
    Kind::Reference("device-interface"),
    "The device-interface on that node, which is not shared.",
);

/// A tracked interface that belongs to only one node.
pub static TRACK_INTERFACE: Branch = Branch::list(
    "track-interface",
    &[&TRACKED_NODE, &TRACKED_DEVICE],
    &[Item::Leaf(&DESCRIPTION), Item::Leaf(&PRIORITY_PENALTY)],
    "An unshared interface, such as an uplink; the node's priority is reduced while its link is down.",
);

/// Key of a `track-process` entry: the process name.
pub static PROCESS_NAME: Leaf = Leaf::new_causing_failover(
    "name",
    Kind::DottedName,
    "As 'ps -e' prints it; the first 15 characters count.",
);

/// A tracked process, whose absence lowers the node's priority.
pub static TRACK_PROCESS: Branch = Branch::list(
    "track-process",
    &[&PROCESS_NAME],
    &[Item::Leaf(&DESCRIPTION), Item::Leaf(&PRIORITY_PENALTY)],
    "A process required on the active node; a node's priority is reduced while it is absent or stopped.",
);
