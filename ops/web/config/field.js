// @ts-check
// The form control for one leaf of the schema.

import { h, select } from "../dom.js";

/** @import { Entry, Item } from "./tree.js" */

const MAX_VALUES_IN_ONE_LINE = 8;
let lastId = 0;

/**
 * @param {Entry} context Supplies the names that a reference can have.
 * @param {Item} leaf
 * @param {unknown[]} values
 * @returns {{element: HTMLElement, read: () => string[]}}
 */
export function leafField(context, leaf, values = [], label = leaf.name) {
  const id = `field-${++lastId}`;
  const initial = values.map(String);
  const isList = leaf.kind === "leaf-list";
  // Free text can contain commas, so its lists have one value per line.
  const isText = leaf.format === "text";
  const isMultiline = isList && (isText || initial.length > MAX_VALUES_IN_ONE_LINE);
  const attributes = { id, required: leaf.required, "aria-describedby": `${id}-help` };
  const lists = leaf.reference === "network-interface" ? [leaf.reference, "tunnel"] : [leaf.reference ?? []].flat();
  const names = lists.flatMap((it) => context.up("authority")?.names(it) ?? []);
  const suggestions = [...names, ...(isList ? leaf.choices : [])];
  let input;
  if (isMultiline) {
    input = h("textarea", attributes);
  } else if (leaf.choices.length > 0 && !isList) {
    input = select(attributes, [["", leaf.default_value ? `default (${leaf.default_value})` : ""], ...new Set([...leaf.choices, ...initial])]);
  } else {
    const placeholder = leaf.default_value ? `default (${leaf.default_value})` : `${leaf.format}${isList ? ", …" : ""}`;
    const type = leaf.secret ? "password" : "text";
    // Browsers ignore "off" on a password field, and would fill in the operator's own password.
    const autocomplete = leaf.secret ? "new-password" : "off";
    input = h("input", { ...attributes, type, placeholder, list: suggestions.length > 0 && `${id}-names`, autocomplete, spellcheck: "false" });
  }
  input.value = initial.join(isMultiline ? "\n" : ", ");
  const untouched = input.value;
  // The field holds the mask of a stored secret, which must not become part of a new one.
  if (leaf.secret) input.addEventListener("beforeinput", () => input.value === untouched && (input.value = ""));
  const element = h(
    "div.field",
    h(leaf.required ? "label.required" : "label", { for: id }, label, leaf.unit && ` (${leaf.unit})`),
    input,
    h("datalist", { id: `${id}-names` }, suggestions.map((value) => h("option", { value }))),
    h("small", { id: `${id}-help` }, leaf.help.replace("repeat the line for several", "separate several with commas")),
  );
  const read = () => {
    /** @type {string} */
    const text = input.value;
    if (text === untouched) return initial;
    const words = isList ? text.split(isText ? "\n" : /[\s,]+/) : [text];
    return [...new Set(words.map((it) => it.trim()).filter(Boolean))];
  };
  return { element, read };
}
