// @ts-check
// A table of configuration entries, with buttons to add, edit and delete them.

import { may } from "../api.js";
import { button, field, h, panel, select } from "../dom.js";
import { localPage, PagedTable } from "../paged-table.js";
import { BlockForm } from "./form.js";
import { formDialog } from "./form-dialog.js";

/** @import { Data, Entry } from "./tree.js" */
/** @import { Context } from "./context.js" */

/** @param {?string} value */
const inWords = (value) => (value === "true" ? "yes" : value === "false" ? "no" : value);

/**
 * @param {Context} context
 * @param {object} list
 * @param {string} list.title
 * @param {Entry[]} list.rows
 * @param {Record<string, string | ((entry: Entry) => unknown)>} list.columns A leaf or a function for each heading.
 * @param {HTMLElement | HTMLElement[]} [list.add] Without this button, rows cannot be deleted either.
 * @param {string} [list.note]
 * @param {(entry: Entry) => string[]} [list.deletion]
 */
export function listCard(context, { title, rows, columns, add, note, deletion = (it) => it.deletion() }) {
  const cells = Object.entries(columns).map(([title, column]) => ({ title, value: (/** @type {Entry} */ it) => (typeof column === "string" ? inWords(it.text(column)) : column(it)) || null }));
  const buttons = (/** @type {Entry} */ it) =>
    may("config-write") && h("span.tools", editButton(context, it), add && button("Delete", () => context.apply(`Delete ${it.item.name} ${it.name}`, deletion(it)), ".small"));
  const text = (/** @type {Entry} */ row) => cells.map((it) => it.value(row)).join(" ");
  const list = new PagedTable(title, [...cells, { title: "", value: buttons }], { key: (it) => it.path, load: async (query) => localPage(rows, text, query) });
  list.refresh();
  return panel(title, [list.filter, may("config-write") && add], note && h("p.faint", note), list.element);
}

/** @type {(context: Context, title: string, edits: () => string[], ...content: unknown[]) => void} */
export const editsDialog = (context, title, edits, ...content) => void formDialog(context.view, title, (mustBeValid) => context.apply(title, edits(), mustBeValid), content);

/** @type {(context: Context, entry: Entry) => HTMLElement} */
function editButton(context, entry) {
  const open = () => {
    const form = new BlockForm(entry);
    editsDialog(context, `Edit ${entry.item.name} ${entry.name}`, () => form.edits(entry.parent ?? context.authority), h("p.faint", entry.item.help), form.element);
  };
  return button("Edit…", open, ".small");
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
export function addButton(context, noun, { parents, list, choice, initial }) {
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
    editsDialog(context, `Add ${noun}`, () => form.edits(parent), choice && field(choice[0], chosen), body);
  });
}
