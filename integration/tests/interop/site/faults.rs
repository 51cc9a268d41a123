//! The injectable faults, and the keywords with which `show ha` must report each of them.

use lab::topology::Side;

use super::layout::{HA_DEVICE, LAN_DEVICE, SiteLayout};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Fault {
    Node(Side, NodeFault),
    /// A fault of the Internet provider on the uplink with this device name.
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
    /// The machine loses power, and keeps only its disk.
    PowerCut,
    /// A power cut that also takes the carrier from the peer's HA link, as with a direct cable.
    PowerCutWithDirectHaCable,
    /// A power cut after which the machine boots at once.
    Reboot,
    /// The node's process is killed with `SIGKILL`.
    Killed,
    /// The node's process is paused with `SIGSTOP`.
    Paused,
    BootWithoutHaAddress,
    /// The machine reboots with a read-only disk. The repair is another reboot.
    BootWithReadOnlyDisk,
    /// The machine reboots with a damaged control store. The repair deletes the copy that the node has quarantined.
    BootWithDamagedStore,
    BootWithDamagedLeases,
    /// The machine reboots, and its switch ports have a carrier but forward nothing, as under spanning tree.
    BootBehindBlockedPorts,
    DiskFull,
    /// Every write to the disk or the log blocks.
    DiskHung,
    ClockStep {
        hours: i32,
    },
    DnsmasqKilled,
    /// The node's dnsmasq is paused with `SIGSTOP`, which the test never undoes.
    DnsmasqHung,
    DnsmasqMissing,
    Link(&'static str, LinkFault),
    /// The node's trunk port on the switch drops this VLAN.
    DeadVlan(u16),
    /// All switch ports of the node silently drop frames, including that of the HA link.
    Isolated,
    /// The node's shared switch ports return its broadcasts and multicasts, as a hypervisor may.
    SwitchReturnsFrames,
    /// The node's shared cards drop the frames whose source is in their own receive filter.
    SourcePruning,
    /// The node's shared switch ports drop the frames whose source is not the card's own address.
    SourceMacFilter,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum LinkFault {
    Unplugged,
    /// The switch port keeps its carrier but drops all frames.
    DropsAllFrames,
    CannotReceive,
    CannotSend,
    /// The node's network device is deleted. The repair creates a new one.
    DeviceRemoved,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum ProviderFault {
    /// Neither the provider's gateway nor its DHCP server answers.
    Unreachable,
    /// The provider's gateway answers, but forwards no IPv4.
    NoTransit,
    /// The DHCP server is down for less than the lease time.
    DhcpDown,
    /// The provider's DHCP server is down for longer than the lease time.
    LeaseExpires,
    /// The DHCP server assigns another address, and the old one stops working.
    Renumbers,
    /// The modem restarts with another subnet, and has forgotten the lease. The nodes keep their carrier.
    ChangesSubnet,
    /// The provider ends the PPPoE session once, with a PADT.
    EndsSession,
    /// The access concentrator restarts once, and ignores the frames of the old session.
    LosesSession,
    /// The provider ends the PPPoE session, and assigns another address.
    NewAddress,
    /// The DHCPv6 server delegates another prefix, and the old one stops working.
    NewPrefix,
}

impl NodeFault {
    pub(super) fn cuts_power(self) -> bool {
        matches!(
            self,
            Self::PowerCut
                | Self::PowerCutWithDirectHaCable
                | Self::Reboot
                | Self::BootWithoutHaAddress
                | Self::BootWithReadOnlyDisk
                | Self::BootWithDamagedStore
                | Self::BootWithDamagedLeases
                | Self::BootBehindBlockedPorts
        )
    }

    fn expected_show_ha_keywords(self, layout: SiteLayout) -> Vec<&'static str> {
        match self {
            Self::PowerCut
            | Self::PowerCutWithDirectHaCable
            | Self::Reboot
            | Self::Killed
            | Self::Paused
            | Self::BootBehindBlockedPorts
            | Self::Isolated => {
                vec!["peer"]
            }
            Self::BootWithoutHaAddress => show_ha_keywords_for_link_fault(layout, HA_DEVICE),
            Self::BootWithReadOnlyDisk | Self::DiskFull => vec!["storage", "disk", "read-only"],
            Self::DiskHung => vec!["disk"],
            Self::SwitchReturnsFrames | Self::SourcePruning | Self::SourceMacFilter => vec!["MAC"],
            Self::BootWithDamagedStore => vec!["store"],
            Self::BootWithDamagedLeases => vec!["lease", "leases"],
            Self::ClockStep { .. } => vec!["clock", "clocks"],
            Self::DnsmasqKilled | Self::DnsmasqHung | Self::DnsmasqMissing => vec!["dnsmasq"],
            Self::Link(device, _) => show_ha_keywords_for_link_fault(layout, device),
            Self::DeadVlan(vlan) => {
                let lans = layout.lans().into_iter().filter(|it| it.vlan == Some(vlan));
                lans.map(|it| it.name).collect()
            }
        }
    }
}

impl Fault {
    /// The keywords that identify this fault in `show ha`. The name or finding of a failed check must contain one.
    pub(super) fn expected_show_ha_keywords(self, layout: SiteLayout) -> Vec<&'static str> {
        match self {
            Self::Node(_, fault) => fault.expected_show_ha_keywords(layout),
            Self::Provider(device, _) => show_ha_keywords_for_link_fault(layout, device),
            Self::SwitchOff { .. } => {
                let shared = layout.devices().into_iter().filter(|it| *it != HA_DEVICE);
                shared
                    .flat_map(|it| show_ha_keywords_for_link_fault(layout, it))
                    .collect()
            }
            Self::ResolverDown => vec!["resolver", "resolvers"],
            Self::WitnessOff => vec!["witness"],
        }
    }

    /// Returns the same fault on the other node. A fault that is not on a node is unchanged.
    pub(super) fn on_other_node(self) -> Self {
        if let Self::Node(side, fault) = self {
            Self::Node(side.other(), fault)
        } else {
            self
        }
    }
}

/// Selects and expands the `faults` that affect the machine and cables of node `side`.
pub(super) fn node_faults(faults: &[Fault], side: Side, layout: SiteLayout) -> Vec<NodeFault> {
    let links = |fault, with_ha_link: bool| {
        let devices = layout
            .devices()
            .into_iter()
            .filter(|it| with_ha_link || *it != HA_DEVICE);
        devices.map(|it| NodeFault::Link(it, fault)).collect()
    };
    let expand = |fault: &Fault| match *fault {
        Fault::Node(at, NodeFault::Isolated | NodeFault::BootBehindBlockedPorts) if at == side => {
            links(LinkFault::DropsAllFrames, true)
        }
        Fault::Node(at, NodeFault::PowerCutWithDirectHaCable) if at == side => {
            vec![NodeFault::PowerCut]
        }
        Fault::Node(_, NodeFault::PowerCutWithDirectHaCable) => {
            vec![NodeFault::Link(HA_DEVICE, LinkFault::Unplugged)]
        }
        Fault::Node(at, fault) if at == side => vec![fault],
        Fault::SwitchOff { with_ha_link } => links(LinkFault::Unplugged, with_ha_link),
        Fault::Node(..) | Fault::Provider(..) | Fault::ResolverDown | Fault::WitnessOff => {
            Vec::new()
        }
    };
    faults.iter().flat_map(expand).collect()
}

fn show_ha_keywords_for_link_fault(layout: SiteLayout, device: &'static str) -> Vec<&'static str> {
    let mut names = vec![device];
    match device {
        HA_DEVICE => names.extend(["ha-links", "peer"]),
        LAN_DEVICE => names.extend(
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
