"""TCP connections through the router."""

import os
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass

from qemu import Failure
from topology import Subnet

TIMEOUT_S = 120


@dataclass(frozen=True)
class Connection:
    name: str
    mtu: int
    client: socket.socket
    server: socket.socket

    def exchange(self, size: int) -> None:
        """Sends random bytes in each direction and compares what arrives."""
        transfer(f"{self.name} upload", self.client, self.server, size)
        transfer(f"{self.name} download", self.server, self.client, size)

    def segment_size(self) -> int:
        return min(end.getsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG) for end in (self.client, self.server))


def transfer(name: str, sender: socket.socket, receiver: socket.socket, size: int) -> None:
    sent, received = os.urandom(size), bytearray()
    with ThreadPoolExecutor(1) as thread:
        sending = thread.submit(sender.sendall, sent)
        try:
            while len(received) < size and (chunk := receiver.recv(1 << 20)):
                received += chunk
            sending.result()
        except OSError as error:
            raise Failure(f"{name}: {error} after {len(received)} of {size} bytes") from error
    if received != sent:
        raise Failure(f"{name}: the {len(received)} bytes received differ from the {size} sent")


@contextmanager
def connect(source: Subnet, destination: Subnet, version: int) -> Iterator[Connection]:
    """Connects the hosts of two subnets, and checks the source address that the server sees."""
    name = f"IPv{version} {source.name} to {destination.name}"
    family = socket.AF_INET if version == 4 else socket.AF_INET6
    with destination.host.tcp_socket(family) as listener, source.host.tcp_socket(family) as client:
        listener.bind((destination.address(version, 10), 0))
        listener.listen()
        listener.settimeout(TIMEOUT_S)
        client.settimeout(TIMEOUT_S)
        try:
            client.connect(listener.getsockname())
            server, (seen, *_) = listener.accept()
        except OSError as error:
            raise Failure(f"{name}: cannot connect: {error}") from error
        with server:
            server.settimeout(TIMEOUT_S)
            expected = destination.address(4, 1) if destination.uplink and version == 4 else source.address(version, 10)
            if seen != expected:
                raise Failure(f"{name}: the server sees {seen} instead of {expected}")
            yield Connection(name, source.mtu, client, server)
