// @ts-check
// The matrix of which network may open connections to which.

import { get, may } from "../api.js";
import { objectForm } from "../config/objects.js";
import { button, closer, dialog, h, notice, panel } from "../dom.js";

/** @import { Data } from "../config/tree.js" */
/** @import { View } from "../navigation.js" */

/** @type {Record<string, {tone: string, meaning: string}>} */
const ACCESS = {
  all: { tone: "good", meaning: "All connections are allowed." },
  some: { tone: "warn", meaning: "Some connections are allowed." },
  none: { tone: "faint", meaning: "No connection is allowed." },
};

/** @param {Data} network */
const nameOf = ({ name }) => name.replace(/^<|>$/g, "");

/** @type {(view: View, from: Data, to: Data, cell: Data) => void} */
function explain(view, from, to, { access, allowed, denied }) {
  const add = () => {
    box.close();
    return objectForm(view, "rule", undefined, { "ingress-interface": from.name, ...(to.kind === "router" ? { destination: "router" } : { "egress-interface": to.name }) });
  };
  const tools = h("div.row", may("config-write") && from.kind !== "peers" && to.kind !== "peers" && button("Add rule…", add, ".primary"), closer());
  const box = dialog(`From ${nameOf(from)} to ${nameOf(to)}`, h("p", ACCESS[access].meaning), notice("gain", "Allowed, for example", allowed), notice("lose", "Denied, for example", denied), tools);
}

/** @param {View} view */
export async function reach(view) {
  view.followCommits();
  /** @type {{networks: Data[], cells: Data[], notes: string[]}} */
  const { networks, cells, notes } = await get("/firewall/reachability");
  const byPair = new Map(cells.map((it) => [`${it.source} ${it.destination}`, it]));
  /** @type {(network: Data, scope: string) => HTMLElement} */
  const heading = (it, scope) => h("th", { scope }, nameOf(it), h("small.line", it.kind === "uplink" ? "Internet" : it.prefixes[0]));
  /** @type {(from: Data, to: Data) => HTMLElement} */
  const cell = (from, to) => {
    const it = byPair.get(`${from.name} ${to.name}`);
    if (!it) return h("td.faint", "·");
    const attributes = { "aria-label": `${nameOf(from)} to ${nameOf(to)}: ${it.access}`, onclick: () => explain(view, from, to, it) };
    return h(`td.${ACCESS[it.access].tone}`, h("button", attributes, it.access, h("small", it.allowed[0]?.replace(`${from.name}: `, ""))));
  };
  const rows = networks.filter((it) => it.kind !== "router").map((from) => h("tr", heading(from, "row"), networks.map((to) => cell(from, to))));
  return panel(
    "Which network reaches which",
    [],
    h("p.faint", "The connections that each row may open to each column, as committed. Select a cell for details."),
    h("div.matrix", h("table", h("thead", h("tr", h("th", h("small", "from ↓ to →")), networks.map((it) => heading(it, "col")))), h("tbody", rows))),
    notes.map((it) => h("p.faint", it)),
  );
}
