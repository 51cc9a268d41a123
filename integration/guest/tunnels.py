#!/usr/bin/env python3
"""Tests tunnels with kernel WireGuard and XFRM, from the package under systemd and AppArmor. Needs root.

    LAN host ── nodes a and b ──┬── site4, plain ESP over IPv4
                                ├── site6, plain ESP over IPv6
                                └── NAT ── client, ESP in UDP

Each remote router also has a WireGuard tunnel. All six tunnels carry TCP in both IP versions.
"""

import argparse
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import network
import qemu
from pair import require, wait_for
from run import UNSHARE
from topology import VIRTIO as LAN
from traffic import Connection, connect, transfer
from tunnels_remotes import NAT, PRE_SHARED_KEY
from tunnels_site import Site, in_tunnel_namespaces

TRANSFER_BYTES = 20_000
TAKEOVERS = {
    "crash": "systemctl kill --kill-whom main --signal KILL tandem-{}",
    "switchover": "tandem request ha switchover",
}


def open_connections(site: Site, stack: ExitStack) -> list[Connection]:
    site.client.shell(site.guest, "swanctl --initiate --child all --timeout 120")
    subnets = [subnet for remote in site.remotes for subnet in (remote.wireguard, remote.ipsec)]
    return [stack.enter_context(connect(subnet, LAN, version)) for subnet in subnets for version in (4, 6)]


def exchange(connections: list[Connection]) -> None:
    # The remote hosts send nothing until they have received.
    for connection in connections:
        transfer(f"{connection.name} download", connection.server, connection.client, TRANSFER_BYTES)
    for connection in connections:
        transfer(f"{connection.name} upload", connection.client, connection.server, TRANSFER_BYTES)


def takeovers(site: Site, connections: list[Connection], rounds: int) -> None:
    """The connections survive crashes and switchovers of both nodes, without any handshake from the client."""
    for number in range(rounds):
        for name, command in sorted(TAKEOVERS.items(), reverse=number % 2 == 1):
            active, standby = site.wait_until_ready()
            # The first byte of a WireGuard initiation is 1. strongSwan has no liveness checks by default.
            NAT.shell("nft add rule ip mute forward iif inside udp dport 51820 @th,64,8 1 drop")
            active.shell(command.format(active.name))
            standby.wait_until_active()
            exchange(connections)
            NAT.shell("nft flush table ip mute")
            print(f"round {number + 1}: the connections survived a {name} of node {active.name}")


def kernel_state(site: Site) -> None:
    """Only the active node's kernel has keys, and each remote router has discarded its old SAs."""
    active, standby = site.wait_until_ready()
    for node, count in ((active, len(site.remotes)), (standby, 0)):
        sas = in_tunnel_namespaces(node, "ip xfrm state list nokeys")
        require(sas.count("proto esp") == 2 * count, f"the SAs of node {node.name} are:\n{sas}")
        peers = in_tunnel_namespaces(node, "wg")
        require(peers.count("latest handshake") == count, f"the peers of node {node.name} are:\n{peers}")
    for remote in site.remotes:
        sas = remote.shell(site.guest, "ip xfrm state list nokeys")
        is_expected = sas.count("proto esp") == 2 and ("espinudp" in sas) == remote.is_behind_nat
        require(is_expected, f"the SAs of {remote.name} are:\n{sas}")


def daemon_crash(site: Site, connections: list[Connection]) -> None:
    """The SAs that killed daemons leave in the kernel do not block new ones."""
    active, _ = site.wait_until_ready()
    daemons = f"pgrep --exact --parent $(systemctl show -P MainPID tandem-{active.name}) charon"
    killed = set(active.shell(daemons).split())
    active.shell(f"kill -KILL {' '.join(killed)}")
    wait_for("new daemons", lambda: len(set(active.shell(daemons).split()) - killed) == len(site.remotes))
    exchange(connections)


def confinement(site: Site) -> None:
    """Each charon runs under Debian's profile, beside the machine's own, and no key is logged."""
    labels = site.guest.shell("for pid in $(pidof charon); do cat /proc/$pid/attr/current; done").splitlines()
    # Each tunnel has a daemon on both nodes and on the remote router.
    require(labels == ["/usr/lib/ipsec/charon (enforce)"] * (3 * len(site.remotes) + 1), f"the profiles are {labels}")
    require(not site.guest.shell("swanctl --list-conns | cat"), "the machine's own charon has a connection")
    journal = site.guest.shell("journalctl --no-pager")
    require(PRE_SHARED_KEY not in journal and site.keys.private not in journal, "the journal contains a key")


def run_checks(package: Path, kernel: str, rounds: int) -> int:
    logs = qemu.CACHE / "logs-tunnels"
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir()
    network.shell("mount -t tmpfs tmpfs /run")
    with ExitStack() as stack:
        site = Site(stack, logs, kernel)
        stack.callback(site.save_logs)
        connections: list[Connection] = []
        steps: dict[str, Callable[[], None]] = {
            "start": lambda: site.start(package),
            "connect": lambda: connections.extend(open_connections(site, stack)),
            "transfers": lambda: exchange(connections),
            "confinement": lambda: confinement(site),
            "takeovers": lambda: takeovers(site, connections, rounds),
            "daemon_crash": lambda: daemon_crash(site, connections),
            "kernel_state": lambda: kernel_state(site),
        }
        for passed, (name, step) in enumerate(steps.items()):
            started = time.monotonic()
            try:
                step()
            except qemu.Failure as failure:
                print(f"{name} FAILED: {failure}\nThe logs are in {logs}.")
                print(f"test result: FAILED. {passed} passed; 1 failed")
                return 1
            print(f"{name} ok ({time.monotonic() - started:.0f} s)")
    print(f"test result: ok. {len(steps)} passed; 0 failed")
    return 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("package", type=Path, help="built by ops/packaging/build-deb")
    parser.add_argument("--kernel", choices=qemu.KERNELS, default=qemu.KERNELS[0])
    parser.add_argument("--rounds", type=int, default=10, help="each has a crash and a switchover; default: 10")
    parser.add_argument("--unshared", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if not arguments.package.is_file():
        parser.error(f"{arguments.package} is not a file")
    if os.geteuid() != 0:
        parser.error("the test needs root")
    if arguments.unshared and os.getpid() == 1:
        return run_checks(arguments.package, arguments.kernel, arguments.rounds)
    qemu.build_image()
    return subprocess.call([*UNSHARE, sys.executable, "-uB", *sys.argv, "--unshared"])


if __name__ == "__main__":
    sys.exit(main())
