"""Evaluates a VyOS configuration for one flow, by walking its chains as netfilter does."""

import re
import shlex
from datetime import datetime
from fnmatch import fnmatch
from ipaddress import ip_address, ip_network
from zoneinfo import ZoneInfo

from firewall import Firewall, has_address, has_port

# A rule with one of these may or may not match. The comparison assumes the answer that allows less.
UNDECIDABLE = {"tcp", "connection-status"}


def parse(text):
    stack = [{}]
    for line in re.sub(r"/\*.*?\*/|^//[^\n]*", "", text, flags=re.DOTALL | re.MULTILINE).splitlines():
        node = stack[-1]
        for word in shlex.split(line.removeprefix("set ")):
            if word == "{":
                stack.append(node)
            elif word == "}":
                stack.pop()
            else:
                node = node.setdefault(word, {})
    return stack[0]


def at(node, *paths):
    """The children of the first of `paths` that has any."""
    for path in paths:
        found = node
        for word in path.split():
            found = found.get(word, {})
        if found:
            return found
    return {}


def value(node, *paths):
    return next(iter(at(node, *paths)), "")


def holds(text, test):
    return not text or any(test(it) for it in text.lstrip("!").split(",")) != text.startswith("!")


def rules_of(node):
    return [rule for _, rule in sorted(at(node, "rule").items(), key=lambda it: int(it[0])) if "disable" not in rule]


class Vyos(Firewall):
    format = "vyos"

    def __init__(self, text):
        super().__init__()
        self.root = parse(text)
        self.nodes = {}
        for kind, interfaces in self.root["interfaces"].items():
            for name, node in interfaces.items():
                self.add_interface(kind, name, node)
                for tag, vif in at(node, "vif").items():
                    self.add_interface(kind, f"{name}.{tag}", vif)
        for group in at(self.root, "high-availability vrrp group").values():
            for address in at(group, "address", "virtual-address"):
                self.add_address(value(group, "interface"), address)
        for kind in ("route", "route6", "interface-route", "interface-route6"):
            for prefix, route in at(self.root, f"protocols static {kind}").items():
                gateway, interface = value(route, "next-hop"), value(route, "interface", "next-hop-interface")
                egress = self.route(ip_address(gateway)) if gateway else interface
                self.routes.append((ip_network(prefix), egress or None))
        # Netfilter sees the packets of policy-based IPsec on the interface that carries them.
        self.carriers = {}
        for name, peer in at(self.root, "vpn ipsec site-to-site peer").items():
            if "tunnel" in peer and "vti" not in peer:
                self.names[name] = name
                self.carriers[name] = value(peer, "dhcp-interface") or self.route(ip_address(value(peer, "local-address")))
                self.routes += [(ip_network(it), name) for tunnel in peer["tunnel"].values() for it in at(tunnel, "remote prefix")]

    def add_interface(self, kind, name, node):
        self.nodes[name] = node
        if kind not in ("loopback", "dummy"):
            self.names[name] = name.replace(".", "_")
        for address in at(node, "address"):
            if "/" in address:
                self.add_address(name, address)
        if kind == "pppoe" or "dhcp" in at(node, "address"):
            self.add_lease(name, 4)
        for delegation in at(node, "dhcpv6-options pd").values():
            self.add_lease(name, 6)
            for lan in at(delegation, "interface"):
                self.add_lease(lan, 6, is_uplink=False)

    def members(self, kind, name):
        group = at(self.root, f"firewall group {kind} {name}")
        nested = [it for other in at(group, "include") for it in self.members(kind, other)]
        return [*at(group, "address", "network", "port", "interface"), *nested]

    def in_group(self, kind, name, test):
        return holds(name, lambda it: any(map(test, self.members(kind, it))))

    def matches_end(self, end, address, port):
        prefix = "ipv6-" if address.version == 6 else ""
        return (
            holds(value(end, "address"), lambda it: has_address(it, address))
            and holds(value(end, "port"), lambda it: has_port(it, port))
            and self.in_group("port-group", value(end, "group port-group"), lambda it: has_port(it, port))
            and all(
                self.in_group(prefix + kind, value(end, f"group {kind}"), lambda it: has_address(it, address))
                for kind in ("address-group", "network-group")
            )
        )

    def matches_interface(self, condition, name):
        name = self.carriers.get(name, name)
        if "group" in condition:
            return self.in_group("interface-group", value(condition, "group"), lambda it: fnmatch(name, it))
        return holds(value(condition, "name", ""), lambda it: it == "any" or fnmatch(name, it))

    def is_now(self, time):
        now = datetime.now(ZoneInfo(value(self.root, "system time-zone") or "UTC"))
        start, stop, clock = value(time, "starttime") or "00:00:00", value(time, "stoptime") or "24:00:00", f"{now:%T}"
        in_hours = start <= clock < stop if start < stop else not stop <= clock < start
        return in_hours and holds(value(time, "weekdays"), lambda it: it[:3].title() == f"{now:%a}")

    def matches_ipsec(self, condition, flow):
        interface = flow.egress if condition.endswith("-out") else flow.ingress
        return (interface in self.carriers or (interface or "").startswith("vti")) == ("ipsec" in condition)

    def matches(self, rule, flow):
        is_ipv4 = flow.source.version == 4
        protocol = "icmpv6" if flow.protocol == "icmp" and not is_ipv4 else flow.protocol
        wanted = value(rule, "protocol").replace("_", ",").replace("ipv6-icmp", "icmpv6")
        states = [name for name, switch in at(rule, "state").items() if "disable" not in switch]
        icmp = value(at(rule, "icmp", "icmpv6"), "type", "type-name")
        return (
            (not states or "new" in states)
            # One flow stays below every limit.
            and "recent" not in rule
            and self.is_now(at(rule, "time"))
            and all(self.matches_ipsec(it, flow) for it in at(rule, "ipsec"))
            and holds(wanted, lambda it: it in ("all", protocol))
            and holds(icmp, lambda it: flow.protocol == "icmp" and it in ("echo-request", "8" if is_ipv4 else "128"))
            and self.matches_interface(at(rule, "inbound-interface"), flow.ingress)
            and self.matches_interface(at(rule, "outbound-interface"), flow.egress or "")
            and self.matches_end(at(rule, "source"), flow.source, flow.source_port)
            and self.matches_end(at(rule, "destination"), flow.destination, flow.destination_port)
        )

    def translate(self, flow, _reflects_one_to_one):
        for rule in rules_of(at(self.root, "nat destination")):
            if flow.source.version == 4 and self.matches(rule, flow):
                port = int(value(rule, "translation port") or 0) or flow.destination_port
                return flow._replace(destination=ip_address(value(rule, "translation address")), destination_port=port)
        return flow

    def egress_names(self, flow):
        prefix = max((it for it, _ in self.routes if flow.destination in it), key=lambda it: it.prefixlen)
        hops = at(self.root, f"protocols static route {prefix} interface", f"protocols static route6 {prefix} interface")
        equal = [name for name, hop in hops.items() if flow.egress in hops and hop == hops[flow.egress]]
        return {self.names[it] for it in [flow.egress, *equal]}

    def sources_after_nat(self, flow):
        rules = rules_of(at(self.root, "nat source" if flow.source.version == 4 else "nat66 source"))
        rule = next((it for it in rules if self.matches(it, flow)), None)
        if rule is None or "exclude" in rule:
            return {flow.source}
        if (address := value(rule, "translation address")) != "masquerade":
            return None if "/" in address else {ip_address(address)}
        return {it.ip for interface, it in self.addresses if interface == flow.egress}

    def walk(self, chain, flow, default):
        for rule in rules_of(chain):
            action = value(rule, "action")
            if not self.matches(rule, flow) or (action in ("accept", "return") and UNDECIDABLE & set(rule)):
                continue
            if action == "jump":
                result = self.call(value(rule, "jump-target"), flow)
                if result[0] != "return":
                    return result
            elif action not in ("continue", "offload"):
                return action, id(rule)
        return value(chain, "default-action") or default, id(chain) if chain else None

    def call(self, name, flow):
        lists = ("name", "ipv4 name") if flow.source.version == 4 else ("ipv6-name", "ipv6 name")
        return self.walk(at(self.root["firewall"], *lists)[name], flow, "drop")

    def verdicts(self, flow):
        """Yields the verdict of each hook that the flow passes."""
        keyword = "name" if flow.source.version == 4 else "ipv6-name"
        for port, path in ((53, "service dns forwarding allow-from"), (123, "service ntp allow-client address")):
            clients, is_query = at(self.root, path), not flow.egress and flow.destination_port == port
            if is_query and clients and not any(has_address(it, flow.source) for it in clients):
                yield "drop", id(clients)
        hook = "forward" if flow.egress else "input"
        yield self.walk(at(self.root, f"firewall ipv{flow.source.version} {hook} filter"), flow, "accept")
        attached = [(flow.ingress, "in"), (flow.egress, "out")] if flow.egress else [(flow.ingress, "local")]
        for interface, direction in attached:
            if name := value(self.nodes[self.carriers.get(interface, interface)], f"firewall {direction} {keyword}"):
                yield self.call(name, flow)
        zones = at(self.root, "firewall zone", "zone-policy zone")
        zone_of = {it: name for name, zone in zones.items() for it in at(zone, "interface", "member interface") or [None]}
        zone_of |= {tunnel: zone_of[it] for tunnel, it in self.carriers.items() if it in zone_of}
        if flow.egress not in zone_of:
            return
        zone, origin = zones[zone_of[flow.egress]], zone_of.get(flow.ingress)
        if origin == zone_of[flow.egress]:
            name = value(zone, f"intra-zone-filtering firewall {keyword}")
            yield self.call(name, flow) if name else (value(zone, "intra-zone-filtering action"), origin)
        elif name := value(zone, f"from {origin} firewall {keyword}", f"default-firewall {keyword}"):
            yield self.call(name, flow)
        else:
            yield value(zone, "default-action") or "drop", id(zone)

    def filter(self, flow):
        rules = ()
        for action, rule in self.verdicts(flow):
            rules += (rule,)
            if action in ("drop", "reject"):
                return action, rules
        return "allow", rules
