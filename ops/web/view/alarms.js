// Active and shelved alarms, each with cause, impact and next step; and those that have been.

import { get, live, post } from "../api.js";
import { badge, button, card, closer, dialog, facts, field, form, h, table, time } from "../dom.js";

export function alarms(view) {
  const all = view.asked(async () => {
    const [active, shelved, past] = await Promise.all([get("/alarms"), get("/alarms", { shelved: true }), get("/events", { topic: "alarm", limit: 50 })]);
    const columns = { Time: (it) => time(it.at_unix_ms), Severity: (it) => badge(it.severity), Source: "source", Message: "message" };
    return [
      active.alarms.length ? active.alarms.filter((it) => !it.caused_by).map((it) => alarm(it, active.alarms.filter((other) => other.caused_by === it.id), all.refresh)) : card("Active alarms", h("p", "No active alarms.")),
      card("Shelved", table({ ...columns, Shelf: "shelved" }, shelved.alarms)),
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
      effects.length > 0 && ["Consequences", effects.map((one) => h("div", badge(one.severity), ` ${one.message} (${one.id})`))],
      ["Next step", it.next_step],
      it.acknowledged_by && ["Acknowledged", [it.acknowledged_by, it.comment && `: ${it.comment}`]],
    ]),
    open.length > 0 && h("div.row", button("Acknowledge…", acknowledge)),
  );
}
