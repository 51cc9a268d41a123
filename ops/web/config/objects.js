// @ts-check
// The table and the form of any kind of object. The node describes the fields, and computes the edits.

import { call, may } from "../api.js";
import { button, closer, dialog, download, h, panel, qrCode, select } from "../dom.js";
import { PagedTable } from "../paged-table.js";
import { draft, edit, follow } from "./candidate.js";
import { formDialog } from "./form-dialog.js";

/** @import { View } from "../navigation.js" */
/** @import { Column } from "../paged-table.js" */
/** @import { Data } from "./tree.js" */
/** @typedef {{name: string, fields: Record<string, string>, base?: number}} Item An object, and the revision in which it was seen. */

/** WireGuard names its interface after the file. */
const MAX_FILE_STEM = 15;
let lastId = 0;

/** @type {(kind: string, query?: object) => Promise<Data & {objects: Item[]}>} */
export async function listObjects(kind, query = {}) {
  const reply = await call("POST", "/objects/search", { kind, text: draft?.text, ...query });
  return { ...reply, objects: reply.objects.map((/** @type {Item} */ it) => ({ ...it, base: reply.revision })) };
}

/** @returns {Data[]} The new keys that the user has not seen. They outlast a reload, because the router has no copy. */
const secrets = () => JSON.parse(sessionStorage.getItem("secrets") ?? "[]");

/** Shows the next new key, when no other dialog is open. */
export function showSecret() {
  const [[secret], open] = [secrets(), document.querySelector("dialog[open]")];
  if (!secret) return;
  if (open) return open.addEventListener("close", showSecret);
  const isFile = secret.text.includes("\n");
  const done = () => sessionStorage.setItem("secrets", JSON.stringify(secrets().slice(1)));
  dialog(
    `Access for ${secret.name}`,
    h("p", isFile && (secret.qr_rows.length > 0 ? "Scan the code with the WireGuard app, or download the file. " : "Download the file, and open it on the device. "), h("strong", "This is the only copy of the key.")),
    draft && h("p.warn", "It works after you commit the candidate."),
    secret.qr_rows.length > 0 && qrCode(secret.qr_rows),
    h("details", { open: secret.qr_rows.length === 0 }, h("summary", "Show as text"), h("pre", secret.text)),
    h("footer", h("div.row", isFile && button("Download", () => download(`${secret.name.slice(0, MAX_FILE_STEM)}.${secret.extension}`, new Blob([secret.text])), ".primary"), h("span", { onclick: done }, closer()))),
  ).addEventListener("close", showSecret);
}

/**
 * Changes the candidate, and returns the object's name afterwards.
 * @param {string} kind
 * @param {"add" | "edit" | "delete"} action
 * @param {Item} object Only the fields to change.
 * @param {string} title
 * @returns {Promise<string>}
 */
export async function changeObject(kind, action, { name, fields, base }, title) {
  const shown = draft ?? { base };
  const reply = await call("POST", "/objects/prepare", { kind, action, name, fields, ...shown });
  await edit({ ...shown, base: reply.base }, reply.edits, { title, notes: reply.notes });
  if (reply.secret) sessionStorage.setItem("secrets", JSON.stringify([...secrets(), { name, ...reply.secret }]));
  return reply.name;
}

/** @param {Data} field @param {string} value @param {boolean} isNew */
function control({ label, help, control, choices, required, suggestions, default_value }, value, isNew) {
  const id = `object-field-${++lastId}`;
  const attributes = { id, required: required && control !== "flag" && (isNew || value !== ""), "aria-describedby": `${id}-help`, autocomplete: "off", autocapitalize: "off", spellcheck: "false" };
  let input = h("input", { ...attributes, list: suggestions.length > 0 && `${id}-names` });
  if (control === "flag") input = h("input", { ...attributes, type: "checkbox", checked: value === "true" });
  if (control === "secret") input = h("input", { ...attributes, type: "password", autocomplete: "new-password" });
  if (control === "choice") input = select(attributes, [...(default_value ? [] : [["", "default"]]), ...choices]);
  if (control === "lines") input = h("textarea", attributes);
  input.value = control === "lines" ? value.replaceAll(", ", "\n") : value;
  const untouched = input.value;
  // The field holds the mask of a stored secret, which must not become part of a new one.
  if (control === "secret") input.addEventListener("beforeinput", () => input.value === untouched && (input.value = ""));
  const names = h("datalist", { id: `${id}-names` }, suggestions.map((/** @type {string} */ it) => h("option", { value: it })));
  return {
    element: h(`div.field.${input.type}`, h(attributes.required ? "label.required" : "label", { for: id }, label), input, names, h("small", { id: `${id}-help` }, help)),
    /** @returns {string} */
    read: () => (control === "flag" ? String(input.checked) : input.value === untouched ? value : input.value),
  };
}

/** @type {(object: Item) => Record<string, string>} Tells VPN users of one name apart. */
const selector = ({ fields }) => (fields.tunnel ? { tunnel: fields.tunnel } : /** @type {Record<string, string>} */ ({}));

/**
 * @param {View} view
 * @param {string} kind
 * @param {Item} [object] The object to edit.
 * @param {Record<string, string>} [proposal] Values to start with.
 */
export async function objectForm(view, kind, object, proposal = {}) {
  const { noun, help, fields } = await listObjects(kind, { limit: 0, with_form: true });
  const old = (/** @type {Data} */ it) => (object ? object.fields[it.name] : it.default_value) ?? "";
  /** @type {Data[]} */
  const parts = fields.filter((/** @type {Data} */ it, /** @type {number} */ index) => (object ? index > 0 && it.writable === "always" : it.writable !== "never"))
    .map((/** @type {Data} */ it) => ({ ...it, ...control(it, proposal[it.name] ?? old(it), !object) }));
  const save = async () => {
    const [key, ...others] = object ? [{ read: () => object.name }, ...parts] : parts;
    const changed = Object.fromEntries(others.filter((it) => it.read() !== old(it)).map((it) => [it.name, it.read()]));
    const title = `${object ? "Edit" : "Add"} ${noun} ${key.read()}`.trim();
    await changeObject(kind, object ? "edit" : "add", { ...object, name: key.read(), fields: { ...(object && selector(object)), ...changed } }, title);
    return title;
  };
  const isFolded = (/** @type {Data} */ it) => it.rare && !(it.name in proposal) && it.read() === (it.default_value ?? "");
  const grid = (/** @type {Data[]} */ some) => h("div.fields", some.map((it) => it.element));
  const folded = parts.filter(isFolded);
  const content = [h("p.faint", help), grid(parts.filter((it) => !isFolded(it))), folded.length > 0 && h("details", h("summary", "More settings"), grid(folded))];
  const box = formDialog(view, object ? `Edit ${noun} ${object.name}` : `Add ${noun}`, save, content);
  box.classList.replace("wide", "short");
  box.addEventListener("close", showSecret);
}

/** @param {Data} field @returns {Column<Item>} */
const columnOf = ({ name, label, control }) => ({ title: label, value: (it) => (control === "flag" ? (it.fields[name] === "true" ? "yes" : "no") : it.fields[name]) });

/**
 * @param {View} view
 * @param {string} kind
 * @param {string} title
 * @param {object} [options]
 * @param {(usual: Column<Item>[]) => Column<Item>[]} [options.columns]
 * @param {(object: Item) => unknown} [options.tools] More buttons for a row.
 * @param {(object: Item) => object} [options.attributes]
 * @param {(list: PagedTable<Item>) => unknown} [options.extend] Returns what follows the table.
 */
export async function objectTable(view, kind, title, { columns = (it) => it, tools, attributes, extend } = {}) {
  /** @type {Data} */
  let reply = {};
  const key = (/** @type {Item} */ it) => [it.name, it.fields.tunnel ?? []].flat().join(" ");
  // A row keeps its buttons while its content changes.
  const now = (/** @type {Item} */ it) => list.rows.find((row) => key(row) === key(it)) ?? it;
  const remove = (/** @type {Item} */ it) => changeObject(kind, "delete", { ...it, fields: selector(it) }, `Delete ${reply.noun} ${it.name}`).then(() => list.refresh());
  const buttons = (/** @type {Item} */ it) =>
    may("config-write") && h("span.tools", tools?.(it), button("Edit…", () => objectForm(view, kind, now(it)), ".small"), button("Delete", () => remove(now(it)), ".small"));
  /** @type {PagedTable<Item>} */
  const list = new PagedTable(title, [], {
    key,
    attributes,
    async load({ search, skip, limit }) {
      reply = await listObjects(kind, { search, skip, limit });
      const [name, ...listed] = reply.fields.filter((/** @type {Data} */ it) => it.listed);
      list.columns = [...columns([{ title: name.label, value: (it) => it.name }, ...listed.map(columnOf)]), { title: "", value: buttons }];
      return { rows: reply.objects, total: reply.total };
    },
  });
  follow(view.signal, () => list.refresh());
  await list.refresh();
  const add = may("config-write") && reply.noun && button(`Add ${reply.noun}…`, () => objectForm(view, kind), ".primary");
  return panel(title, [list.filter, add], h("p.faint", reply.help), list.element, extend?.(list));
}
