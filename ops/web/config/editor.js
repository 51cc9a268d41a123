// @ts-check
// The text editor of the candidate, with line numbers.

import { may } from "../api.js";
import { h } from "../dom.js";
import { keep } from "./candidate.js";

/** @import { Preview, Problem } from "./candidate.js" */

/** @param {Preview} candidate */
export function textEditor({ base, text }) {
  /** @type {HTMLTextAreaElement} */
  const area = h("textarea", { "aria-label": "Configuration", spellcheck: "false", wrap: "off", readonly: !may("config-write") }, text);
  const gutter = h("pre", { "aria-hidden": "true" });
  let lineCount = 0;
  const renumber = () => {
    const { length } = area.value.split("\n");
    if (length !== lineCount) gutter.textContent = Array.from({ length }, (_, index) => index + 1).join("\n");
    lineCount = length;
  };
  area.addEventListener("scroll", () => (gutter.scrollTop = area.scrollTop));
  area.addEventListener("input", () => {
    keep({ base, text: area.value });
    renumber();
  });
  renumber();

  /** @param {Problem} problem */
  const locate = ({ line, column }) => {
    if (!line) return;
    const lines = area.value.split("\n", line);
    const end = lines.join("\n").length;
    const rest = [...(lines.at(-1) ?? "")].slice((column ?? 1) - 1).join("");
    area.focus();
    area.setSelectionRange(end - rest.length, end);
    area.scrollTop = line * parseFloat(getComputedStyle(area).lineHeight) - area.clientHeight / 2;
  };
  return { element: h("div.editor", gutter, area), locate };
}
