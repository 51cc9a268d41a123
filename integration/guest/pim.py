#!/usr/bin/env python3
"""Tests PIM against FRR. The routers run in a guest, because the host's kernel may lack multicast routing. Needs root.

    near host ── 192.0.2.0/24 ── nodes a and b ── 203.0.113.0/24 ── FRR, the RP ── 198.51.100.0/24 ── far host
"""

import argparse
import json
import os
import shutil
import socket
import subprocess
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path

import network
import pim_site
import qemu
from pair import Node, require, wait_for
from pim_site import FAR, NEAR
from run import UNSHARE

PORT = 5004
INTERVAL_S = 0.2
MAX_DATAGRAMS = 10_000
IP_ADD_SOURCE_MEMBERSHIP = 39
# Well below the 210 s after which a Join expires without a Prune.
PRUNE_LIMIT_S = 60
# The guest's clock counts instructions. In real time, one emulated CPU cannot keep up with two nodes' heartbeats.
VIRTUAL_CLOCK = ("-icount", "shift=0")


class Stream:
    """A sender on one host, and a receiver that has joined on the other."""

    def __init__(self, source: str, group: str, *, is_source_specific: bool = False) -> None:
        self.group = group
        sender, receiver = (NEAR, FAR) if source.startswith("192.") else (FAR, NEAR)
        self.receiver = receiver.open_socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.receiver.bind((group, PORT))
        request = socket.inet_aton(group) + bytes(4)
        if is_source_specific:
            self.receiver.setsockopt(socket.IPPROTO_IP, IP_ADD_SOURCE_MEMBERSHIP, request + socket.inet_aton(source))
        else:
            self.receiver.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, request)
        self._sender = sender.open_socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._sender.bind((source, 0))
        self._sender.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_TTL, 8)
        self._sender.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_LOOP, 0)
        self.sent = 0
        self._received: list[int] = []
        threading.Thread(target=self._send, daemon=True).start()

    def _send(self) -> None:
        while self.sent < MAX_DATAGRAMS:
            self._sender.sendto(str(self.sent).encode(), (self.group, PORT))
            self.sent += 1
            time.sleep(INTERVAL_S)

    def received(self, first: int = 0) -> list[int]:
        """The numbers of the datagrams that have arrived, from `first`."""
        with suppress(BlockingIOError):
            while True:
                self._received.append(int(self.receiver.recv(16, socket.MSG_DONTWAIT)))
        return [number for number in self._received if number >= first]


def arrive(streams: list[Stream], when: str) -> None:
    firsts = {stream: stream.sent for stream in streams}

    def have_arrived() -> bool:
        missing = [stream.group for stream, first in firsts.items() if len(stream.received(first)) < 10]
        require(not missing, f"missing {missing}")
        return True

    wait_for(f"the streams {when}", have_arrived)
    print(f"the streams arrive {when}")


def forwarded_groups(node: Node) -> set[str]:
    return {route["group"] for route in node.show("mroute")["routes"] if route["outgoing"]}


def is_joined_upstream(guest: qemu.Guest) -> bool:
    """Whether the RP holds a Join from the pair. Its `show ip mroute` omits a (*,G) Join on the RP's own interface."""
    interface = json.loads(guest.shell("vtysh -c 'show ip pim join json'")).get("wan", {})
    groups = [sources for sources in interface.values() if isinstance(sources, dict)]
    return any(join["channelJoinName"] == "JOIN" for sources in groups for join in sources.values())


def are_hosts_silent() -> bool:
    def counters() -> list[str]:
        return [host.shell("nft list table netdev probe") for host in (NEAR, FAR)]

    before = counters()
    time.sleep(3)
    return counters() == before


def check(guest: qemu.Guest) -> None:
    pim_site.start_routers(guest)
    nodes = [pim_site.node(guest, name) for name in "ab"]
    wait_for("both nodes", lambda: all(node.show("ha")["ready"] for node in nodes))
    wait_for("a PIM neighbour", lambda: all(node.show("pim")["pim_neighbors"] for node in nodes))
    active, standby = sorted(nodes, key=lambda node: node.show("ha")["role"] != "active")
    streams = [
        Stream("198.51.100.10", "233.252.0.1"),
        Stream("192.0.2.10", "233.252.0.2"),
        Stream("198.51.100.10", "233.252.0.129", is_source_specific=True),
        Stream("192.0.2.10", "233.252.0.130", is_source_specific=True),
        # Both hosts send to this group and receive it.
        Stream("198.51.100.10", "233.252.0.5"),
        Stream("192.0.2.10", "233.252.0.5"),
    ]
    denied = [
        Stream("198.51.100.11", "233.252.0.3"),
        Stream("192.0.2.11", "233.252.0.4"),
        Stream("198.51.100.10", "233.252.0.65"),
        Stream("192.0.2.10", "233.252.0.66"),
    ]
    arrive(streams, "after the joins")
    wait_for("the standby's routes", lambda: forwarded_groups(standby) >= {stream.group for stream in streams})

    # The host cannot join again, and the new pimd cannot start, so only replicated state can forward.
    NEAR.shell("nft add rule ip mute output ip protocol igmp drop")
    guest.shell(f"chmod -x /usr/lib/frr/pimd; kill -KILL $(cat /run/{active.name}.pid)")
    arrive(streams, "on held routes")
    require(standby.show("pim")["pim_state"] == "down", "pimd should not be running")
    guest.shell("chmod +x /usr/lib/frr/pimd")
    wait_for("PIM to converge", lambda: standby.show("pim")["pim_state"] == "converged")
    arrive(streams, "after convergence")
    require(is_joined_upstream(guest), "FRR has no join from the pair")
    print(standby.shell("tandem show pim; tandem show mroute"))

    for stream in denied:
        require(not stream.received(), f"the denied stream to {stream.group} arrived")
    known = json.loads(guest.shell("vtysh -c 'show ip pim upstream json'"))
    registered = {group for group, sources in known.items() if any(it.startswith("192.") for it in sources)}
    require(registered == {"233.252.0.2", "233.252.0.5", "233.252.0.130"}, f"the RP knows local sources of {registered}")
    require(not are_hosts_silent(), "the probes count nothing")
    NEAR.shell("nft flush table ip mute")
    for stream in streams + denied:
        stream.receiver.close()
    wait_for("the streams to stop", lambda: are_hosts_silent() and not forwarded_groups(standby))
    wait_for("the prunes", lambda: not is_joined_upstream(guest), limit_s=PRUNE_LIMIT_S)


def run_in_guest(kernel: str, program: Path) -> int:
    share = qemu.CACHE / "logs-pim"
    shutil.rmtree(share, ignore_errors=True)
    share.mkdir()
    shutil.copy(program, share / ("tandem.deb" if program.suffix == ".deb" else "tandem"))
    network.shell("mount -t tmpfs tmpfs /run")
    with qemu.boot(kernel, share, pim_site.build_hosts(), systemd=False, options=VIRTUAL_CLOCK) as guest:
        try:
            check(guest)
        except qemu.Failure as failure:
            pim_site.save_state(guest)
            print(f"{failure}\nThe logs are in {share}.\ntest result: FAILED. 0 passed; 1 failed")
            return 1
    print("test result: ok. 1 passed; 0 failed")
    return 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=Path, help="the tandem binary, or its Debian package")
    parser.add_argument("--kernel", choices=qemu.KERNELS, default=qemu.KERNELS[0])
    parser.add_argument("--unshared", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if not arguments.program.is_file():
        parser.error(f"{arguments.program} is not a file")
    if os.geteuid() != 0:
        parser.error("the test needs root")
    if arguments.unshared and os.getpid() == 1:
        return run_in_guest(arguments.kernel, arguments.program)
    qemu.build_image()
    return subprocess.call([*UNSHARE, sys.executable, "-uB", *sys.argv, "--unshared"])


if __name__ == "__main__":
    sys.exit(main())
