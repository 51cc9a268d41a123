// @ts-check
// The frame of every form that changes the candidate.

import { closer, dialog, doing, h } from "../dom.js";
import { draft } from "./candidate.js";
import { commitCandidate } from "./review.js";

/**
 * A form that saves to the candidate, or goes on to commit it. It stays open, with the error, if that fails.
 * @param {import("../navigation.js").View} view
 * @param {string} title
 * @param {(mustBeValid: boolean) => Promise<string | void>} save Returns a reason for the commit, if the title is none.
 * @param {unknown[]} content
 * @returns {HTMLDialogElement}
 */
export function formDialog(view, title, save, ...content) {
  const error = h("p.bad", { role: "alert" });
  const [now, later] = [h("button.primary", "Review and commit…"), h("button", "Save to candidate")];
  const onsubmit = doing(async (/** @type {unknown} */ _, /** @type {SubmitEvent} */ { submitter }) => {
    const isFirst = !draft;
    let reason;
    try {
      reason = (await save(submitter === now)) ?? title;
    } catch (cause) {
      error.textContent = /** @type {Error} */ (cause).message.replace(/^edit \d+: | \(line \d+\)/g, "");
      return;
    }
    try {
      if (submitter === now) await commitCandidate(view.again, isFirst ? reason : "");
    } finally {
      box.close();
    }
  });
  const form = h("form", { onsubmit, oninput: () => error.replaceChildren() }, content, h("footer", error, h("div.row", now, later, closer("Cancel"))));
  // The browser cannot point at a missing value in a folded section.
  form.addEventListener("invalid", (/** @type {Event} */ event) => {
    for (const section of form.querySelectorAll("details")) section.open ||= section.contains(event.target);
  }, true);
  const box = dialog(title, form);
  box.classList.add("wide");
  return box;
}
