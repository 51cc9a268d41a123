// @ts-check
// The effective policy, and the tables of firewall rules, sets and assertions.

import { get } from "../api.js";
import { h, number, table } from "../dom.js";
import { addButton, listCard } from "./list.js";

/** @import { Context } from "./list.js" */
/** @import { Data, Entry } from "./tree.js" */

/** Entries of each list. */
const LIMIT = 200;

/** The policy of the running configuration, as `show firewall` prints it. */
export function effectivePolicy() {
  const columns = {
    Type: "kind",
    Name: "name",
    Action: "action",
    Source: "source",
    Destination: "destination",
    Transport: "transport",
    Hits: (/** @type {Data} */ it) => number(it.hits),
    Options: (/** @type {Data} */ it) => [it.targets.length > 0 && `forward to ${it.targets.join(", ")}`, ...it.options].filter(Boolean).join(", "),
  };
  const body = h("div");
  const draw = (/** @type {Data} */ it) => [
    table(columns, [...it.rules, ...it.router_policy, ...it.service_policy]),
    it.omitted > 0 && h("p.faint", `${number(it.omitted)} entries are omitted; see 'tandem show firewall'.`),
  ];
  get("/firewall", { limit: LIMIT })
    .then(draw, (error) => h("p.bad", error.message))
    .then((content) => body.replaceChildren(h("div", content)));
  const note = h("p.faint", "The running policy, without the candidate's changes. The first match decides.");
  return h("section.card", { "aria-label": "Rules" }, h("h2", "Rules"), note, body);
}

/** @type {(...leaves: string[]) => (entry: Entry) => string} */
const conditions = (...leaves) => (entry) => leaves.filter((it) => entry.text(it)).map((it) => `${it} ${entry.text(it)}`).join("; ") || "any";

const FLOWS = {
  From: conditions("tenant", "ingress-interface", "source", "source-port"),
  To: conditions("egress-interface", "destination"),
  Transport: conditions("protocol", "destination-port", "icmp-type"),
};

/** @param {Context} context */
export function firewall(context) {
  const { authority } = context;
  const parents = [authority.child("firewall", [])];
  return [
    listCard(context, {
      title: "Firewall rules",
      note: "These apply before the access policies, in order of their numbers.",
      rows: authority.all("firewall rule").sort((one, other) => Number(one.name) - Number(other.name)),
      columns: { Number: "number", Action: "action", ...FLOWS, Enabled: "enabled", Description: "description" },
      add: addButton(context, "firewall rule", { parents, list: "rule" }),
    }),
    listCard(context, {
      title: "Address sets",
      rows: authority.all("address-set"),
      columns: { Name: "name", Addresses: "address", "Host names": "host-name", URL: "url" },
      add: addButton(context, "address set", { parents: [authority], list: "address-set" }),
    }),
    listCard(context, {
      title: "Port sets",
      rows: authority.all("port-set"),
      columns: { Name: "name", Ports: "port" },
      add: addButton(context, "port set", { parents: [authority], list: "port-set" }),
    }),
    listCard(context, {
      title: "Assertions",
      rows: authority.all("firewall assertion"),
      columns: { Name: "name", Reaches: "reaches", ...FLOWS },
      add: addButton(context, "assertion", { parents, list: "assertion" }),
    }),
  ];
}
