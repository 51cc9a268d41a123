// The configuration as text, and its history.

import { get, live, may, post } from "../api.js";
import { changes, commit } from "../commit.js";
import { textEditor } from "../config/editor.js";
import { reviewCard, withCandidate } from "../config/review.js";
import { button, card, h, table, tell, time } from "../dom.js";

function confirmation(commits, view) {
  const trial = commits.find((it) => it.trial === "open");
  const confirm = () => post("/config/confirm", { revision: trial.revision }).finally(view.again);
  return trial && card("Awaiting confirmation", h("p.warn", `Revision ${trial.revision} is rolled back at `, time(trial.confirm_by_unix_ms), "."), may("config-write") && h("div.row", button("Confirm", confirm, ".primary")));
}

export async function config(view) {
  view.followCommits();
  const { commits } = await get("/config/history");
  const candidate = await withCandidate(view.again, (it) => {
    const editor = textEditor(it);
    return h("div.stack", reviewCard(it, view.again, editor), card("Text", editor.element));
  });
  return [confirmation(commits, view), candidate];
}

export async function history(view) {
  view.followCommits();
  const { commits } = await get("/config/history");
  const [{ revision }] = commits;
  // A confirmation makes no revision.
  if (commits[0].trial === "open") view.on("tick", async () => (await get("/config/history")).commits[0].trial === "open" || live.dispatchEvent(new Event("revision")));
  const compare = async (it) => {
    const reply = await get("/config/compare", { new: it.revision });
    tell(`From revision ${reply.old} to ${reply.new}`, changes(reply.changes));
  };
  const tools = (it) => h(
    "span.tools",
    it !== commits.at(-1) && button("Changes", () => compare(it), ".small"),
    it.revision < revision && may("config-write") && button("Roll back to…", () => commit(revision, { rollback: revision - it.revision }, view.again), ".small"),
  );
  return [
    confirmation(commits, view),
    card("History", table({ Revision: "revision", Time: (it) => time(it.at_unix_ms), By: "author", Why: "comment", Trial: "trial", "": tools }, commits)),
  ];
}
