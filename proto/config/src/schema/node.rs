//! `authority router node`: one machine.

use super::authority::NAME;
use super::interface::DEVICE_INTERFACE;
use super::{Branch, ChangeImpact, DESCRIPTION, Item, Kind, Leaf};
use crate::keyword::{ProcessorMode, keywords};

/// The node's role; only `combo` (control and forwarding) is supported.
pub static ROLE: Leaf = Leaf::new(
    "role",
    Kind::Only("combo"),
    "What the node does: combo controls and forwards.",
)
.default("combo")
.change_impact(ChangeImpact::Restart);

/// Whether sessions are distributed over several session processors.
pub static USE_MULTIPLE_PROCESSORS: Leaf = Leaf::new(
    "session-setup-scaling",
    Kind::Flag,
    "Whether several processors share the sessions; false means one processor. Same on both nodes.",
)
.default("true");

/// Whether the number of session processors is automatic or configured.
pub static SESSION_PROCESSOR_MODE: Leaf = Leaf::new(
    "session-processor-mode",
    Kind::Choice(keywords::<ProcessorMode>),
    "Whether the node derives the number of session processors from its cores. Same on both nodes.",
)
.default("automatic");

/// The number of session processors in manual mode.
pub static SESSION_PROCESSOR_COUNT: Leaf = Leaf::new(
    "session-processor-count",
    Kind::number(1, 64),
    "Number of session processors in manual mode, fewer than cores. Same on both nodes.",
);

/// The session processor settings, which must be equal on both nodes.
pub(crate) static SESSION_PROCESSOR_LEAVES: [&Leaf; 3] = [
    &USE_MULTIPLE_PROCESSORS,
    &SESSION_PROCESSOR_MODE,
    &SESSION_PROCESSOR_COUNT,
];

/// The node whose shared interfaces this node copies.
pub static MIRROR: Leaf = Leaf::new_affecting_interface(
    "mirror",
    Kind::Reference("node"),
    "Copies the other node's shared device-interfaces and session processor settings, except utility-ip-address, priority and unicast-peer. This node's own settings override the copy.",
);

/// A `node` entry: one machine of a router, with its device-interfaces.
pub static NODE: Branch = Branch::list(
    "node",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&MIRROR),
        Item::Leaf(&ROLE),
        Item::Leaf(&USE_MULTIPLE_PROCESSORS),
        Item::Leaf(&SESSION_PROCESSOR_MODE),
        Item::Leaf(&SESSION_PROCESSOR_COUNT),
        Item::Leaf(&super::api::API_ADDRESS),
        Item::Branch(&DEVICE_INTERFACE),
    ],
    "One machine of the router; its node.toml has the same name.",
);
