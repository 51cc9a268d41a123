// @ts-check
// The effective policy in order of evaluation: the candidate's rules, and then the running defaults.

import { activeNode, get } from "../api.js";
import { badge, button, doing, fill, h, number, panel, rememberFocus, table } from "../dom.js";
import { PagedTable } from "../paged-table.js";
import { blockList } from "../tasks/block-list.js";
import { ruleForm } from "../tasks/rule.js";
import { editable } from "./context.js";
import { problemLine } from "./review.js";
import { orderedRules, placeRules } from "./rule-order.js";
import { members } from "./tree.js";

/** @import { Column } from "../paged-table.js" */
/** @import { Context } from "./context.js" */
/** @import { Data, Entry } from "./tree.js" */
/** @typedef {(row: Data, position: number, label?: string) => Promise<void>} Move */

/** The most entries of each list that the API returns. */
const LIMIT = 5000;
/** If validating the candidate takes longer, the screen shows the running rules meanwhile. */
const CANDIDATE_WAIT_MS = 1000;
const RULES = "Rules: the first match decides";
const EXEMPT = "exempt from rules";
/** @type {Record<string, string>} The screen that edits each kind of entry. */
const EDITORS = { service: "#settings", "port-forward": "#settings/nat", "host-service": "#settings/interfaces" };

/** @param {Entry} rule Formats its conditions as `show firewall` does. */
function conditionsOf({ data }) {
  const join = (/** @type {Record<string, string>} */ labels) =>
    Object.entries(labels).flatMap(([leaf, label]) => (data?.[leaf] ? label + members(data, leaf).join(", ") : [])).join("; ") || "any";
  return {
    source: join({ tenant: "tenant ", "ingress-interface": "interface ", source: "", "source-port": "port " }),
    destination: join({ "egress-interface": "interface ", destination: "" }),
    transport: join({ protocol: "", "destination-port": "port ", "icmp-type": "type " }),
  };
}

/** @type {Record<string, (rule: Entry) => string>} */
export const CONDITION_COLUMNS = { From: (it) => conditionsOf(it).source, To: (it) => conditionsOf(it).destination, Traffic: (it) => conditionsOf(it).transport };

/** @type {(context: Context) => Data[]} */
function ruleRows({ authority, candidate }) {
  const changed = new Set(candidate.changes.map((it) => it.line.match(/^(?:delete )?config authority firewall rule (\d+)/)?.[1]));
  // The list of changes may be cut short. Hits could then belong to another rule of the same number.
  const areChangesKnown = candidate.changes.length === candidate.change_count && candidate.base === candidate.revision;
  return orderedRules(authority).map((rule, index) => {
    const { name, data = {} } = rule;
    const isOff = data.enabled === false;
    const options = [isOff && "disabled", data.log && "log", ...["rate-limit", "priority", "dscp"].map((it) => it in data && `${it} ${data[it]}`)].filter(Boolean);
    const state = { isOff, isChanged: changed.has(name), hasHits: areChangesKnown && !changed.has(name) };
    return { rule, index, name, key: name, group: RULES, action: data.action, description: data.description, options, ...state, ...conditionsOf(rule) };
  });
}

/** @type {(entries: Data[], group: string) => Data[]} */
const runningRows = (entries, group) =>
  entries.filter((it) => !it.options.includes(EXEMPT)).map((it, index) => ({
    ...it,
    group,
    key: `${group} ${index}`,
    options: [it.targets.length > 0 && `forward to ${it.targets.join(", ")}`, ...it.options].filter(Boolean),
  }));

/** @type {(context: Context, count: number, move: Move) => Column<Data>} */
function toolsColumn(context, count, move) {
  /** @type {(row: Data, symbol: string, label: string, to: number) => HTMLElement} */
  const arrow = (row, symbol, label, to) =>
    Object.assign(button(symbol, () => move(row, to, label), ".small"), { ariaLabel: label, title: label, disabled: to < 0 || to >= count });
  const tools = (/** @type {Data} */ it) => it.rule && h(
    "span.tools",
    arrow(it, "↑", "Move up", it.index - 1),
    arrow(it, "↓", "Move down", it.index + 1),
    button("Edit…", () => ruleForm(context, it.rule), ".small"),
    button("Delete", () => context.apply(it.rule.deletion()), ".small"),
  );
  return { title: "", draw: tools };
}

/** @param {Data} it */
const nameCell = (it) => [
  EDITORS[it.kind] ? h("a", { href: EDITORS[it.kind], title: it.kind }, it.name) : h(it.group === RULES ? "strong" : "span", it.name),
  it.description && [" ", h("bdi", it.description)],
  it.options.length > 0 && h("small.line", it.options.join(", ")),
];

/** @type {Column<Data>[]} */
const COLUMNS = [
  { title: "Rule", value: (it) => [it.name, it.kind, it.description, ...it.options].join(" "), draw: nameCell },
  { title: "Action", value: (it) => it.action, draw: (it) => badge(it.action) },
  { title: "From", value: (it) => it.source.replaceAll("!", "not ") },
  { title: "To", value: (it) => it.destination.replaceAll("!", "not ") },
  { title: "Traffic", value: (it) => it.transport.replaceAll("!", "not ") },
  { title: "Hits", draw: (it) => (it.isChanged ? h("span.tag.warn", "uncommitted") : it.hits != null && number(it.hits)) },
];

/** @type {(move: Move) => (row: Data) => object} The attributes that let the user drag one rule to the place of another. */
function dragging(move) {
  /** @type {Data | undefined} */
  let dragged;
  return (row) => row.rule && {
    class: row.isOff && "off",
    draggable: "true",
    ondragstart: () => (dragged = row),
    ondragend: () => (dragged = undefined),
    ondragover: (/** @type {Event} */ event) => dragged && dragged !== row && event.preventDefault(),
    ondrop: doing(() => dragged && move(dragged, row.index)),
  };
}

/** @param {import("../navigation.js").View} view */
export async function rules(view) {
  /** @type {Data} */
  let running = { rules: [], service_policy: [], router_policy: [] };
  const layout = { key: (/** @type {Data} */ it) => it.key, group: (/** @type {Data} */ it) => it.group };
  let list = new PagedTable("Rules", COLUMNS, layout);
  /** @type {Data[] | undefined} */
  let own;
  const exempt = h("div");
  const show = () => {
    const hits = new Map(running.rules.map((/** @type {Data} */ it) => [it.name, it.hits]));
    for (const it of own ?? []) it.hits = it.hasHits ? hits.get(it.name) : undefined;
    list.show([
      ...(own ?? runningRows(running.rules, RULES)),
      ...runningRows(running.service_policy, "If no rule matches: port forwards and services, as committed"),
      ...runningRows(running.router_policy, "If no rule matches: traffic to the router, as committed"),
    ]);
    fill(exempt, table({ Name: "name", From: "source", Traffic: "transport" }, running.router_policy.filter((/** @type {Data} */ it) => it.options.includes(EXEMPT))));
  };
  const note = view.asked(async () => {
    running = await get("/firewall", { limit: LIMIT, node: activeNode() });
    show();
    return h("p.faint", `Hits are those of node ${running.node}.`, running.omitted > 0 && ` It omits ${number(running.omitted)} entries beyond the first ${number(LIMIT)} of a list.`);
  });
  const body = h("div", panel("Rules", [h("span.faint", "Loading… The table is read-only meanwhile."), list.filter], list.element));
  const editor = editable((context) => {
    /** @type {Move} */
    const move = async ({ rule }, position, label) => {
      const placed = placeRules(context.authority, [rule.data], position, rule);
      await context.apply(placed.edits);
      const buttons = [...(list.reveal(String(placed.number))?.querySelectorAll("button") ?? [])].filter((it) => !it.disabled);
      (buttons.find((it) => it.ariaLabel === label) ?? buttons[0])?.focus();
    };
    own = ruleRows(context);
    list = new PagedTable("Rules", [...COLUMNS, toolsColumn(context, own.length, move)], { ...layout, attributes: dragging(move) });
    show();
    const tools = [list.filter, button("Block a list…", () => blockList(context)), button("Add rule…", () => ruleForm(context), ".primary")];
    const { problems } = context.candidate;
    return [
      panel("Rules", tools, list.element, note, h("details", h("summary", "Traffic that rules never block"), exempt)),
      problems.length > 0 && panel("Problems", [], h("div.bounded", problems.map((it) => problemLine(it)))),
    ];
  })(view);
  const replace = (/** @type {unknown} */ content) => {
    const refocus = rememberFocus();
    body.replaceChildren(content);
    refocus();
  };
  const loaded = editor.then(replace, (error) => fill(body.querySelector("header .faint"), h("span.bad", error.message)));
  await Promise.race([loaded, new Promise((done) => setTimeout(done, CANDIDATE_WAIT_MS))]);
  return body;
}
