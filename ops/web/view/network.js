// Interfaces and virtual routers of both nodes, routes, routing protocols, paths to peers.

import { get, live, nodes, row, rows } from "../api.js";
import { badge, card, millis, number, table } from "../dom.js";

export function network(view) {
  const counted = (name) => (it) => number(row("interfaces", `interface.rates/${it.node}/${it.name}`)?.[name]);
  const settings = new Map();
  const setting = (it) => settings.get(`${it.node}/${it.name}`);
  const addresses = (it) => it.addresses.join(", ");
  const interfaces = {
    Node: "node", Name: "name", Device: "device", VLAN: (it) => setting(it) && (setting(it).vlan || "untagged"),
    Link: (it) => badge(it.oper), Role: (it) => badge(it.redundancy.replace("vrrp-", "")),
    Addresses: (it) => [addresses(it), setting(it)?.dhcp_client && " (DHCP)"],
    "Packets in": counted("rx_packets"), "Packets out": counted("tx_packets"), Dropped: counted("drops"),
  };
  const routers = {
    Node: "node", Interface: "interface", VRID: "vrid", State: (it) => badge(it.state), Priority: "priority_effective",
    "Active router": "active_router", Transitions: "transitions", Addresses: addresses,
  };
  return [
    view.live(() => [
      card("Interfaces", table(interfaces, rows("interfaces", "interface.updated/").sort((one, other) => one.key.localeCompare(other.key)))),
      card("VRRP", table(routers, rows("vrrp", "vrrp.updated/"))),
    ]),
    view.asked(async () => {
      const [fib, routing, { paths }, { uplinks }] = await Promise.all([get("/routing/fib"), get("/routing"), get("/peers"), get("/uplinks")]);
      const replies = await Promise.allSettled(nodes().filter((it) => it.answers).map(({ node }) => get("/interfaces", { node })));
      for (const { value } of replies) value?.interfaces.forEach((it) => settings.set(`${value.node}/${it.name}`, it));
      live.dispatchEvent(new Event("change"));
      const uplink = {
        Name: "name", Kind: "kind", State: (it) => badge(it.state), "In use": (it) => (it.in_use ? "yes" : "no"), Addresses: addresses,
        "Delegated prefix": "delegated_prefix", "Last error": "last_error",
      };
      const bgp = { Neighbour: "address", AS: "remote_as", State: (it) => badge(it.state), Prefixes: "prefixes_accepted" };
      const ospf = { Neighbour: "router_id", Interface: "interface", State: "state" };
      const path = {
        Peer: "peer", Interface: "interface", Destination: "destination", State: (it) => badge(it.status),
        Latency: (it) => millis(it.quality?.latency_us), Jitter: (it) => millis(it.quality?.jitter_us),
        Loss: (it) => (it.quality ? `${it.quality.loss_percent} %` : undefined), MTU: "mtu",
      };
      const route = { Prefix: "prefix", Via: "via", Interface: "interface", Origin: "origin", State: "state" };
      return [
        uplinks.length > 0 && card("Uplinks", table(uplink, uplinks)),
        routing.bgp_neighbors.length > 0 && card("BGP", table(bgp, routing.bgp_neighbors)),
        routing.ospf_neighbors.length > 0 && card("OSPF", table(ospf, routing.ospf_neighbors)),
        paths.length > 0 && card("Paths to peers", table(path, paths)),
        card(`FIB of node ${fib.node}: ${number(fib.routes.length)} of ${number(fib.total)} routes`, table(route, fib.routes)),
      ];
    }),
  ];
}
