// @ts-check
// The tables of local DNS names, domains and upstream resolvers.

import { may } from "../api.js";
import { button, h, panel } from "../dom.js";
import { editable } from "./context.js";
import { leafField } from "./field.js";
import { setLeaf } from "./form.js";
import { addButton, editsDialog, listCard } from "./list.js";
import { objectTable } from "./objects.js";

/** @param {import("./context.js").Context} context */
function tables(context) {
  const block = context.router.child("dns", []);
  const editResolvers = () => {
    const { element, read } = leafField(block, block.schema("server"), block.data?.server, "Resolvers");
    editsDialog(context, "Edit upstream resolvers", () => setLeaf(block, block.schema("server"), read()), element);
  };
  return [
    listCard(context, {
      title: "TXT, MX and SRV records",
      rows: block.all("record").filter(({ data }) => data?.text || data?.["mail-exchanger"] || data?.["service-target"]),
      columns: { Name: (it) => it.name, Description: "description" },
      add: addButton(context, "record", { parents: [block], list: "record" }),
    }),
    listCard(context, {
      title: "Domains",
      note: "A domain has its own servers, or is local and never forwarded.",
      rows: block.all("domain"),
      columns: { Name: (it) => it.name, Servers: "server", Local: "local", Description: "description" },
      add: addButton(context, "domain", { parents: [block], list: "domain" }),
    }),
    panel("Upstream resolvers", may("config-write") && button("Edit…", editResolvers), h("p", block.text("server") ?? "Those that the provider assigns.")),
  ];
}

/** @param {import("../navigation.js").View} view */
export const dns = (view) => Promise.all([objectTable(view, "dns-name", "DNS names"), editable(view, tables)]);
