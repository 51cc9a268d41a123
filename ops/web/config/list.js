// @ts-check
// A table of configuration entries, with buttons to add, edit and delete them.

import { button, field, h, number, select, table } from "../dom.js";
import { BlockForm, formDialog } from "./form.js";

/** @import { Data, Entry } from "./tree.js" */
/** @typedef {{authority: Entry, router: Entry, apply: (edits: string[]) => Promise<void>}} Context */

const MAX_ROWS = 100;
const FILTER_FROM_ROWS = 10;

/**
 * @param {Context} context
 * @param {object} list
 * @param {string} list.title
 * @param {Entry[]} list.rows
 * @param {Record<string, string | ((entry: Entry) => unknown)>} list.columns A leaf or a function for each heading.
 * @param {HTMLElement} [list.add] Without this button, rows cannot be deleted either.
 * @param {string} [list.note]
 * @param {(entry: Entry) => string[]} [list.deletion]
 * @param {(entry: Entry) => unknown} [list.tools] More buttons for a row.
 */
export function listCard(context, { title, rows, columns, add, note, tools, deletion = (it) => it.deletion() }) {
  const cells = Object.fromEntries(
    Object.entries(columns).map(([name, column]) => [name, (/** @type {Entry} */ it) => (typeof column === "string" ? it.text(column) : column(it)) || null]),
  );
  const buttons = (/** @type {Entry} */ it) =>
    h("span.tools", tools?.(it), editButton(context, it), add && button("Delete", () => context.apply(deletion(it)), ".small"));
  const body = h("div");
  const draw = () => {
    const wanted = filter.value.trim().toLowerCase();
    const found = wanted ? rows.filter((it) => Object.values(cells).map((cell) => cell(it)).join(" ").toLowerCase().includes(wanted)) : rows;
    body.replaceChildren(table({ ...cells, "": buttons }, found.slice(0, MAX_ROWS)));
    if (found.length > MAX_ROWS) body.append(h("p.faint", `${MAX_ROWS} of ${number(found.length)} rows. Use the filter to find others.`));
  };
  const filter = h("input", { type: "search", placeholder: "Filter", "aria-label": `Filter ${title}`, oninput: draw });
  draw();
  const header = h("header.spread", h("h2", title), h("span.row", rows.length >= FILTER_FROM_ROWS && filter, add));
  return h("section.card", { "aria-label": title }, header, note && h("p.faint", note), body);
}

/** @type {(context: Context, entry: Entry, label?: string) => HTMLElement} */
export function editButton({ apply, authority }, entry, label = "Edit…") {
  const open = () => {
    const form = new BlockForm(entry);
    formDialog(`Edit ${entry.item.name} ${entry.name}`, () => apply(form.edits(entry.parent ?? authority)), h("p.faint", entry.item.help), form.element);
  };
  return button(label, open, ".small");
}

/**
 * @param {Context} context
 * @param {string} noun
 * @param {object} place
 * @param {Entry[]} place.parents The blocks that can hold the new entry.
 * @param {string} place.list
 * @param {[string, (parent: Entry) => string]} [place.choice] The label and options of the field that selects the parent.
 * @param {(parent: Entry) => Data} [place.initial]
 */
export function addButton({ apply }, noun, { parents, list, choice, initial }) {
  return button(`Add ${noun}…`, () => {
    if (parents.length === 0) throw new Error(`There is no ${choice?.[0]} for this ${noun}. Add one first.`);
    const body = h("div");
    const start = (/** @type {Entry} */ it) => new BlockForm(it.blank(list), initial?.(it));
    let [parent] = parents;
    let form = start(parent);
    const onchange = () => {
      const before = parent;
      parent = parents[chosen.selectedIndex];
      // Shared and unshared interfaces have different fields. Otherwise the input stays.
      if (Boolean(before.half) !== Boolean(parent.half)) body.replaceChildren((form = start(parent)).element);
    };
    /** @type {HTMLSelectElement} */
    const chosen = select({ "aria-label": choice?.[0], onchange }, parents.map((it, index) => [index, choice?.[1](it)]));
    body.append(form.element);
    formDialog(`Add ${noun}`, () => apply(form.edits(parent)), choice && field(choice[0], chosen), body);
  });
}
