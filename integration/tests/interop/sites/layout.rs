//! The options of a multi-site test, and the addresses of its sites and lines.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use lab::delay_line::Impairment;

/// The hub's public address, which moves with the active role.
pub(super) const HUB_WAN_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 2);
pub(super) const HUB_GATEWAY: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 1);
/// A server that every site reaches with source NAT.
pub(super) const INTERNET_SERVER: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 1);
/// The prefixes that contain the LANs of all sites, and no address of the WAN.
pub(super) const ALL_SITES_PREFIXES: [&str; 2] = ["198.19.0.0/16", "2001:db8:100::/48"];
/// The host number of the one host on each LAN. The router has 1.
pub(super) const LAN_HOST_NUMBER: u8 = 10;
/// The first host number of a branch on its line, and of a NAT on its outside.
pub(super) const FIRST_WAN_HOST_NUMBER: u8 = 10;

/// A site, by its number. The hub has 0.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Site(pub(super) u8);

pub(super) const HUB: Site = Site(0);
pub(super) const FIRST_BRANCH: Site = Site(1);
pub(super) const SECOND_BRANCH: Site = Site(2);

impl Site {
    /// The site's peering name.
    pub(super) fn name(self) -> String {
        match self {
            HUB => "hub".to_owned(),
            Self(number) => format!("b{number}"),
        }
    }

    pub(super) fn ipv4_address(self, host: u8) -> Ipv4Addr {
        Ipv4Addr::new(198, 19, self.0, host)
    }

    pub(super) fn ipv6_address(self, host: u8) -> Ipv6Addr {
        Ipv6Addr::new(0x2001, 0xdb8, 0x100, self.0.into(), 0, 0, 0, host.into())
    }

    pub(super) fn prefixes(self) -> [String; 2] {
        [
            format!("{}/24", self.ipv4_address(0)),
            format!("{}/64", self.ipv6_address(0)),
        ]
    }
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum HubForm {
    SingleNode,
    /// One router with two nodes, which replicate sessions.
    Pair,
    /// Two routers that share their virtual addresses and their peering name.
    TwoRouters,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum RecoveryMode {
    PacketBased,
    InactivityBased,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum PeeringStyle {
    /// Key pairs, one encrypted service for all sites, and Internet access. The hub learns the branches' addresses.
    EncryptedWithKeyPairs,
    /// A shared key, an unencrypted service for each site, and no source NAT. The hub has each branch's first address.
    PlainWithSharedKey,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum NatKind {
    PreservesPorts,
    RandomPorts,
}

/// An uplink of a branch, which leads through a gateway to the Internet.
#[derive(Clone, Copy, Debug)]
pub(super) struct LineSpec {
    /// Identifies the line, and selects its subnets.
    pub(super) number: u8,
    pub(super) branch: Site,
    pub(super) nat: Option<NatKind>,
    pub(super) uses_dhcp: bool,
    /// A lower MTU between the gateway and the Internet, which no ICMP error reports.
    pub(super) mtu_without_icmp: Option<u32>,
}

impl LineSpec {
    /// The first line of `branch`, with a static address. It has the number of the branch.
    pub(super) fn first_of(branch: Site, nat: Option<NatKind>) -> Self {
        Self {
            number: branch.0,
            branch,
            nat,
            uses_dhcp: false,
            mtu_without_icmp: None,
        }
    }

    /// The name of the line's bridge, and of the branch's device and interface on it.
    pub(super) fn name(self) -> String {
        format!("wan{}", self.number)
    }

    /// An address between the branch and the gateway, which has host number 1.
    pub(super) fn inside_address(self, host: u8) -> Ipv4Addr {
        Ipv4Addr::new(198, 18, 20 + self.number, host)
    }

    /// An address between the gateway and the Internet, which has host number 1.
    pub(super) fn outside_address(self, host: u8) -> Ipv4Addr {
        Ipv4Addr::new(198, 18, 10 + self.number, host)
    }

    /// The address at which the hub sees the branch until a fault changes it.
    pub(super) fn first_public_address(self) -> Ipv4Addr {
        match self.nat {
            Some(_) => self.outside_address(FIRST_WAN_HOST_NUMBER),
            None => self.inside_address(FIRST_WAN_HOST_NUMBER),
        }
    }
}

/// The options from which a multi-site test builds its network, routers and traffic.
#[derive(Clone, Debug)]
pub(super) struct SitesSpec {
    pub(super) hub: HubForm,
    pub(super) recovery_mode: RecoveryMode,
    pub(super) style: PeeringStyle,
    /// The uplinks, ordered by branch.
    pub(super) lines: Vec<LineSpec>,
    pub(super) impairment: Impairment,
    /// Selects the frames that the lines lose.
    pub(super) loss_seed: u64,
    /// The sites of the client and the server of the flows, which use these pairs in turn.
    pub(super) clients_and_servers: Vec<(Site, Site)>,
    pub(super) tcp_connections: usize,
    pub(super) udp_streams: usize,
}

impl SitesSpec {
    /// Two branches behind NATs on slow and lossy lines, with encrypted flows between all sites.
    pub(super) fn hub_with_two_branches(
        hub: HubForm,
        recovery_mode: RecoveryMode,
        loss_seed: u64,
    ) -> Self {
        let sites = [HUB, FIRST_BRANCH, SECOND_BRANCH];
        let pairs = sites.into_iter().flat_map(|it| sites.map(|to| (it, to)));
        Self {
            hub,
            recovery_mode,
            style: PeeringStyle::EncryptedWithKeyPairs,
            lines: vec![
                LineSpec {
                    uses_dhcp: true,
                    ..LineSpec::first_of(FIRST_BRANCH, Some(NatKind::PreservesPorts))
                },
                LineSpec::first_of(SECOND_BRANCH, Some(NatKind::RandomPorts)),
            ],
            impairment: Impairment {
                delay: Duration::from_millis(30),
                loss_percent: 1,
            },
            loss_seed,
            clients_and_servers: pairs.filter(|(from, to)| from != to).collect(),
            tcp_connections: 200,
            udp_streams: 30,
        }
    }

    /// A single node as the hub, and one branch with `lines` that lose nothing. Both sites open a few flows.
    pub(super) fn hub_with_one_branch(style: PeeringStyle, lines: Vec<LineSpec>) -> Self {
        Self {
            hub: HubForm::SingleNode,
            recovery_mode: RecoveryMode::PacketBased,
            style,
            lines,
            impairment: Impairment::default(),
            loss_seed: 0,
            clients_and_servers: vec![(FIRST_BRANCH, HUB), (HUB, FIRST_BRANCH)],
            tcp_connections: 20,
            udp_streams: 10,
        }
    }

    pub(super) fn branches(&self) -> Vec<Site> {
        let mut branches: Vec<_> = self.lines.iter().map(|it| it.branch).collect();
        branches.dedup();
        branches
    }

    /// The hub, followed by the branches.
    pub(super) fn sites(&self) -> Vec<Site> {
        [vec![HUB], self.branches()].concat()
    }

    pub(super) fn lines_of(&self, branch: Site) -> impl Iterator<Item = LineSpec> {
        self.lines
            .iter()
            .copied()
            .filter(move |it| it.branch == branch)
    }

    pub(super) fn is_encrypted(&self) -> bool {
        self.style == PeeringStyle::EncryptedWithKeyPairs
    }
}
