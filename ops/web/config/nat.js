// @ts-check
// The tables of port forwards, source NAT, NAT rules, 1:1 NAT and NAT pools.

import { button } from "../dom.js";
import { addPortForward } from "../tasks/forward.js";
import { CONDITION_COLUMNS } from "./firewall.js";
import { interfaceName } from "./interfaces.js";
import { addButton, editButton, listCard } from "./list.js";
import { access, destinations, routesOf, transports } from "./policy.js";

/** @import { Context } from "./context.js" */
/** @import { Entry } from "./tree.js" */

/** @param {Context} context */
export function nat(context) {
  const { authority, router } = context;
  const interfaces = router.all("node device-interface network-interface");
  const services = new Map(authority.all("service").map((it) => [it.name, it]));
  const service = (/** @type {Entry} */ route) => services.get(route.data?.["service-name"]) ?? authority.blank("service");
  return [
    listCard(context, {
      title: "Port forwards",
      rows: router.all("service-route").filter((it) => it.text("nat-target")),
      columns: {
        Name: "name",
        "Public address": (it) => destinations(service(it)),
        Ports: (it) => transports(service(it)),
        Server: "nat-target",
        "Server port": "port-target",
        Access: (it) => access(service(it)),
        Description: (it) => service(it).text("description"),
      },
      add: button("Add port forward…", () => addPortForward(context), ".primary"),
      tools: (it) => editButton(context, service(it), "Edit service…"),
      deletion: (it) => [...it.deletion(), ...(routesOf(service(it)).length === 1 ? service(it).deletion() : [])],
    }),
    listCard(context, {
      title: "Source NAT",
      rows: interfaces,
      columns: { "Egress interface": interfaceName, "To its address": "source-nat", "To a pool": "egress-source-nat-pool" },
    }),
    listCard(context, {
      title: "NAT rules",
      note: "Exceptions to source NAT, forwards with conditions, and redirects to the router.",
      rows: router.all("nat-rule").sort((one, other) => Number(one.name) - Number(other.name)),
      columns: { Number: "number", Action: "action", ...CONDITION_COLUMNS, "New address": "to-address", "New port": "to-port", Enabled: "enabled", Description: "description" },
      add: addButton(context, "NAT rule", { parents: [router], list: "nat-rule" }),
    }),
    listCard(context, {
      title: "1:1 NAT",
      rows: interfaces.flatMap((it) => it.all("bidirectional-nat")),
      columns: { Interface: interfaceName, Local: "local-ip", Public: "remote-ip", Egress: "egress-interface" },
      add: addButton(context, "1:1 NAT", { parents: interfaces, list: "bidirectional-nat", choice: ["inner interface", interfaceName] }),
    }),
    listCard(context, {
      title: "NAT pools",
      rows: router.all("nat-pool"),
      columns: { Name: "name", Addresses: (it) => it.names("address-pool").join(", ") },
      add: addButton(context, "pool", { parents: [router], list: "nat-pool", initial: () => ({ "address-pool": [{}] }) }),
    }),
  ];
}
