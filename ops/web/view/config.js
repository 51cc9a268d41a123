// The configuration as text, and its history.

import { get, post } from "../api.js";
import { changes, commit } from "../commit.js";
import { textEditor } from "../config/editor.js";
import { reviewCard, withCandidate } from "../config/review.js";
import { button, card, h, table, tell, time } from "../dom.js";

export async function config(view) {
  const { commits } = await get("/config/history");
  const [{ revision }] = commits;
  const candidate = await withCandidate(view.again, (it) => {
    const editor = textEditor(it);
    return h("div.stack", reviewCard(it, view.again, editor), card("Text", editor.element));
  });
  const compare = async (it) => {
    const reply = await get("/config/compare", { new: it.revision });
    tell(`From revision ${reply.old} to ${reply.new}`, changes(reply.changes));
  };
  const tools = (it) => [
    it !== commits.at(-1) && button("Changes", () => compare(it), ".small"),
    " ",
    it.revision < revision && button("Roll back to…", () => commit(revision, { rollback: revision - it.revision }, view.again), ".small"),
  ];
  const trial = commits.find((it) => it.trial === "open");
  const confirm = () => post("/config/confirm").then(view.again);
  return [
    trial && card("Awaiting confirmation", h("p.warn", `Revision ${trial.revision} is rolled back at `, time(trial.confirm_by_unix_ms), "."), h("div.row", button("Confirm", confirm, ".primary"))),
    candidate,
    card("History", table({ Revision: "revision", Time: (it) => time(it.at_unix_ms), By: "author", Why: "comment", Trial: "trial", "": tools }, commits)),
  ];
}
