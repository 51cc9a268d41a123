// @ts-check
// Tools and counters that explain what one node does with traffic.

import { account, activeNode, get, may, nodes, post } from "../api.js";
import { button, card, download, field, h, number, select, table, time } from "../dom.js";
import { captureCard } from "../troubleshoot/capture.js";
import { pingCard } from "../troubleshoot/ping.js";
import { decode, toolCard } from "../troubleshoot/tool.js";
import { traceCard } from "../troubleshoot/trace.js";

/** @typedef {Record<string, any>} Row */

const MAX_ROWS = 50;

/** @type {(title: string, columns: Record<string, string | ((row: Row) => unknown)>, rows: Row[], total?: number) => HTMLElement} */
const limited = (title, columns, rows, total = rows.length) =>
  card(total > MAX_ROWS ? `${title}: ${MAX_ROWS} of ${number(total)}` : title, table(columns, rows.slice(0, MAX_ROWS)));

/** @param {string} node @param {string} address */
async function hostTables(node, address) {
  const [recent, { neighbors }, { leases }] = await Promise.all([
    get("/system/drops/recent", { node, address, limit: MAX_ROWS }),
    get("/neighbors", { node }),
    get("/dhcp", { node }),
  ]);
  const matches = (/** @type {Row} */ it) => !address || (it.ip ?? it.address) === address;
  const flow = { Interface: "interface", Protocol: "protocol", Source: "source", Destination: "destination", Tenant: "tenant", Service: "service", Rule: "rule" };
  const host = { MAC: "mac", Interface: "interface" };
  return [
    limited("Recent drops", { Last: (it) => time(it.last_unix_ms), Reason: "reason", Packets: "packets", ...flow }, recent.drops, recent.total),
    limited("Neighbours", { Address: "ip", ...host }, neighbors.filter(matches)),
    leases.length > 0 && limited("DHCP leases", { Address: "address", ...host, Name: "host_name", Expires: (it) => time(it.expires_unix_ms) }, leases.filter(matches)),
  ];
}

/** @param {string} node */
async function dropCounts(node) {
  const counted = (await get("/system/drops", { node })).drops.filter((/** @type {Row} */ it) => it.count > 0);
  return limited("Drops by reason", { Reason: (it) => h("span.whole", it.reason), Packets: (it) => number(it.count), Meaning: "help" }, counted);
}

/** @param {string} node */
async function serviceHits(node) {
  const { services, total } = await get("/services", { node, limit: MAX_ROWS });
  const hits = (/** @type {Row} */ it) => h("div", `${it.rule}: ${number(it.hits)}`);
  return limited("Service hits", { Service: "name", "Sessions allowed": "allowed", "Packets denied": "denied", Rules: (it) => it.rules.map(hits) }, services, total);
}

/** @param {() => string} node */
function faultsCard(node) {
  const run = async () => {
    const { faults, notes } = await get("/faults", { node: node() });
    return [table({ Fault: "found", "Next step": "next_step" }, faults, "No fault found."), notes.map((/** @type {string} */ it) => h("p.faint", it))];
  };
  return toolCard("Find common faults", run, h("button.primary", "Check"), h("p.faint", "Tests gateways, port forwards, VLAN tags and services."));
}

/** @param {import("../navigation.js").View} view Its argument names a node. Without one, the tools follow the active node. */
export function troubleshoot(view) {
  /** @returns {string} */
  const node = () => view.argument || (activeNode() ?? nodes().find((it) => it.answers)?.node);
  /** @type {import("../troubleshoot/tool.js").Post} */
  const call = (path, body, to = node()) => post(`${path}?${new URLSearchParams({ node: to })}`, body);
  /** @type {HTMLSelectElement} */
  const selector = select({ onchange: () => (location.hash = `troubleshoot/${selector.value}`) }, [["", "the active one"], ...nodes().map((it) => it.node)]);
  selector.value = view.argument ?? "";
  const title = view.live(() => `Troubleshoot node ${node()} (${nodes().find((it) => it.node === node())?.role ?? "silent"})`, h("h1"));
  const bundle = async () => {
    const { file_name, data } = await call("/system/support-bundle", {});
    download(file_name, new Blob([decode(data)]));
  };
  let address = "";
  const hosts = view.asked(() => hostTables(node(), address));
  const onchange = () => {
    address = filter.value.trim().toLowerCase();
    hosts.refresh();
  };
  const filter = h("input", { type: "search", onchange });
  return [
    h("div.row.spread", title, h("span.row.bottom", field("Node", selector), may("config-read") && button("Download support bundle", bundle))),
    may("config-read") && faultsCard(node),
    may("config-read") && traceCard(call),
    may("provisioning") && pingCard(call),
    account.is_administrator && captureCard(call, view.signal),
    h("div", field("Filter drops, neighbours and leases by address", filter)),
    hosts,
    view.asked(() => dropCounts(node())),
    may("config-read") && view.asked(() => serviceHits(node())),
  ];
}
