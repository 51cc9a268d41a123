// The cluster's log: its end as it was when the view was opened, and what the WebSocket has brought.

import { get, live } from "../api.js";
import { badge, card, field, h, select, table, time } from "../dom.js";

export async function events(view) {
  const past = (await get("/events", { limit: 500 })).events;
  const redraw = { oninput: () => live.dispatchEvent(new Event("change")) };
  const words = h("input", { type: "search", ...redraw });
  const topic = select(redraw, [["", "all"], "alarm", "audit", "config", "ha", "routing", "system"]);
  const columns = { Time: (it) => time(it.at_unix_ms), Node: "node", Topic: "topic", Severity: (it) => badge(it.severity), By: "by" };
  const list = view.live(() => {
    const all = new Map([...past, ...live.events].map((it) => [`${it.sequence} ${it.node} ${it.at_unix_ms}`, it]));
    const isWanted = (it) => (!topic.value || it.topic === topic.value) && `${it.by ?? ""} ${it.message}`.toLowerCase().includes(words.value.toLowerCase());
    const newest = [...all.values()].filter(isWanted).sort((one, other) => other.sequence - one.sequence || other.node.localeCompare(one.node));
    return table({ ...columns, Message: (it) => [it.change && `${it.change}: `, it.message] }, newest.slice(0, 200));
  });
  return card("Events", h("div.row", field("Containing", words), field("Topic", topic)), list);
}
