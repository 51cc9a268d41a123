//! `authority router node`: one machine.

use std::net::IpAddr;

use types::Name;

use super::ChangeImpact::{Interface, Restart};
use super::authority::NAME;
use super::declare::{choice, flag, leaf, number};
use super::interface::DEVICE_INTERFACE;
use super::{DESCRIPTION, Kind, Leaf};
use crate::valid::DeviceInterface;
use crate::validate::view;

section! {
    /// One machine of a router.
    #[non_exhaustive]
    pub struct Node(block, node: &view::Node<'_>);

    /// One machine of the router; its node.toml has the same name.
    NODE = list("node") {
        NAME => name: Name;
        DESCRIPTION;
        /// Copies the other node's shared device-interfaces and session processor settings, except utility-ip-address,
        /// priority and unicast-peer. This node's own settings override the copy.
        MIRROR = leaf("mirror", Kind::Reference("node")).disturbs(Interface);
        /// What the node does: combo controls and forwards.
        ROLE = leaf("role", Kind::Only("combo")).default("combo").disturbs(Restart);
        /// Whether several processors share the sessions; false means one processor. Same on both nodes.
        USE_MULTIPLE_PROCESSORS = flag("session-setup-scaling").default("true");
        /// Whether the node derives the number of session processors from its cores. Same on both nodes.
        SESSION_PROCESSOR_MODE = choice::<ProcessorMode>("session-processor-mode").default("automatic");
        /// Number of session processors in manual mode, fewer than cores. Same on both nodes.
        SESSION_PROCESSOR_COUNT = number("session-processor-count", 1, 64);
        /// One of the kernel's addresses on this machine, where it serves the API and the web page; without it, it
        /// serves neither.
        API_ADDRESS = leaf("api-address", Kind::Address) => api_address: Option<IpAddr>;
        DEVICE_INTERFACE;
    }

    derived {
        /// How many session processors the node runs.
        session_processor_count: SessionProcessorCount = match block.get(&SESSION_PROCESSOR_MODE)? {
            _ if !block.get::<bool>(&USE_MULTIPLE_PROCESSORS)? => SessionProcessorCount::Manual(1),
            ProcessorMode::Automatic => SessionProcessorCount::Automatic,
            ProcessorMode::Manual => SessionProcessorCount::Manual(block.get(&SESSION_PROCESSOR_COUNT)?),
        };
        /// The node's ports; those with `enabled false` are left out.
        device_interfaces: Vec<DeviceInterface> = node.devices.iter()
            .map(|it| DeviceInterface::from_block(it.block, it))
            .collect::<Result<_, _>>()?;
        /// The Linux devices of the ports with `enabled false`, except host interfaces and devices that an enabled port
        /// uses.
        disabled_linux_devices: Vec<String> = node.disabled_linux_devices();
    }
}

keywords! {
    pub(crate) enum ProcessorMode {
        /// The node chooses the number of session processors.
        Automatic = "automatic",
        /// The configuration sets the number of session processors.
        Manual = "manual",
    }
}

/// The session processor settings, which must be equal on both nodes.
pub(crate) static SESSION_PROCESSOR_LEAVES: [&Leaf; 3] = [
    &USE_MULTIPLE_PROCESSORS,
    &SESSION_PROCESSOR_MODE,
    &SESSION_PROCESSOR_COUNT,
];

/// How many session processors a node runs.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum SessionProcessorCount {
    /// The node runs as many session processors as the machine's cores allow.
    Automatic,
    /// The node runs this many session processors; at least one.
    Manual(u8),
}
