//! Schema of the local conditions that a redundancy-group tracks.

use types::ClusterVersion;

use super::{Branch, ChangeImpact, Item, Kind, Leaf};

/// The priority penalty while a tracked interface or process is down.
pub static WEIGHT: Leaf = Leaf::new(
    "weight",
    Kind::number(1, 253),
    "Subtracted from the node's priority while the tracked object is down.",
)
.default("100")
.disturbs(ChangeImpact::Failover);

/// The priority penalty while a node lacks FRR or BGP routes.
pub static ROUTING_WEIGHT: Leaf = Leaf::new(
    "routing-weight",
    Kind::number(0, 253),
    "Subtracted from a node's priority while it lacks FRR for a configured protocol, or, with \
     'prefer both', has the routes of no BGP neighbor.",
)
.default("100")
.disturbs(ChangeImpact::Failover);

/// The priority penalty until the standby has all sessions.
pub static SESSIONS_WEIGHT: Leaf = Leaf::new(
    "sessions-weight",
    Kind::number(0, 253),
    "Subtracted from the standby's priority until it is verified to have all sessions, which delays \
     preemption until then.",
)
.default("0")
.disturbs(ChangeImpact::Failover);

/// Key of a tracked interface: the node.
pub static TRACKED_NODE: Leaf = Leaf::new(
    "node",
    Kind::Reference("node"),
    "The node that has the device-interface.",
)
.disturbs(ChangeImpact::Failover);

/// Key of a tracked interface: the device-interface.
pub static TRACKED_DEVICE: Leaf = Leaf::new(
    "device-id",
    Kind::Reference("device-interface"),
    "The device-interface on that node, which is not shared.",
)
.disturbs(ChangeImpact::Failover);

/// A tracked interface that belongs to only one node.
pub static TRACK_INTERFACE: Branch = Branch {
    name: "track-interface",
    keys: &[&TRACKED_NODE, &TRACKED_DEVICE],
    items: &[Item::Leaf(&super::DESCRIPTION), Item::Leaf(&WEIGHT)],
    since: ClusterVersion::V13,
    help: "An unshared interface, such as an uplink; the node's priority is reduced while its link is down.",
};

/// Key of a tracked process.
pub static PROCESS_NAME: Leaf = Leaf::new(
    "name",
    Kind::DottedName,
    "As 'ps -e' prints it; the first 15 characters count.",
)
.disturbs(ChangeImpact::Failover);

/// A tracked process, whose absence lowers the node's priority.
pub static TRACK_PROCESS: Branch = Branch {
    name: "track-process",
    keys: &[&PROCESS_NAME],
    items: &[Item::Leaf(&super::DESCRIPTION), Item::Leaf(&WEIGHT)],
    since: ClusterVersion::V13,
    help: "A process required on the active node; a node's priority is reduced while it is absent or stopped.",
};
