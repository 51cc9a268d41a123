// @ts-check
// The fields and the frame of the short forms.

import { formDialog } from "../config/form.js";
import { h, select } from "../dom.js";

/** @typedef {{element: HTMLElement}} Part */

let lastId = 0;

/** @param {string} label @param {HTMLInputElement} input @param {string} [help] */
function control(label, input, help) {
  const id = (input.id = `task-field-${++lastId}`);
  if (help) input.setAttribute("aria-describedby", `${id}-help`);
  return {
    input,
    /** @type {HTMLElement} */
    element: h(`div.field.${input.type}`, h(input.required ? "label.required" : "label", { for: id }, label), input, help && h("small", { id: `${id}-help` }, help)),
    value: () => input.value.trim() || undefined,
    values: () => splitList(input.value),
  };
}

/** @param {string} list Values that commas or white space separate. A range may have spaces around its dash. */
export const splitList = (list) => [...new Set(list.replace(/ *[-–] */g, "-").split(/[\s,]+/).filter(Boolean))];

/** @param {string} label @param {{help?: string, suggestions?: string[], [attribute: string]: unknown}} options */
export function text(label, { help, suggestions, ...attributes } = {}) {
  const part = control(label, h(attributes.rows ? "textarea" : "input", { autocomplete: "off", autocapitalize: "off", spellcheck: "false", ...attributes }), help);
  if (suggestions?.length) {
    part.input.setAttribute("list", `${part.input.id}-names`);
    part.element.append(h("datalist", { id: `${part.input.id}-names` }, suggestions.map((value) => h("option", { value }))));
  }
  return part;
}

/** @param {string} label @param {(string | string[])[]} options @param {string} [value] Becomes an option if it is none. */
export function choice(label, options, value) {
  const isListed = value === undefined || options.some((it) => [it].flat()[0] === value);
  const part = control(label, select({}, isListed ? options : [...options, value]));
  if (value !== undefined) part.input.value = value;
  return part;
}

/** @param {string} label @param {boolean} checked @param {string} [help] */
export const check = (label, checked, help) => control(label, h("input", { type: "checkbox", checked }), help);

/**
 * @param {import("../config/context.js").Context} context
 * @param {string} title
 * @param {{note?: unknown, fields: Part[], rare?: Part[]}} layout
 * @param {() => string[] | Promise<string[]>} edits
 */
export function shortForm(context, title, { note, fields, rare }, edits) {
  const grid = (/** @type {Part[]} */ parts) => h("div.fields", parts.map((it) => it.element));
  const box = formDialog(context, title, edits, note && h("p.faint", note), grid(fields), rare && h("details", h("summary", "More settings"), grid(rare)));
  box.classList.replace("wide", "short");
  return box;
}
