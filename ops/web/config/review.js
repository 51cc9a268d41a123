// @ts-check
// Shows the candidate's changes and problems, and commits, merges or discards it.

import { accessChanges, changes, commit } from "../commit.js";
import { button, card, closer, dialog, download, h, number, table } from "../dom.js";
import { discard, draft, keep, preview } from "./candidate.js";

/** @import { Preview, Problem } from "./candidate.js" */

/** @type {(title: string, action: string, work: () => void, ...content: unknown[]) => void} */
function confirmDialog(title, action, work, ...content) {
  const accept = () => {
    box.close();
    work();
  };
  const box = dialog(title, content, h("div.row", button(action, accept, ".primary"), closer("Cancel")));
}

/** @param {() => void} reload */
function discardButton(reload) {
  const work = () => {
    discard();
    reload();
  };
  return button("Discard…", () => confirmDialog("Discard the candidate", "Discard", work, h("p", "All uncommitted changes in this tab are lost.")));
}

/** @param {() => void} reload */
async function merge(reload) {
  const merged = await preview({ rebase: true });
  const work = () => {
    keep(merged);
    reload();
  };
  confirmDialog(
    `Revision ${merged.base} is newer than the candidate`,
    "Merge",
    work,
    h("p", "Merge it into the candidate, then commit. In a conflict, your value stays."),
    table({ Conflict: "path", Was: "base", Yours: "yours", Now: "running" }, merged.conflicts, "No conflicts."),
  );
}

/** @type {(problem: Problem, locate?: (problem: Problem) => void) => HTMLElement} */
function problemLine(problem, locate) {
  const { severity, line, path, value, reason, next_step } = problem;
  return h(
    "p",
    locate && line && [button(`Line ${line}`, () => locate(problem), ".small"), " "],
    h(severity === "error" ? "span.bad" : "span.warn", `${severity}: ${reason}; ${next_step}`),
    h("br"),
    h("code.faint", path, value !== null && ` '${value}'`),
  );
}

/**
 * @param {Preview} initial
 * @param {() => void} reload Redraws the view.
 * @param {{element: HTMLElement, locate: (problem: Problem) => void}} [editor] The text editor, if the view has one.
 */
export function reviewCard(initial, reload, editor) {
  const locate = editor?.locate;
  const body = h("div");
  const summary = h("p.faint");
  editor?.element.addEventListener("input", () => (summary.textContent = "The text has changed since the last check."));
  const show = (/** @type {Preview} */ it) => {
    summary.textContent = it.json ? `${number(it.change_count)} uncommitted change${it.change_count === 1 ? "" : "s"} to revision ${it.base}.` : "The text has syntax errors.";
    body.replaceChildren(h(
      "div",
      it.base < it.revision && h("p.warn", `Revision ${it.revision} has been committed since. `, button("Merge…", () => merge(reload), ".small")),
      h("div.bounded", { role: "status" }, it.problems.map((problem) => problemLine(problem, locate))),
      accessChanges(it.access),
      it.change_count > 0 && h("div.bounded", changes(it.changes)),
    ));
  };
  const check = async () => {
    const current = await preview();
    show(current);
    const errors = current.problems.filter((it) => it.severity === "error");
    if (errors.length > 0) {
      body.prepend(h("p.bad", { role: "alert" }, "Correct the errors before you commit."));
      return locate?.(errors.find((it) => it.line) ?? errors[0]);
    }
    if (current.base < current.revision) return merge(reload);
    return commit(current.base, { text: current.text }, () => {
      discard();
      reload();
    });
  };
  show(initial);
  const tools = h("span.row", button("Check and commit…", check, ".primary"), discardButton(reload));
  return h("section.card", { "aria-label": "Candidate" }, h("header.spread", h("h2", "Candidate"), tools), summary, body);
}

/**
 * Draws a view of the candidate. If the node refuses the candidate, as when its base has left the history, offers to save or discard it.
 * @param {() => void} reload
 * @param {(preview: Preview) => unknown} draw
 */
export function withCandidate(reload, draw) {
  return preview().then(draw, (error) => {
    if (!draft) throw error;
    const { text } = draft;
    const tools = [button("Retry", reload), button("Download", () => download("candidate.conf", new Blob([text]))), discardButton(reload)];
    return card("Cannot load the candidate", h("p.bad", error.message), h("div.row", tools));
  });
}
