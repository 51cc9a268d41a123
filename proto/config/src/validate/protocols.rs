//! Validates that routing protocols can reach their neighbors and survive a takeover.

mod loopback;
mod ospf_options;
mod route_policy;

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::view::{Interface, Router};
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::redundancy::{MEMBER, MEMBER_DEVICE, MEMBER_NODE, REDUNDANCY_GROUP};
use crate::schema::routing::{
    EGRESS_INTERFACE_NODE, HOP_INTERFACE, REDISTRIBUTE, REDISTRIBUTE_SOURCE, ROUTER_ID, ROUTING,
};
use crate::schema::tunnel::{TUNNEL, TUNNEL_UPLINK};
use crate::schema::{Branch, Leaf, bgp, ospf, policy};
use crate::valid::{GracefulRestartMode, OspfVersion, RouteSource, RoutingPlacement};
use crate::value::canonical_keys;

/// The context for validating routing protocols: a router, and which of its nodes run the routing stack.
struct ProtocolChecker<'a> {
    router: &'a Router<'a>,
    placement: RoutingPlacement,
}

pub(super) fn check_protocols(router: &Router<'_>, findings: &mut Findings) {
    let Some(routing) = router.block.block(&ROUTING) else {
        return;
    };
    let placement = router.routing_daemon_placement();
    let rules = ProtocolChecker {
        router,
        placement: placement.unwrap_or(RoutingPlacement::Active),
    };
    for block in routing.blocks(&policy::POLICY) {
        check_unique_keys(block, &policy::STATEMENT, findings);
    }
    route_policy::check_route_policies(routing, findings);
    loopback::check_loopbacks(router, routing, rules.placement, findings);
    let mut protocols = routing.blocks(&bgp::BGP).chain(routing.blocks(&ospf::OSPF));
    if protocols.next().is_some() && !routing.has(&ROUTER_ID) {
        findings.error(routing.missing_leaf_problem(&ROUTER_ID));
    }
    check_dotted_quad(routing, &ROUTER_ID, findings);
    if routing.get_if_valid(&ROUTER_ID) == Some(IpAddr::from([0; 4])) {
        let reason = "it is not a valid router ID";
        let next_step = "type an IPv4 address of this router";
        findings.error(routing.leaf_problem(&ROUTER_ID, reason, next_step));
    }
    for block in routing.blocks(&bgp::BGP) {
        rules.check_bgp(block, findings);
    }
    for block in routing.blocks(&ospf::OSPF) {
        rules.check_ospf(block, findings);
    }
}

impl ProtocolChecker<'_> {
    fn check_bgp(&self, block: &Block, findings: &mut Findings) {
        check_redistribution(block, RouteSource::Bgp, findings);
        check_unique_keys(block, &bgp::NEIGHBOR, findings);
        for neighbor in block.blocks(&bgp::NEIGHBOR) {
            self.check_neighbor(neighbor, findings);
        }
        let mode = block
            .child_or_self(&bgp::GRACEFUL_RESTART)
            .get_if_valid(&bgp::GRACEFUL_RESTART_MODE);
        let moves = self.placement == RoutingPlacement::Active && self.router.nodes.len() > 1;
        if moves
            && mode.is_some_and(|mode: GracefulRestartMode| mode != GracefulRestartMode::Enabled)
        {
            let reason = "at a takeover its neighbors would withdraw all that it has announced";
            let next_step = "add graceful-restart mode enabled";
            findings.add_warning(block.block_problem(reason, next_step));
        }
    }

    fn check_neighbor(&self, neighbor: &Block, findings: &mut Findings) {
        for leaf in [
            &bgp::MAX_PREFIXES_WARNING_PERCENT,
            &bgp::MAX_PREFIXES_RESTART_DELAY,
        ] {
            if neighbor.has(leaf) && !neighbor.has(&bgp::MAXIMUM_PREFIXES) {
                let reason = "it has no effect without a limit";
                let next_step = "add maximum-prefixes, or delete this setting";
                findings.error(neighbor.leaf_problem(leaf, reason, next_step));
            }
        }
        let Some(address) = neighbor.get_if_valid::<IpAddr>(&bgp::NEIGHBOR_ADDRESS) else {
            return;
        };
        let is_link_local = matches!(address, IpAddr::V6(ip) if ip.is_unicast_link_local());
        let is_own = self.router.has_own_address(address);
        if is_own || is_link_local || address.is_multicast() || address.is_unspecified() {
            return findings.error(neighbor.block_problem(
                "it is this router's own address, a link-local one or not a host address",
                "type the neighbor's address",
            ));
        }
        let interfaces = self.router.interfaces();
        let mut near = interfaces
            .filter(|it| it.subnet_of(address).is_some())
            .peekable();
        if near.peek().is_none() && !neighbor.has(&bgp::MULTIHOP_TTL) {
            findings.error(neighbor.block_problem(
                "it is in no subnet of any interface",
                "type the address of a neighbour on a connected subnet, or add multihop-ttl",
            ));
        }
        for interface in near {
            if self.placement == RoutingPlacement::Active {
                self.check_in_first_redundancy_group(neighbor, interface, findings);
            } else if interface.is_tunnel && self.router.nodes.len() > 1 {
                let reason = format!("only the active node can use tunnel {}", interface.name);
                return findings
                    .error(neighbor.block_problem(reason, "set ha routing prefer active"));
            } else if interface.is_shared_by_vrrp
                && interface.lacks_per_node_ip_in_subnet_of(address)
            {
                let reason = format!(
                    "node {} has no address of its own on {}",
                    interface.node, interface.name
                );
                let next_step = "add utility-ip-address there, or set ha routing prefer active";
                findings.error(neighbor.block_problem(reason, next_step));
            }
        }
    }

    fn check_ospf(&self, block: &Block, findings: &mut Findings) {
        check_redistribution(block, RouteSource::Ospf, findings);
        ospf_options::check_graceful_restart(self.router.block, block, findings);
        let is_v6 = block.get_if_valid(&ospf::VERSION) == Some(OspfVersion::V3);
        let mut seen = BTreeSet::new();
        for area in block.blocks(&ospf::AREA) {
            check_dotted_quad(area, &ospf::AREA_ID, findings);
            for entry in area.blocks(&ospf::INTERFACE) {
                check_unique_keys(entry, &ospf::MESSAGE_DIGEST_KEY, findings);
                ospf_options::check_authentication(entry, is_v6, findings);
                let router = self.router;
                match router.named_interface(entry, &EGRESS_INTERFACE_NODE, &HOP_INTERFACE) {
                    Ok(interface) if !seen.insert(interface.giid) => {
                        let reason = "it is in an area already, itself or by its other half";
                        findings.error(entry.block_problem(reason, "keep one entry"));
                    }
                    Ok(interface) => self.check_ospf_interface(entry, interface, is_v6, findings),
                    Err(problem) => findings.error(problem),
                }
            }
        }
    }

    fn check_ospf_interface(
        &self,
        entry: &Block,
        interface: &Interface<'_>,
        is_v6: bool,
        findings: &mut Findings,
    ) {
        if !interface.has_static_address_of_family(!is_v6) {
            let reason = "it has no address of the IP version that this OSPF is for";
            let next_step = "give it one, or take the other version";
            findings.error(entry.block_problem(reason, next_step));
        }
        let [hello, dead] =
            [&ospf::HELLO_INTERVAL, &ospf::DEAD_INTERVAL].map(|it| entry.get_if_valid::<u16>(it));
        if hello.zip(dead).is_some_and(|(hello, dead)| dead <= hello) {
            let reason = "it expires before the next hello";
            let next_step = "type four times the hello-interval";
            findings.error(entry.leaf_problem(&ospf::DEAD_INTERVAL, reason, next_step));
        }
        match self.placement {
            RoutingPlacement::Both if self.router.nodes.len() > 1 => {
                let reason = "both nodes would speak OSPF under one router-id";
                let next_step = "set ha routing prefer active";
                findings.error(entry.block_problem(reason, next_step));
            }
            _ if entry.is_true(&ospf::PASSIVE) => {}
            RoutingPlacement::Both if interface.is_shared_by_vrrp => {
                findings.error(entry.block_problem(
                    "neighbors would send packets to this router while it stands by",
                    "add passive true, or set ha routing prefer active",
                ));
            }
            RoutingPlacement::Both => {}
            RoutingPlacement::Active => {
                self.check_in_first_redundancy_group(entry, interface, findings);
            }
        }
    }

    /// Checks that `interface` is in no redundancy-group other than the first, because the routing stack follows the
    /// first group.
    fn check_in_first_redundancy_group(
        &self,
        block: &Block,
        interface: &Interface<'_>,
        findings: &mut Findings,
    ) {
        // A tunnel moves with its first uplink.
        let mut tunnels = self.router.block.blocks(&TUNNEL);
        let tunnel = tunnels.find(|it| it.key() == interface.name);
        let uplink = tunnel.and_then(|it| it.value_texts(&TUNNEL_UPLINK).next());
        let uplink = self
            .router
            .interfaces()
            .find(|it| it.node == interface.node && Some(it.name) == uplink);
        let Some(device) = self.router.device_of(uplink.unwrap_or(interface)) else {
            return;
        };
        let is_its = |member: &Block| {
            let [node, name] =
                [&MEMBER_NODE, &MEMBER_DEVICE].map(|it| member.get_if_valid::<String>(it));
            (node.as_deref(), name.as_deref()) == (Some(device.node), Some(device.name))
        };
        let mut later = self.router.block.blocks(&REDUNDANCY_GROUP).skip(1);
        if let Some(group) = later.find(|group| group.blocks(&MEMBER).any(is_its)) {
            let reason = format!(
                "{} of node {} moves with redundancy-group {}, and the routing stack with the first one",
                interface.name,
                interface.node,
                group.key()
            );
            let next_step = "put that group first, or set ha routing prefer both";
            findings.error(block.block_problem(reason, next_step));
        }
    }
}

fn check_redistribution(block: &Block, own: RouteSource, findings: &mut Findings) {
    let sources = block.blocks(&REDISTRIBUTE);
    for source in sources.filter(|source| source.get_if_valid(&REDISTRIBUTE_SOURCE) == Some(own)) {
        findings.error(source.block_problem("it is this protocol itself", "leave it out"));
    }
}

/// Reports list entries whose keys differ only in notation, which FRR would treat as one entry.
fn check_unique_keys(block: &Block, list: &'static Branch, findings: &mut Findings) {
    let mut seen = BTreeSet::new();
    let entries = block.blocks(list);
    for entry in entries.filter(|it| !seen.insert(canonical_keys(it))) {
        let reason = "it duplicates an entry in another notation";
        findings.error(entry.block_problem(reason, "keep one of the two"));
    }
}

/// Checks that `leaf` is a 32-bit ID in IPv4 notation, and not an IPv6 address.
fn check_dotted_quad(block: &Block, leaf: &'static Leaf, findings: &mut Findings) {
    if block
        .get_if_valid(leaf)
        .is_some_and(|id: IpAddr| id.is_ipv6())
    {
        let reason = "it has more than 32 bits";
        findings.error(block.leaf_problem(leaf, reason, "type an IPv4 address"));
    }
}
