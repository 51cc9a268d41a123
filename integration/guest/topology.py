"""The test site: one subnet with one host for each kind of device, and the router's configuration."""

from dataclasses import dataclass

import network
from qemu import Card

JUMBO_MTU = 9000


@dataclass(frozen=True)
class Subnet:
    """Address 1 is the gateway, 2 and 3 are the nodes, and 10 is the host."""

    name: str
    number: int
    device: str
    vlan: int = 0
    mtu: int = 1500
    uplink: bool = False

    @property
    def host(self) -> network.Namespace:
        return network.Namespace(self.name)

    def address(self, version: int, host: int) -> str:
        return f"198.18.{self.number}.{host}" if version == 4 else f"2001:db8:{self.number}::{host}"


WAN = Subnet("wan", 1, "wan", uplink=True)
JUMBO_WAN = Subnet("jumbowan", 2, "jumbowan", mtu=JUMBO_MTU, uplink=True)
VIRTIO = Subnet("virtio", 3, "virtio")
E1000E = Subnet("e1000e", 4, "e1000e")
VLAN = Subnet("vlan", 5, "vlan5")
BOND = Subnet("bond", 6, "bond1")
JUMBO = Subnet("jumbo", 7, "jumbo", mtu=JUMBO_MTU)
TRUNK_10 = Subnet("trunk10", 10, "trunk", vlan=10)
TRUNK_11 = Subnet("trunk11", 11, "trunk", vlan=11)
E1000E_TRUNK = Subnet("etrunk20", 20, "etrunk", vlan=20)
SUBNETS = [WAN, JUMBO_WAN, VIRTIO, E1000E, VLAN, BOND, JUMBO, TRUNK_10, TRUNK_11, E1000E_TRUNK]

# The subnets of the client and of the server.
SETUPS = [
    *((subnet, WAN) for subnet in (VIRTIO, E1000E, VLAN, BOND, TRUNK_10, E1000E_TRUNK)),
    (JUMBO, JUMBO_WAN),
    (TRUNK_10, TRUNK_11),
]

# Each card of the guest and its bridge.
CARDS = {
    Card("ha0", "virtio-net-pci"): "ha",
    Card("wan", "virtio-net-pci"): "wan",
    Card("jumbowan", "virtio-net-pci"): "jumbowan",
    Card("virtio", "virtio-net-pci"): "virtio",
    Card("e1000e", "e1000e"): "e1000e",
    Card("tagged", "virtio-net-pci"): "tagged",
    Card("member0", "virtio-net-pci"): "bond",
    Card("member1", "virtio-net-pci"): "bond",
    Card("jumbo", "virtio-net-pci"): "jumbo",
    Card("trunk", "virtio-net-pci"): "trunk",
    Card("etrunk", "e1000e"): "etrunk",
}
NODE_B = network.Namespace("b")
WITNESS = network.Namespace("w")


def build() -> None:
    """Creates the bridges, the hosts, the guest's taps and the devices of node b."""
    network.shell("sysctl -qe net.ipv6.conf.default.disable_ipv6=1 net.bridge.bridge-nf-call-{ip,ip6,arp}tables=0")
    mtus = {subnet.name: subnet.mtu for subnet in SUBNETS}
    for bridge in sorted({*CARDS.values(), *mtus}):
        network.add_bridge(bridge)
    for card, bridge in CARDS.items():
        network.add_tap(card.name, bridge, mtus.get(bridge, 1500))
    network.start_vlan_switch("tagged", {VLAN.number: VLAN.name})
    for trunk in {subnet.device for subnet in SUBNETS if subnet.vlan}:
        network.start_vlan_switch(trunk, {subnet.vlan: subnet.name for subnet in SUBNETS if subnet.device == trunk})

    for subnet in SUBNETS:
        subnet.host.create()
        subnet.host.connect("eth0", subnet.name, subnet.mtu)
        subnet.host.shell(f"""
            ip address add {subnet.address(4, 10)}/24 dev eth0
            ip address add {subnet.address(6, 10)}/64 dev eth0 nodad
            ip route add default via {subnet.address(4, 1)}
            ip route add default via {subnet.address(6, 1)}""")

    for member, host in ((NODE_B, 2), (WITNESS, 3)):
        member.create()
        member.connect("ha0", "ha")
        member.shell(f"ip address add 198.18.0.{host}/24 dev ha0")
    for device, subnet in {subnet.device: subnet for subnet in SUBNETS}.items():
        NODE_B.connect(device, device if subnet.vlan else subnet.name, subnet.mtu)


def guest_setup() -> str:
    """The script that prepares the guest's devices."""
    commands = [
        "address add 198.18.0.1/24 dev ha0",
        "link set ha0 up",
        "link set tagged up",
        f"link add {VLAN.device} link tagged type vlan id {VLAN.number}",
        f"link add {BOND.device} type bond mode active-backup miimon 100",
        f"link set member0 master {BOND.device}",
        f"link set member1 master {BOND.device}",
        *(f"link set {subnet.device} mtu {subnet.mtu} up" for subnet in SUBNETS),
    ]
    return "\n".join(["ip -batch - <<EOF", *commands, "EOF"])


def service_lines() -> list[str]:
    """Lets the tenant `lan` reach everything, with source NAT only for IPv4."""
    lines = ["service ipv6 source-nat disabled"]
    for service, prefix in (("ipv4", "0.0.0.0/0"), ("ipv6", "::/0")):
        lines += [
            f"service {service} address {prefix}",
            f"service {service} access-policy lan permission allow",
            f"router pair service-route {service} service-name {service}",
            f"router pair service-route {service} use-learned-routes true",
        ]
    return lines


def configuration() -> str:
    lines = ["name guest", "tenant lan name lan", *service_lines()]
    for subnet in SUBNETS:
        lines += interface_lines(subnet, "a", 2) + interface_lines(subnet, "b", 3)
    return "".join(f"config authority {line}\n" for line in dict.fromkeys(lines))


def interface_lines(subnet: Subnet, node: str, host: int) -> list[str]:
    device = f"router pair node {node} device-interface {subnet.device}"
    interface = f"{device} network-interface {subnet.name}"
    vrid = min(other.number for other in SUBNETS if other.device == subnet.device)
    lines = [
        f"router pair redundancy-group pair member {node} {subnet.device} node {node}",
        f"{device} interface-name {subnet.device}",
        f"{device} vrrp enabled true",
        f"{device} vrrp vrid {vrid}",
        f"{interface} global-id {subnet.number}",
        f"{interface} vlan {subnet.vlan}",
        f"{interface} mtu {subnet.mtu}",
        f"{interface} source-nat true" if subnet.uplink else f"{interface} tenant lan",
    ]
    for version, length in ((4, 24), (6, 64)):
        address = f"{interface} address {subnet.address(version, 1)}"
        lines += [f"{address} prefix-length {length}", f"{address} utility-ip-address {subnet.address(version, host)}"]
    return lines
