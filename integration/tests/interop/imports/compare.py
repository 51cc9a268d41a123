"""compare.py TANDEM FLOWS FILE...: imports each file, and compares `tandem trace` with the file's own rules.

TANDEM_SOCKET names a running node a, and TANDEM_SEED selects the flows.
"""

import itertools
import json
import os
import random
import re
import subprocess
import sys
import tempfile
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from ipaddress import ip_address, ip_interface, ip_network
from pathlib import Path

from firewall import Flow
from pf import BOGONS, Pf
from vyos import Vyos

TANDEM = sys.argv[1]
ADDRESS = r"\b(?:\d+(?:\.\d+){3}|[23f][0-9a-f]{3}:[0-9a-f:]*:[0-9a-f]*)(?:/\d+)?"
CANDIDATES_PER_FLOW = 30


def tandem(*arguments):
    result = subprocess.run([TANDEM, *map(str, arguments)], capture_output=True, text=True, check=False, timeout=60)
    if result.returncode:
        sys.exit(f"tandem {arguments}: {result.stdout}{result.stderr}")
    return result.stdout


def supply(configuration, source):
    """Replaces each placeholder as a careful user would."""
    pools = re.findall(r"address-pool (\S+)\s+end-address (\S+)", configuration)
    taken = {ip_address(it) for first, last in pools for it in range(int(ip_address(first)), int(ip_address(last)) + 1)}

    def answer(match):
        words = match[1].split()
        if words[0] in ("true", "false"):
            return words[0]
        if "own address" in match[1]:
            hosts = ip_network(words[-1]).hosts()
            address = next(it for it in hosts if it not in taken and not re.search(rf"{it}\b", source))
            taken.add(address)
            return str(address)
        answers = {"Linux device": words[-1], "WireGuard": "B" * 42 + "A=", "resolver": "198.19.53.53"}
        return next((it for key, it in answers.items() if key in match[1]), match[0])

    configuration = re.sub(r'.*"SUPPLY: delete this line.*\n', "", configuration)
    return re.sub(r'"SUPPLY: (.*)"', answer, configuration)


def with_leases(configuration, firewall):
    """A candidate has no leases, so the addresses that the evaluator made up become static ones."""
    clients = r"^( +)(pppoe|ipv6-client|dhcp-client|delegated-subnet .*)\n(.*\n)*?\1exit\n|^ +dhcp v4\n"
    configuration = re.sub(clients, "", configuration, flags=re.MULTILINE)
    for distance, (interface, address, gateway) in enumerate(firewall.leases, 100):
        line = f"network-interface {firewall.names[interface]}\n"
        configuration = configuration.replace(line, f"{line}address {address.ip} prefix-length {address.network.prefixlen}\n", 1)
        if gateway:
            route = f"static-route {address.network.supernet(new_prefix=0)} {distance} next-hop {gateway}"
            configuration += f"config authority router pair routing default-instance {route}\n"
    return configuration + "config authority router pair dns server 198.19.53.54\n"


def addresses_of_interest(firewall, text, generator):
    """The addresses of the file, their neighbours, and hosts at the ends and inside of its prefixes."""
    pool = {ip_address("198.19.99.9"), ip_address("2001:db8:99::9")}
    for item in [*map(ip_interface, re.findall(ADDRESS, f"{text} {BOGONS}")), *(it for _, it in firewall.addresses)]:
        network = item.network
        if network.prefixlen and int(item.ip):
            inside = [network[generator.randrange(network.num_addresses)] for _ in range(3)]
            pool |= {item.ip, item.ip - 1, item.ip + 1, network[-1] - 1, network[-1] + 1, *inside}
    pool -= {it.network[end] for _, it in firewall.addresses if it.network.num_addresses > 2 for end in (0, -1)}
    return [it for it in sorted(pool, key=str) if not (it.is_multicast or it.is_link_local or it.is_loopback or it.is_reserved)]


def choose_flows(firewall, text, count, excluded):
    """Draws random flows, and takes them evenly from all combinations of deciding rule and interfaces."""
    generator = random.Random(int(os.environ.get("TANDEM_SEED", "0")))
    pool = [it for it in addresses_of_interest(firewall, text, generator) if it not in excluded]
    own = [it.ip for _, it in firewall.addresses if it.ip in pool]
    listed = [int(it) for line in re.findall(r"port\b.*", text) for it in re.findall(r"\d+", line)] + [22, 53, 443]
    ports = sorted({it + step for it in listed for step in (-1, 0, 1) if 1 < it < 65535})
    senders = [(firewall.route(it), it) for it in pool if not firewall.is_own(it) and firewall.route(it) in firewall.names]
    groups = defaultdict(dict)
    for _ in range(count * CANDIDATES_PER_FLOW):
        (ingress, source), destination = generator.choice(senders), generator.choice(generator.choice([pool, pool, own]))
        protocol = generator.choice(["tcp", "tcp", "tcp", "udp", "udp", "icmp", "gre"])
        source_port, port = (generator.choice(ports) if protocol in ("tcp", "udp") else None for _ in range(2))
        if source.version == destination.version and source != destination:
            flow = Flow(ingress, None, protocol, source, source_port, destination, port)
            action, rule, result = firewall.decide(flow)
            groups[action, rule, ingress, result.egress, result.destination == destination][flow] = None
    rounds = itertools.zip_longest(*groups.values())
    return [it for flows in rounds for it in flows if it][:count]


def endpoint(address, port):
    if port is None:
        return str(address)
    return f"{address}:{port}" if address.version == 4 else f"[{address}]:{port}"


def address_of(text):
    """The address of an endpoint, which may have a port."""
    return ip_address(re.sub(r"^\[(.*)\].*|^([\d.]+):\d+$", r"\1\2", text))


def judge(firewall, flow, trace):
    """Names the outcome, or returns None if the trace differs from the source in a way that the manual does not list."""
    if outcome := agreement(firewall, flow, firewall.decide(flow), trace):
        return outcome
    if agreement(firewall, flow, firewall.decide(flow, reflects_one_to_one=True), trace):
        return "listed difference: a 1:1 address works from inside"
    return None


def agreement(firewall, flow, decision, trace):
    action, _, result = decision
    reason = trace.get("reason")
    if action == "no-route":
        return action if trace["verdict"] == "drop" else None
    if action != "allow":
        return action if reason == {"drop": "firewall-dropped", "reject": "firewall-rejected"}[action] else None
    if not trace.get("rule") or reason in ("firewall-dropped", "firewall-rejected"):
        return None
    if result.egress is None:
        if reason == "no-route" and (trace.get("service") or "").startswith("forward-"):
            return "listed difference: a forwarded port does not reach the router"
        # Whether a service listens is not a matter of the rules.
        return "allow to the router" if trace["verdict"] != "forward" else None
    uplinks = {interface for prefix, interface in firewall.routes if prefix.prefixlen == 0}
    if reason == "relay-denied" and flow.ingress == result.egress and flow.ingress in uplinks:
        # The firewall verdicts agree. Tandem's routing then refuses to send the flow back out of its uplink.
        return "allow, then not relayed" if result.destination == flow.destination else None
    if trace["verdict"] != "forward" or trace["egress"] not in firewall.egress_names(result):
        return None
    sources = firewall.sources_after_nat(result) if result.egress != flow.ingress else None
    if sources and address_of(trace.get("nat_source") or str(flow.source)) not in sources:
        return None
    if result.destination == flow.destination:
        return None if trace.get("nat_destination") else "forward"
    is_same = (trace.get("nat_destination") or "").startswith(endpoint(result.destination, result.destination_port))
    return "forward with destination NAT" if is_same else None


def compare(path, count, candidate):
    text = path.read_text()
    firewall = Pf(text) if text.startswith("<") else Vyos(text)
    configuration = supply(tandem("import", firewall.format, path), text)
    candidate.write_text(configuration)
    if subprocess.run([TANDEM, "validate", candidate], check=False, timeout=60).returncode:
        return False
    candidate.write_text(with_leases(configuration, firewall))
    # The source does not treat these addresses as its own, and the pair does.
    added = map(ip_address, re.findall(r"(?:utility-ip|to)-address (\S+)", configuration))
    taken = {it for it in added if not firewall.is_own(it)}

    def check(flow):
        ends = endpoint(flow.source, flow.source_port), endpoint(flow.destination, flow.destination_port)
        arguments = [*ends, "--protocol", flow.protocol, "--interface", firewall.names[flow.ingress]]
        trace = json.loads(tandem("trace", "--json", "--config", candidate, *arguments))
        # The reading covers rules and NAT, but not the traffic selectors that come after them.
        if trace["explanation"].startswith("no subnet-pair"):
            trace["verdict"] = "forward"
        outcome = judge(firewall, flow, trace)
        if not outcome:
            action, _, result = firewall.decide(flow)
            actual = [trace.get(it) for it in ("verdict", "reason", "rule", "egress", "nat_destination")]
            print(*arguments, f"source: {action} to {result.destination} on {result.egress}; trace:", *actual, flush=True)
        return outcome or "DIFFERENT"

    with ThreadPoolExecutor(4) as pool:
        outcomes = Counter(pool.map(check, choose_flows(firewall, text, count, taken)))
    print(f"{path.name}: {dict(sorted(outcomes.items()))}", flush=True)
    return outcomes.total() == count and not outcomes["DIFFERENT"]


def main():
    with tempfile.TemporaryDirectory() as directory:
        results = [compare(Path(it), int(sys.argv[2]), Path(directory, "site.conf")) for it in sys.argv[3:]]
    sys.exit(not all(results))


if __name__ == "__main__":
    main()
