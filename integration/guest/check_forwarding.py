"""Checks forwarding and failover on each kind of device."""

from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import traffic
from pair import Pair, require, wait_for
from topology import NODE_B, SETUPS

BULK_BYTES = 2 << 20
PROBE_BYTES = 30_000
MINIMUM_FAST_SHARE = 0.95


@contextmanager
def open_connections() -> Iterator[list[traffic.Connection]]:
    """One established connection for each setup and address family."""
    with ExitStack() as stack:
        connections = [
            stack.enter_context(traffic.connect(source, destination, version))
            for source, destination in SETUPS
            for version in (4, 6)
        ]
        exchange(connections)
        yield connections


def exchange(connections: list[traffic.Connection]) -> None:
    for connection in connections:
        connection.exchange(PROBE_BYTES)


def packet_counts(pair: Pair, minimum_bytes: int) -> Counter[str]:
    """Reads node a's counters as soon as they include `minimum_bytes`."""
    counts: Counter[str] = Counter()

    def up_to_date() -> bool:
        interfaces = pair.a.show("interfaces")["interfaces"]
        counts["bytes"] = sum(int(interface["rx_bytes"]) for interface in interfaces)
        counts["fast"] = sum(int(interface["fast_path_packets"]) for interface in interfaces)
        return counts["bytes"] >= minimum_bytes

    wait_for("the counters to include the transfer", up_to_date)
    counts["slow"] = sum(int(processor["forwarded"]) for processor in pair.a.show("processors")["processors"])
    return counts


def fast_path_levels(pair: Pair) -> dict[str, str]:
    return {interface["name"]: interface["fast_path"] for interface in pair.a.show("interfaces")["interfaces"]}


def transfers(pair: Pair) -> None:
    """In each setup and family, data arrives intact and takes the fast path."""
    too_slow = []
    with open_connections() as connections:
        print(f"  fast paths: {fast_path_levels(pair)}")
        before = packet_counts(pair, 0)
        for connection in connections:
            connection.exchange(BULK_BYTES)
            size = connection.segment_size()
            require(size > connection.mtu - 100, f"{connection.name}: the segment size is only {size}")
            after = packet_counts(pair, before["bytes"] + 2 * BULK_BYTES)
            counts, before = after - before, after
            total = counts["fast"] + counts["slow"]
            print(f"  {connection.name}: {counts['fast']} of {total} packets on the fast path")
            if counts["fast"] <= MINIMUM_FAST_SHARE * total:
                too_slow.append(connection.name)
    require(not too_slow, f"too many packets in user space: {', '.join(too_slow)}")


def xdp(pair: Pair) -> None:
    """The same holds with XDP, which `auto` does not select for these devices."""
    # Tandem uses native XDP only from Linux 6.3.
    native = not pair.a.shell("uname -r").startswith("6.1.")
    mode, device, expected = ("xdp", "virtio", "xdp") if native else ("untagged", "e1000e", "xdp-generic")
    with pair.restarted(f'1i fast-path = "{mode}"'):
        level = fast_path_levels(pair)[device]
        require(level == expected, f"the fast path of {device} is '{level}' instead of '{expected}'")
        transfers(pair)


def failover(pair: Pair) -> None:
    """Connections of every setup survive a crash of node a, and then a crash of node b."""
    pair.complete()
    with open_connections() as connections:
        wait_for("the sessions to reach node b", lambda: pair.b.show("ha")["sessions"] >= pair.a.show("ha")["sessions"])
        require(pair.a.show("ha")["role"] == "active", "node a lost the active role before its crash")
        pair.a.shell("systemctl kill --kill-whom main --signal KILL tandem")
        exchange(connections)
        pair.b.wait_until_active()

        # systemd restarts node a.
        pair.wait_until_protected()
        require(pair.b.show("ha")["role"] == "active", "node b lost the active role before its crash")
        pair.kill(NODE_B)
        exchange(connections)
        pair.a.wait_until_active()
