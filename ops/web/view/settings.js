// @ts-check
// The candidate as tables and forms.

import { routerName } from "../api.js";
import { edit } from "../config/candidate.js";
import { dhcp } from "../config/dhcp.js";
import { interfaces } from "../config/interfaces.js";
import { nat } from "../config/nat.js";
import { rules, services } from "../config/policy.js";
import { reviewCard, withCandidate } from "../config/review.js";
import { Entry, loadSchema } from "../config/tree.js";
import { card, h } from "../dom.js";

const TABS = Object.entries({ Services: services, Rules: rules, NAT: nat, Interfaces: interfaces, DHCP: dhcp });

/** @param {{argument?: string, again: () => void}} view */
export async function settings(view) {
  const schema = await loadSchema();
  const [chosen, tables] = TABS.find(([name]) => name.toLowerCase() === view.argument) ?? TABS[0];
  const links = TABS.map(([name]) => h("a", { href: `#settings/${name.toLowerCase()}`, "aria-current": name === chosen && "page" }, name));
  const body = h("div.stack");
  /** @param {import("../config/candidate.js").Preview} candidate */
  const draw = (candidate) => {
    const authority = new Entry(schema, JSON.parse(candidate.json ?? "{}").authority);
    const apply = async (/** @type {string[]} */ edits) => {
      if (edits.length === 0) return;
      // A second edit must wait, or it would start from the same text and undo this one.
      body.inert = true;
      draw(await edit(candidate.base, edits).finally(() => (body.inert = false)));
    };
    const content = candidate.json
      ? tables({ authority, router: authority.child("router", [routerName()]), apply })
      : [card("Syntax errors", h("p", "Correct the ", h("a", { href: "#config" }, "candidate's text"), " to use the forms."))];
    body.replaceChildren(reviewCard(candidate, view.again), ...content);
    return body;
  };
  return [h("nav.tabs", { "aria-label": "Settings" }, links), await withCandidate(view.again, draw)];
}
