//! Two nodes and a witness between a client and a server: the topology of all failover tests.
//!
//! ```text
//!             lan 192.0.2.0/24                    wan 203.0.113.0/24
//!             2001:db8:1::/64                     2001:db8:2::/64
//!  client ────────┬──── lan0 [ node a ] wan0 ────────┬──────── server
//!   .100          │      ha0 │      │ ha1            │           .10
//!                 │          │      │ 198.18.1.0/30  │
//!  gateway .1     │      ha0 │      │ ha1            │      NAT address .1
//!                 └──── lan0 [ node b ] wan0 ────────┘
//!                            │ 198.18.0.0/24
//!                        [ witness ]
//! ```
//! The nodes' `lan0` and `wan0` have no address and no IPv6: the kernel never replies on them.
//! IPv6 is routed without translation, so the server has a route back to the LAN.

mod lan_partition;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::OnceLock;

use ipnet::IpNet;
use types::MacAddr;

pub use self::lan_partition::SPLIT_LAN_HOST;
use crate::host::{Host, HostError, NetChange, UnknownUnicastPolicy};
use crate::link::{DirectLink, LinkFault, Switch, SwitchPort};
use crate::site::HostSpec;
use crate::traffic::unix_nanos;

/// The LAN's virtual IPv4 address, the client's gateway.
pub const LAN_GATEWAY: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
/// The LAN's virtual IPv6 address, the client's gateway.
pub const LAN_GATEWAY_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 1, 0, 0, 0, 0, 1);
/// The WAN's virtual IPv4 address, to which clients are translated.
pub const WAN_ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 1);
/// The WAN's virtual IPv6 address, the server's next hop to the LAN.
pub const WAN_ADDRESS_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 2, 0, 0, 0, 0, 1);
/// The client's IPv4 address.
pub const CLIENT: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 100);
/// The client's IPv6 address.
pub const CLIENT_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 1, 0, 0, 0, 0, 0x100);
/// The server's IPv4 address.
pub const SERVER: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 10);
/// The server's IPv6 address.
pub const SERVER_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 2, 0, 0, 0, 0, 0x10);
/// The witness's address on the HA network.
pub const WITNESS_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 3);

/// One of the two nodes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Side {
    /// The first node, named `a`.
    A,
    /// The second node, named `b`.
    B,
}

impl Side {
    /// Both nodes, a first.
    pub const BOTH: [Self; 2] = [Self::A, Self::B];

    /// The node's name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::A => "a",
            Self::B => "b",
        }
    }

    /// The peer of this node.
    #[must_use]
    pub const fn other(self) -> Self {
        match self {
            Self::A => Self::B,
            Self::B => Self::A,
        }
    }

    /// The node's member ID, starting at 1.
    pub const fn member_id(self) -> u8 {
        match self {
            Self::A => 1,
            Self::B => 2,
        }
    }

    /// The MAC address of the node's device on the LAN (1), the WAN (2) or the HA network (3).
    pub const fn mac(self, network: u8) -> MacAddr {
        MacAddr([0x02, 0, 0, 0, network, self.member_id()])
    }

    /// The node's own, non-virtual address on the LAN.
    pub const fn lan_address(self) -> Ipv4Addr {
        Ipv4Addr::new(192, 0, 2, 1 + self.member_id())
    }

    /// The node's own, non-virtual address on the WAN.
    pub const fn wan_address(self) -> Ipv4Addr {
        Ipv4Addr::new(203, 0, 113, 1 + self.member_id())
    }

    /// The node's address on the HA network, which the witness shares.
    pub const fn switched_ha_address(self) -> Ipv4Addr {
        Ipv4Addr::new(198, 18, 0, self.member_id())
    }

    /// The node's address on the direct HA link.
    pub const fn direct_ha_address(self) -> Ipv4Addr {
        Ipv4Addr::new(198, 18, 1, self.member_id())
    }
}

/// A node's host and its links to the switch.
#[derive(Debug)]
pub struct NodeHost {
    /// The node's network namespace.
    pub host: Host,
    /// The switch port of the node's `lan0`.
    pub lan: SwitchPort,
    /// The switch port of the node's `wan0`.
    pub wan: SwitchPort,
    /// The switch port of the node's `ha0`.
    pub ha_switch_port: SwitchPort,
}

/// The lab network of two nodes and a witness between a client and a server.
#[derive(Debug)]
pub struct PairNetwork {
    /// The switch, with the bridges `lan`, `wan` and `ha`.
    pub switch: Switch,
    /// The client host on the LAN, with the device `lan0`.
    pub client: Host,
    /// The server host on the WAN, with the device `wan0`.
    pub server: Host,
    /// The witness's host on the HA network, with the device `ha0`.
    pub witness: Host,
    witness_link: SwitchPort,
    node_a: NodeHost,
    node_b: NodeHost,
    direct_ha_link: Option<DirectLink>,
    /// The host on the client-less half of the LAN, created at the first split.
    split_lan_host: OnceLock<Host>,
    /// How the nodes' switch ports handle unknown unicast frames.
    unknown_unicast: UnknownUnicastPolicy,
}

impl PairNetwork {
    /// Builds the network with all links up and no process running.
    pub fn build() -> Result<Self, HostError> {
        Self::build_with_unknown_unicast(UnknownUnicastPolicy::Block)
    }

    /// Builds the network with all links up and no process running. `unknown_unicast` sets how the nodes' switch ports
    /// handle such frames.
    pub fn build_with_unknown_unicast(
        unknown_unicast: UnknownUnicastPolicy,
    ) -> Result<Self, HostError> {
        let switch = Switch::new("switch")?;
        let client = HostSpec::new("client")
            .port("lan", "lan0")
            .addresses([ip_prefix(CLIENT, 24), ip_prefix(CLIENT_V6, 64)])
            .gateway(LAN_GATEWAY)
            .gateway(LAN_GATEWAY_V6)
            .build_on(&switch)?;
        // The server has no IPv4 route to the LAN, so that only translated packets get replies.
        let server = HostSpec::new("server")
            .port("wan", "wan0")
            .addresses([ip_prefix(SERVER, 24), ip_prefix(SERVER_V6, 64)])
            .route(ip_prefix(CLIENT_V6, 64), WAN_ADDRESS_V6)
            .build_on(&switch)?;
        let witness = HostSpec::new("witness")
            .port("ha", "ha0")
            .address(ip_prefix(WITNESS_ADDRESS, 24))
            .build_on(&switch)?;
        let witness_link = switch.port(&witness, "ha0")?;
        let node_a = create_node_host(&switch, Side::A, unknown_unicast)?;
        let node_b = create_node_host(&switch, Side::B, unknown_unicast)?;
        let direct = DirectLink::between(&node_a.host, &node_b.host, "ha1")?;
        for (side, node) in [(Side::A, &node_a), (Side::B, &node_b)] {
            node.host
                .add_address("ha1", ip_prefix(side.direct_ha_address(), 30))?;
        }
        Ok(Self {
            switch,
            client,
            server,
            witness,
            witness_link,
            node_a,
            node_b,
            direct_ha_link: Some(direct),
            split_lan_host: OnceLock::new(),
            unknown_unicast,
        })
    }

    /// The host and switch ports of the node on `side`.
    pub fn node(&self, side: Side) -> &NodeHost {
        match side {
            Side::A => &self.node_a,
            Side::B => &self.node_b,
        }
    }

    /// All hosts of the network: the client, the server, both nodes, the witness and the switch.
    pub fn hosts(&self) -> [&Host; 6] {
        let [a, b] = Side::BOTH.map(|side| &self.node(side).host);
        [
            &self.client,
            &self.server,
            a,
            b,
            &self.witness,
            self.switch.host(),
        ]
    }

    /// Lets the nodes' LAN and WAN links accept frames redirected by native XDP.
    pub fn enable_xdp_redirect(&self) -> Result<(), HostError> {
        let nodes = [&self.node_a, &self.node_b];
        let mut ports = nodes.iter().flat_map(|node| [&node.lan, &node.wan]);
        ports.try_for_each(|port| self.switch.enable_xdp_redirect(port))
    }

    /// Cuts the carrier of all links of a node. Returns the time in Unix nanoseconds.
    pub fn cut_all_node_links(&self, side: Side) -> Result<u64, HostError> {
        let NodeHost {
            host,
            lan,
            wan,
            ha_switch_port,
        } = self.node(side);
        self.switch.cut_carriers([lan, wan, ha_switch_port])?;
        let at = unix_nanos();
        if let Some(direct) = &self.direct_ha_link {
            direct.cut(host)?;
        }
        Ok(at)
    }

    /// Restores all links of a node.
    pub fn restore_all_node_links(&self, side: Side) -> Result<(), HostError> {
        let NodeHost {
            host,
            lan,
            wan,
            ha_switch_port,
        } = self.node(side);
        if let Some(direct) = &self.direct_ha_link {
            direct.restore(host)?;
        }
        for port in [ha_switch_port, lan, wan] {
            self.switch.restore(host, port)?;
        }
        Ok(())
    }

    /// Replaces a node's host with a new one, which loses kernel state (addresses, connections) as in a power failure.
    /// The direct HA link is removed and not recreated.
    pub fn recreate_node_namespace(&mut self, side: Side) -> Result<(), HostError> {
        let direct = self.direct_ha_link.take();
        let old = &self.node(side).host;
        old.apply(&["lan0", "wan0", "ha0"].map(NetChange::Delete))?;
        if direct.is_some() {
            old.apply(&[NetChange::Delete("ha1")])?;
        }
        let fresh = create_node_host(&self.switch, side, self.unknown_unicast)?;
        match side {
            Side::A => self.node_a = fresh,
            Side::B => self.node_b = fresh,
        }
        Ok(())
    }

    /// Cuts one link of a node to the switch.
    pub fn cut(&self, side: Side, port: &SwitchPort, cut: LinkFault) -> Result<(), HostError> {
        self.switch.cut(&self.node(side).host, port, cut)
    }

    /// Cuts both HA links of a node. The switched link drops frames silently and keeps its carrier.
    pub fn cut_ha_links(&self, side: Side) -> Result<(), HostError> {
        let NodeHost {
            host,
            ha_switch_port,
            ..
        } = self.node(side);
        self.switch
            .cut(host, ha_switch_port, LinkFault::SilentDrop)?;
        self.direct_ha_link
            .iter()
            .try_for_each(|direct| direct.cut(host))
    }

    /// Restores both HA links of the node on `side`, after [`PairNetwork::cut_ha_links`].
    pub fn restore_ha_links(&self, side: Side) -> Result<(), HostError> {
        let NodeHost {
            host,
            ha_switch_port,
            ..
        } = self.node(side);
        self.switch.restore(host, ha_switch_port)?;
        self.direct_ha_link
            .iter()
            .try_for_each(|direct| direct.restore(host))
    }

    /// Cuts the carrier of the witness's link.
    pub fn cut_witness_link(&self) -> Result<(), HostError> {
        let link = &self.witness_link;
        self.switch.cut(&self.witness, link, LinkFault::CarrierLoss)
    }

    /// Restores the witness's link, after [`PairNetwork::cut_witness_link`].
    pub fn restore_witness_link(&self) -> Result<(), HostError> {
        self.switch.restore(&self.witness, &self.witness_link)
    }

    /// Restores the link at `port` of the node on `side`, after [`PairNetwork::cut`].
    pub fn restore(&self, side: Side, port: &SwitchPort) -> Result<(), HostError> {
        self.switch.restore(&self.node(side).host, port)
    }
}

fn create_node_host(
    switch: &Switch,
    side: Side,
    unknown_unicast: UnknownUnicastPolicy,
) -> Result<NodeHost, HostError> {
    // Once the active router's port is down, a flooding switch would send its frames to the standby. A kernel router
    // forwards them even as backup (contrary to RFC 9568 §6.4.2), which would hide the outage being measured.
    let host = HostSpec::new(side.name())
        .without_ipv6()
        .unknown_unicast(unknown_unicast)
        .port("lan", "lan0")
        .mac(side.mac(1))
        .port("wan", "wan0")
        .mac(side.mac(2))
        .unknown_unicast(UnknownUnicastPolicy::Flood)
        .port("ha", "ha0")
        .mac(side.mac(3))
        .address(ip_prefix(side.switched_ha_address(), 24))
        .build_on(switch)?;
    Ok(NodeHost {
        lan: switch.port(&host, "lan0")?,
        wan: switch.port(&host, "wan0")?,
        ha_switch_port: switch.port(&host, "ha0")?,
        host,
    })
}

/// The IPv4 default prefix, 0.0.0.0/0.
pub fn ipv4_default_route_prefix() -> IpNet {
    ip_prefix(Ipv4Addr::UNSPECIFIED, 0)
}

/// Builds a prefix from an address and a length. An invalid length gives a host prefix.
pub fn ip_prefix(address: impl Into<IpAddr>, length: u8) -> IpNet {
    let address = address.into();
    IpNet::new(address, length).unwrap_or_else(|_| address.into())
}
