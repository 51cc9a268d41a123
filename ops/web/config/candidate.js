// @ts-check
// The tab's candidate configuration. The browser stores its text, so it survives a reload and a node failure;
// either node edits and validates it.

import { call, get } from "../api.js";

/**
 * @typedef {{severity: string, line: ?number, column: ?number, path: string, value: ?string, reason: string, next_step: string}} Problem
 * @typedef {{base: number, text: string}} Draft
 * @typedef {Draft & {revision: number, json: ?string, changes: {line: string}[], change_count: number, problems: Problem[], access?: string[], conflicts: object[], is_redundant: boolean}} Preview
 */

const STORAGE_KEY = "candidate";
/** A longer text loses its indentation, so that it fits the API's request limit. */
const MAX_INDENTED_LENGTH = 3_000_000;
/** The limit of the API. */
const MAX_EDITS_PER_REQUEST = 1000;

/** @type {?Draft} Null while the candidate equals the newest revision. */
export let draft = JSON.parse(sessionStorage.getItem(STORAGE_KEY) ?? "null");
let isStored = true;
/** @type {?Preview} The last preview, while it matches the candidate. */
export let latest = null;
/** Dispatches "change" when `draft` or `latest` changes. */
export const updates = new EventTarget();

addEventListener("beforeunload", (event) => isStored || event.preventDefault());

/** @param {?Preview} checked */
function publish(checked) {
  latest = checked;
  updates.dispatchEvent(new Event("change"));
}

/** @param {Draft} candidate */
const compact = ({ base, text }) => ({ base, text: text.length > MAX_INDENTED_LENGTH ? text.replace(/^ +/gm, "") : text });

/** @param {?Draft} next @param {?Preview} checked */
export function keep(next, checked = null) {
  draft = next && compact(next);
  isStored = true;
  sessionStorage.removeItem(STORAGE_KEY);
  try {
    if (draft) sessionStorage.setItem(STORAGE_KEY, JSON.stringify(draft));
  } catch {
    // The text exceeds the browser's quota.
    isStored = false;
  }
  publish(checked);
}

export const discard = () => keep(null);

/**
 * @param {{base?: number, text?: string, edits?: string[], rebase?: boolean, prefer_running?: boolean}} request
 * @returns {Promise<Preview>}
 */
export const preview = (request = {}) => call("POST", "/config/preview", { ...draft, ...request });

/** @returns {Promise<Preview>} Validating a large configuration takes seconds, so the last preview serves until the next commit. */
export async function current() {
  const [before, known] = [draft, latest];
  const isFresh = known && (await get("/config/history")).commits[0].revision === known.revision;
  const checked = isFresh ? known : await preview();
  if (draft !== before) return current();
  publish(checked);
  return checked;
}

/** @param {Preview} candidate */
export const errorsOf = (candidate) => candidate.problems.filter((it) => it.severity === "error");

/**
 * Applies all of the edits or none.
 * @param {Preview} shown The candidate that the edits were made for.
 * @param {string[]} edits
 * @param {boolean} mustBeValid Refuses edits that add an error.
 */
export async function edit(shown, edits, mustBeValid) {
  const before = draft;
  let next = shown;
  for (let start = 0; start < edits.length; start += MAX_EDITS_PER_REQUEST) {
    next = await preview({ ...compact(next), edits: edits.slice(start, start + MAX_EDITS_PER_REQUEST) });
  }
  if (draft !== before || (draft && draft.text !== compact(shown).text)) throw new Error("The candidate has changed meanwhile. Open this screen again, and repeat the change.");
  const known = new Set(errorsOf(shown).map((it) => it.path + it.reason));
  const added = errorsOf(next).find((it) => !known.has(it.path + it.reason));
  if (mustBeValid && added) throw new Error(`${added.path.split(" ").slice(-3).join(" ")} ${added.value ?? ""}: ${added.reason}; ${added.next_step}`);
  const isChanged = !next.is_redundant;
  keep(isChanged ? next : null, isChanged || next.base === next.revision ? next : null);
  return next;
}
