//! The faults, and the words by which the status must name each of them.

use lab::topology::Side;

use super::layout::{HA, LAN, Layout};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Fault {
    Node(Side, NodeFault),
    /// A fault of the provider on this device.
    Provider(&'static str, ProviderFault),
    /// Both nodes lose the carrier of every shared device.
    SwitchOff {
        with_ha_link: bool,
    },
    ResolverDown,
    WitnessOff,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum NodeFault {
    /// Only the disk survives.
    PowerCut,
    /// A power cut after which the machine boots at once.
    Reboot,
    /// SIGKILL
    Killed,
    /// SIGSTOP
    Paused,
    BootWithoutHaAddress,
    /// The repair is another reboot.
    BootWithReadOnlyDisk,
    /// The repair deletes the copy that the node has set aside.
    BootWithDamagedStore,
    BootWithDamagedLeases,
    DiskFull,
    ClockStep {
        hours: i32,
    },
    DnsmasqKilled,
    /// SIGSTOP, which the test never undoes.
    DnsmasqHung,
    DnsmasqMissing,
    Link(&'static str, LinkFault),
    /// The trunk port drops this VLAN.
    DeadVlan(u16),
    /// Every port is dead, including that of the HA link.
    Isolated,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum LinkFault {
    Pulled,
    /// The port keeps its carrier and passes nothing.
    Dead,
    CannotReceive,
    CannotSend,
    /// The device is deleted. The repair creates a new one.
    Removed,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum ProviderFault {
    /// Neither the gateway nor the DHCP server answers.
    Dead,
    /// The gateway answers, but forwards no IPv4.
    NoTransit,
    /// The DHCP server is down for less than the lease time.
    DhcpDown,
    /// The DHCP server is down for longer.
    LeaseRunsOut,
    /// The DHCP server assigns another address, and the old one stops working.
    Renumbers,
}

impl NodeFault {
    pub(super) fn cuts_power(self) -> bool {
        matches!(
            self,
            Self::PowerCut
                | Self::Reboot
                | Self::BootWithoutHaAddress
                | Self::BootWithReadOnlyDisk
                | Self::BootWithDamagedStore
                | Self::BootWithDamagedLeases
        )
    }

    fn causes(self, layout: Layout) -> Vec<&'static str> {
        match self {
            Self::PowerCut | Self::Reboot | Self::Killed | Self::Paused | Self::Isolated => {
                vec!["peer"]
            }
            Self::BootWithoutHaAddress => link_names(layout, HA),
            Self::BootWithReadOnlyDisk | Self::DiskFull => vec!["storage", "disk", "read-only"],
            Self::BootWithDamagedStore => vec!["store"],
            Self::BootWithDamagedLeases => vec!["lease", "leases"],
            Self::ClockStep { .. } => vec!["clock", "clocks"],
            Self::DnsmasqKilled | Self::DnsmasqHung | Self::DnsmasqMissing => vec!["dnsmasq"],
            Self::Link(device, _) => link_names(layout, device),
            Self::DeadVlan(vlan) => {
                let lans = layout.lans().into_iter().filter(|it| it.vlan == Some(vlan));
                lans.map(|it| it.name).collect()
            }
        }
    }
}

impl Fault {
    /// A failed check names this fault if its name or its finding has one of these words.
    pub(super) fn causes(self, layout: Layout) -> Vec<&'static str> {
        match self {
            Self::Node(_, fault) => fault.causes(layout),
            Self::Provider(device, _) => link_names(layout, device),
            Self::SwitchOff { .. } => {
                let shared = layout.devices().into_iter().filter(|it| *it != HA);
                shared.flat_map(|it| link_names(layout, it)).collect()
            }
            Self::ResolverDown => vec!["resolver", "resolvers"],
            Self::WitnessOff => vec!["witness"],
        }
    }

    /// The same fault on the other node.
    pub(super) fn mirrored(self) -> Self {
        if let Self::Node(side, fault) = self {
            Self::Node(side.other(), fault)
        } else {
            self
        }
    }
}

/// The faults that affect one node's machine and cables.
pub(super) fn of_node(faults: &[Fault], side: Side, layout: Layout) -> Vec<NodeFault> {
    let links = |fault, with_ha_link: bool| {
        let devices = layout
            .devices()
            .into_iter()
            .filter(|it| with_ha_link || *it != HA);
        devices.map(|it| NodeFault::Link(it, fault)).collect()
    };
    let expand = |fault: &Fault| match *fault {
        Fault::Node(at, NodeFault::Isolated) if at == side => links(LinkFault::Dead, true),
        Fault::Node(at, fault) if at == side => vec![fault],
        Fault::SwitchOff { with_ha_link } => links(LinkFault::Pulled, with_ha_link),
        Fault::Node(..) | Fault::Provider(..) | Fault::ResolverDown | Fault::WitnessOff => {
            Vec::new()
        }
    };
    faults.iter().flat_map(expand).collect()
}

fn link_names(layout: Layout, device: &'static str) -> Vec<&'static str> {
    let mut names = vec![device];
    match device {
        HA => names.extend(["ha-links", "peer"]),
        LAN => names.extend(
            layout
                .lans()
                .iter()
                .map(|it| it.name)
                .chain([layout.lan_interface()]),
        ),
        _ => names.extend(
            layout
                .uplinks()
                .iter()
                .filter(|it| it.device == device)
                .map(|it| it.name),
        ),
    }
    names
}
