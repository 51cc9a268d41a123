// @ts-check
// Gives tables and forms the candidate, and redraws them after an edit.

import { routerName } from "../api.js";
import { card, h, rememberFocus } from "../dom.js";
import { current, edit } from "./candidate.js";
import { commitCandidate, withCandidate } from "./review.js";
import { Entry, loadSchema } from "./tree.js";

/** @import { View } from "../navigation.js" */
/** @import { Preview } from "./candidate.js" */
/** @import { Item } from "./tree.js" */

/**
 * @typedef {object} Context
 * @property {Preview} candidate
 * @property {Entry} authority
 * @property {Entry} router
 * @property {(edits: string[], mustBeValid?: boolean) => Promise<void>} apply
 * @property {(reason?: string) => Promise<void>} commit Opens the commit dialog.
 */

/** @type {(view: View, schema: Item, candidate: Preview, apply: Context["apply"]) => Context} */
function contextOf(view, schema, candidate, apply) {
  const authority = new Entry(schema, JSON.parse(candidate.json ?? "{}").authority);
  return { candidate, authority, router: authority.child("router", [routerName()]), apply, commit: (reason) => commitCandidate(view.again, reason) };
}

/** @param {View} view Returns the context for one form on a screen that does not show the candidate. */
export async function loadContext(view) {
  const [schema, candidate] = await Promise.all([loadSchema(), current()]);
  if (!candidate.json) throw new Error("The candidate's text has syntax errors. Correct them under System, Configuration.");
  return contextOf(view, schema, candidate, async (edits, mustBeValid = false) => void (await edit(candidate, edits, mustBeValid)));
}

/** @type {(tables: (context: Context) => unknown[]) => (view: View) => Promise<unknown>} A screen that shows the candidate. */
export const editable = (tables) => async (view) => {
  const schema = await loadSchema();
  const body = h("div.stack");
  /** @param {Preview} candidate */
  const draw = (candidate) => {
    /** @type {Context["apply"]} */
    const apply = async (edits, mustBeValid = false) => {
      const refocus = rememberFocus();
      // A second edit must wait, or it would start from the same text and undo this one.
      body.inert = true;
      draw(await edit(candidate, edits, mustBeValid).finally(() => (body.inert = false)));
      if (view.signal.aborted) view.again();
      refocus();
    };
    const content = candidate.json
      ? tables(contextOf(view, schema, candidate, apply))
      : [card("Syntax errors", h("p", "Correct the ", h("a", { href: "#config" }, "candidate's text"), " to use the forms."))];
    body.replaceChildren(...content.filter(Boolean));
    return body;
  };
  return withCandidate(view.again, draw);
};
