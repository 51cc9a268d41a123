// @ts-check
// The tables of network interfaces, devices and redundancy groups.

import { editable } from "./context.js";
import { addButton, listCard } from "./list.js";
import { withLength } from "./networks.js";
import { objectTable } from "./objects.js";
import { isPrimary, otherNode } from "./tree.js";

/** @import { Context } from "./context.js" */
/** @import { Entry } from "./tree.js" */

/** @param {Entry} entry */
const nodeNames = (entry) => [entry, entry.half].flatMap((it) => it?.up("node")?.name ?? []).join(", ");

/** @param {Entry} entry Names the enclosing interface, and its node unless it is shared. */
export function interfaceName(entry) {
  const { name } = entry.up("network-interface") ?? entry;
  return entry.half ? name : `${name} (node ${nodeNames(entry)})`;
}

/** @param {Entry} entry Names the ways in which a network-interface gets addresses from a provider. */
const addressSources = (entry) => [
  ...(entry.text("dhcp") === "v4" ? ["DHCP"] : []),
  ...entry.all("pppoe").map(() => "PPPoE"),
  ...entry.all("ipv6-client").filter((it) => it.text("enabled") !== "false").map(() => "IPv6 client"),
  ...entry.all("delegated-subnet").map((it) => `subnet ${it.text("subnet-id")} of ${it.name}`),
];

/** @param {Context} context */
function tables(context) {
  const { router } = context;
  const devices = router.all("node device-interface");
  const pair = router.all("node").filter(isPrimary).map((it) => Object.assign(it, { half: otherNode(it) })).filter((it) => it.half);
  return [
    listCard(context, {
      title: "Network interfaces",
      note: "All settings of the networks and uplinks. Delete here removes only this entry.",
      rows: devices.flatMap((it) => it.all("network-interface")),
      columns: {
        Name: "name",
        Device: (it) => it.parent?.name,
        Nodes: nodeNames,
        VLAN: (it) => it.data?.vlan || "untagged",
        Addresses: (it) => [...addressSources(it), ...it.all("address").map(withLength)].join(", "),
        Tenant: "tenant",
        Description: "description",
      },
      add: addButton(context, "custom interface", { parents: devices, list: "network-interface", choice: ["device", interfaceName], initial: () => ({ address: [{}] }) }),
    }),
    listCard(context, {
      title: "Devices",
      rows: devices,
      columns: { Name: "name", "Linux device": "interface-name", Nodes: nodeNames, VRID: (it) => it.data?.vrrp?.vrid, Enabled: "enabled", Description: "description" },
      add: addButton(context, "device", {
        parents: [...pair, ...router.all("node")],
        list: "device-interface",
        choice: ["nodes", nodeNames],
        initial: (node) => ({ vrrp: node.half && { enabled: true }, "network-interface": [{ address: [{}] }] }),
      }),
    }),
    listCard(context, {
      title: "Redundancy groups",
      note: "Without a group, all shared devices fail over together.",
      rows: router.all("redundancy-group"),
      columns: { Name: "name", Members: (it) => it.names("member").join(", "), Description: "description" },
      add: addButton(context, "group", { parents: [router], list: "redundancy-group" }),
    }),
  ];
}

/** @param {import("../navigation.js").View} view */
export const interfaces = (view) => Promise.all([objectTable(view, "network", "Networks"), objectTable(view, "uplink", "Uplinks"), editable(view, tables)]);
