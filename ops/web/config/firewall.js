// @ts-check
// The effective policy in order of evaluation: the candidate's rules, and then the running defaults.

import { activeNode, get, may } from "../api.js";
import { badge, button, doing, fill, h, number, panel, table } from "../dom.js";
import { localPage, PagedTable } from "../paged-table.js";
import { current, draft, follow, latest, updates } from "./candidate.js";
import { changeObject, objectForm, objectTable } from "./objects.js";
import { problemLine } from "./review.js";
import { members } from "./tree.js";

/** @import { Column } from "../paged-table.js" */
/** @import { Item } from "./objects.js" */
/** @import { Data, Entry } from "./tree.js" */

/** The most entries of each list that the API returns. */
const LIMIT = 5000;
const EXEMPT = "exempt from rules";
/** @type {Record<string, string>} The screen that edits each kind of entry. */
const EDITORS = { service: "#settings", "port-forward": "#settings/nat", "host-service": "#settings/interfaces" };
/** The leaves of each column, with their labels in `show firewall`. */
const CONDITIONS = Object.entries({
  From: { tenant: "tenant ", "ingress-interface": "interface ", source: "", "source-port": "port " },
  To: { "egress-interface": "interface ", destination: "" },
  Traffic: { protocol: "", "destination-port": "port ", "icmp-type": "type " },
});

/** @type {(labels: object, data?: Data) => string} */
const describe = (labels, data) =>
  Object.entries(labels).flatMap(([leaf, label]) => (data?.[leaf] ? label + members(data, leaf).join(", ") : [])).join("; ").replaceAll("!", "not ") || "any";

export const CONDITION_COLUMNS = Object.fromEntries(CONDITIONS.map(([title, labels]) => [title, (/** @type {Entry} */ it) => describe(labels, it.data)]));

/** @type {(name: unknown, description: string | undefined, options: unknown[]) => unknown[]} */
const nameCell = (name, description, options) => [name, description && [" ", h("bdi", description)], h("small.line", options.filter(Boolean).join(", "))];

/** @param {Item} rule Hits could belong to another rule of the same number, if the candidate has changed that. */
function isUncommitted({ name }) {
  const isListed = latest?.changes.some((it) => it.line.match(/^(?:delete )?config authority firewall rule (\d+)/)?.[1] === name);
  return Boolean(draft) && (isListed || !latest || latest.changes.length < latest.change_count || latest.base < latest.revision);
}

/** @param {() => Data} running */
function defaultsTable(running) {
  /** @type {Column<Data>[]} */
  const columns = [
    { title: "Entry", value: (it) => nameCell(EDITORS[it.kind] ? h("a", { href: EDITORS[it.kind], title: it.kind }, it.name) : it.name, it.description, [it.part, it.targets.length > 0 && `forward to ${it.targets.join(", ")}`, ...it.options]) },
    { title: "Action", value: (it) => badge(it.action) },
    ...Object.entries({ From: "source", To: "destination", Traffic: "transport" }).map(([title, name]) => ({ title, value: (/** @type {Data} */ it) => it[name].replaceAll("!", "not ") })),
    { title: "Hits", value: (it) => it.hits != null && number(it.hits) },
  ];
  const rows = () => [...running().service_policy, ...running().router_policy.map((/** @type {Data} */ it) => ({ ...it, part: "to the router" }))]
    .filter((it) => !it.options.includes(EXEMPT)).map((it, key) => ({ ...it, key: String(key) }));
  return new PagedTable("Defaults", columns, { key: (it) => it.key, load: async (query) => localPage(rows(), (it) => Object.values(it).join(" "), query) });
}

/** @param {import("../navigation.js").View} view */
export async function rules(view) {
  /** @type {Data} */
  let running = { rules: [], service_policy: [], router_policy: [] };
  /** @type {PagedTable<Item>} */
  let list;
  /** @type {string | undefined} */
  let dragged;
  /** @type {(name: string, position: string, label?: string) => Promise<void>} */
  const move = async (name, position, label) => {
    const moved = await changeObject("rule", "edit", { name, fields: { position }, base: list.rows[0].base }, `Move rule ${name}`);
    await list.refresh();
    if (label && !list.elements.has(moved)) await list.refresh({ skip: Math.max(0, list.query.skip + (position === "up" ? -1 : 1) * list.query.limit) });
    /** @type {HTMLElement | null | undefined} */ (list.elements.get(moved)?.querySelector(`[aria-label="${label}"]`))?.focus();
  };
  /** @type {(rule: Item, symbol: string, way: string) => HTMLElement} */
  const arrow = ({ name }, symbol, way) => Object.assign(button(symbol, () => move(name, way, `Move ${way}`), ".small"), { ariaLabel: `Move ${way}`, title: `Move ${way}` });
  const attributes = (/** @type {Item} */ { name }) => ({
    draggable: may("config-write") && "true",
    ondragstart: () => (dragged = name),
    ondragend: () => (dragged = undefined),
    ondragover: (/** @type {Event} */ event) => dragged && dragged !== name && event.preventDefault(),
    ondrop: doing(() => dragged && move(dragged, `${Number(dragged) < Number(name) ? "after" : "before"} ${name}`)),
  });
  const options = (/** @type {Data} */ it) => [it.enabled === "false" && "disabled", it.log === "true" && "log", ...["rate-limit", "priority", "dscp"].map((leaf) => it[leaf] && `${leaf} ${it[leaf]}`)];
  /** @type {Column<Item>[]} */
  const columns = [
    { title: "Rule", value: (it) => nameCell(h("strong", it.name), it.fields.description, options(it.fields)) },
    { title: "Action", value: (it) => badge(it.fields.action ?? "") },
    ...CONDITIONS.map(([title, labels]) => ({ title, value: (/** @type {Item} */ it) => describe(labels, it.fields) })),
    { title: "Hits", value: (it) => (isUncommitted(it) ? h("span.tag.warn", "uncommitted") : number(running.rules.find((/** @type {Data} */ rule) => rule.name === it.name)?.hits)) },
  ];
  const [defaults, exempt, problems] = [defaultsTable(() => running), h("div"), h("div.stack")];
  const extend = (/** @type {PagedTable<Item>} */ own) => {
    list = own;
    updates.addEventListener("change", () => list.draw(), { signal: view.signal });
    const block = may("config-write") && button("Block a list…", () => objectForm(view, "address-set", undefined, { blocked: "on-uplinks" }));
    return h("div.row.spread", view.asked(async () => {
      running = await get("/firewall", { limit: LIMIT, node: activeNode(), rules: [0, ...list.rows.map((it) => it.name)] });
      list.draw();
      defaults.refresh();
      fill(exempt, table({ Name: "name", From: "source", Traffic: "transport" }, running.router_policy.filter((/** @type {Data} */ it) => it.options.includes(EXEMPT))));
      return h("p.faint", `Hits are those of node ${running.node}.`);
    }), block);
  };
  const own = await objectTable(view, "rule", "Rules", { columns: () => columns, tools: (it) => [arrow(it, "↑", "up"), arrow(it, "↓", "down")], attributes, extend });
  const showProblems = () => latest?.isChecked && fill(problems, latest.problems.length > 0 && panel("Problems", [], h("div.bounded", latest.problems.map((it) => problemLine(it)))));
  // The bar below every screen checks a changed candidate.
  const check = () => draft || current().catch((error) => fill(problems, h("p.bad", error.message)));
  updates.addEventListener("change", showProblems, { signal: view.signal });
  follow(view.signal, check);
  showProblems();
  check();
  const note = h("p.faint", "Port forwards, services and traffic to the router, as committed.");
  return [own, panel("If no rule matches", defaults.filter, note, defaults.element, h("details", h("summary", "Traffic that rules never block"), exempt)), problems];
}
