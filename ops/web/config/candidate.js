// @ts-check
// The tab's candidate configuration. The browser stores its text, so it survives a reload and a node failure;
// either node edits and validates it.

import { post } from "../api.js";

/**
 * @typedef {{severity: string, line: ?number, column: ?number, path: string, value: ?string, reason: string, next_step: string}} Problem
 * @typedef {{base: number, text: string}} Draft
 * @typedef {Draft & {revision: number, json: ?string, changes: object[], change_count: number, problems: Problem[], access?: string[], conflicts: object[]}} Preview
 */

const STORAGE_KEY = "candidate";
/** A longer text loses its indentation, so that it fits the API's request limit. */
const MAX_INDENTED_LENGTH = 3_000_000;

/** @type {?Draft} Null while the candidate equals the newest revision. */
export let draft = JSON.parse(sessionStorage.getItem(STORAGE_KEY) ?? "null");
let isStored = true;

addEventListener("beforeunload", (event) => isStored || event.preventDefault());

/** @param {Draft} next */
export function keep({ base, text }) {
  discard();
  draft = { base, text: text.length > MAX_INDENTED_LENGTH ? text.replace(/^ +/gm, "") : text };
  try {
    sessionStorage.setItem(STORAGE_KEY, JSON.stringify(draft));
  } catch {
    // The text exceeds the browser's quota.
    isStored = false;
  }
}

export function discard() {
  draft = null;
  isStored = true;
  sessionStorage.removeItem(STORAGE_KEY);
}

/**
 * @param {{base?: number, edits?: string[], rebase?: boolean}} request
 * @returns {Promise<Preview>}
 */
export const preview = (request = {}) => post("/config/preview", { ...request, ...draft });

/**
 * Applies all of the edits or none.
 * @param {number} base The revision on display, for the first edit.
 * @param {string[]} edits
 */
export async function edit(base, edits) {
  const next = await preview({ base, edits });
  if (next.change_count > 0) keep(next);
  else discard();
  return next;
}
