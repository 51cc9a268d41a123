"""The pair of the card test, and its switches. Each node has three cards of every model, and uses one set at a time."""

import json
import shutil
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from shlex import quote

import network
import pim_site
import qemu
import topology
from pair import Node, require, wait_for
from pim import VIRTUAL_CLOCK
from topology import TRUNK_10, TRUNK_11, WAN
from tunnels_remotes import add_host
from tunnels_site import install_unit

# qemu's name of each card
MODELS = {"virtio": "virtio-net-pci", "e1000e": "e1000e", "igb": "igb", "vmxnet3": "vmxnet3"}
# The cards of each link. Several form an active-backup bond, which prefers the first.
SETUPS = {card: (card,) for card in MODELS} | {"bond": ("virtio", "e1000e")}
# Each is a device of both nodes, and a bridge.
LINKS = ("ha", WAN.device, TRUNK_10.device)
# A starting node listens for four advertisement intervals, and a port blocks for two forward delays.
ADVERTISEMENT_INTERVAL_MS = 300
FORWARD_DELAY_S = 3
SEND_BUFFER_BYTES = 32_000
MAX_POLLS = 30


def configuration() -> str:
    lines = ["name guest", "tenant lan name lan", *topology.service_lines()]
    lines.append(f"router pair dns server {WAN.address(4, 10)}")
    for name, host in (("a", 2), ("b", 3)):
        for subnet in (WAN, TRUNK_10, TRUNK_11):
            lines += topology.interface_lines(subnet, name, host)
            vrrp = f"router pair node {name} device-interface {subnet.device} vrrp"
            lines.append(f"{vrrp} advertisement-interval {ADVERTISEMENT_INTERVAL_MS}")
        lan = f"device-interface {TRUNK_10.device} network-interface {TRUNK_10.name}"
        lines.append(f"router pair node {name} {lan} dns-forwarder true")
    return "".join(f"config authority {line}\n" for line in dict.fromkeys(lines))


def build_network(cards: list[str]) -> list[qemu.Card]:
    """Creates the switches and the hosts, and returns the guest's cards. Their ports are down."""
    network.shell("sysctl -qe net.ipv6.conf.default.disable_ipv6=1 net.bridge.bridge-nf-call-{ip,ip6,arp}tables=0")
    for link in LINKS:
        network.add_bridge(link)
        network.shell(f"ip link set br-{link} type bridge forward_delay {FORWARD_DELAY_S * 100} stp_state 1")
    for subnet in (TRUNK_10, TRUNK_11):
        network.add_bridge(subnet.name)
    for subnet in (WAN, TRUNK_10, TRUNK_11):
        add_host(subnet, subnet.name)
    network.start_vlan_switch(TRUNK_10.device, {subnet.vlan: subnet.name for subnet in (TRUNK_10, TRUNK_11)})
    start_resolver()
    taps = []
    for card in cards:
        for name in "ab":
            for link in LINKS:
                limit = SEND_BUFFER_BYTES if (card, link) == ("virtio", WAN.device) else 0
                taps.append(qemu.Card(f"{name}-{card}-{link}", MODELS[card], limit))
                network.add_tap(taps[-1].name, link)
    set_ports([tap.name for tap in taps], "down")
    return taps


def start_resolver() -> None:
    """Starts a resolver that knows no name on the uplink's host. It ends with the test's PID namespace."""
    WAN.host.shell(f"chroot {quote(str(qemu.ROOT))} dnsmasq --no-resolv --no-hosts --pid-file= '--address=/#/' &>/dev/null")


def set_ports(ports: list[str], state: str) -> None:
    network.shell("\n".join(f"ip link set {port} {state}" for port in ports))


def port_states(ports: list[str]) -> set[str]:
    """The spanning tree states that occur among `ports`."""
    return {port["state"] for port in json.loads(network.shell("bridge -json link")) if port["ifname"] in ports}


def plug_in(ports: list[str]) -> None:
    """Gives `ports` a carrier, and waits until the spanning tree lets them forward."""
    set_ports(ports, "up")
    for state in ("listening", "learning", "forwarding"):
        wait_for_state(ports, state)


def wait_for_state(ports: list[str], state: str) -> None:
    wait_for(f"{ports} to be {state}", lambda: port_states(ports) == {state}, limit_s=30, interval_s=0.2)


@dataclass(frozen=True)
class Roles:
    active: Node
    standby: Node
    # The epoch cannot show that a node has kept the role, because it rises when the node wins a conflict.
    step_downs: int

    def __str__(self) -> str:
        return f"node {self.active.name} with {self.step_downs} step-downs"


class Site:
    def __init__(self, stack: ExitStack, share: Path, kernel: str, cards: list[str]) -> None:
        """Builds the network, and boots the guest, which runs until `stack` closes."""
        taps = build_network(cards)
        self.guest = stack.enter_context(qemu.boot(kernel, share, taps, systemd=True, options=VIRTUAL_CLOCK))
        self.nodes = [pim_site.node(self.guest, name) for name in "ab"]
        self.cards: tuple[str, ...] = ()

    def install(self, package: Path) -> None:
        shutil.copy(package, self.guest.share / "tandem.deb")
        (self.guest.share / "site.conf").write_text(configuration())
        self.guest.shell("""
            # With fixed addresses, qemu reuses its translations when a program starts again.
            sysctl -q kernel.randomize_va_space=0
            dpkg --force-unsafe-io --install tandem.deb; rm tandem.deb""")
        for name, number in (("a", 1), ("b", 2)):
            install_unit(self.guest, name, number)
        # Without a witness, each restart of a node costs several election timeouts.
        self.guest.shell("sed -i 's/rtt-ms.*/rtt-ms = 150/; s/timeout-ms.*/timeout-ms = 600/' /etc/tandem/{a,b}.toml")

    def ports(self, *names: str) -> list[str]:
        """The switch ports that the nodes `names` use."""
        return [f"{name}-{card}-{link}" for name in names for card in self.cards for link in LINKS]

    def _ip(self, name: str, commands: list[str]) -> None:
        self.guest.shell("\n".join([f"ip -n {name} -batch - <<EOF", *commands, "EOF"]))

    def start(self, cards: tuple[str, ...]) -> None:
        """Starts a new pair on `cards`."""
        self.cards = cards
        for name, number in (("a", 1), ("b", 2)):
            self.guest.shell("\n".join(f"ip link set {port} netns {name}" for port in self.ports(name)))
            commands = []
            for link in LINKS:
                members = [f"{name}-{card}-{link}" for card in cards]
                if len(members) == 1:
                    commands.append(f"link set {members[0]} name {link}")
                else:
                    commands.append(f"link add {link} type bond mode active-backup miimon 100")
                    commands += [f"link set {member} master {link}" for member in members]
                    commands.append(f"link set {link} type bond primary {members[0]}")
                commands.append(f"link set {link} up")
            self._ip(name, [*commands, f"address add 198.18.0.{number}/24 dev ha"])
        set_ports(self.ports("a", "b"), "up")
        self.guest.shell("systemctl start tandem-a tandem-b")
        wait_for_state(self.ports("a", "b"), "forwarding")
        self.wait_until_protected()

    def stop(self) -> None:
        """Removes the pair, and frees its cards."""
        self.guest.shell("systemctl stop tandem-a tandem-b; rm -rf /var/lib/{a,b}")
        set_ports(self.ports("a", "b"), "down")
        for name in "ab":
            if len(self.cards) == 1:
                self._ip(name, [f"link set {link} netns 1 name {name}-{self.cards[0]}-{link}" for link in LINKS])
            else:
                commands = [f"link delete {link}" for link in LINKS]
                self._ip(name, commands + [f"link set {port} netns 1" for port in self.ports(name)])

    def wait_for(self, what: str, condition: Callable[[], object]) -> None:
        """Polls by the guest's clock, which is slow on a busy host."""
        problem = ""
        for _ in range(MAX_POLLS):
            try:
                if condition():
                    return
            except qemu.Failure as failure:
                problem = f": {failure}"
            self.guest.shell("sleep 1")
        raise qemu.Failure(f"timed out waiting for {what}{problem}")

    def wait_until_protected(self) -> Roles:
        def is_protected() -> bool:
            status = self.nodes[0].show("ha")
            if status["role"] != "active":
                self.nodes.reverse()
                return False
            require(status["verdict"] == "protected", f"the failed checks are {status['checks']}")
            return True

        self.wait_for("the verdict 'protected'", is_protected)
        return Roles(self.nodes[0], self.nodes[1], self.count_step_downs(self.nodes[0]))

    def count_step_downs(self, node: Node) -> int:
        return node.shell(f"journalctl --unit tandem-{node.name} --output cat | cat").count("group from=active")

    def require_no_takeover(self, before: Roles) -> None:
        now = self.wait_until_protected()
        require(now == before, f"the role went from {before} to {now}")

    def save_logs(self, name: str) -> None:
        self.guest.shell("journalctl --no-pager >journal.log")
        script = "for subject in ha interfaces drops; do tandem show $subject 2>&1 || true; done"
        (self.guest.share / f"{name}.log").write_text("".join(node.shell(script) for node in self.nodes))
