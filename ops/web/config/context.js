// @ts-check
// Gives the tables of single entries the candidate, and redraws them when it changes.

import { routerName } from "../api.js";
import { card, h, rememberFocus } from "../dom.js";
import { edit, follow } from "./candidate.js";
import { withCandidate } from "./review.js";
import { Entry, loadSchema } from "./tree.js";

/** @import { View } from "../navigation.js" */

/**
 * @typedef {object} Context
 * @property {View} view
 * @property {Entry} authority
 * @property {Entry} router
 * @property {(title: string, edits: string[], mustBeValid?: boolean) => Promise<void>} apply
 */

/** @param {View} view @param {(context: Context) => unknown[]} tables Returns at once, because these need the whole configuration. */
export function editable(view, tables) {
  const body = h("div.stack", h("p.faint", "Loading…"));
  let newest = Promise.resolve();
  /** @param {import("./candidate.js").Preview} candidate */
  const draw = async (candidate) => {
    if (!candidate.json) return card("Syntax errors", h("p", "Correct the ", h("a", { href: "#config" }, "candidate's text"), " to use the forms."));
    const authority = new Entry(await loadSchema(), JSON.parse(candidate.json).authority);
    /** @type {Context["apply"]} */
    const apply = (title, edits, mustBeValid) => edit(candidate, edits, { title, mustBeValid }).then(() => newest);
    return tables({ view, authority, router: authority.child("router", [routerName()]), apply });
  };
  const load = () => {
    /** @type {Promise<void>} */
    const own = (newest = withCandidate(view.again, draw, false).catch((error) => h("p.bad", error.message)).then((content) => {
      if (own !== newest) return;
      const refocus = body.contains(document.activeElement) && rememberFocus();
      body.replaceChildren(...[content].flat().filter(Boolean));
      if (refocus) refocus();
    }));
  };
  follow(view.signal, load);
  load();
  return body;
}
