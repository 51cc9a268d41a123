// @ts-check
// The tab's candidate configuration. The browser stores its text, so it survives a reload and a node failure;
// either node edits and validates it.

import { call, get, live } from "../api.js";

/**
 * @typedef {{severity: string, line: ?number, column: ?number, path: string, value: ?string, reason: string, next_step: string}} Problem
 * @typedef {{base: number, text: string}} Draft
 * @typedef {{title: string, notes: string[], before?: string, after: string}} Step One change of the candidate.
 * @typedef {Draft & {revision: number, json: ?string, changes: {line: string}[], change_count: number, problems: Problem[], access?: string[], conflicts: object[], is_redundant: boolean, isChecked: boolean}} Preview
 */

const STORAGE_KEY = "candidate";
/** A longer text loses its indentation, so that it fits the API's request limit. */
const MAX_INDENTED_LENGTH = 3_000_000;
/** The limit of the API. */
const MAX_EDITS_PER_REQUEST = 1000;
const MAX_STEPS = 30;

/** @type {?Draft} Null while the candidate equals the newest revision. */
export let draft = JSON.parse(sessionStorage.getItem(STORAGE_KEY) ?? "null");
let isStored = true;
/** @type {?Preview} The last preview, while it matches the candidate. */
export let latest = null;
/** @type {Step[]} The last changes, which can be undone until the page is loaded again. */
export const steps = [];
/** Dispatches "change" when `draft` or `latest` changes, and "edit" unless the user has typed that. */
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

/** @param {?Preview} next Replaces the candidate. */
export function adopt(next) {
  const isChanged = next && !next.is_redundant;
  if (!isChanged || next.base !== draft?.base) steps.length = 0;
  keep(isChanged ? next : null, isChanged ? next : null);
  updates.dispatchEvent(new Event("edit"));
}

/** @param {boolean} [isCommitted] Otherwise a key that the candidate has made is of no use. */
export function discard(isCommitted = false) {
  if (!isCommitted) sessionStorage.removeItem("secrets");
  adopt(null);
}

/** @param {AbortSignal} signal @param {() => unknown} work Runs after each edit and each commit. */
export function follow(signal, work) {
  updates.addEventListener("edit", () => work(), { signal });
  live.addEventListener("revision", () => draft || work(), { signal });
}

/** @type {(request?: object, isChecked?: boolean) => Promise<Preview>} The checks take seconds in a large configuration. */
export const preview = async (request = {}, isChecked = true) => ({ ...(await call("POST", "/config/preview", { ...draft, ...request, skip_checks: !isChecked })), isChecked });

/** @returns {Promise<Preview>} The last preview serves until the next commit. */
export async function current(isChecked = true) {
  const [before, known] = [draft, latest];
  const isFresh = known && (known.isChecked || !isChecked) && (await get("/config/history")).commits[0].revision === known.revision;
  const found = isFresh ? known : await preview({}, isChecked);
  if (draft !== before) return current(isChecked);
  if (isChecked || latest === known) publish(found);
  return found;
}

/** @param {Preview} candidate */
export const errorsOf = (candidate) => candidate.problems.filter((it) => it.severity === "error");

/**
 * Applies all of the edits or none.
 * @param {{base: number, text?: string}} shown The candidate that the edits were made for.
 * @param {string[]} edits
 * @param {{title: string, notes?: string[], mustBeValid?: boolean}} step `mustBeValid` refuses edits that add an error.
 */
export async function edit({ base, text }, edits, { title, notes = [], mustBeValid = false }) {
  const [before, shown] = [draft, text === undefined ? { base, text } : compact({ base, text })];
  let next = await preview({ ...shown, edits: edits.slice(0, MAX_EDITS_PER_REQUEST) }, mustBeValid);
  for (let start = MAX_EDITS_PER_REQUEST; start < edits.length; start += MAX_EDITS_PER_REQUEST) {
    next = await preview({ ...compact(next), edits: edits.slice(start, start + MAX_EDITS_PER_REQUEST) }, mustBeValid);
  }
  const known = new Set(errorsOf(next).length > 0 ? errorsOf(await preview(shown)).map((it) => it.path + it.reason) : []);
  const added = errorsOf(next).find((it) => !known.has(it.path + it.reason));
  if (added) throw new Error(`${added.path.split(" ").slice(-3).join(" ")} ${added.value ?? ""}: ${added.reason}; ${added.next_step}`);
  if (draft !== before || (draft && draft.text !== shown.text)) throw new Error("The candidate has changed meanwhile. Open this screen again, and repeat the change.");
  adopt(next);
  if (draft && edits.length > 0 && steps.push({ title, notes, before: shown.text, after: draft.text }) > MAX_STEPS) steps.shift();
  publish(latest);
}

/** @param {Step} step */
export async function undo(step) {
  const before = step.before ?? (await preview({ text: undefined }, false)).text;
  const next = await preview(step.after === draft?.text ? { text: before } : { undo_from: step.after, undo_to: before }, false);
  if (next.conflicts.length > 0) throw new Error("Later changes depend on this one. Undo those first.");
  steps.splice(steps.indexOf(step), 1);
  adopt(next);
}
