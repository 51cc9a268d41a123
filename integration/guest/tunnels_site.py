"""The pair of the tunnel test. Each node runs a copy of the package's unit in its own namespace of the guest."""

import shutil
from contextlib import ExitStack
from pathlib import Path

import network
import pim_site
import qemu
import topology
from pair import Node, wait_for
from pim import VIRTUAL_CLOCK
from topology import VIRTIO as LAN
from topology import WAN
from tunnels_remotes import KeyPair, Remote, add_host


class Site:
    def __init__(self, stack: ExitStack, share: Path, kernel: str) -> None:
        """Builds the network, and boots the guest, which runs until `stack` closes."""
        self.keys = KeyPair()
        self.client = Remote("client", 40, 4, is_behind_nat=True)
        self.remotes = [Remote("site4", 20, 4), Remote("site6", 32, 6), self.client]
        network.shell("sysctl -qe net.ipv6.conf.default.disable_ipv6=1 net.bridge.bridge-nf-call-{ip,ip6,arp}tables=0")
        cards = []
        for subnet in (WAN, LAN):
            network.add_bridge(subnet.device)
            add_host(subnet, subnet.device)
            for name in "ab":
                network.add_tap(f"{name}-{subnet.device}", subnet.device)
                cards.append(qemu.Card(f"{name}-{subnet.device}", "virtio-net-pci"))
        cards += [card for remote in self.remotes for card in remote.build()]
        self.guest = stack.enter_context(qemu.boot(kernel, share, cards, systemd=True, options=VIRTUAL_CLOCK))
        self.nodes = [pim_site.node(self.guest, name) for name in "ab"]

    def configuration(self) -> str:
        lines = [
            "name guest",
            "tenant lan name lan",
            "service all address 0.0.0.0/0",
            "service all address ::/0",
            "service all access-policy lan permission allow",
            "router pair service-route all service-name all",
            "router pair service-route all use-learned-routes true",
            f"router pair routing default-instance static-route 0.0.0.0/0 1 next-hop {WAN.address(4, 10)}",
            f"router pair routing default-instance static-route ::/0 1 next-hop {WAN.address(6, 10)}",
        ]
        for subnet in (WAN, LAN):
            lines += topology.interface_lines(subnet, "a", 2) + topology.interface_lines(subnet, "b", 3)
        lines += [
            "router pair tunnel vpn tenant lan",
            "router pair tunnel vpn address 198.19.1.1 prefix-length 24",
            "router pair tunnel vpn address 2001:db8:f00::1 prefix-length 64",
            f"router pair tunnel vpn wireguard private-key {self.keys.private}",
            *(line for remote in self.remotes for line in remote.pair_configuration()),
        ]
        return "".join(f"config authority {line}\n" for line in lines)

    def start(self, package: Path) -> None:
        shutil.copy(package, self.guest.share / "tandem.deb")
        (self.guest.share / "site.conf").write_text(self.configuration())
        self.guest.shell("""
            # With fixed addresses, qemu reuses its translations when a program starts again.
            sysctl -q kernel.randomize_va_space=0
            dpkg --install tandem.deb; rm tandem.deb
            systemctl start apparmor strongswan-starter
            ip link add a-ha type veth peer b-ha""")
        for remote in self.remotes:
            remote.start(self.guest, self.keys)
        for name, number in (("a", 1), ("b", 2)):
            install_unit(self.guest, name, number)
            self.guest.shell(f"""
                for link in ha {WAN.device} {LAN.device}; do ip link set {name}-$link netns {name} name $link up; done
                ip -n {name} address add 198.18.0.{number}/24 dev ha""")
        self.guest.shell("systemctl start tandem-a tandem-b")
        self.wait_until_ready()

    def wait_until_ready(self) -> tuple[Node, Node]:
        """Waits until a switchover would lose nothing, and returns the active node and the standby."""

        def is_ready() -> bool:
            if self.nodes[0].show("ha")["role"] != "active":
                self.nodes.reverse()
            return bool(self.nodes[0].shell("tandem request ha switchover --dry-run"))

        wait_for("a ready standby", is_ready)
        return self.nodes[0], self.nodes[1]

    def save_logs(self) -> None:
        self.guest.shell("journalctl --no-pager >journal.log")
        for node in self.nodes:
            state = node.shell("for subject in ha tunnels drops; do tandem show $subject 2>&1 || true; done")
            state += in_tunnel_namespaces(node, "ip -s link; ip xfrm state list nokeys; cat /proc/net/xfrm_stat; wg")
            (self.guest.share / f"{node.name}.log").write_text(state)


def install_unit(guest: qemu.Guest, name: str, number: int) -> None:
    """Creates the network namespace `name`, and the unit `tandem-NAME` that runs a node in it."""
    (guest.share / f"{name}.toml").write_text(pim_site.node_toml(name, number))
    guest.shell(f"""
        ip netns add {name}
        install -D {name}.toml /etc/tandem/{name}.toml
        sed -e 's/node.toml/{name}.toml/; s/^StateDirectory=.*/StateDirectory={name}/' \\
            -e '/^ExecStart/a NetworkNamespacePath=/run/netns/{name}' \\
            /lib/systemd/system/tandem.service >/run/systemd/system/tandem-{name}.service""")


def in_tunnel_namespaces(node: Node, script: str) -> str:
    """Runs `script` in the network namespace of each tunnel."""
    return node.shell(f"""
        for name in $(grep -ls '^tunnel-[0-9]' /proc/$(systemctl show -P MainPID tandem-{node.name})/task/*/comm); do
            nsenter --net=${{name%comm}}ns/net sh -c '{script}'
        done""")
