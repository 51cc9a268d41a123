"""The hosts and routers of the PIM test. The pair has no witness, so a node failure also ends the quorum."""

import network
from pair import Node
from qemu import Card, Guest

NEAR = network.Namespace("near")
FAR = network.Namespace("far")
NEIGHBOR_CONFIGURATION = """
ip prefix-list ssm seq 1 permit 233.252.0.128/25 le 32
ip pim join-prune-interval 5
ip pim ssm prefix-list ssm
ip pim rp 203.0.113.10 233.252.0.0/25
interface wan
 ip pim
interface far
 ip pim
 ip igmp
"""


def build_hosts() -> list[Card]:
    """Creates both hosts, and returns the guest's cards that lead to them."""
    network.shell("sysctl -qe net.ipv6.conf.default.disable_ipv6=1 net.bridge.bridge-nf-call-iptables=0")
    for host, subnet in ((NEAR, "192.0.2"), (FAR, "198.51.100")):
        network.add_bridge(host.name)
        network.add_tap(host.name, host.name)
        host.create()
        host.connect("eth0", host.name)
        host.shell(f"""
            ip address add {subnet}.10/24 dev eth0
            ip address add {subnet}.11/24 dev eth0
            ip route add default via {subnet}.1
            nft 'add table ip mute; add chain ip mute output {{ type filter hook output priority 0; }}
                add table netdev probe
                add chain netdev probe input {{ type filter hook ingress device eth0 priority 0; }}
                add rule netdev probe input ip daddr 233.252.0.0/24 ip protocol udp counter'""")
    return [Card(host.name, "virtio-net-pci") for host in (NEAR, FAR)]


def configuration() -> str:
    routing = "router pair routing default-instance"
    lines = [
        "name guest",
        "service open address 233.252.0.0/24",
        "service open scope public",
        "service open multicast-sender-policy 192.0.2.11/32 permission deny",
        "service open multicast-sender-policy 198.51.100.11/32 permission deny",
        "service closed address 233.252.0.64/26",
        "service closed scope public",
        "service closed access-policy 192.0.2.10/32 permission deny",
        "service closed access-policy 203.0.113.10/32 permission deny",
        f"{routing} router-id 203.0.113.1",
        f"{routing} static-route 198.51.100.0/24 1 next-hop 203.0.113.10",
        f"{routing} igmp interface a lan version 3",
        f"{routing} pim interface a lan passive true",
        f"{routing} pim interface a wan passive false",
        f"{routing} pim rp 233.252.0.0/25 address 203.0.113.10",
        f"{routing} pim ssm-range 233.252.0.128/25",
        # Longer than the test waits, so that the hold must end by confirmation.
        f"{routing} pim restart-time 1800",
    ]
    for name, host in (("a", 2), ("b", 3)):
        for link, number, subnet in (("lan", 1, "192.0.2"), ("wan", 2, "203.0.113")):
            device = f"router pair node {name} device-interface {link}"
            interface = f"{device} network-interface {link}"
            lines += [
                f"router pair redundancy-group pair member {name} {link} node {name}",
                f"{device} interface-name {link}",
                f"{device} vrrp enabled true",
                f"{device} vrrp vrid {number}",
                f"{interface} global-id {number}",
                f"{interface} address {subnet}.1 prefix-length 24",
                f"{interface} address {subnet}.1 utility-ip-address {subnet}.{host}",
            ]
    return "".join(f"config authority {line}\n" for line in lines)


def node_toml(name: str, number: int) -> str:
    return f"""
        cluster = "guest"
        router = "pair"
        node = "{name}"
        insecure-lab = true
        data-directory = "/var/lib/{name}"
        api-socket = "/run/{name}.sock"
        configuration = "/mnt/site.conf"
        rtt-ms = 500
        election-timeout-ms = 2000
        member = [
            {{ id = 1, name = "a", kind = "node", addresses = ["198.18.0.1:7400"] }},
            {{ id = 2, name = "b", kind = "node", addresses = ["198.18.0.2:7400"] }},
        ]
        [[ha-link]]
        name = "ha"
        device = "ha"
        local = "198.18.0.{number}:7401"
        remote = "198.18.0.{3 - number}:7401"
        [ha]
        without-quorum = "freeze"\n"""


def start_routers(guest: Guest) -> None:
    """Starts FRR in the guest's first namespace, and each node in its own."""
    (guest.share / "site.conf").write_text(configuration())
    (guest.share / "pimd.conf").write_text(NEIGHBOR_CONFIGURATION)
    guest.shell("""
        # With fixed addresses, qemu reuses its translations of the client.
        sysctl -q kernel.randomize_va_space=0
        if [[ -e tandem.deb ]]; then dpkg --unpack tandem.deb; else install tandem /usr/bin; fi
        for link in lan wan ha; do ip link add $link up type bridge mcast_snooping 0; done
        ip link set lo up; ip link set far up; ip link set near master lan up
        ip link set wan address 02:00:00:00:02:10
        sysctl -q net.ipv4.ip_forward=1
        ip address add 203.0.113.10/24 dev wan; ip address add 198.51.100.1/24 dev far""")
    for name, number in (("a", 1), ("b", 2)):
        (guest.share / f"{name}.toml").write_text(node_toml(name, number))
        guest.shell(f"""
            ip netns add {name}
            for link in lan wan ha; do
                ip link add {name}-$link up master $link type veth peer $link netns {name}
                ip -n {name} link set $link up
            done
            ip -n {name} address add 198.18.0.{number}/24 dev ha""")
    guest.shell("""
        # The LAN bridge is only a switch.
        ip link set lan arp off; sysctl -q net.ipv4.conf.lan.forwarding=0
        ip route add 192.0.2.0/24 via 203.0.113.1
        install -d -o frr -g frr /run/frr; install -m 644 pimd.conf /run/frr
        /usr/lib/frr/zebra -d -P 0 -f /dev/null &>zebra.log
        /usr/lib/frr/pimd -d -P 0 -f /run/frr/pimd.conf &>pimd.log
        for name in a b; do
            ip netns exec $name tandem node --config /mnt/$name.toml &>$name.log &
            echo $! >/run/$name.pid
        done""")


def node(guest: Guest, name: str) -> Node:
    client = f'tandem() {{ command tandem "$@" --socket /run/{name}.sock; }}'
    return Node(name, lambda script: guest.shell(f"{client}; {script}"))


def save_state(guest: Guest) -> None:
    guest.shell("""
        set +e; exec &>state.log
        for name in a b; do
            for subject in ha igmp pim mroute drops; do tandem show $subject --socket /run/$name.sock; done
        done
        for sockets in /run/frr /var/lib/{a,b}/frr; do
            vtysh --vty_socket $sockets -E -c'show ip '{mroute,'igmp sources','pim '{neighbor,upstream,join}}
        done
        true""")
