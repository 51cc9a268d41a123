// Active and shelved alarms, each with cause, impact and next step; and those that have been.

import { get, live, post } from "../api.js";
import { badge, button, card, closer, dialog, facts, field, form, h, table, time } from "../dom.js";

export function alarms(view) {
  const all = view.asked(async () => {
    const [active, shelved, past] = await Promise.all([get("/alarms"), get("/alarms", { shelved: true }), get("/events", { topic: "alarm", limit: 50 })]);
    const columns = { Time: (it) => time(it.at_unix_ms), Severity: (it) => badge(it.severity), Source: "source", Message: "message" };
    return [
      active.alarms.length ? active.alarms.map((it) => alarm(it, all.refresh)) : card("Active alarms", h("p", "No active alarms.")),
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

function alarm(it, refresh) {
  const acknowledge = () => {
    const send = async ({ comment }) => {
      await post("/alarms/acknowledge", { ids: [it.id], comment });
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
      ["Next step", it.next_step],
      it.acknowledged_by && ["Acknowledged", [it.acknowledged_by, it.comment && `: ${it.comment}`]],
    ]),
    !it.acknowledged_by && h("div.row", button("Acknowledge…", acknowledge)),
  );
}
