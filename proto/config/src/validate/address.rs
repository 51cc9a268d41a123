//! Addresses: each usable in its subnet, each used once, and subnets that do not overlap.

use core::ops::Bound;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;

use super::gateway::{check_on_link_gateway, is_host_prefix, is_link_local};
use super::view::{Address, Interface, Node, Router};
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::Leaf;
use crate::schema::host_service::HOST_SERVICE;
use crate::schema::interface::{
    DNS_FORWARDER, GATEWAY, GATEWAY_ON_LINK, IP_ADDRESS, LINK_LOCAL_ADDRESS, PER_NODE_IP_ADDRESS,
    PREFIX_LENGTH, SOURCE_NAT,
};

use crate::schema::openvpn::OPENVPN_CLIENT;
use crate::schema::tunnel::TUNNEL;
use crate::schema::uplink::{IPV6_CLIENT, PPPOE};

pub(super) fn check_addresses(router: &Router<'_>, findings: &mut Findings) {
    for interface in router.interfaces() {
        if interface.is_tunnel {
            // An OpenVPN server assigns the address of its client.
            let tunnel = router.block.named_entry(&TUNNEL, interface.name);
            if tunnel.is_none_or(|it| it.block(&OPENVPN_CLIENT).is_none()) {
                check_tunnel_addresses(interface, findings);
            }
        } else if interface.addresses.is_empty()
            && !interface.has_delegated_address()
            && !super::uplink::leases_any_address(interface.block)
        {
            let next_step = "add an address with its prefix-length";
            let block = interface.block;
            findings.error(block.block_problem("it has no address", next_step));
        }
        for address in &interface.addresses {
            check_address(router, interface, address, findings);
        }
        check_per_node_addresses(router, interface, findings);
        check_link_local_address(interface, findings);
    }
    for node in &router.nodes {
        check_subnet_overlaps(node, findings);
    }
    check_duplicate_addresses(router, findings);
}

fn check_link_local_address(interface: &Interface<'_>, findings: &mut Findings) {
    let block = interface.block;
    let Some(ip) = block.get_if_valid::<IpAddr>(&LINK_LOCAL_ADDRESS) else {
        return;
    };
    let (reason, next_step) = if !matches!(ip, IpAddr::V6(ip) if ip.to_bits() >> 64 == 0xfe80 << 48 && ip.to_bits() << 64 != 0)
    {
        (
            "it is not a host's address in fe80::/64",
            "type one such as fe80::1",
        )
    } else if block.block(&IPV6_CLIENT).is_some() || block.block(&PPPOE).is_some() {
        ("the client of an uplink chooses its own", "leave it out")
    } else if interface.addresses.iter().any(|it| it.gateway == Some(ip)) {
        (
            "it is the address of the gateway",
            "type the router's own address",
        )
    } else {
        return;
    };
    findings.error(block.leaf_problem(&LINK_LOCAL_ADDRESS, reason, next_step));
}

/// Checks the settings of a tunnel that need an address. Forwarding needs none.
fn check_tunnel_addresses(tunnel: &Interface<'_>, findings: &mut Findings) {
    let (block, mut ips) = (tunnel.block, tunnel.addresses.iter().filter_map(|it| it.ip));
    let is_unroutable = |ip| matches!(ip, IpAddr::V4(ip) if ip.is_link_local());
    let has_nat = block.is_true(&SOURCE_NAT);
    let has_services = block.is_true(&DNS_FORWARDER) || block.block(&HOST_SERVICE).is_some();
    if has_nat && ips.clone().any(is_unroutable) {
        let reason = "hosts beyond the tunnel cannot reply to an address in 169.254.0.0/16";
        findings.error(block.leaf_problem(&SOURCE_NAT, reason, "use a nat-rule with a to-address"));
    } else if (has_nat || has_services) && ips.all(is_unroutable) {
        findings.error(block.block_problem(
            "source-nat, dns-forwarder and host-service need an address outside 169.254.0.0/16",
            "add an address with its prefix-length",
        ));
    }
}

fn check_address(
    router: &Router<'_>,
    interface: &Interface<'_>,
    address: &Address<'_>,
    findings: &mut Findings,
) {
    let block = address.block;
    let Some(ip) = address.ip else { return };
    if ip.is_ipv4() && block.get_if_valid::<u8>(&PREFIX_LENGTH) > Some(32) {
        let reason = "an IPv4 prefix has 32 bits at most";
        let next_step = "type a number from 1 to 32";
        findings.error(block.leaf_problem(&PREFIX_LENGTH, reason, next_step));
    }
    if let Some(reason) = unusable_address_reason(ip) {
        findings.error(block.leaf_problem(&IP_ADDRESS, reason, "type a unicast address"));
        return;
    }
    let Some(subnet) = address.subnet else { return };
    check_host_address(block, &IP_ADDRESS, ip, subnet, findings);
    if let Some(gateway) = address.gateway {
        check_gateway(router, interface, (block, subnet), gateway, findings);
    }
    if let Some(utility) = address.per_node_ip {
        if interface.is_shared_by_vrrp {
            check_host_address(block, &PER_NODE_IP_ADDRESS, utility, subnet, findings);
        } else {
            let reason = "the interface is not shared, so its address never leaves the node";
            let next_step = "enable vrrp on the device-interface, or leave the utility address out";
            findings.error(block.leaf_problem(&PER_NODE_IP_ADDRESS, reason, next_step));
        }
    }
}

/// Checks the `gateway` of the address in `block`. A gateway outside `subnet` is usually a typing error, so it is
/// accepted only if it is link-local, `subnet` is a /32 or /128, or `gateway-on-link` is set.
fn check_gateway(
    router: &Router<'_>,
    interface: &Interface<'_>,
    (block, subnet): (&Block, IpNet),
    gateway: IpAddr,
    findings: &mut Findings,
) {
    let is_same_family = gateway.is_ipv4() == subnet.addr().is_ipv4();
    if interface.has_own_address(gateway) {
        let reason = "it is an address of this interface itself";
        let next_step = "type the neighbour's address";
        findings.error(block.leaf_problem(&GATEWAY, reason, next_step));
    } else if subnet.contains(&gateway) || !is_same_family || interface.is_host_veth {
        check_host_address(block, &GATEWAY, gateway, subnet, findings);
    } else if is_link_local(gateway) || is_host_prefix(subnet) || block.is_true(&GATEWAY_ON_LINK) {
        check_on_link_gateway(router, interface, (block, &GATEWAY), gateway, findings);
    } else {
        findings.error(block.leaf_problem(
            &GATEWAY,
            format!("it is not in {subnet}"),
            format!("type a host's address of {subnet}, or set gateway-on-link true"),
        ));
    }
}

pub(super) fn check_host_address(
    block: &Block,
    leaf: &'static Leaf,
    ip: IpAddr,
    subnet: IpNet,
    findings: &mut Findings,
) {
    let next_step = format!("type a host's address of {subnet}");
    // Point-to-point subnets (RFC 3021, RFC 6164) and single hosts have no network or broadcast address.
    let small = subnet.max_prefix_len() - subnet.prefix_len() <= 1;
    if ip.is_ipv4() != subnet.addr().is_ipv4() || !subnet.contains(&ip) {
        findings.error(block.leaf_problem(leaf, format!("it is not in {subnet}"), next_step));
    } else if !small && ip == subnet.network() {
        let reason = match ip {
            IpAddr::V4(_) => format!("it is the network address of {subnet}"),
            IpAddr::V6(_) => format!("it is the anycast address of all routers in {subnet}"),
        };
        findings.error(block.leaf_problem(leaf, reason, next_step));
    } else if !small && ip.is_ipv4() && ip == subnet.broadcast() {
        let reason = format!("it is the broadcast address of {subnet}");
        findings.error(block.leaf_problem(leaf, reason, next_step));
    }
}

pub(crate) fn unusable_address_reason(ip: IpAddr) -> Option<&'static str> {
    if ip.is_unspecified() {
        Some("it is the unspecified address")
    } else if ip.is_loopback() {
        Some("it is a loopback address")
    } else if ip.is_multicast() {
        Some("it is a multicast address")
    } else {
        match ip {
            IpAddr::V4(v4) if v4.is_broadcast() => Some("it is the limited broadcast address"),
            IpAddr::V4(v4) if v4.octets().starts_with(&[0]) => Some("0.0.0.0/8 has no hosts"),
            IpAddr::V6(v6) if v6.is_unicast_link_local() => {
                Some("a link-local address belongs into link-local-address")
            }
            IpAddr::V6(v6) if v6.to_ipv4_mapped().is_some() => {
                Some("an IPv4-mapped address is not valid on a link")
            }
            IpAddr::V4(_) | IpAddr::V6(_) => None,
        }
    }
}

/// Checks that in an IPv4 subnet shared by VRRP, either both nodes have their own non-virtual (utility) address or
/// neither has. A node without one sends no VRRP advertisements there (RFC 9568 §5.1.1.1), so the other node would
/// consider it dead.
fn check_per_node_addresses(
    router: &Router<'_>,
    interface: &Interface<'_>,
    findings: &mut Findings,
) {
    if !interface.is_shared_by_vrrp {
        return;
    }
    let with_utility = |half: &Interface<'_>| -> BTreeSet<IpNet> {
        half.addresses
            .iter()
            .filter(|it| it.block.has(&PER_NODE_IP_ADDRESS))
            .filter_map(|it| it.subnet)
            .collect()
    };
    let other_half = router.counterpart_interface(interface);
    let of_other_half = other_half.map_or_default(with_utility);
    let mut done = with_utility(interface);
    for address in &interface.addresses {
        let ipv4 = address.subnet.filter(|it| it.addr().is_ipv4());
        let Some(subnet) = ipv4.filter(|it| done.insert(*it)) else {
            continue;
        };
        if of_other_half.contains(&subnet) {
            findings.error(address.block.leaf_problem(
                &PER_NODE_IP_ADDRESS,
                format!(
                    "vrrp needs an address of this node in {subnet}, because the other node has one"
                ),
                "set utility-ip-address on both nodes or on neither",
            ));
        }
    }
}

/// Checks that each subnet of a node is on only one interface, and that no subnet contains another.
fn check_subnet_overlaps(node: &Node<'_>, findings: &mut Findings) {
    let mut earlier: BTreeMap<IpNet, &Interface<'_>> = BTreeMap::new();
    for interface in node.interfaces() {
        for address in &interface.addresses {
            let Some(subnet) = address.subnet else {
                continue;
            };
            if let Some((other, holder)) = find_overlapping(&earlier, subnet, interface) {
                let reason = format!(
                    "{subnet} overlaps {other} of network-interface {}",
                    holder.name
                );
                let next_step = "give each network-interface subnets of its own";
                findings.error(address.block.block_problem(reason, next_step));
            }
            earlier.entry(subnet).or_insert(interface);
        }
    }
}

/// Finds a subnet in `earlier` that overlaps `subnet`. The same subnet on the same interface is allowed, since an
/// interface may have several addresses in it.
fn find_overlapping<'a, 'b>(
    earlier: &BTreeMap<IpNet, &'b Interface<'a>>,
    subnet: IpNet,
    interface: &Interface<'_>,
) -> Option<(IpNet, &'b Interface<'a>)> {
    let same = earlier
        .get_key_value(&subnet)
        .filter(|(_, holder)| !core::ptr::eq(holder.block, interface.block));
    let around = || {
        let wider = core::iter::successors(subnet.supernet(), IpNet::supernet);
        wider
            .filter_map(|wider| earlier.get_key_value(&wider))
            .last()
    };
    // Subnets sort by first address and then by prefix length, so those inside `subnet` directly follow it.
    let inside = || {
        let mut after = earlier.range((Bound::Excluded(subnet), Bound::Unbounded));
        after.next().filter(|(other, _)| subnet.contains(*other))
    };
    let found = same.or_else(around).or_else(inside);
    found.map(|(other, holder)| (*other, *holder))
}

/// Checks that each address is used only once, except for a virtual address that both nodes have on a shared interface.
fn check_duplicate_addresses(router: &Router<'_>, findings: &mut Findings) {
    let mut seen: BTreeMap<IpAddr, AddressUse<'_>> = BTreeMap::new();
    for interface in router.interfaces() {
        for address in &interface.addresses {
            let virtual_ip = address.ip.map(|ip| (ip, &IP_ADDRESS));
            let utility = address.per_node_ip.map(|ip| (ip, &PER_NODE_IP_ADDRESS));
            for (ip, leaf) in virtual_ip.into_iter().chain(utility) {
                let this = AddressUse { interface, leaf };
                let Some(first) = seen.get(&ip) else {
                    seen.insert(ip, this);
                    continue;
                };
                if !first.is_same_virtual_address(&this) {
                    let reason = format!(
                        "network-interface {} of node {} has it as {}",
                        first.interface.name, first.interface.node, first.leaf.name
                    );
                    let next_step = "give each an address of its own; only vrrp shares addresses";
                    findings.error(address.block.leaf_problem(leaf, reason, next_step));
                }
            }
        }
    }
}

struct AddressUse<'a> {
    interface: &'a Interface<'a>,
    leaf: &'static Leaf,
}

impl AddressUse<'_> {
    fn is_same_virtual_address(&self, other: &Self) -> bool {
        let both_virtual = core::ptr::eq(self.leaf, &raw const IP_ADDRESS)
            && core::ptr::eq(other.leaf, &raw const IP_ADDRESS);
        both_virtual
            && self.interface.can_be_counterpart_of(other.interface)
            && self.interface.node != other.interface.node
    }
}
