// @ts-check
// The frame and fields that the troubleshooting tools share.

import { rows } from "../api.js";
import { field, form, h, select } from "../dom.js";

/** @typedef {(path: string, body: object, node?: string) => Promise<any>} Post Calls that node, or else the selected one. */
/** @typedef {Record<string, string>} Input The fields that are not empty. */

/**
 * A form, with its result or error below it.
 * @param {string} title
 * @param {(input: Input, show: (...content: unknown[]) => void) => Promise<unknown>} run
 * @param {unknown[]} controls
 */
export function toolCard(title, run, ...controls) {
  const result = h("div", { role: "status" });
  const show = (/** @type {unknown[]} */ ...content) => result.replaceChildren(h("div", content));
  const submit = async (/** @type {Input} */ typed) => {
    const input = Object.fromEntries(Object.entries(typed).map(([name, value]) => [name, value.trim()]).filter(([, value]) => value));
    show(h("p.faint", "Running…"));
    show(await run(input, show).catch((error) => h("p.bad", error.message)));
  };
  return h("section.card", { "aria-label": title }, h("h2", title), form(submit, controls), result);
}

/** @type {(label: string, name: string, attributes?: object) => HTMLElement} */
export const inputField = (label, name, attributes = {}) => field(label, h("input", { name, ...attributes }));

/** @param {string} label @param {string} unset */
export function interfaceField(label, unset) {
  const names = new Set(rows("interfaces", "interface.updated/").map((it) => it.name));
  return field(label, select({ name: "interface" }, [["", unset], ...names]));
}

/** @param {string} base64 */
export const decode = (base64) => Uint8Array.from(atob(base64), (it) => it.charCodeAt(0));
