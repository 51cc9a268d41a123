"""Evaluates the config.xml of OPNsense or pfSense for one flow, rule by rule, as pf does."""

import re
from datetime import datetime
from ipaddress import ip_address, ip_network
from xml.etree import ElementTree
from zoneinfo import ZoneInfo

from firewall import Firewall, has_address, has_port

# The part of the bogon lists that the sampled addresses can reach.
BOGONS = "192.0.2.0/24 198.18.0.0/15 198.51.100.0/24 203.0.113.0/24 2001:db8::/32"
SHARED_SPACE = "100.64.0.0/10"
PRIVATE = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "fc00::/7"]
# A rule with one of these may or may not match. The comparison assumes the answer that allows less.
UNDECIDABLE = ["tagged", "os", "max-src-conn"]


def value(node, *paths):
    return next((it for path in paths if (it := node.findtext(path, "").strip())), "")


def is_set(node, path):
    return node.findtext(path) not in (None, "0")


class Pf(Firewall):
    def __init__(self, text):
        super().__init__()
        self.root = root = ElementTree.fromstring(text)
        self.format = root.tag
        self.aliases = {value(it, "name"): value(it, "address", "content").split() for it in root.iter("alias")}
        self.groups = {value(it, "ifname"): value(it, "members").split() for it in root.iter("ifgroupentry")}
        for node in root.find("interfaces"):
            if is_set(node, "enable") and value(node, "ipaddr") and not is_set(node, "virtual"):
                self.add_interface(node)
        for node in root.findall("virtualip/vip[subnet]"):
            self.add_address(value(node, "interface"), f"{value(node, 'subnet')}/{value(node, 'subnet_bits')}")
        gateways = {value(it, "name"): value(it, "interface") for it in root.iter("gateway_item")}
        for node in root.findall("staticroutes/route[network]"):
            self.routes.append((ip_network(value(node, "network")), gateways.get(value(node, "gateway"))))
        new = sorted(root.findall("OPNsense/Firewall/Filter/rules/rule"), key=lambda it: int(value(it, "sequence")))
        self.rules = sorted(new + root.findall("filter/rule"), key=self.section)
        self.forwards = sorted(root.findall("nat/rule"), key=lambda it: float(value(it, "sequence") or "inf"))
        for node in root.findall("OPNsense/wireguard/server/servers/server"):
            name = f"wg{value(node, 'instance')}"
            if name not in self.names.values():
                self.names[name] = name
                self.groups.setdefault("wireguard", []).append(name)
                self.add_address(name, value(node, "tunneladdress"))

    def add_interface(self, node):
        self.names[node.tag] = re.sub(r"[^\w-]", "_", value(node, "descr").lower() or node.tag)
        if "wg" in value(node, "if"):
            self.names[node.tag] = value(node, "if")
            self.groups.setdefault("WireGuard" if self.format == "pfsense" else "wireguard", []).append(node.tag)
        for version, suffix, default in [(4, "", "0.0.0.0/0"), (6, "v6", "::/0")]:
            address = value(node, f"ipaddr{suffix}")
            if address.isalnum():
                self.add_lease(node.tag, version, address != "track6")
            elif address:
                self.add_address(node.tag, f"{address}/{value(node, f'subnet{suffix}')}")
                if value(node, f"gateway{suffix}"):
                    self.routes.append((ip_network(default), node.tag))

    def section(self, rule):
        if is_set(rule, "floating") or is_set(rule, "interfacenot") or "," in value(rule, "interface"):
            return 0
        return 1 if value(rule, "interface") in self.groups else 2

    def expand(self, name):
        return [it for member in self.aliases[name] for it in self.expand(member)] if name in self.aliases else [name]

    def has_address(self, name, address):
        if name in ("", "any", "(self)"):
            return name != "(self)" or self.is_own(address)
        if name in self.names:
            return any(it == name and address in own.network for it, own in self.addresses)
        if name.removesuffix("ip") in self.names:
            own = [own.ip for it, own in self.addresses if it == name[:-2] and own.version == address.version]
            return address in (own if self.format == "opnsense" else own[:1])
        return any(has_address(it, address) for it in self.expand(name))

    def matches_end(self, rule, end, flow):
        name = value(rule, f"{end}/address", f"{end}/network", f"{end}_net")
        if self.has_address(name, getattr(flow, end)) == (is_set(rule, f"{end}/not") or is_set(rule, f"{end}_not")):
            return False
        ports = value(rule, f"{end}/port", f"{end}_port")
        return not ports or any(has_port(it, getattr(flow, f"{end}_port")) for it in self.expand(ports))

    def matches(self, rule, interface, flow):
        names = [it for name in value(rule, "interface").split(",") for it in self.groups.get(name, [name])]
        protocols = value(rule, "protocol").lower().replace("ipv6-", "").split("/")
        received = value(rule, "received-on")
        return (
            not is_set(rule, "disabled")
            and value(rule, "enabled") != "0"
            and bool({"", "any", interface} & set(names)) != is_set(rule, "interfacenot")
            and flow.source.version in {"inet6": [6], "inet46": [4, 6]}.get(value(rule, "ipprotocol"), [4])
            and {"", "any", flow.protocol} & set(protocols)
            and {"", "any", "echoreq"} & set(value(rule, "icmptype").split(","))
            and all(self.matches_end(rule, end, flow) for end in ("source", "destination"))
            and (not received or (flow.ingress in received.split(",")) != is_set(rule, "received-on-not"))
            and self.is_scheduled(value(rule, "sched"))
        )

    def is_scheduled(self, name):
        if not name:
            return True
        now = datetime.now(ZoneInfo(value(self.root, "system/timezone") or "UTC"))
        for times in self.root.findall(f"schedules/schedule[name='{name}']/timerange"):
            start, end = (it.zfill(5) for it in value(times, "hour").replace("23:59", "24:00").split("-"))
            dates = zip(value(times, "month").split(","), value(times, "day").split(","))
            is_today = str(now.isoweekday()) in value(times, "position") or (str(now.month), str(now.day)) in dates
            if is_today and start <= now.strftime("%H:%M") < end:
                return True
        return False

    def target_of(self, rule):
        shift = int(value(rule, "local-port")) - int(value(rule, "destination/port").split("-")[0])
        return ip_address(self.expand(value(rule, "target"))[0]), shift

    def is_reflected(self, forward):
        if (mode := value(forward, "natreflection")) not in ("", "default"):
            return mode != "disable"
        if setting := value(self.root, "OPNsense/Firewall/Filter/settings/nat/reflection_dnat"):
            return setting == "1"
        return self.root.find("system") is not None and not is_set(self.root, "system/disablenatreflection")

    def translate(self, flow, reflects_one_to_one):
        for rule in self.forwards:
            if self.matches(rule, value(rule, "interface") if self.is_reflected(rule) else flow.ingress, flow):
                target, shift = self.target_of(rule)
                return flow._replace(destination=target, destination_port=flow.destination_port + shift)
        for rule in self.root.findall("nat/onetoone"):
            applies = reflects_one_to_one or flow.ingress == value(rule, "interface")
            if applies and str(flow.destination) == value(rule, "external"):
                return flow._replace(destination=ip_address(value(rule, "source/address")))
        return flow

    def sources_after_nat(self, flow):
        for rule in self.root.findall("nat/onetoone"):
            if flow.egress == value(rule, "interface") and str(flow.source) == value(rule, "source/address"):
                return [ip_address(value(rule, "external"))]
        own = [it.ip for name, it in self.addresses if name == flow.egress]
        mode = value(self.root, "nat/outbound/mode") or "automatic"
        rules = self.root.findall("OPNsense/Firewall/Filter/snatrules/rule") + self.root.findall("nat/outbound/rule")
        for rule in rules if mode in ("hybrid", "advanced") else []:
            if self.matches(rule, flow.egress, flow):
                target = self.expand(value(rule, "targetip", "target"))[0]
                if is_set(rule, "nonat"):
                    return [flow.source]
                return own if target in ("", f"{flow.egress}ip") else [ip_address(target)]
        uplinks = [name for prefix, name in self.routes if prefix == ip_network("0.0.0.0/0")]
        if mode in ("automatic", "hybrid") and flow.source.version == 4 and flow.egress in uplinks:
            # The manual lists that Tandem also translates what arrives from another uplink.
            return [*own, flow.source] if flow.ingress in uplinks else own
        return [flow.source]

    def last_match(self, direction, interface, flow, result):
        for rule in self.rules:
            action, is_floating = value(rule, "type", "action") or "pass", is_set(rule, "floating")
            applies = value(rule, "direction") or ("any" if is_floating and self.format == "pfsense" else "in")
            if action == "match" or applies not in (direction, "any") or not self.matches(rule, interface, flow):
                continue
            if action == "pass" and value(rule, *UNDECIDABLE):
                continue
            result = {"pass": "allow", "block": "drop", "reject": "reject"}[action], id(rule)
            if is_set(rule, "quick") or (rule.find("quick") is None and not is_floating):
                break
        return result

    def is_allowed_by(self, forward, flow):
        """Whether the rule that OPNsense derives from a port forward matches the translated flow."""
        if value(forward, "pass") != "rule" or flow.destination_port is None:
            return False
        target, shift = self.target_of(forward)
        public = [it.ip for _, it in self.addresses] + [target]
        flows = (flow._replace(destination=it, destination_port=flow.destination_port - shift) for it in public)
        return flow.destination == target and any(self.matches(forward, flow.ingress, it) for it in flows)

    def filter(self, flow):
        lists = {"blockpriv": [*PRIVATE], "blockbogons": BOGONS.split()}
        lists["blockpriv" if self.format == "opnsense" else "blockbogons"].append(SHARED_SPACE)
        for flag, networks in lists.items():
            is_listed = any(has_address(it, flow.source) for it in networks)
            if is_listed and is_set(self.root, f"interfaces/{flow.ingress}/{flag}"):
                return "drop", flag
        result = self.last_match("in", flow.ingress, flow, ("drop", None))
        if result[1] is None and any(self.is_allowed_by(it, flow) for it in self.forwards):
            result = "allow", "forward"
        return self.last_match("out", flow.egress, flow, result) if result[0] == "allow" and flow.egress else result
