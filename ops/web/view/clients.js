// @ts-check
// The hosts of the inner networks with their traffic, and buttons to reserve, block and trace.

import { activeNode, get, post } from "../api.js";
import { latest, updates } from "../config/candidate.js";
import { loadContext } from "../config/context.js";
import { bits } from "../config/prefix.js";
import { Entry, loadSchema, members } from "../config/tree.js";
import { badge, button, h, number, panel, scaled, tell } from "../dom.js";
import { PagedTable } from "../paged-table.js";
import { block, blockingRules, labelOf, reserve, sourcesOf, unblock } from "../tasks/client.js";
import { traceCard } from "../troubleshoot/trace.js";

/** @import { Data } from "../config/tree.js" */
/** @import { View } from "../navigation.js" */

/** @param {Data} it */
const keyOf = (it) => `${it.interface} ${it.address} ${it.mac}`;
/** @param {Data} it */
const volume = (it) => Number(it.download_bytes) + Number(it.upload_bytes);

/** @param {Data} client */
function trace(client) {
  const node = activeNode();
  tell(`Trace from ${labelOf(client)}`, traceCard((path, body) => post(node ? `${path}?${new URLSearchParams({ node })}` : path, body), client.address));
}

/** @returns {Promise<(client: Data) => string | undefined>} Tells how the candidate blocks a client. */
async function blockStates() {
  const authority = new Entry(await loadSchema(), JSON.parse(latest?.json ?? "{}").authority);
  const changed = new Set(latest?.changes.map((it) => it.line));
  const states = new Map(blockingRules(authority).flatMap((rule) => members(rule.data, "source").map((it) => [it, changed.has(`${rule.path} source ${it}`) ? "block uncommitted" : "blocked"])));
  return (client) => {
    const sources = sourcesOf(authority, client);
    const found = sources.filter((it) => states.has(it));
    // A rule with addresses does not follow a host that has a MAC address to its next one.
    const isWhole = client.mac ? found[0] === sources[0] && sources[0] !== client.address : found.length === sources.length;
    return found.length > 0 && !isWhole ? "partly blocked" : states.get(found[0]);
  };
}

/** @param {View} view Its argument is the initial filter. */
export function clients(view) {
  /** @type {Data[]} */
  let hosts = [];
  /** @type {(client: Data) => string | undefined} */
  let state = () => undefined;
  let mayEdit = true;
  /** @type {(label: string, open: typeof block, host: Data) => HTMLElement} */
  const action = (label, open, host) => button(label, async () => open(await loadContext(view), hosts.find((it) => keyOf(it) === keyOf(host)) ?? host), ".small");
  const tools = (/** @type {Data} */ it) => mayEdit && h(
    "span.tools",
    it.mac && it.assignment !== "reservation" && !it.address.includes(":") && action("Reserve…", reserve, it),
    [undefined, "partly blocked"].includes(state(it)) && action("Block…", block, it),
    state(it) && action("Unblock…", unblock, it),
    button("Trace…", () => trace(it), ".small"),
  );
  const details = (/** @type {Data} */ it) => [it.assignment !== "none" && it.assignment, it.other_addresses.length > 0 && `${it.other_addresses.length} more`].filter(Boolean).join(", ");
  /** @type {import("../paged-table.js").Column<Data>[]} */
  const columns = [
    {
      title: "Name",
      value: (it) => [it.name, it.mac, state(it)].join(" "),
      order: (it) => it.name?.toLowerCase() ?? "\uffff",
      draw: (it) => [it.name ? h("bdi", it.name) : h("span.faint", "unnamed"), state(it) && [" ", badge(state(it))], h("small.line", it.mac)],
    },
    {
      title: "Address",
      value: (it) => [it.address, ...it.other_addresses, details(it)].join(" "),
      order: (it) => bits(it.address) ?? "",
      draw: (it) => [it.address, h("small.line", { title: it.other_addresses.join("\n") }, details(it))],
    },
    { title: "Network", value: (it) => `${it.interface} ${it.vlan ? `VLAN ${it.vlan}` : ""}`, order: (it) => it.interface, draw: (it) => [it.interface, h("small.line", it.vlan && `VLAN ${it.vlan}`)] },
    {
      title: "Traffic",
      order: (it) => it.download_bps + it.upload_bps,
      draw: (it) => [h("div.whole", { title: "Download" }, `↓ ${scaled(it.download_bps, "bit/s")}`), h("div.whole", { title: "Upload" }, `↑ ${scaled(it.upload_bps, "bit/s")}`)],
    },
    { title: "Total", order: volume, draw: (it) => scaled(volume(it), "B") },
    { title: "Sessions", order: (it) => it.sessions, draw: (it) => h("a", { href: `#sessions/${it.address}` }, number(it.sessions)) },
    { title: "", draw: tools },
  ];
  const list = new PagedTable("Clients", columns, { key: keyOf, sortBy: "Traffic", empty: "No host has been seen yet." });
  list.filter.value = list.state.filter ||= view.argument ?? "";
  list.element.classList.add("live");
  const note = view.asked(async () => {
    const { clients: found, total, notes } = await get("/clients");
    list.show((hosts = found));
    return [total > hosts.length && `These are the busiest ${number(hosts.length)} of ${number(total)} clients.`, ...notes].map((it) => it && h("p.faint", it));
  });
  const redraw = () => hosts.length > 0 && list.show(hosts);
  const onchange = async () => {
    if (latest) state = await blockStates();
    redraw();
  };
  updates.addEventListener("change", onchange, { signal: view.signal });
  // The list needs no configuration. After any failure but a refusal, the buttons try again and report it.
  loadContext(view).catch((error) => {
    mayEdit = error.status !== 403;
    redraw();
  });
  return panel("Clients", list.filter, list.element, note);
}
