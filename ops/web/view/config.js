// The configuration as text, and its history.

import { get, post } from "../api.js";
import { changes, commit } from "../commit.js";
import { button, card, h, table, tell, time } from "../dom.js";

export async function config(view) {
  const [{ revision, text }, { commits }] = await Promise.all([get("/config"), get("/config/history")]);
  const editor = h("textarea", { "aria-label": "Configuration", spellcheck: "false", wrap: "off" }, text);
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
    card(`Revision ${revision}`, editor, h("div.row", button("Check and commit…", () => commit(revision, { text: editor.value }, view.again), ".primary"))),
    card("History", table({ Revision: "revision", Time: (it) => time(it.at_unix_ms), By: "author", Why: "comment", Trial: "trial", "": tools }, commits)),
  ];
}
