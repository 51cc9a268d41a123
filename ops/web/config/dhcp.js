// @ts-check
// The tables of DHCP servers, reservations, relays and clients.

import { editable } from "./context.js";
import { interfaceName } from "./interfaces.js";
import { addButton, listCard } from "./list.js";
import { withLength } from "./networks.js";
import { objectTable } from "./objects.js";

/** @import { Context } from "./context.js" */
/** @import { Entry } from "./tree.js" */

/** @param {Entry} entry */
const subnet = (entry) => `${interfaceName(entry)} ${withLength(entry.up("address") ?? entry)}`;

/** @param {Context} context */
function tables(context) {
  const interfaces = context.router.all("node device-interface network-interface");
  const addresses = interfaces.flatMap((it) => it.all("address")).filter((it) => !it.name.includes(":"));
  const servers = addresses.flatMap((it) => it.all("host-service")).filter((it) => it.name === "dhcp-server");
  return [
    listCard(context, {
      title: "DHCP servers",
      rows: servers,
      columns: {
        Subnet: subnet,
        Pools: (server) => server.all("address-pool").map((it) => `${it.name} to ${it.text("end-address")}`).join(", "),
        "Lease time (s)": "max-lease-time",
        Domain: "domain-name",
        Enabled: "enabled",
      },
      add: addButton(context, "server", {
        parents: addresses,
        list: "host-service",
        choice: ["subnet", subnet],
        initial: () => ({ "service-type": "dhcp-server", "address-pool": [{}] }),
      }),
    }),
    listCard(context, {
      title: "Static assignments",
      note: "Reservations inside a DHCP server, which can have options or a client identifier.",
      rows: servers.flatMap((it) => [...it.all("static-assignment"), ...it.all("address-pool static-assignment")]),
      columns: { Address: "address", Name: "host-name", Interface: interfaceName, MAC: "link-layer-address", "Client ID": "client-identifier", Description: "description" },
      add: addButton(context, "static assignment", { parents: servers, list: "static-assignment", choice: ["DHCP server", subnet] }),
    }),
    listCard(context, {
      title: "Client, relay and DNS",
      rows: interfaces,
      columns: { Interface: interfaceName, "DHCP client": "dhcp", "Relay to": "dhcp-relay", "DNS forwarder": "dns-forwarder" },
    }),
    listCard(context, {
      title: "Broadcast relays",
      rows: context.router.all("broadcast-relay"),
      columns: { Name: "name", "UDP ports": "port", Networks: "interface", Description: "description" },
      add: addButton(context, "broadcast relay", { parents: [context.router], list: "broadcast-relay" }),
    }),
  ];
}

/** @param {import("../navigation.js").View} view */
export const dhcp = (view) => Promise.all([objectTable(view, "host", "Known hosts"), editable(view, tables)]);
