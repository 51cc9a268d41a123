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
    const labels = { server: "Resolvers", dnssec: "Validate DNSSEC", "rebind-protection": "Refuse private addresses in public answers" };
    const fields = Object.entries(labels).map(([name, label]) => ({ name, ...leafField(block, block.schema(name), block.data?.[name], label) }));
    const edits = () => fields.flatMap(({ name, read }) => setLeaf(block, block.schema(name), read()));
    editsDialog(context, "Edit upstream resolvers", edits, h("div", fields.map((it) => it.element)));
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
    listCard(context, {
      title: "Block lists",
      note: "The forwarder answers that these names do not exist.",
      rows: block.all("block-list"),
      columns: { Name: "name", Networks: "interface", Exceptions: "exception", Description: "description" },
      add: addButton(context, "block list", { parents: [block], list: "block-list" }),
    }),
    listCard(context, {
      title: "Resolvers by TLS",
      rows: block.all("tls-server"),
      columns: { Address: "address", "Name in its certificate": "host-name", Description: "description" },
      add: addButton(context, "TLS resolver", { parents: [block], list: "tls-server" }),
    }),
    panel("Upstream resolvers", may("config-write") && button("Edit…", editResolvers), h("p", block.text("server") ?? "Those that the provider assigns.")),
  ];
}

/** @param {import("../navigation.js").View} view */
export const dns = (view) => Promise.all([objectTable(view, "dns-name", "DNS names"), editable(view, tables)]);
