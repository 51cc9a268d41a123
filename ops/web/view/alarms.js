// Active and shelved alarms, each with cause, impact and next step; and those that have been.

import { get, live, may, post } from "../api.js";
import { commitEdits } from "../commit.js";
import { badge, button, card, closer, dialog, facts, field, form, h, table, time } from "../dom.js";
import { quote } from "../words.js";

const SEVERITIES = ["critical", "major", "minor", "info"];
const SHELF = "authority alarm-shelving shelf";

/** One group for each cause, the worst first. Both nodes may raise the same alarm. */
function byCause(alarms) {
  const cause = (it) => alarms.find((other) => other.id === it.caused_by) ?? it;
  const rank = (group) => Math.min(...group.map((it) => SEVERITIES.indexOf(it.severity)));
  const groups = [...Map.groupBy(alarms, (it) => `${cause(it).kind} ${cause(it).message}`).values()];
  return groups.map((group) => group.sort((one, other) => Boolean(one.caused_by) - Boolean(other.caused_by))).sort((one, other) => rank(one) - rank(other));
}

const shelve = (it, done) => commitEdits([`${SHELF} ${it.kind}-${it.id.split(":").at(-1)} message-regex ${quote(`^${it.message.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&").replace(/(?<![\w.:/-])\d+(?![\w.:/-]|\\\.\d)/g, "\\d+")}$`)}`], done);

export function alarms(view) {
  const all = view.asked(async () => {
    const [active, shelved, past] = await Promise.all([get("/alarms"), get("/alarms", { shelved: true }), get("/events", { topic: "alarm", limit: 50 })]);
    const columns = { Time: (it) => time(it.at_unix_ms), Severity: (it) => badge(it.severity), Source: "source", Message: "message" };
    const shelf = (it) => it.shelved.match(/^shelf (\S+)/)?.[1];
    const unshelve = (it) => may("config-write") && shelf(it) ? button("Delete shelf…", () => commitEdits([`delete ${SHELF} ${shelf(it)}`], all.refresh), ".small") : "";
    return [
      active.alarms.length ? byCause(active.alarms).map(([it, ...effects]) => alarm(it, effects, all.refresh)) : card("Active alarms", h("p", "No active alarms.")),
      card("Shelved", table({ ...columns, Shelf: "shelved", "": unshelve }, shelved.alarms)),
      card("History", table({ Change: "change", ...columns }, past.events.reverse())),
    ];
  });
  let newest = null;
  const follow = () => {
    const event = live.events.find((it) => it.topic === "alarm");
    if (event !== newest) all.refresh();
    newest = event;
  };
  live.addEventListener("change", follow, { signal: view.signal });
  return all;
}

function alarm(it, effects, refresh) {
  const open = [it, ...effects].filter((one) => !one.acknowledged_by);
  const acknowledge = () => {
    const send = async ({ comment }) => {
      await post("/alarms/acknowledge", { ids: open.map((one) => one.id), comment });
      box.close();
      await refresh();
    };
    const box = dialog(`Acknowledge ${it.id}`, h("p", it.message), form(send, field("Comment", h("input", { name: "comment" })), h("button.primary", "Acknowledge"), closer("Cancel")));
  };
  return card(
    [badge(it.severity), ` ${it.message}`],
    facts([
      ["Since", [time(it.at_unix_ms), ` on ${it.source} (${it.category}, ${it.id})`]],
      ["Cause", it.cause],
      ["Impact", it.impact],
      effects.length > 0 && ["Same cause", effects.map((one) => h("div", badge(one.severity), ` ${one.message} (${one.id})`))],
      ["Next step", it.next_step],
      it.acknowledged_by && ["Acknowledged", [it.acknowledged_by, it.comment && `: ${it.comment}`]],
    ]),
    h("div.row", open.length > 0 && may("provisioning") && button("Acknowledge…", acknowledge), may("config-write") && button("Shelve…", () => shelve(it, refresh))),
  );
}
