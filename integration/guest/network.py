"""Network namespaces, bridges and a VLAN switch on the host."""

import ctypes
import fcntl
import os
import select
import socket
import struct
import subprocess
import threading
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from qemu import TIMEOUT_S, Failure

CLONE_NEWNET = 0x40000000
TUNSETIFF = 0x400454CA
IFF_TAP_NO_PI = 0x1002
ETH_P_8021Q = 0x8100


def shell(script: str, *prefix: str) -> str:
    """Runs a bash script, which stops at the first error, and returns its standard output."""
    command = [*prefix, "bash", "-euo", "pipefail", "-c", script]
    done = subprocess.run(
        command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT_S, check=False
    )
    if done.returncode:
        raise Failure(f"exit status {done.returncode}: {script}\n{done.stdout}{done.stderr}")
    return done.stdout


def add_bridge(name: str) -> None:
    shell(f"ip link add br-{name} up type bridge mcast_snooping 0")


def add_tap(name: str, bridge: str, mtu: int = 1500) -> None:
    shell(f"ip tuntap add {name} mode tap; ip link set {name} mtu {mtu} master br-{bridge} up")


@dataclass(frozen=True)
class Namespace:
    name: str

    def create(self) -> None:
        shell(f"ip netns add {self.name}; ip -n {self.name} link set lo up")

    def shell(self, script: str) -> str:
        return shell(script, "ip", "netns", "exec", self.name)

    def connect(self, device: str, bridge: str, mtu: int = 1500) -> None:
        """Adds a veth to a bridge. It sends with default offloads, and verifies the checksums that it receives."""
        port = f"{self.name}-{device}"
        shell(f"""
            ip link add {port} mtu {mtu} up master br-{bridge} type veth peer {device} mtu {mtu} netns {self.name}
            ethtool -K {port} tx off""")
        self.shell(f"ethtool -K {device} rx off; ip link set {device} up")

    def tcp_socket(self, family: socket.AddressFamily) -> socket.socket:
        return self.open_socket(family, socket.SOCK_STREAM)

    def open_socket(self, family: socket.AddressFamily, kind: socket.SocketKind) -> socket.socket:
        def create() -> socket.socket:
            with open(f"/run/netns/{self.name}") as namespace:
                if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET):
                    raise OSError(ctypes.get_errno(), f"cannot enter the namespace {self.name}")
            return socket.socket(family, kind)

        # setns moves only the calling thread.
        with ThreadPoolExecutor(1) as thread:
            return thread.submit(create).result()


def start_vlan_switch(trunk_bridge: str, access_bridges: Mapping[int, str]) -> None:
    """Tags and untags frames between bridges in user space, because the host's kernel may lack 802.1Q."""

    def open_port(bridge: str) -> int:
        add_tap(f"sw-{bridge}", bridge)
        tap = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH22x", f"sw-{bridge}".encode(), IFF_TAP_NO_PI))
        return tap

    trunk = open_port(trunk_bridge)
    ports = {vlan: open_port(bridge) for vlan, bridge in access_bridges.items()}
    tags = {port: struct.pack("!HH", ETH_P_8021Q, vlan) for vlan, port in ports.items()}

    def forward(port: int) -> None:
        frame = os.read(port, 65536)
        if port != trunk:
            os.write(trunk, frame[:12] + tags[port] + frame[12:])
            return
        ethertype, control = struct.unpack_from("!HH", frame, 12)
        if ethertype == ETH_P_8021Q and control & 0xFFF in ports:
            os.write(ports[control & 0xFFF], frame[:12] + frame[16:])

    def run() -> None:
        while True:
            for port in select.select([trunk, *tags], [], [])[0]:
                forward(port)

    threading.Thread(target=run, daemon=True).start()
