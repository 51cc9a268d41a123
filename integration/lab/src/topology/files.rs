//! The lab's standard configuration, and the options that vary it.
//!
//! The files use the production formats and are loaded by the normal code path.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use super::pair_witness::{
    CLIENT, LAN_GATEWAY, LAN_GATEWAY_V6, SERVER, WAN_ADDRESS, WAN_ADDRESS_V6,
};
use super::{RedundancyGroupLayout, Side};
use crate::cluster::Member;

/// Options that vary between lab setups.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SiteOptions {
    /// Interval of VRRP advertisements.
    pub vrrp_interval_ms: u16,
    /// VRRP priority of node a, or of each group's preferred node. The other node has 100.
    pub preferred_node_priority: u8,
    /// `election-timeout-ms` of every member; `None` uses the default.
    pub election_timeout_ms: Option<u16>,
    /// How quorum is handled when the nodes lose contact.
    pub quorum_mode: QuorumMode,
    /// The idle timeout of UDP sessions; `None` uses the default.
    pub udp_timeout: Option<Duration>,
    /// Whether the redundancy group tracks the server's IPv4 and IPv6 addresses.
    pub tracks_server_reachability: bool,
    /// Whether the redundancy group tracks the client, which selects the preferred half of a split LAN.
    pub tracks_client_reachability: bool,
    /// The HA links on which the nodes listen for Raft connections.
    pub raft_links: RaftListenLinks,
    /// How interfaces are assigned to redundancy groups.
    pub group_layout: RedundancyGroupLayout,
}

/// The HA links on which nodes listen for Raft connections. Heartbeats always use both links.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RaftListenLinks {
    /// The nodes listen only on the switched HA network, which the witness shares.
    SwitchedLinkOnly,
    /// The nodes listen on the switched HA network and on the direct link.
    OnBothLinks,
}

/// How the cluster handles quorum when a node fails.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum QuorumMode {
    /// A witness provides the third vote.
    Witness,
    /// No witness: the remaining node commits nothing until its peer returns or an operator intervenes.
    Freeze,
    /// No witness: the remaining node forces a quorum once its peer has been silent for [`PEER_SILENCE_TO_FORCE_QUORUM`] and the client or
    /// server is reachable.
    ForceQuorum,
    /// The router has only node a, which is its own quorum.
    SingleNode,
}

/// How long the peer must be silent before a node forces a quorum under [`QuorumMode::ForceQuorum`].
pub const PEER_SILENCE_TO_FORCE_QUORUM: Duration = Duration::from_secs(3);

impl QuorumMode {
    /// The cluster members in this mode.
    pub const fn members(self) -> &'static [Member] {
        match self {
            Self::Witness => &Member::ALL,
            Self::Freeze | Self::ForceQuorum => &[Member::Node(Side::A), Member::Node(Side::B)],
            Self::SingleNode => &[Member::Node(Side::A)],
        }
    }

    /// The sides that run a node in this mode.
    pub const fn deployed_nodes(self) -> &'static [Side] {
        match self {
            Self::Witness | Self::Freeze | Self::ForceQuorum => &Side::BOTH,
            Self::SingleNode => &[Side::A],
        }
    }

    /// The `[ha]` section of every `node.toml`.
    pub(crate) fn node_toml_ha_section(self) -> String {
        match self {
            Self::Witness | Self::SingleNode => String::new(),
            Self::Freeze => "\n[ha]\nwithout-quorum = \"freeze\"\n".to_owned(),
            Self::ForceQuorum => format!(
                "\n[ha]\nwithout-quorum = \"survive\"\nhold-time = \"{}s\"\n\
                 anchors = [\"{CLIENT}\", \"{SERVER}\"]\n",
                PEER_SILENCE_TO_FORCE_QUORUM.as_secs()
            ),
        }
    }
}

impl Default for SiteOptions {
    fn default() -> Self {
        Self {
            vrrp_interval_ms: 10,
            preferred_node_priority: 110,
            election_timeout_ms: None,
            quorum_mode: QuorumMode::Witness,
            udp_timeout: None,
            tracks_server_reachability: false,
            tracks_client_reachability: false,
            raft_links: RaftListenLinks::SwitchedLinkOnly,
            group_layout: RedundancyGroupLayout::SingleGroup,
        }
    }
}

/// The configuration of a `router` that has the nodes on these `sides`.
pub(crate) fn site_config(router: &str, sides: &[Side], options: SiteOptions) -> String {
    let nodes: String = sides
        .iter()
        .map(|side| node_config(*side, options))
        .collect();
    let timeouts = options.udp_timeout.map_or_default(udp_session_type_config);
    let router = format!("        router  {router}\n            name  {router}\n");
    let groups = options.group_layout.config_text(
        sides,
        options.tracks_server_reachability,
        options.tracks_client_reachability,
    );
    format!(
        "{CONFIG_HEADER}{timeouts}{TENANTS_AND_SERVICES}{router}{groups}{SERVICE_ROUTES}{nodes}        exit\n    exit\nexit\n"
    )
}

const CONFIG_HEADER: &str = "\
config
    authority
        name  lab
";

fn udp_session_type_config(timeout: Duration) -> String {
    let timeout = timeout.as_millis();
    format!(
        "\
        session-type  short
            name  short
            timeout  {timeout}
            initial-timeout  {timeout}
            transport  udp
                protocol  udp
            exit
        exit
"
    )
}

/// The tenants and services of the lab configuration.
const TENANTS_AND_SERVICES: &str = "\
        tenant  lan
            name  lan
        exit
        service  internet
            name  internet
            address  0.0.0.0/0
            access-policy  lan
                source  lan
                permission  allow
            exit
        exit
        service  internet6
            name  internet6
            address  ::/0
            access-policy  lan
                source  lan
                permission  allow
            exit
            source-nat  disabled
        exit
";

/// The service routes of the lab configuration.
const SERVICE_ROUTES: &str = "\
            service-route  internet
                name  internet
                service-name  internet
                use-learned-routes  true
            exit
            service-route  internet6
                name  internet6
                service-name  internet6
                use-learned-routes  true
            exit
";

fn node_config(side: Side, options: SiteOptions) -> String {
    let name = side.name();
    let lan = VrrpInterface {
        name: "lan",
        vrid: 10,
        network_setting: "tenant  lan",
        global_id: 1,
        v4_addresses: (LAN_GATEWAY, side.lan_address()),
        v6_addresses: (LAN_GATEWAY_V6, node_own_ipv6_address(LAN_GATEWAY_V6, side)),
    };
    let wan = VrrpInterface {
        name: "wan",
        vrid: 20,
        network_setting: "source-nat  true",
        global_id: 2,
        v4_addresses: (WAN_ADDRESS, side.wan_address()),
        v6_addresses: (WAN_ADDRESS_V6, node_own_ipv6_address(WAN_ADDRESS_V6, side)),
    };
    let [lan, wan] = [lan, wan].map(|shared| shared.config_text(side, options));
    format!("            node  {name}\n                name  {name}\n{lan}{wan}            exit\n")
}

/// The node's own IPv6 address, in the same subnet as the virtual address `shared`.
fn node_own_ipv6_address(shared: Ipv6Addr, side: Side) -> Ipv6Addr {
    Ipv6Addr::from_bits(shared.to_bits() + u128::from(side.member_id()))
}

/// A VRRP interface that is configured on both nodes.
struct VrrpInterface {
    name: &'static str,
    vrid: u8,
    /// The configuration line that differs between LAN and WAN: the tenant or source NAT.
    network_setting: &'static str,
    global_id: u8,
    /// The virtual IPv4 address and the node's own IPv4 address.
    v4_addresses: (Ipv4Addr, Ipv4Addr),
    /// The virtual IPv6 address and the node's own IPv6 address.
    v6_addresses: (Ipv6Addr, Ipv6Addr),
}

impl VrrpInterface {
    fn config_text(&self, side: Side, options: SiteOptions) -> String {
        let Self {
            name,
            vrid,
            network_setting,
            global_id,
            v4_addresses,
            v6_addresses,
        } = self;
        let priority = if side == options.group_layout.preferred_node(name) {
            options.preferred_node_priority
        } else {
            100
        };
        let interval = options.vrrp_interval_ms;
        format!(
            "\
                device-interface  {name}
                    name  {name}
                    interface-name  {name}0
                    vrrp
                        enabled  true
                        vrid  {vrid}
                        priority  {priority}
                        advertisement-interval  {interval}
                    exit
                    network-interface  {name}
                        name  {name}
                        global-id  {global_id}
                        {network_setting}
                        address  {}
                            prefix-length  24
                            utility-ip-address  {}
                        exit
                        address  {}
                            prefix-length  64
                            utility-ip-address  {}
                        exit
                    exit
                exit
",
            v4_addresses.0, v4_addresses.1, v6_addresses.0, v6_addresses.1
        )
    }
}

#[cfg(test)]
mod tests;
