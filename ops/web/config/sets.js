// @ts-check
// The tables of address sets, port sets and assertions.

import { editable } from "./context.js";
import { CONDITION_COLUMNS } from "./firewall.js";
import { addButton, listCard } from "./list.js";
import { objectTable } from "./objects.js";

/** @param {import("./context.js").Context} context */
function tables(context) {
  const { authority } = context;
  return [
    listCard(context, {
      title: "Port sets",
      rows: authority.all("port-set"),
      columns: { Name: "name", Ports: "port", Description: "description" },
      add: addButton(context, "port set", { parents: [authority], list: "port-set" }),
    }),
    listCard(context, {
      title: "Schedules",
      note: "A rule with a schedule applies only at these times.",
      rows: authority.all("schedule"),
      columns: { Name: "name", Periods: "period", "Time zone": "time-zone", Description: "description" },
      add: addButton(context, "schedule", { parents: [authority], list: "schedule" }),
    }),
    listCard(context, {
      title: "Assertions",
      note: "A commit that breaks an assertion is refused.",
      rows: authority.all("firewall assertion"),
      columns: { Name: "name", Reaches: "reaches", ...CONDITION_COLUMNS },
      add: addButton(context, "assertion", { parents: [authority.child("firewall", [])], list: "assertion" }),
    }),
  ];
}

/** @param {import("../navigation.js").View} view */
export const sets = (view) => Promise.all([objectTable(view, "address-set", "Address sets"), editable(view, tables)]);
