"""The tables of docs/performance.md: the commands, and where each figure is in their reports."""

from dataclasses import replace
from math import inf

from model import Benchmark, Row

# The keys of a case that lists one number per round.
ROUNDS = ("details.ours.*", "details.peer.*")
KILO = 1e-3
# A virtual machine adds gaps of up to this many milliseconds to both sides.
NOISE_MS = 10
LINUX_PAIR = "keepalived and conntrackd"


def per_round(key: str) -> tuple[str, str]:
    return f"details.ours.*.{key}", f"details.peer.*.{key}"


def details(ours: str, peer: str = "") -> tuple[str, str]:
    return f"details.{ours}", f"details.{peer}"


def outage(scenario: str, label: str, target: str = "≤ 1×", headline: str = "") -> Row:
    return Row(f"{label}, ms", f"{scenario}, *", target, "keepalived", per_round("outage_ms"), headline=headline, noise_floor=NOISE_MS)


def return_delay(headline: str = "") -> Row:
    return Row("Delay when that node returns, ms", "node, *", "≤ 5", "keepalived", per_round("return_delay_ms"), headline=headline, noise_floor=NOISE_MS)


def scenarios(target: str, labels: dict[str, str]) -> Benchmark:
    options = " ".join(f"--scenario {name}" for name in labels)
    return Benchmark(f"failover {options} --rounds 3", [outage(name, f"`{name}`: {label}", target) for name, label in labels.items()])


def packet_rate(frames: str, sessions: int, target: str) -> Row:
    return Row(f"{frames}, {sessions:,} sessions, kpps", f"{frames}, {sessions} sessions", target, "Linux", scale=KILO)


def client(name: str, target: str, baseline: str = "Linux") -> Row:
    label = name.replace(" against one router", "").replace("one short", "One short")
    return Row(label, f"*{name}", target, baseline, ROUNDS, headline=label)


def bridge(name: str) -> Row:
    return Row(name, f"*{name}, against a bridge", "≥ 0.97×", "A bridge", ROUNDS)


def with_flowtable(row: Row) -> list[Row]:
    case, target = f"{row.case}, against a flowtable", f"{row.target[0]} 1×"
    return [row, replace(row, case=case, target=target, baseline="Linux flowtable", headline="", is_optional=True)]


TABLES: dict[str, list[Benchmark]] = {}

TABLES["node-failure"] = [
    Benchmark("failover --default-timers --one-ha-link --scenario power --scenario crash --scenario node --rounds 5", [
        outage("power", "Default timers, `power`: outage", "≤ 50", "Outage after a power loss, ms"),
        outage("crash", "Default timers, `crash`: outage", "≤ 50", "Outage of open flows after a process crash, ms"),
        Row("Default timers, `crash`: takeover, ms", "crash, *", "≤ 50", "keepalived", per_round("takeover_ms"), headline="Takeover after that crash, ms"),
        outage("node", "Default timers, `node`: outage", "≤ 50"),
        return_delay("Delay when a failed node returns, ms"),
    ]),
    Benchmark("failover --default-timers --scenario power --rounds 3", [
        outage("power", "With a direct cable as second HA link, `power`: outage", "≤ 50"),
    ]),
    Benchmark("failover --rounds 5", [
        outage("node", "10 ms advertisements, `node`: outage", headline="Outage after a node failure, with 10 ms advertisements, ms"),
        return_delay(),
    ]),
    Benchmark("failover --flooding --rounds 5", [
        outage("node", "Flooding switches, `node`: outage", headline="Outage on switches that flood, as most do; 10 ms advertisements, ms"),
        return_delay(),
    ]),
]

TABLES["forwarding"] = [
    Benchmark("forwarding --sessions 128,1000000 --seconds 3", runs=3, rows=[
        *with_flowtable(Row("TC, 128 sessions, kpps", "*, 128 sessions, TC", "≥ 1×", "Linux", scale=KILO, headline="64-byte packets with NAT on one core, kpps")),
        Row("TC, time per packet, ns", "*, 128 sessions, TC", "≤ 0.5×", "Linux", details("net_ns", "peer_net_ns")),
        Row("The same beyond a bare redirect, ns", "*, 128 sessions, TC", "≤ 0.5×", "Linux", details("beyond_redirect_ns", "peer_beyond_redirect_ns")),
        Row("TC, 1,000,000 sessions, kpps", "*, 1000000 sessions, TC", "≥ 1×", "Linux", scale=KILO),
        Row("TC, 1,000,000 sessions, time per packet, ns", "*, 1000000 sessions, TC", "≤ 0.5×", "Linux", details("net_ns", "peer_net_ns")),
        *with_flowtable(Row("XDP, 128 sessions, kpps", "*, 128 sessions", "≥ 6×", "Linux", scale=KILO, headline="The same on a card with native XDP, kpps")),
        *with_flowtable(Row("XDP, 1,000,000 sessions, kpps", "*, 1000000 sessions", "≥ 4×", "Linux", scale=KILO, headline="The same with XDP and 1,000,000 sessions, kpps")),
    ]),
]

TABLES["clients"] = [
    Benchmark("clients --links offloads", [
        *with_flowtable(client("iperf3, Mbit/s", "≥ 1×")),
        bridge("iperf3, Mbit/s"),
        *with_flowtable(client("wrk keep-alive, requests/s", "≥ 1×")),
        bridge("wrk keep-alive, requests/s"),
        client("wrk new connections against one router, requests/s", "≥ 1×"),
        bridge("wrk new connections, requests/s"),
        *with_flowtable(client("wrk new connections, requests/s", "≥ 1.2×", LINUX_PAIR)),
        *with_flowtable(client("one short connection, median µs", "≤ 1.1×")),
        client("one short connection, p99 µs", "≤ 1.5×"),
    ]),
    Benchmark("clients --links mtu --workloads bulk,keep-alive", [
        *with_flowtable(client("MTU-sized frames, iperf3, Mbit/s", "≥ 1×")),
        bridge("MTU-sized frames, iperf3, Mbit/s"),
        *with_flowtable(client("MTU-sized frames, wrk keep-alive, requests/s", "≥ 1×")),
        bridge("MTU-sized frames, wrk keep-alive, requests/s"),
    ]),
]

TABLES["session-setup"] = [
    Benchmark("session-setup --rounds 1", runs=3, rows=[
        Row("Replicated sessions/s, one core", "new sessions *", "≥ 2×", "conntrackd", headline="New sessions/s on one core, with NAT and a standby"),
        Row("The same", "new sessions *", "", "Bare conntrack", ("ours", "details.bare_conntrack"), headline="The same, against no NAT and no standby"),
        Row("Sessions/s with two processors", "two session processors *", "≥ 1.8×", "One processor"),
        Row("CPU time outside the session processors, %", "CPU time outside *", "≤ 5", keys=details("percent")),
        Row("First-packet latency at 80% load, p99, ms", "first packets *", "≤ 1", keys=details("p99_ms"), null_value=inf),
    ]),
]

TABLES["other-failures"] = [
    scenarios("≤ 1×", {"lan": "LAN carrier lost", "wan": "WAN carrier lost", "double": "witness isolated, then a node failure"}),
    scenarios("≤ 1×", {"silent": "WAN dead, carrier up", "uplink": "WAN switch down for 2 s, timed from its return"}),
    scenarios("≤ 1×", {"frozen": "active router's processes stopped"}),
    scenarios("≤ 10", {"split": "standby alone on its LAN half", "ha": "HA links cut", "one-way": "standby gets no advertisements"}),
    Benchmark("failover --scenario crossed --scenario halves --rounds 3 --only ours", [
        Row("`crossed`: standby loses LAN, active loses WAN, ms", "crossed, *", keys=per_round("outage_ms")),
        Row("`halves`: LAN split, tracked client on the standby's side, ms", "halves, *", keys=per_round("outage_ms")),
    ]),
]

TABLES["feature-failover"] = [
    Benchmark("multicast --rounds 3", [Row("Multicast outage, ms", "*", "≤ 1.5×", "Unicast", details("multicast.*", "unicast.*"))]),
    Benchmark("pppoe-failover --rounds 5", [Row("Outage over PPPoE, ms", "*", "≤ 1.2×", "Static uplink", details("pppoe.*", "static.*"))]),
    Benchmark("large-site --rounds 2", runs=2, rows=[
        Row("Outage of the large site, ms", "failover *", "≤ 1.5×", "Two interfaces", ROUNDS),
        Row("Slower of its two commits, ms", "commit *", "≤ 2,000"),
    ]),
]

TABLES["switchover"] = [
    Benchmark("switchover --rounds 3", [
        Row("Longest gap, ms", "*", "", "keepalived", per_round("longest_gap_ms"), noise_floor=NOISE_MS),
        Row("Packets lost", "*", "≤ 0", "keepalived", per_round("lost")),
        Row("Packets reordered by the routers", "*", "≤ 0", "keepalived", per_round("in_routers.reordered")),
    ]),
]

TABLES["million-sessions"] = [
    Benchmark("takeover-at-scale --peer-sessions 50000", [
        Row("Outage with 200 sessions, ms", "node failure *", keys=details("few_sessions.*.outage_ms")),
        Row("Outage with 1,000,000 sessions, ms", "node failure *", "", "keepalived with 50,000", per_round("outage_ms")),
        Row("Longest TCP stall with 200 sessions, ms", "node failure *", keys=details("few_sessions.*.tcp_stall_ms")),
        Row("Longest TCP stall with 1,000,000 sessions, ms", "node failure *", "", "keepalived with 50,000", per_round("tcp_stall_ms")),
        Row("Delay when the node returns, 1,000,000 sessions, ms", "node failure *", "", "keepalived with 50,000", per_round("return_delay_ms")),
    ]),
]

TABLES["forwarding-variants"] = [
    Benchmark("forwarding --sessions 128 --xdp driver --families ipv4,ipv6 --frames imix --seconds 2", runs=2, rows=[
        packet_rate("IPv4, IMIX", 128, "≥ 6×"),
        packet_rate("IPv6, IMIX", 128, "≥ 6×"),
    ]),
    Benchmark("forwarding --sessions 128 --xdp generic --seconds 2", [Row("Generic XDP, kpps", "*, 128 sessions", "≥ 6×", "Linux", scale=KILO)], runs=2),
    Benchmark("forwarding --port raw --seconds 2", [Row("No fast path, `raw`, kpps", "*", "≥ 150", scale=KILO)], runs=2),
    Benchmark("forwarding --port pnet --seconds 2", [Row("No fast path, `pnet`, kpps", "*", "≥ 150", scale=KILO)], runs=2),
    Benchmark("gateway", [
        Row("VLAN, kpps", "VLAN *", "≥ 0.85×", "Source NAT", ROUNDS, KILO),
        Row("Destination NAT, kpps", "destination NAT*", "≥ 0.85×", "Source NAT", ROUNDS, KILO),
        Row("PPPoE, kpps", "PPPoE *", "≥ 0.8×", "Source NAT", ROUNDS, KILO),
    ]),
]

TABLES["shaping"] = [
    Benchmark("shaping --seconds 5 --rounds 1", runs=3, rows=[
        Row("Upload payload, % of the rate", "upload", "≥ 90", "Linux"),
        Row("Download payload, % of the rate", "download", "≥ 90", "Linux"),
        Row("Median added delay of another host, ms", "added delay", "", "Linux"),
    ]),
]

TABLES["tunnels"] = [
    Benchmark("tunnels --rounds 3 --seconds 2", [
        *(
            Row(f"{name}, Mbit/s", f"{name}, *", "≥ 0.85×", "Linux", ROUNDS, is_optional=True)
            for name in ("WireGuard upload", "WireGuard download", "IPsec upload", "IPsec download")
        ),
        Row("WireGuard outage, 200 peers, ms", "WireGuard outage*", "≤ 500", keys=ROUNDS),
        Row("IPsec outage, ms", "IPsec outage*", "≤ 2,000", keys=ROUNDS),
    ]),
]

TABLES["dns"] = [
    Benchmark("dns", [Row("Answers/s", "cached answers", "≥ 1×", "dnsmasq", ROUNDS, headline="Cached DNS answers/s")]),
]

TABLES["rules-and-records"] = [
    Benchmark("firewall --rounds 1", runs=3, rows=[
        Row("Sessions/s with the rules", "new sessions *", "≥ 0.8×", "No rules"),
        Row("Memory of the rules and the set, MiB", "added memory", "≤ 64"),
        Row("Access difference, s", "access difference *", "≤ 1"),
    ]),
    Benchmark("session-records --rounds 3", [Row("Sessions/s with IPFIX over TCP", "*", "≥ 0.9×", "No records", ROUNDS)]),
]

TABLES["idle"] = [
    Benchmark("idle --seconds 10", runs=3, rows=[
        Row("Active node, % of a core", "active node, CPU", "≤ 0.8", LINUX_PAIR, headline="Idle CPU use, % of a core"),
        Row("Standby, % of a core", "standby node, CPU", "≤ 0.8", LINUX_PAIR),
        Row("Active node, MiB", "active node, memory", "≤ 100", LINUX_PAIR, headline="Idle memory, MiB"),
        Row("Standby, MiB", "standby node, memory", "≤ 100", LINUX_PAIR),
    ]),
]

TABLES["peering"] = [
    Benchmark("svr --part forwarding --part path-failure --part carrier-loss", runs=2, rows=[
        Row("Throughput, kpps", "established sessions", "≥ 2.5×", "Linux tunnel", scale=KILO),
        Row("First packet through both routers, µs", "established sessions", "", "No SVR", details("first_packet_us", "plain_first_packet_us")),
        Row("Moving 100,000 idle sessions off a failed path, s", "* fails, traffic beside it", "≤ 2"),
        Row("The same under 200,000 packets/s, s", "* packets a second on it", "≤ 2"),
        Row("Packets lost by a 1 kHz session on that path", "* fails, traffic on it", "≤ 400", keys=details("lost")),
        Row("Outage at a lost carrier, ms", "a path loses its carrier", "≤ 100"),
    ]),
    Benchmark("svr --part encryption --seconds 2", [
        Row("Encrypted iperf3 on both cores, Mbit/s", "encrypted iperf3, Mbit/s", "≥ 2×", "wireguard-go", ROUNDS),
        Row("The same with TSO at the hub, Mbit/s", "*, TSO at the hub, *", "≥ 2×", "wireguard-go", ROUNDS),
    ]),
    Benchmark("svr --part recovery", runs=2, rows=[
        Row("Hub restart, `packet-based`: median session, ms", "* the hub restarts, packet-based", "≤ 50"),
        Row("Hub restart, `inactivity-based`: last download, ms", "* the hub restarts, inactivity-based", "≤ 1,500", keys=details("resumed_worst_ms")),
    ]),
]
