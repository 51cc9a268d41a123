// The cluster's log. The node filters and pages it, and each new event loads the page again.

import { get, live, may } from "../api.js";
import { badge, field, h, panel, select, time } from "../dom.js";
import { PagedTable } from "../paged-table.js";

export async function events(view) {
  const topics = ["alarm", ...(may("config-read") ? ["audit", "config"] : []), "ha", "routing", "system"];
  const topic = select({ oninput: () => list.refresh({ skip: 0 }) }, [["", "all"], ...topics]);
  const columns = { Time: (it) => time(it.at_unix_ms), Node: (it) => it.node, Topic: (it) => it.topic, Severity: (it) => badge(it.severity), By: (it) => it.by, Message: (it) => [it.change && `${it.change}: `, it.message] };
  const list = new PagedTable("Events", Object.entries(columns).map(([title, value]) => ({ title, value })), {
    key: (it) => `${it.sequence} ${it.node} ${it.at_unix_ms}`,
    async load({ search, skip, limit }) {
      const reply = await get("/events", { search, topic: topic.value, offset: skip, limit });
      return { rows: reply.events.reverse(), total: reply.matched };
    },
  });
  let [newest] = live.events;
  const timer = setInterval(() => newest === ([newest] = live.events)[0] || list.refresh(), 500);
  view.signal.addEventListener("abort", () => clearInterval(timer));
  view.on("tick", () => list.refresh());
  await list.refresh();
  return panel("Events", [], h("div.row.bottom", list.filter, field("Topic", topic)), list.element);
}
