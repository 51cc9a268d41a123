// @ts-check
// The tables of port forwards, source NAT, NAT rules, 1:1 NAT and NAT pools.

import { editable } from "./context.js";
import { CONDITION_COLUMNS } from "./firewall.js";
import { interfaceName } from "./interfaces.js";
import { addButton, listCard } from "./list.js";
import { objectTable } from "./objects.js";

/** @import { Context } from "./context.js" */

/** @param {Context} context */
function tables(context) {
  const { router } = context;
  const interfaces = router.all("node device-interface network-interface");
  return [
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

/** @param {import("../navigation.js").View} view */
export const nat = (view) => Promise.all([objectTable(view, "port-forward", "Port forwards"), editable(view, tables)]);
