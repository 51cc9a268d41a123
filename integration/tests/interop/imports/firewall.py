"""What the evaluators of both source formats share: interfaces, routes and flows."""

import socket
from collections import namedtuple
from ipaddress import ip_address, ip_interface, ip_network

# An egress of None means the router itself.
Flow = namedtuple("Flow", "ingress egress protocol source source_port destination destination_port")


def has_address(text, address):
    if "-" in text:
        first, last = map(ip_address, text.split("-"))
        return first.version == address.version and first <= address <= last
    return address in ip_network(text, strict=False)


def has_port(text, port):
    if port is None:
        return False
    if text[0].isalpha():
        return port == socket.getservbyname(text)
    bounds = text.replace(":", "-").split("-")
    return int(bounds[0]) <= port <= int(bounds[-1])


class Firewall:
    """A subclass fills the tables, and implements `translate` and `filter`."""

    def __init__(self):
        self.names = {}  # interface -> its name in Tandem
        self.addresses = []  # (interface, address with prefix length)
        self.leases = []  # (interface, address with prefix length, gateway or None)
        self.routes = []  # (prefix, interface, or None for a blackhole)

    def add_address(self, interface, text):
        self.addresses.append((interface, ip_interface(text)))
        self.routes.append((ip_interface(text).network, interface))

    def add_lease(self, interface, version, is_uplink=True):
        """Makes up what a provider would assign."""
        number = 200 + len(self.leases)
        address = ip_interface(f"198.19.{number}.1/24" if version == 4 else f"2001:db8:{number}::1/64")
        self.add_address(interface, address)
        self.leases.append((interface, address, address.ip + 1 if is_uplink else None))
        if is_uplink:
            self.routes.append((address.network.supernet(new_prefix=0), interface))

    def is_own(self, address):
        return any(own.ip == address for _, own in self.addresses)

    def route(self, address):
        routes = [it for it in self.routes if address in it[0]]
        return max(routes, key=lambda it: it[0].prefixlen)[1] if routes else None

    def egress_names(self, flow):
        """Tandem's names of the interfaces by which a forwarded flow may leave."""
        return {self.names[flow.egress]}

    def sources_after_nat(self, flow):
        """The addresses with which a forwarded flow may leave; none if the evaluator does not read source NAT."""
        return set()

    def decide(self, flow, reflects_one_to_one=False):
        """Returns allow, drop, reject or no-route, the deciding rule, and the flow after destination NAT.

        `reflects_one_to_one` applies 1:1 NAT on all interfaces, as Tandem does.
        """
        flow = self.translate(flow, reflects_one_to_one)
        if not self.is_own(flow.destination):
            flow = flow._replace(egress=self.route(flow.destination))
            if flow.egress is None:
                return "no-route", None, flow
        return *self.filter(flow), flow
