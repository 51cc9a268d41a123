"""Checks a pair on one kind of card, behind switches that run spanning tree."""

import json
import select
import socket
import struct
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import network
import traffic
from cards_site import LINKS, Site, plug_in, set_ports
from check_forwarding import exchange
from pair import Node, require, wait_for
from topology import TRUNK_10, TRUNK_11, WAN

BULK_BYTES = 300_000
UPLINK_RATE = "6mbit"
UPLOADS = 24
# Together, the uploads' windows exceed a virtio card's ring of 256 frames, and fit in the switch's queue.
UPLOAD_WINDOW_BYTES = 16_000
UPLOAD_SEGMENT_BYTES = 700
NEW_FLOWS = 40
MAX_UNANSWERED_FLOWS = 2
# By the guest's clock, which is slow on a busy host. The forward delays follow this time.
UNHEARD_S = 2


@contextmanager
def open_connections() -> Iterator[list[traffic.Connection]]:
    """Connections in both IP versions, from a VLAN to the uplink and to another VLAN."""
    with ExitStack() as stack:
        ends = [(destination, version) for destination in (WAN, TRUNK_11) for version in (4, 6)]
        connections = [stack.enter_context(traffic.connect(TRUNK_10, *end)) for end in ends]
        exchange(connections)
        yield connections


def vlans(_: Site) -> None:
    """Data in full-sized frames arrives intact."""
    with open_connections() as connections:
        for connection in connections:
            connection.exchange(BULK_BYTES)
            size = connection.segment_size()
            require(size > connection.mtu - 100, f"{connection.name}: the segment size is only {size}")


@contextmanager
def full_uplink() -> Iterator[None]:
    """Limits the rate towards the uplink's host, and fills it with uploads."""
    port, done = f"{WAN.name}-eth0", threading.Event()

    def upload(senders: list[socket.socket], receivers: list[socket.socket]) -> None:
        while not done.is_set():
            readable, writable, _ = select.select(receivers, senders, [], 0.1)
            for receiver in readable:
                receiver.recv(1 << 16)
            for sender in writable:
                sender.send(bytes(1 << 14))

    with ExitStack() as stack:
        network.shell(f"tc qdisc add dev {port} root tbf rate {UPLINK_RATE} burst 10k limit 4m")
        stack.callback(network.shell, f"tc qdisc delete dev {port} root")
        # Small segments, which the cards cannot merge, fill the ring with little delay.
        route = f"{WAN.address(4, 10)} via {TRUNK_10.address(4, 1)}"
        TRUNK_10.host.shell(f"ip route add {route} mtu {UPLOAD_SEGMENT_BYTES} congctl reno")
        stack.callback(TRUNK_10.host.shell, f"ip route delete {route}")
        connections = [stack.enter_context(traffic.connect(TRUNK_10, WAN, 4)) for _ in range(UPLOADS)]
        for connection in connections:
            connection.client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            connection.client.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, UPLOAD_WINDOW_BYTES)
        thread = threading.Thread(target=upload, args=([it.client for it in connections], [it.server for it in connections]))
        thread.start()
        stack.callback(thread.join)
        stack.callback(done.set)
        wait_for("a queue in the switch", lambda: backlog(network.shell(f"tc -j -s qdisc show dev {port}")), limit_s=60)
        yield


def backlog(qdiscs: str) -> int:
    return sum(int(qdisc["qlen"]) for qdisc in json.loads(qdiscs))


def count_unanswered_flows() -> int:
    """Sends one datagram on each of several new flows to the uplink's host, which answers them."""
    with ExitStack() as stack:
        hosts = [WAN.host, *[TRUNK_11.host] * NEW_FLOWS]
        server, *clients = (stack.enter_context(it.open_socket(socket.AF_INET, socket.SOCK_DGRAM)) for it in hosts)
        server.bind((WAN.address(4, 10), 0))
        for client in clients:
            client.sendto(b"?", server.getsockname())
            time.sleep(0.1)
        while clients and (readable := select.select([server, *clients], [], [], 15)[0]):
            for end in readable:
                if end is server:
                    server.sendto(*server.recvfrom(1))
                else:
                    clients.remove(end)
        return len(clients)


def is_card_full(site: Site, node: Node) -> bool:
    device = WAN.device if len(site.cards) == 1 else f"{node.name}-{site.cards[0]}-{WAN.device}"
    return backlog(node.shell(f"tc -n {node.name} -j -s qdisc show dev {device}")) > 0


def saturated_uplink(site: Site) -> None:
    """New flows pass and the role stays while uploads fill the uplink."""
    roles = site.wait_until_protected()
    with full_uplink():
        # qemu's other cards never stop sending, so their queue is in the switch.
        if site.cards[0] == "virtio":
            wait_for("the card to stop its queue", lambda: is_card_full(site, roles.active), limit_s=90, interval_s=1)
        lost = count_unanswered_flows()
    require(lost <= MAX_UNANSWERED_FLOWS, f"{lost} of {NEW_FLOWS} new flows got no answer")
    site.require_no_takeover(roles)


def standby_restart(site: Site) -> None:
    """The active node keeps the role while the standby starts behind ports that do not forward yet."""
    roles = site.wait_until_protected()
    standby, ports = roles.standby, site.ports(roles.standby.name)
    with open_connections() as connections:
        standby.shell(f"systemctl stop tandem-{standby.name}")
        set_ports(ports, "down")
        standby.shell(f"""
            for state in down up; do for link in {" ".join(LINKS)}; do ip -n {standby.name} link set $link $state; done; done
            systemctl start tandem-{standby.name}""")
        site.wait_for("the standby's API", lambda: standby.show("ha"))
        standby.shell(f"sleep {UNHEARD_S}")
        plug_in(ports)
        site.require_no_takeover(roles)
        exchange(connections)


def failover(site: Site) -> None:
    """Connections survive a crash of the active node, and a switchover back to it."""
    with open_connections() as connections:
        for command in ("systemctl kill --kill-whom main --signal KILL tandem-{}", "tandem request ha switchover"):
            roles = site.wait_until_protected()
            roles.active.shell(command.format(roles.active.name))
            exchange(connections)
            now = site.wait_until_protected()
            require(now.active == roles.standby, f"the role went from {roles} to {now}")
    require(site.count_step_downs(roles.active) > roles.step_downs, "the journal does not show the switchover")


def member_failure(site: Site) -> None:
    """Connections and the role survive the loss of the preferred member of each of the active node's bonds."""
    roles = site.wait_until_protected()
    name = roles.active.name
    with open_connections() as connections:
        for link in LINKS:
            site.guest.shell(f"ip -n {name} link set {name}-{site.cards[0]}-{link} down")
            exchange(connections)
    site.require_no_takeover(roles)
