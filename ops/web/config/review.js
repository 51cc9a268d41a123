// @ts-check
// Shows the candidate's changes and problems, and commits, merges or discards it.

import { live, may, revision } from "../api.js";
import { accessChanges, changes, commit, counted } from "../commit.js";
import { button, card, closer, confirmDialog, dialog, download, fill, h, table, tell } from "../dom.js";
import { adopt, current, discard, draft, errorsOf, latest, preview, steps, undo, updates } from "./candidate.js";

/** @import { Preview, Problem } from "./candidate.js" */

/** @param {() => void} reload */
function discardButton(reload) {
  const work = () => {
    discard();
    reload();
  };
  return button("Discard…", () => confirmDialog("Discard the candidate", "Discard", work, h("p", "All uncommitted changes in this tab are lost.")));
}

/** @param {() => void} next */
async function merge(next) {
  const merged = await preview({ rebase: true });
  const take = (/** @type {Preview} */ result) => {
    box.close();
    adopt(result);
    next();
  };
  const takeRunning = async () => {
    const result = await preview({ rebase: true, prefer_running: true });
    if (result.base !== merged.base) throw new Error(`Revision ${result.base} has been committed meanwhile. Cancel, and merge again.`);
    take(result);
  };
  const hasConflicts = merged.conflicts.length > 0;
  const box = dialog(
    `Revision ${merged.base} is newer than the candidate`,
    h("p", merged.is_redundant ? "It has your changes already." : "Merge it into the candidate, then commit."),
    hasConflicts && h("p.warn", "Merge takes your side in every row below, and so undoes what is running there. Changes at different places of the policy conflict if together they could allow more than either."),
    table({ Conflict: "path", Was: "base", Yours: "yours", Now: "running" }, merged.conflicts, "No conflicts."),
    h("div.row", button("Merge", () => take(merged), hasConflicts ? "" : ".primary"), hasConflicts && button("Keep what is running", takeRunning, ".primary"), closer("Cancel")),
  );
}

/** @type {(problem: Problem, locate?: (problem: Problem) => void) => HTMLElement} */
export function problemLine(problem, locate) {
  const { severity, line, path, value, reason, next_step } = problem;
  return h(
    "p",
    locate && line && [button(`Line ${line}`, () => locate(problem), ".small"), " "],
    h(severity === "error" ? "span.bad" : "span.warn", `${severity}: ${reason}; ${next_step}`),
    h("br"),
    h("code.faint", path, value !== null && ` '${value}'`),
  );
}

/** @param {Preview} it */
const summaryOf = (it) => (it.json ? `${counted(it.change_count, "uncommitted change")} to revision ${it.base}` : "The text has syntax errors");

/** @param {() => void} reload */
const newerRevision = (reload) =>
  draft && draft.base < revision() && h("p.warn", `Revision ${revision()} is newer than the candidate, which the forms show. `, button("Merge…", () => merge(reload), ".small"));

/** @type {(it: Preview, locate?: (problem: Problem) => void) => unknown[]} */
const findings = (it, locate) => [
  steps.map((step) => h("p", step.title, " ", button("Undo", () => undo(step), ".small"), step.notes.map((note) => h("small.line", note)))),
  h("div.bounded", { role: "status" }, it.problems.map((problem) => problemLine(problem, locate))),
  accessChanges(it.access ?? []),
  it.change_count > 0 && h("div.bounded", changes(it.changes)),
];

/**
 * Opens the commit dialog for the candidate, after a merge if one is needed.
 * @param {() => void} reload Redraws the view.
 * @param {string} [reason] The suggested comment.
 * @returns {Promise<void>}
 */
export async function commitCandidate(reload, reason) {
  const candidate = await current();
  const errors = errorsOf(candidate);
  if (errors.length > 0) return void tell("Correct the errors before you commit", errors.map((it) => problemLine(it)));
  if (candidate.base < candidate.revision) return merge(reload);
  return commit(candidate.base, { text: (draft ?? candidate).text }, () => {
    discard(true);
    reload();
  }, reason, steps.flatMap((it) => it.notes));
}

/**
 * Shows the uncommitted changes below every screen.
 * @param {HTMLElement} place
 * @param {() => void} reload
 */
export function pendingBar(place, reload) {
  const [summary, body, newer] = [h("summary"), h("div"), h("div")];
  const details = h("details", summary, body);
  const tools = h("span.row", button("Check and commit…", () => commitCandidate(reload), ".primary"), discardButton(reload));
  const bar = h("section", { "aria-label": "Candidate" }, details, newer, tools);
  const draw = () => {
    if (!draft) {
      details.open = false;
      return bar.remove();
    }
    const errors = latest ? errorsOf(latest).length : 0;
    const warnings = (latest?.problems.length ?? 0) - errors;
    fill(summary, latest ? summaryOf(latest) : "Uncommitted changes", errors > 0 && h("span.bad", `, ${counted(errors, "error")}`), warnings > 0 && h("span.warn", `, ${counted(warnings, "warning")}`));
    fill(body, latest && details.open && findings(latest));
    fill(newer, newerRevision(reload));
    if (!bar.isConnected) place.append(bar);
  };
  let isChecking = false;
  const check = async () => {
    draw();
    if (!draft || isChecking) return;
    isChecking = true;
    await current().catch((error) => fill(body, h("p.bad", error.message)));
    isChecking = false;
  };
  details.addEventListener("toggle", check);
  updates.addEventListener("edit", check);
  live.addEventListener("revision", check);
  updates.addEventListener("change", draw);
  check();
}

/**
 * The review above the text editor.
 * @param {Preview} initial
 * @param {() => void} reload Redraws the view.
 * @param {{element: HTMLElement, locate: (problem: Problem) => void}} editor
 */
export function reviewCard(initial, reload, { element, locate }) {
  const body = h("div");
  const summary = h("p.faint");
  element.addEventListener("input", () => (summary.textContent = "The text has changed since the last check."));
  const show = (/** @type {Preview} */ it) => {
    summary.textContent = `${summaryOf(it)}.`;
    body.replaceChildren(h("div", newerRevision(reload), findings(it, locate)));
  };
  const check = async () => {
    const candidate = await current();
    show(candidate);
    const errors = errorsOf(candidate);
    if (errors.length === 0) return commitCandidate(reload);
    body.prepend(h("p.bad", { role: "alert" }, "Correct the errors before you commit."));
    return locate(errors.find((it) => it.line) ?? errors[0]);
  };
  show(initial);
  const tools = may("config-write") && h("span.row", button("Check and commit…", check, ".primary"), discardButton(reload));
  return h("section.card", { "aria-label": "Candidate" }, h("header.spread", h("h2", "Candidate"), tools), summary, body);
}

/**
 * Draws a view of the candidate. If the node refuses the candidate, as when its base has left the history, offers to save or discard it.
 * @param {() => void} reload
 * @param {(preview: Preview) => unknown} draw
 * @param {boolean} [isChecked]
 */
export function withCandidate(reload, draw, isChecked) {
  return current(isChecked).then(draw, (error) => {
    if (!draft) throw error;
    const { text } = draft;
    const tools = [button("Retry", reload), button("Download", () => download("candidate.conf", new Blob([text]))), discardButton(reload)];
    return card("Cannot load the candidate", h("p.bad", error.message), h("div.row", tools));
  });
}
